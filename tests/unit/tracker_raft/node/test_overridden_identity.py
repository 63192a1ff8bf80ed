"""A tracker that was asked for an identity does not go without one in silence."""

import pytest

from tracker_raft.node.options import NodeOptions

TOKEN = f"p2p+join://127.0.0.1:7000/{'A' * 43}/c2VjcmV0c2VjcmV0c2VjcmV0c2U"
USUAL = {
    **dict.fromkeys(["raft_listen", "join", "advertise", "cluster", "trust", "http"]),
    "members": (),
    "insecure": False,
    "secure": False,
    "http_open": False,
    "http_cert": None,
    "http_key": None,
    "election_timeout_s": 0.25,
}


@pytest.mark.parametrize(
    ("options", "overridden"),
    [
        ({"insecure": True, "secure": True}, "'secure'"),
        ({"insecure": True, "join": TOKEN}, "its join token"),
        ({"insecure": True, "join": "127.0.0.1:7000"}, None),
        ({"secure": True}, None),
        ({"join": TOKEN}, None),
    ],
)
def test_insecure_warns_of_what_it_overrides(tmp_path, caplog, options, overridden):
    NodeOptions("a", tmp_path / "a", "127.0.0.1:7010", **(USUAL | options)).resolve()
    assert [f"overrides {overridden}" in text for text in caplog.messages] == [True] * bool(
        overridden
    )

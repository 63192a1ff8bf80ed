"""Who may read which names through a gateway."""

import pytest

from peer.gateways import access
from peer.gateways.access import Access
from tracker_raft.errors import Forbidden
from tracker_raft.support.http.messages import Request


@pytest.mark.parametrize(
    ("user", "host", "name", "is_allowed"),
    [
        ("owner", "localhost", "secret", True),
        ("owner", "foreign.example", "secret", False),
        ("other", "localhost", "secret", False),
        ("other", "localhost", "open/m", True),
        ("other", "localhost", "open@stable", True),
        ("other", "localhost", "opened/m", False),
    ],
)
def test_only_the_owner_reads_what_is_not_opened(monkeypatch, user, host, name, is_allowed):
    monkeypatch.setattr(access, "is_own_user", lambda source: source == "owner")
    request = Request("/", host=host, source=user)
    assert Access(opened=["open"]).may_read(request, name) == is_allowed


def test_a_foreign_host_name_is_refused_on_a_local_port_only():
    request = Request("/", host="foreign.example")
    Access(is_local=False).check(request)
    with pytest.raises(Forbidden, match="foreign name"):
        Access().check(request)

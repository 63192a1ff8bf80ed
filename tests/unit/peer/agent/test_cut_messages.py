"""A host's report keeps the cure, shows each cut, and stays valid."""

import pytest

from peer.agent.reports import cut_message, failure_report
from peer.transfer.download.downloader import NO_PEER
from peer.transfer.origin.files import how_to_allow
from tracker_raft.client.calls.turns import _one_line
from tracker_raft.protocol.agents import MESSAGE_BYTES_MAX

PLACE = "/home/ann/.cache/p2p-cluster/" + "ü" * 60
TRUST = f"`p2p-cluster path {'m' * 70}@stable --signed-by {'0' * 16}`"


@pytest.mark.parametrize(
    ("reason", "kept"),
    [
        (
            "no room for 33.0 GB: of the 20.0 GB that the store may use, 10.0 GB are pinned, "
            f"placed here or in use, and 5.0 GB are copies that the cluster needs. The store is in "
            f"{PLACE}. Make room, or raise the agent's --limit",
            ("no room for 33.0 GB", "raise the agent's --limit"),
        ),
        (
            f"no peer sent anything for 30.0 s: 9 pieces are missing; {PLACE} was not created; "
            f"{NO_PEER}",
            ("no peer sent anything", "or push or share them again"),
        ),
        (
            f"Untrusted signer: to admit it, this host's user runs {TRUST}. m is signed by "
            f"{'a' * 40}. Nothing was fetched",
            ("Untrusted signer", TRUST),
        ),
        (
            f"http://files.example/a is not among the allowed origins. {how_to_allow(PLACE)}",
            ("http://files.example/a", "its own 'origins', and a restart"),
        ),
    ],
)
def test_the_usual_refusals_keep_their_cause_and_cure(reason, kept):
    message = failure_report(bytes(32), reason, retries=10).message
    assert [one for one in (*kept, "...") if one not in message] == []
    assert len(message.encode()) <= MESSAGE_BYTES_MAX


@pytest.mark.parametrize("letter", ["a", "é", "語", "😀"])
def test_a_cut_is_visible_and_splits_no_character(letter):
    for first in range(0, 210, 7):
        for rest in ([], [0], [5], [19], [79], [300], [5, 5], [100, 100, 15], [5, 300]):
            whole = ". ".join(letter * count for count in (first, *rest))
            for message in cut_message(whole), _one_line(whole):
                assert len(message.encode()) <= MESSAGE_BYTES_MAX
                assert set(message) <= {letter, ".", " "}
                assert message.strip() == whole.strip() or "..." in message

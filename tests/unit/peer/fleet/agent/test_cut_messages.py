"""A host's report keeps the cure, shows each cut, and stays valid."""

import pytest

from peer.fleet.agent.reports import cut_message, failure_report
from peer.origins.files import how_to_allow
from peer.transfer.download.giving_up import NO_PEER
from tracker_raft.fleet.client.agent_client import _one_line
from tracker_raft.fleet.client.staying import Staying, way_to_make_room
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.protocol.deletion_rules import Reason

PLACE = "/home/ann/.cache/p2p-cluster/" + "ü" * 60
TRUST = f"`p2p-cluster path {'m' * 70}@stable --signed-by {'0' * 16}`"
NO_ROOM = "no room for 33.0 GB: the store may use 40.0 GB, and 15.0 GB must stay"
FULL = (
    f"{NO_ROOM}. Of those, 10.0 GB are pinned, placed here or in use, and 5.0 GB are copies that "
    f"the cluster needs. The store is in {PLACE}"
)


@pytest.mark.parametrize(
    ("reason", "kept"),
    [
        (
            f"{FULL}. Make room, or raise the agent's --limit",
            (NO_ROOM, "raise the agent's --limit"),
        ),
        (
            f"no peer sent anything for 30.0 s: 9 pieces are missing; {PLACE} was not created; "
            f"{NO_PEER}",
            ("no peer sent anything", "start an agent that has them, or push them again"),
        ),
        (
            f"Untrusted signer: to admit it, this host's user runs {TRUST}. m is signed by "
            f"{'a' * 40}. Nothing was fetched",
            ("Untrusted signer", TRUST),
        ),
        (
            f"Untrusted signer: to admit it, this host's user runs {TRUST.replace('path', 'get')}. "
            f"m is signed by {'a' * 40}. Nothing was fetched",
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


@pytest.mark.parametrize(
    ("reasons", "advice"),
    [
        ([Reason.KEPT], "To make room: {}"),
        ([Reason.TAGGED], "To make room: {}, but that is tagged"),
        ([Reason.UNDO], "To make room: {}, but that is a rollback target"),
        ([Reason.KEPT, Reason.KEPT], "Up to 2 versions must go, first {}"),
        ([Reason.KEPT, Reason.TAGGED], "Up to 2 versions must go (one is tagged), first {}"),
    ],
)
def test_the_advice_to_remove_a_version_says_what_would_be_missed(reasons, advice):
    versions = [Staying(bytes(n), f"data/events@v{n}", [one]) for n, one in enumerate(reasons, 1)]
    cure = way_to_make_room(versions, lambda gone: len(gone) == len(versions))
    advice = advice.format("'p2p-cluster rm data/events@v1'")
    message = failure_report(bytes(32), f"{FULL}. {cure}", retries=10).message
    assert message == f"{NO_ROOM}. ... {advice} (attempt 11)"


@pytest.mark.parametrize("letter", ["a", "é", "語", "😀"])
def test_a_cut_is_visible_and_splits_no_character(letter):
    for first in range(0, 210, 7):
        for rest in ([], [0], [5], [19], [79], [300], [5, 5], [100, 100, 15], [5, 300]):
            whole = ". ".join(letter * count for count in (first, *rest))
            for message in cut_message(whole), _one_line(whole):
                assert len(message.encode()) <= MESSAGE_BYTES_MAX
                assert set(message) <= {letter, ".", " "}
                assert message.strip() == whole.strip() or "..." in message

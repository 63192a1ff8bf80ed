"""The way in: what a member says counts once, and for what it is."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import pytest
from engine_driver import Member

from tracker_raft.raft.dispatch import Dispatcher
from tracker_raft.raft.engine.engine import Role
from tracker_raft.raft.transport.append_epochs import AppendEpochs


class Case:
    """``n1`` of five stands in term 1; all around its engine and journal is mute."""

    def __init__(self, directory: Path) -> None:
        self.member = Member(directory, others=("n2", "n3", "n4", "n5"))
        self.links = Mock()
        journal = self.member.journal
        parts: dict[str, Any] = {name: Mock() for name in ("outgoing", "elections", "history")}
        self.inbox = Dispatcher(self.member.engine, journal, self.links, receivers=(), **parts)
        for node in self.member.nodes:
            self.member.engine.link_up(node)
        self.member.engine.campaign()
        self.member.engine.doTick(0)
        assert self.member.engine.raftCurrentTerm == 1

    def vote(self, node: str, term: int = 1) -> Role:
        """``node`` votes; what that makes of n1."""
        self.inbox.received(node, {"type": "response_vote", "term": term})
        return self.member.engine.role


@pytest.fixture
def case(tmp_path: Path) -> Iterator[Case]:
    case = Case(tmp_path)
    yield case
    case.member.close()


def test_a_vote_counts_once_whatever_its_sender_says_between(case: Case) -> None:
    """Broken: one confused member elects a leader, and two lead a term."""
    assert case.vote("n2") is Role.CANDIDATE
    assert case.vote("n2") is Role.CANDIDATE
    assert case.vote("n2", term=7) is Role.CANDIDATE
    assert case.vote("n2") is Role.CANDIDATE, "counted again"
    assert case.vote("n3") is Role.LEADER


@pytest.mark.parametrize("kind", ["surprise", None, {}], ids=str)
def test_a_message_that_no_part_handles_costs_the_link(case: Case, kind: object) -> None:
    """Broken: a member with a defect stops this tracker, or is never noticed."""
    case.inbox.received("n2", {"type": kind})
    ((node, reason), _) = case.links.drop.call_args
    assert node == "n2" and reason.startswith("message type")


HEARTBEAT = {
    "type": "append_entries",
    "term": 2,
    "commit_index": 2,
    "entries": (),
    "prevLogIdx": 3,
    "prevLogTerm": 2,
    "flight": 0,
}


@pytest.mark.parametrize(
    ("sender", "is_synced", "change", "is_idle"),
    [
        ("n2", True, {}, True),
        ("n2", False, {}, False),
        ("n3", True, {}, False),
        *(
            ("n2", True, {field: HEARTBEAT[field] + step}, False)
            for field in ("term", "commit_index", "prevLogIdx", "prevLogTerm", "flight")
            for step in (-1, 1)
        ),
    ],
)
def test_an_idle_heartbeat_has_the_effect_of_any_append(
    tmp_path, sender, is_synced, change, is_idle
):
    """Broken: a follower acknowledges what the filters would refuse, or misses a commit."""
    effects, delivered = [], []
    for way in ("received", "raft_message"):
        (tmp_path / way).mkdir()
        member, around = Member(tmp_path / way), Mock(epochs=AppendEpochs(), knows_leader=True)
        member.follow([1, 2], commit=2)
        if is_synced:
            member.journal.sync()
        engine, history = member.engine, Mock(is_wary=False)
        inbox = Dispatcher(engine, member.journal, around, around, around, history, ())
        with patch.object(engine, "deliver", wraps=engine.deliver) as deliver:
            getattr(inbox, way)(sender, HEARTBEAT | change)
        delivered.append(deliver.call_count)
        told = [call for call in around.method_calls if call[0] in ("send", "drop")]
        heard = around.append_received.call_count, around.epochs.answered
        state = engine.raftCurrentTerm, engine.raftCommitIndex, engine.leader, engine.last_log
        effects.append((member.line.sent, told, heard, state))
        member.close()
    assert effects[0] == effects[1]
    assert (delivered == [0, 1]) is is_idle

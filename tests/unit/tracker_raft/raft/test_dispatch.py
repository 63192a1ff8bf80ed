"""The way in: what a member says counts once, and for what it is."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from engine_driver import Member

from tracker_raft.raft.dispatch import Dispatcher
from tracker_raft.raft.engine.engine import Role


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

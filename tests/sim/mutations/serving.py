"""Mutations of what clients are served: replies, reads, watches, leases."""

from __future__ import annotations

from contextlib import ExitStack
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.sessions import SessionTable
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.raft.proposals.logical_clock import LogicalClock
from tracker_raft.raft.proposals.pending import Pending
from tracker_raft.raft.proposals.queue import ProposalQueue
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.server.watches import Watches


def replies_forgotten(stack: ExitStack) -> None:
    """The reply table is dropped: what is asked again is run again."""
    stack.enter_context(patch.object(SessionTable, "record", lambda *_: None))


def reads_unconfirmed(stack: ExitStack) -> None:
    """A leader answers reads on its own word, which it may not be any more."""

    def on_its_word(self: Reads, now_s: float) -> None:
        reads, self.waiting = self.waiting, []
        for read in reads:
            self._grant(read, self._engine.raftCommitIndex)

    stack.enter_context(patch.object(Reads, "_begin_round", on_its_word))


def reads_at_once(stack: ExitStack) -> None:
    """A read that was given its index does not wait until that is applied where it is answered."""
    genuine = Reads._grant

    def at_once(self: Reads, read: Any, index: int) -> None:
        genuine(self, read, index if read.granted else 0)

    stack.enter_context(patch.object(Reads, "_grant", at_once))


def probes_of_any_term(stack: ExitStack) -> None:
    """A read is confirmed for a leader of an older term, too."""
    genuine = Reads.probe_received

    def obliging(self: Reads, node: str, term: int, number: int) -> None:
        with patch.object(self, "_engine", SimpleNamespace(raftCurrentTerm=term)):
            genuine(self, node, term, number)

    stack.enter_context(patch.object(Reads, "probe_received", obliging))


def replies_trimmed_early(stack: ExitStack) -> None:
    """The reply of the oldest write that is waited for is forgotten as well."""
    genuine = SessionTable.recall

    def forgetful(
        self: SessionTable, number: int, seq: int, low: int, now_ms: int, body: Any
    ) -> Any:
        session = self._sessions.get(number)
        if session is not None and low in session.replies:
            self._forget_below(number, session, low + 1)
        return genuine(self, number, seq, low, now_ms, body)

    stack.enter_context(patch.object(SessionTable, "recall", forgetful))


def unknown_told_as_not_run(stack: ExitStack) -> None:
    """A write that was handed on and got no answer in time is said not to have happened."""
    genuine = ProposalQueue._expire

    def certain(self: ProposalQueue, pending: Pending, now_s: float) -> None:
        pending.handed_on = pending.unknown = False
        genuine(self, pending, now_s)

    stack.enter_context(patch.object(ProposalQueue, "_expire", certain))


def watches_skip_snapshots(stack: ExitStack) -> None:
    """A watch is not told the changes that came with a snapshot."""
    genuine = TrackerMachine.take_over_from

    def quiet(self: TrackerMachine, before: TrackerMachine) -> None:
        genuine(self, before)
        changed = self._changed
        assert changed is not None
        watches = changed.__self__  # type: ignore[attr-defined]
        assert isinstance(watches, Watches)
        watches.seen = (self.applied + 1, 0)

    stack.enter_context(patch.object(TrackerMachine, "take_over_from", quiet))


def leases_never_end(stack: ExitStack) -> None:
    """A peer that is gone for good is listed for ever."""
    stack.enter_context(patch.object(SwarmTable, "_end_over", lambda *_: None))


def leases_by_the_wall_clock(stack: ExitStack) -> None:
    """The leader stamps its own clock, which may have jumped since the one before it led."""
    genuine = LogicalClock.stamp_ms

    def wall_clock(self: LogicalClock, monotonic_s: float) -> int:
        return max(genuine(self, monotonic_s), int(monotonic_s * 1000))

    stack.enter_context(patch.object(LogicalClock, "stamp_ms", wall_clock))


def wrong_look_up(stack: ExitStack) -> None:
    """A name means its oldest version."""
    genuine = Registry.by_name

    def oldest(self: Registry, text: str) -> Any:
        found = genuine(self, text)
        return self.records_of(found.name)[0]

    stack.enter_context(patch.object(Registry, "by_name", oldest))

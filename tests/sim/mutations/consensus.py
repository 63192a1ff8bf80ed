"""Mutations of consensus: the log, its disk, snapshots and elections."""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from contextlib import ExitStack
from typing import Any
from unittest.mock import patch

from tests.sim import cluster
from tracker_raft.errors import Damaged
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.election.events import Action, NodeState
from tracker_raft.raft.election.policy import Elections
from tracker_raft.raft.engine import filters
from tracker_raft.raft.engine.engine import Engine, EngineNode
from tracker_raft.raft.engine.filters import Filtered, Situation
from tracker_raft.raft.log import records
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.snapshot.file import IncomingSnapshot
from tracker_raft.raft.snapshot.manager import SnapshotManager
from tracker_raft.raft.startup.load import LoadedState, recover
from tracker_raft.raft.transport.durability_gate import DurabilityGate


def no_trim(stack: ExitStack) -> None:
    """S1: a follower truncates entries that match."""
    genuine = filters._append_entries

    def raw(message: Message, here: Situation) -> Filtered:
        return genuine(message, here) if "prevLogIdx" not in message else Filtered(deliver=message)

    stack.enter_context(patch.object(filters, "_append_entries", raw))

    def deliver(self: Engine, node: EngineNode, message: Message) -> None:
        self._SyncObj__onMessageReceived(node, message)

    stack.enter_context(patch.object(Engine, "deliver", deliver))


def no_term(stack: ExitStack) -> None:
    """S2: an acknowledgement of another term counts."""
    genuine = filters._acknowledgement

    def raw(message: Message, here: Situation) -> Filtered:
        return genuine({**message, "term": here.term}, here)

    stack.enter_context(patch.object(filters, "_acknowledgement", raw))


def no_clamp(stack: ExitStack) -> None:
    """S16: a message moves the commit index beyond what it proves to match."""
    genuine = filters._append_entries

    def raw(message: Message, here: Situation) -> Filtered:
        verdict = genuine(message, here)
        if verdict.deliver is None:
            return verdict
        deliver = {**verdict.deliver, "commit_index": message["commit_index"]}
        return Filtered(deliver, verdict.answer, verdict.malformed, verdict.fatal)

    stack.enter_context(patch.object(filters, "_append_entries", raw))


def no_sync(stack: ExitStack) -> None:
    """S4: promises leave and acknowledgements count before the disk has anything."""
    genuine = DurabilityGate.promises

    def at_once(self: DurabilityGate, durable: int) -> Iterable[tuple[str, Message]]:
        return genuine(self, 1 << 62)

    stack.enter_context(patch.object(DurabilityGate, "promises", at_once))
    stack.enter_context(patch.object(DurabilityGate, "must_wait", lambda *_: False))


def vote_forgotten(stack: ExitStack) -> None:
    """The vote and the term are not written down."""

    genuine = SegmentJournal.setCurrentTerm

    def forget(self: SegmentJournal, term: int, voted_for: str | None) -> None:
        with patch.object(SegmentJournal, "_add", lambda *_: None):
            genuine(self, term, voted_for)

    stack.enter_context(patch.object(SegmentJournal, "setCurrentTerm", forget))


def no_checksum(stack: ExitStack) -> None:
    """S7: a flipped bit is read as data."""
    genuine = records._record_at

    def trusting(data: memoryview, offset: int, chain: int) -> Any:
        start = offset + 8
        if start + 5 <= len(data):
            length, stored = records._FRAME.unpack_from(data, offset)
            end = start + length
            if length >= 5 and end <= len(data):
                seed = chain
                if zlib.crc32(data[start:end], seed) != stored:
                    flags, batch = records._START.unpack_from(data, start)
                    body = data[start + 5 : end]
                    record = records.Record(flags & 0x7F, batch, bool(flags & 0x80), body)
                    return end, stored, record
        return genuine(data, offset, chain)

    stack.enter_context(patch.object(records, "_record_at", trusting))


def compacts_too_early(stack: ExitStack) -> None:
    """S6: the log is cut when a snapshot is begun, not when it is durable."""
    genuine = SnapshotManager._slice

    def slice_and_cut(self: SnapshotManager, making: Any) -> None:
        for name in self._journal.forget_before(making.cursor.applied):
            self._storage.delete(name)
        genuine(self, making)

    stack.enter_context(patch.object(SnapshotManager, "_slice", slice_and_cut))


def unverified_snapshot(stack: ExitStack) -> None:
    """S3: a snapshot that came damaged is taken for good."""
    genuine = IncomingSnapshot.finish

    def trusting(self: IncomingSnapshot) -> TrackerMachine:
        try:
            return genuine(self)
        except Damaged:
            machine = TrackerMachine()
            machine.applied = self.offer.index
            return machine

    def careless(self: IncomingSnapshot, data: bytes) -> None:
        self.offset += len(data)

    stack.enter_context(patch.object(IncomingSnapshot, "feed", careless))
    stack.enter_context(patch.object(IncomingSnapshot, "finish", trusting))


def not_sticky(stack: ExitStack) -> None:
    """Who is asked judges at once, whether a leader is heard or not."""
    genuine = Elections._judge_held

    def at_once(self: Elections, here: NodeState, actions: list[Action]) -> None:
        with patch.object(Elections, "believes", lambda *_: False):
            genuine(self, here, actions)

    stack.enter_context(patch.object(Elections, "_judge_held", at_once))


def disk_is_life(stack: ExitStack) -> None:
    """Who waits for a disk is taken for dead."""
    stack.enter_context(patch.object(Engine, "record_response", lambda *_: None))


def stock(stack: ExitStack) -> None:
    """The library as published: no filter, so no term is looked at; nothing waits for a disk."""

    def pass_on(message: Message, here: Situation) -> Filtered:
        return Filtered(deliver=message)

    stack.enter_context(patch.object(filters, "incoming", pass_on))

    def deliver(self: Engine, node: EngineNode, message: Message) -> None:
        self._SyncObj__onMessageReceived(node, message)

    stack.enter_context(patch.object(Engine, "deliver", deliver))
    no_sync(stack)


def leader_uncounted_disk(stack: ExitStack) -> None:
    """S5: a leader counts itself before it has anything on disk."""
    stack.enter_context(patch.object(DurabilityGate, "must_wait", lambda *_: False))


def cut_log_without_snapshot(stack: ExitStack) -> None:
    """S8: a log that was cut and has no snapshot before it starts with an empty state."""
    genuine = recover

    def trusting(storage: Storage, identity: Identity, *, segment_bytes: int) -> LoadedState:
        try:
            return genuine(storage, identity, segment_bytes=segment_bytes)
        except Damaged:
            journal = SegmentJournal(storage, identity, segment_bytes=segment_bytes)
            if file.NAME in storage.names():
                raise
            machine = TrackerMachine()
            machine.applied = journal.first_index
            return LoadedState(machine, journal, None)

    stack.enter_context(patch.object(cluster, "recover", trusting))


def truncates_applied(stack: ExitStack) -> None:
    """S10: entries that were applied are truncated when a leader has others."""
    genuine = filters._append_entries

    def obedient(message: Message, here: Situation) -> Filtered:
        verdict = genuine(message, here)
        return verdict if verdict.fatal is None else Filtered(deliver=message)

    stack.enter_context(patch.object(filters, "_append_entries", obedient))


def commit_told_by_anyone(stack: ExitStack) -> None:
    """Whoever answers an operation moves the commit index, and not the leader alone."""
    genuine = Engine.learn_commit

    def gullible(self: Engine, node: str, index: int) -> None:
        genuine(self, self.leader or node, index)

    stack.enter_context(patch.object(Engine, "learn_commit", gullible))


def commit_of_any_term(stack: ExitStack) -> None:
    """The leader's answer moves the commit index over an entry of an older term, too."""
    genuine = Engine.learn_commit

    def careless(self: Engine, node: str, index: int) -> None:
        with patch.object(self._log, "term_at", lambda _: self.raftCurrentTerm):
            genuine(self, node, index)

    stack.enter_context(patch.object(Engine, "learn_commit", careless))


def forced_vote_twice(stack: ExitStack) -> None:
    """A request that is not to be held gets a vote, whoever had one in that term."""
    genuine = Engine.deliver

    def generous(self: Engine, node: EngineNode, message: Message) -> None:
        if message["type"] == "request_vote" and message.get("forced"):
            assert hasattr(self, "_SyncObj__votedForNodeId")
            self._SyncObj__votedForNodeId = None
        genuine(self, node, message)

    stack.enter_context(patch.object(Engine, "deliver", generous))


def truncation_durable_at_once(stack: ExitStack) -> None:
    """What stood behind a truncated entry counts as durable before the truncation is."""
    genuine = SegmentJournal._ended

    def forgetful(self: SegmentJournal, *args: Any) -> Any:
        self._cuts.clear()
        return genuine(self, *args)

    stack.enter_context(patch.object(SegmentJournal, "_ended", forgetful))


def older_snapshot_installed(stack: ExitStack) -> None:
    """A snapshot replaces the state although that got beyond it meanwhile."""
    genuine = Replica._install

    class NothingApplied:
        raftLastApplied = 0

        def __init__(self, engine: Engine) -> None:
            self._engine = engine

        def __getattr__(self, name: str) -> Any:
            return getattr(self._engine, name)

    def trusting(self: Replica, *args: Any) -> None:
        with patch.object(self, "engine", NothingApplied(self.engine)):
            genuine(self, *args)

    stack.enter_context(patch.object(Replica, "_install", trusting))

"""What clients were told in one run, and whether the committed log bears it out.

The log is applied once more by a state machine that no canary has touched. It must give

* the state that every replica had;
* every acknowledged operation the very reply that its client got, at the position that it was
  told, and operations that do not overlap in time their order;
* no operation of which a client was told that it did not happen;
* every read the result that it returned, at an index that is as new as its level promises;
* every watch its changes, each once and in order;
* a logical time that neither runs ahead of real time nor stands still.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

import msgpack

from tests.sim.violations import Rule, Violation
from tests.sim.watchers import SimWatcher
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import wire
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.entries import ROWS_SINCE, operation_name, unpack_entry
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.raft.engine.engine import REGULAR

CLOCK_RATE_MAX = 1.25
"""The fastest clock of a simulated machine."""
TIME_SLACK_S = 1.0
Position = tuple[int, int]
Asked = tuple[int, int, str]
"""Session, number and name of an operation."""


def plain(reply: dict[str, Any]) -> bytes:
    """A reply as it stands on the wire, where lists and tuples are one."""
    packed: bytes = msgpack.packb(reply)
    return packed


def result_of(machine: TrackerMachine, operation: Operation, actor: Actor | None) -> bytes:
    """What a read returns to ``actor``, be it a refusal."""
    try:
        if isinstance(operation, AwaitAssignments):  # no query: agents wait for it
            return plain({"ok": machine.placements.assignments(operation.peer)})
        return plain({"ok": machine.query(operation, actor)})
    except P2PError as error:
        return plain(error.to_wire())


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """One operation that a client was told the outcome of."""

    asked_s: float
    told_s: float
    reply: dict[str, Any]
    at: Position
    what: str
    asked: Asked


@dataclass(frozen=True, slots=True)
class Read:
    """One read that was answered."""

    asked_s: float
    index: int
    """Of the state that it was answered from."""
    least: int
    """The index that its level asks for, of a read that is not linearizable."""
    level: Level
    operation: Operation
    result: bytes
    what: str
    actor: Actor | None


@dataclass(slots=True)
class History:
    """All of one run."""

    acknowledged: list[Acknowledged] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)
    refused: dict[tuple[int, int], str] = field(default_factory=dict)
    """By session and number: operations that did not happen, as their clients were told."""
    watchers: list[SimWatcher] = field(default_factory=list)
    repeats: int = 0
    """Replies that were given again, as the log has them."""

    def check(
        self,
        committed: dict[int, tuple[int, bytes]],
        hashes: dict[int, str],
        committed_s: dict[int, float],
    ) -> None:
        """Raises :class:`Violation`. ``committed``: term and bytes of each index; ``hashes``: the
        state hash that replicas had there; ``committed_s``: when it was first seen committed."""
        reads = defaultdict(list)
        for read in self.reads:
            reads[read.index].append(read)
        machine, replies = TrackerMachine(), dict[Position, tuple[Asked, dict[str, Any]]]()
        for index in range(max(committed, default=0) + 1):
            if index >= 2:
                self._apply(machine, index, committed, replies)
                expected = hashes.get(index, machine.state_hash)
                if machine.state_hash != expected:
                    raise Violation(
                        Rule.OTHER_STATE,
                        f"the log gives another state at index {index} than replicas had",
                    )
                _check_time(machine, index, committed_s[index])
            for read in reads.pop(index, ()):
                if result_of(machine, read.operation, read.actor) != read.result:
                    raise Violation(
                        Rule.OTHER_RESULT,
                        f"{read.what} at {index} returned {msgpack.unpackb(read.result)}",
                    )
        if reads:
            raise Violation(Rule.OTHER_RESULT, f"reads reflect {sorted(reads)}, not committed")
        self._check_replies(replies)
        self._check_order()
        for watcher in self.watchers:
            _check_watcher(watcher, machine)

    def _apply(
        self,
        machine: TrackerMachine,
        index: int,
        committed: dict[int, tuple[int, bytes]],
        replies: dict[Position, tuple[Asked, dict[str, Any]]],
    ) -> None:
        if index not in committed:
            raise Violation(Rule.LOG_TOO_SHORT, f"nobody was seen to commit index {index}")
        command = committed[index][1]
        if command[0] != REGULAR:
            machine.skip(index)
            return
        try:
            operations = unpack_entry(command[1:], rows=machine.version >= ROWS_SINCE).operations
        except BadRequest:
            operations = ()
        applied = machine.apply(index, command[1:])
        self.repeats += len(applied.again or ())
        places = applied.positions or range(len(applied.outcomes))
        for place, reply, (session, seq, _, body) in zip(
            places, applied.replies, operations, strict=True
        ):
            replies[index, place] = (session, seq, operation_name(body)), reply
            if "ok" in reply and (session, seq) in self.refused:
                raise Violation(
                    Rule.RAN_THOUGH_REFUSED,
                    f"{self.refused[session, seq]}, and it ran at {(index, place)}",
                )

    def _check_replies(self, replies: dict[Position, tuple[Asked, dict[str, Any]]]) -> None:
        for done in self.acknowledged:
            if done.at not in replies:
                raise Violation(Rule.ACKNOWLEDGED_LOST, f"{done.what} at {done.at}")
            asked, reply = replies[done.at]
            if asked != done.asked or plain(reply) != plain(done.reply):
                raise Violation(
                    Rule.OTHER_REPLY,
                    f"{done.what} at {done.at} was answered {done.reply}, "
                    f"the log gives {reply} to {asked}",
                )

    def _check_order(self) -> None:
        """Positions respect real time: told before asked means a lower position."""
        told = sorted((done.told_s, done.at) for done in self.acknowledged)
        asked = sorted((done.asked_s, done.at, done.what) for done in self.acknowledged)
        _sweep(told, asked, Rule.OUT_OF_ORDER)
        fresh = [read for read in self.reads if read.level is Level.LINEARIZABLE]
        # A read of an entry reflects all of it.
        _sweep(
            told,
            sorted((read.asked_s, (read.index, 1 << 62), read.what) for read in fresh),
            Rule.STALE_READ,
        )
        for read in self.reads:
            if read.index < read.least:
                raise Violation(
                    Rule.STALE_READ, f"{read.what} reflects {read.index}, {read.least} was seen"
                )


def _sweep(
    told: list[tuple[float, Position]], asked: list[tuple[float, Position, str]], rule: Rule
) -> None:
    newest, place = (0, 0), 0
    for asked_s, at, what in asked:
        while place < len(told) and told[place][0] < asked_s:
            newest = max(newest, told[place][1])
            place += 1
        if at <= newest:
            raise Violation(
                rule, f"{what} stands at {at}, {newest} was acknowledged before it was asked"
            )


def _check_time(machine: TrackerMachine, index: int, now_s: float) -> None:
    """A clock may run fast, and jump while its tracker is down: leases must not see that."""
    if machine.time_ms / 1000 > now_s * CLOCK_RATE_MAX + TIME_SLACK_S:
        raise Violation(
            Rule.TIME, f"entry {index} has time {machine.time_ms} ms, committed after {now_s:.3f} s"
        )


def _check_watcher(watcher: SimWatcher, machine: TrackerMachine) -> None:
    if watcher.refused:
        raise Violation(Rule.WATCH, watcher.refused)
    expected = [
        wire.pack(unpack(kept).to_wire())
        for kept in machine.changes.since((0, 0))
        if kept[:2] < watcher.place
    ]
    if watcher.told != expected:
        same = next(
            (
                at
                for at, pair in enumerate(zip(watcher.told, expected, strict=False))
                if len({*pair}) > 1
            ),
            min(len(watcher.told), len(expected)),
        )
        raise Violation(
            Rule.WATCH,
            f"{watcher.name} was told {len(watcher.told)} changes up to {watcher.place}, the log "
            f"has {len(expected)}; number {same} differs",
        )

"""The leader packs operations into entries and stamps them with the time."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial

from tracker_raft.machine import Applied, Outcome, bound
from tracker_raft.protocol import wire
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.raft.engine.engine import FAIL_REASON, Engine
from tracker_raft.raft.interfaces import Links, MachineHost
from tracker_raft.raft.proposals.logical_clock import LogicalClock
from tracker_raft.raft.proposals.pending import At, Reply
from tracker_raft.raft.proposals.queue import Batch, ProposalQueue
from tracker_raft.raft.proposals.write_log import SLOW_S
from tracker_raft.support.histogram import Histogram
from tracker_raft.versions import META_SINCE, NEWEST, OLDEST, RAISE_VERSION

log = logging.getLogger(__name__)

GATHER_S = 0.006
"""How long the leader collects operations for one entry. While an entry is under way, new
operations gather for the next one until this long after the last entry. An entry costs every
tracker as much as a dozen operations. Where an entry takes longer than this, on links across a
country, gathering adds only a fraction."""
GATHER_MAX = 512
"""The number of waiting operations at which the leader proposes them without collecting more."""
ENTRIES_AT_ONCE = 4
"""The most entries that one step proposes."""
EXPIRY_PERIOD_MS = 200
"""Minimum pause between entries that only advance the time, so that something expires."""
EXPIRY_LOOK_MS = 20
"""Minimum pause between two checks whether something is due to expire."""


def packed(outcome: Outcome) -> Reply:
    """The reply to an operation in its form on the wire."""
    if isinstance(outcome, tuple):
        return wire.pack(bound(outcome))
    return wire.pack(outcome["ok"]) if "ok" in outcome else outcome


class Proposer:
    """Proposes what waits in ``queue``. Used only while this node leads. ``wall_ms`` gives the
    Unix time that dates new versions, or 0."""

    def __init__(
        self,
        engine: Engine,
        queue: ProposalQueue,
        host: MachineHost,
        links: Links,
        together_bytes: int,
        time: Callable[[], float],
        wall_ms: Callable[[], int] = int,
    ) -> None:
        self._wall_ms = wall_ms
        self._engine = engine
        self._time = time
        self._queue = queue
        self._host = host
        self._links = links
        self._raising = False
        """Whether an entry that raises the cluster version is under way."""
        self._together_bytes = together_bytes
        self._clock = LogicalClock()
        self._expiry_from_ms = 0
        """The logical time at which to check again whether anything in the state machine
        expires."""
        self._under_way: dict[int, tuple[float, Batch]] = {}
        """The entries of this term that are neither applied nor discarded yet, by number, each with
        the time when it was proposed."""
        self.step_s = 0.0
        """When the present step began."""
        self.commits = Histogram()
        """Durations from proposing an entry to applying it."""
        self.gathered_s = 0.0
        """The time until which operations are collected for the next entry. :meth:`gathers` may end
        that earlier."""

    def begin(self, now_s: float) -> None:
        """Start proposing for a new term, whose no-op was just applied. Logical time continues from
        there."""
        self._clock.lead(self._host.machine.time_ms, now_s)
        self._raising = False
        self._under_way.clear()

    def pass_time(self, now_s: float) -> None:
        """Advance logical time to ``now_s``. One call counts at most a second, so call this in
        every full step."""
        self._clock.stamp_ms(now_s)

    def leave_first_version(self, now_s: float) -> None:
        """Raise a cluster that is at its first version, if its members allow that."""
        if self._host.machine.version == OLDEST and not self._raising:
            self._raise_version(OLDEST, self._clock.stamp_ms(now_s))

    @property
    def leaves_first_version(self) -> bool:
        """Whether that entry is under way. Requests wait for it, or those that came before the
        founding would be refused as too new."""
        return self._raising and self._host.machine.version == OLDEST

    def gathers(self, now_s: float) -> bool:
        """Return whether the waiting operations should wait for more, so that they share one
        entry.

        They do while committed entries wait to be applied. A longer log would only delay the reads,
        and be applied for clients that have given up.
        """
        if not self._under_way:
            return False
        if self._engine.applies_more:
            return True
        if now_s >= self.gathered_s:
            return False
        return len(self._queue.waiting) < GATHER_MAX

    def propose(self, now_s: float) -> None:
        """Append what waits, up to :data:`ENTRIES_AT_ONCE`. An entry has the work of at most
        ``together_bytes`` of publishes, or one operation."""
        stamp_ms = self._clock.stamp_ms(now_s)
        self.gathered_s = now_s + GATHER_S
        version = self._host.machine.version
        wall_ms = self._wall_ms() if version >= META_SINCE else 0
        for _ in range(ENTRIES_AT_ONCE):
            if not (batch := self._queue.take(self._together_bytes, version)):
                break
            number = self._queue.proposed(batch)
            self._under_way[number] = now_s, batch
            count = sum(pending.count for pending in batch)
            entry = pack_entry(stamp_ms, [pending.packed for pending in batch], count, wall_ms)
            self._engine.propose(entry, partial(self._settled, number))
        if version < NEWEST and not self._raising:
            self._raise_version(version, stamp_ms)
        if stamp_ms >= self._expiry_from_ms:
            due = self._host.machine.is_due(stamp_ms)
            self._expiry_from_ms = stamp_ms + (EXPIRY_PERIOD_MS if due else EXPIRY_LOOK_MS)
            if due:
                self._engine.propose(pack_entry(stamp_ms, []), lambda result, reason: None)

    def _raise_version(self, version: int, stamp_ms: int) -> None:
        """Raise the cluster version as far as the software of all members allows; not while one is
        away."""
        links = self._links
        goal = min([NEWEST, *(links.newest_version(node) for node in self._engine.members)])
        if goal > version:
            self._raising = True
            log.info("raises the cluster from version %d to %d", version, goal)
            operation = pack_operation(0, 0, 0, {"op": RAISE_VERSION, "version": goal})
            self._engine.propose(pack_entry(stamp_ms, [operation]), self._raised)

    def _raised(self, result: tuple[int, Applied] | None, reason: int) -> None:
        self._raising = False

    def _settled(self, number: int, result: tuple[int, Applied] | None, reason: int) -> None:
        """Pass the outcome of the proposed entry ``number`` to the queue, once the engine has
        applied or discarded it."""
        if (entry := self._under_way.pop(number, None)) is not None:
            (proposed_s, batch), now_s = entry, self._time()
            self.commits.observe(now_s - proposed_s)
            if now_s - batch[0].since_s >= SLOW_S and reason == FAIL_REASON.SUCCESS:
                # It was committed when the step began that applies it.
                committed_s = max(self.step_s, proposed_s)
                stages = ("queue", proposed_s), ("commit", committed_s), ("apply", now_s)
                self._queue.write_log.slow(batch, now_s, "as the leader", stages)
        if reason == FAIL_REASON.SUCCESS and result is not None:
            index, applied = result
            replies = [packed(outcome) for outcome in applied.outcomes]
            positions: Sequence[At] | None = applied.positions
            if applied.again:
                places = range(len(replies)) if positions is None else applied.positions or ()
                positions = [applied.again.get(place, place) for place in places]
            self._queue.committed(number, index, replies, positions)
        else:
            self._queue.discarded(number)

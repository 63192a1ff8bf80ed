"""Hands on one replica's writes and reads in each step, and packs a leader's log entries.

A leader proposes what waits, and a follower forwards it to the leader. :meth:`Proposals.hand_on`
decides which.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter

from tracker_raft.config import NodeConfig
from tracker_raft.machine.applied import Applied, Outcome
from tracker_raft.machine.names.record import bound
from tracker_raft.protocol import founding, wire
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.raft.election.transfer import LeadershipTransfer
from tracker_raft.raft.engine.engine import FAIL_REASON, Engine, Role
from tracker_raft.raft.interfaces import Links, MachineHost
from tracker_raft.raft.proposals.forwarding import Forwarding
from tracker_raft.raft.proposals.logical_clock import LogicalClock
from tracker_raft.raft.proposals.pending import HERE, At, Reply
from tracker_raft.raft.proposals.queue import Batch, ProposalQueue
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.raft.proposals.write_log import SLOW_S
from tracker_raft.raft.wakeups import WAITING_S, StepScheduler
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.histogram import Histogram
from tracker_raft.versions import NEWEST, RAISE_VERSION, SERVED, Features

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
_PACKED, _COUNT = attrgetter("packed"), attrgetter("count")


def _packed(outcome: Outcome) -> Reply:
    """The reply to an operation in its form on the wire."""
    if isinstance(outcome, tuple):
        return wire.pack(bound(outcome))
    return wire.pack(outcome["ok"]) if "ok" in outcome else outcome


class Proposals:
    """Carries one replica's writes and reads from their arrival to their answers.

    Writes enter through ``queue``, reads through ``reads``, and the messages of other trackers
    through ``forwarding``. ``wall_ms`` gives the Unix time that dates new versions, or 0.
    """

    def __init__(
        self,
        config: NodeConfig,
        engine: Engine,
        links: Links,
        host: MachineHost,
        transfer: LeadershipTransfer,
        steps: StepScheduler,
        boundary: Boundary,
        wall_ms: Callable[[], int] = int,
    ) -> None:
        self.queue = ProposalQueue(config, host, boundary)
        self.reads = Reads(config, engine, links, steps, boundary)
        self.forwarding = Forwarding(
            config, engine, self.queue, self.reads, links, host, steps, boundary
        )
        self.commits = Histogram()
        """Durations from proposing an entry to applying it."""
        self._node = config.node
        self._engine = engine
        self._links = links
        self._host = host
        self._transfer = transfer
        self._steps = steps
        self._wall_ms = wall_ms
        self._together_bytes = config.timing.together_bytes
        self._clock = LogicalClock()
        self._step_s = 0.0
        """When the present step began."""
        self._leading = False
        """Whether this node leads and has applied the no-op of its term, from which logical time
        continues."""
        self._term = 0
        """The last term in which that was so."""
        self._entries_under_way = 0
        """The number of batches of that term that are neither applied nor discarded yet."""
        self._gathered_s = 0.0
        """The time until which operations are collected for the next entry. :meth:`_gathers` may
        end that earlier."""
        self._raising = False
        """Whether an entry that raises the cluster version is under way."""
        self._expiry_from_ms = 0
        """The logical time at which to check again whether anything in the state machine
        expires."""

    # -- in each step, in this order ---------------------------------------------------------------

    def expire(self, now_s: float) -> None:
        """Fail the operations and reads whose deadline has passed. Each step begins with this."""
        self._step_s = now_s
        self.queue.expire(now_s)
        self.reads.expire(now_s)

    @property
    def waiting(self) -> bool:
        """Whether an operation or a read waits to be proposed, confirmed or forwarded."""
        return bool(self.queue.waiting or self.reads.waiting)

    def hand_on(self, now_s: float) -> None:
        """Propose the waiting operations if this node leads, or else forward them to the leader.
        Without a leader they keep waiting."""
        if self._engine.leads and self._leading:
            paused = self._transfer.paused
            if not self._is_served():
                if not (paused or self._raising):
                    self._raise_version(self._host.machine.version, self._clock.stamp_ms(now_s))
                return
            if not (paused or self._gathers(now_s)):
                self._propose(now_s)
            self.forwarding.lead()
            self.reads.confirm_term()
        elif self._engine.role is not Role.LEADER:
            self.queue.refuse_remote()
            self.forwarding.ask_leader()

    def note_leadership(self, now_s: float, *, full: bool) -> None:
        """Begin to propose once this leader has applied the no-op of its term. In a ``full`` step,
        also advance logical time, which counts at most a second between two readings."""
        engine = self._engine
        if not self._leading and engine.leads:
            self._leading, self._term = True, engine.raftCurrentTerm
            self._clock.lead(self._host.machine.time_ms, now_s)
            self._raising = False
            self._entries_under_way = 0
            log.info("leads term %d from entry %d on", self._term, engine.raftLastApplied)
            self._steps.kick()
        elif self._leading and full:
            self._clock.stamp_ms(now_s)

    def may_propose(self, now_s: float) -> bool:
        """Whether operations that gathered for the next entry may enter the log: the entry before
        was just committed."""
        if not (self._leading and self.queue.waiting) or self._transfer.paused:
            return False
        return self._engine.leads and self._is_served() and not self._gathers(now_s)

    def due_s(self, due_s: float, now_s: float) -> float:
        """Return when the waiting operations and reads next need a step of the replica, ``due_s``
        at the latest."""
        if (deadline_s := self.queue.next_deadline_s()) is not None:
            due_s = min(due_s, deadline_s)
        if self.queue.waiting or self.reads.waiting or self.reads.behind:
            due_s = min(due_s, now_s + WAITING_S)
            if self._leading and self._gathers(now_s):
                due_s = min(due_s, self._gathered_s)
        return due_s

    # -- on the leader -----------------------------------------------------------------------------

    def _gathers(self, now_s: float) -> bool:
        """Return whether the waiting operations should wait for more, so that they share one
        entry.

        They do while committed entries wait to be applied. A longer log would only delay the reads,
        and be applied for clients that have given up.
        """
        if not self._entries_under_way:
            return False
        if self._engine.applies_more:
            return True
        if now_s >= self._gathered_s:
            return False
        return len(self.queue.waiting) < GATHER_MAX

    def _is_served(self) -> bool:
        """Return whether the cluster version allows requests. In a new cluster, and in one from an
        old release, they wait for the entry that raises it."""
        return self._host.machine.version >= SERVED

    def _propose(self, now_s: float) -> None:
        """Append what waits, up to :data:`ENTRIES_AT_ONCE`. An entry has the work of at most
        ``together_bytes`` of publishes, or one operation."""
        stamp_ms = self._clock.stamp_ms(now_s)
        self._gathered_s = now_s + GATHER_S
        version = self._host.machine.version
        for _ in range(ENTRIES_AT_ONCE):
            batch = self.queue.take(self._together_bytes, version) if self.queue.waiting else None
            if not batch:
                break
            number = self.queue.handed_to(HERE, batch)
            self._entries_under_way += 1
            wall_ms = self._wall_ms()
            entry = pack_entry(stamp_ms, [*map(_PACKED, batch)], sum(map(_COUNT, batch)), wall_ms)
            self._engine.propose(entry, partial(self._settled, number, batch, self._term, now_s))
        if version < NEWEST and not self._raising:
            self._raise_version(version, stamp_ms)
        if stamp_ms >= self._expiry_from_ms:
            due = self._host.machine.is_due(stamp_ms)
            self._expiry_from_ms = stamp_ms + (EXPIRY_PERIOD_MS if due else EXPIRY_LOOK_MS)
            if due:
                self._engine.propose(pack_entry(stamp_ms, []), lambda result, reason: None)

    def _raise_version(self, version: int, stamp_ms: int) -> None:
        """Raise the cluster version as far as the software of all members allows. From
        ``SERVED`` on, that waits for those who are away. The same entry gives the cluster the id of
        its founding, if it has none."""
        links = self._links
        newest = map(links.newest_version, self._engine.members)  # 0 for one that is away
        goal = min([NEWEST, *(newest if version >= SERVED else filter(None, newest))])
        if goal > version:
            self._raising = True
            log.info("raises the cluster from version %d to %d", version, goal)
            fields = {"op": RAISE_VERSION, "version": goal}
            if Features(goal).foundings:
                fields["founding"] = founding.new_id(links.identity(self._node).storage_id)
            operation = pack_operation(0, 0, 0, fields)
            self._engine.propose(pack_entry(stamp_ms, [operation]), self._raised)

    def _raised(self, result: tuple[int, Applied] | None, reason: int) -> None:
        self._raising = False

    def _settled(
        self,
        number: int,
        batch: Batch,
        term: int,
        proposed_s: float,
        result: tuple[int, Applied] | None,
        reason: int,
    ) -> None:
        """Pass the outcome of the proposed batch ``number`` to the queue, once the engine has
        applied or discarded its entry."""
        if term == self._term:
            self._entries_under_way -= 1
            now_s = self._steps.time()
            self.commits.observe(now_s - proposed_s)
            if now_s - batch[0].since_s >= SLOW_S and reason == FAIL_REASON.SUCCESS:
                # It was committed when the step began that applies it.
                committed_s = max(self._step_s, proposed_s)
                stages = ("queue", proposed_s), ("commit", committed_s), ("apply", now_s)
                self.queue.write_log.slow(batch, now_s, "as the leader", stages)
        if reason == FAIL_REASON.SUCCESS and result is not None:
            index, applied = result
            replies = [*map(_packed, applied.outcomes)]
            positions: Sequence[At] | None = applied.positions
            if applied.again:
                places = range(len(replies)) if positions is None else applied.positions or ()
                positions = [applied.again.get(place, place) for place in places]
            self.queue.committed(number, index, replies, positions)
        else:
            self.queue.discarded(number)

    def lost_leadership(self) -> None:
        """Return what was proposed and is not committed to whoever asked for it."""
        self._leading = False
        self.queue.take_back(HERE)
        self.queue.refuse_remote()
        self.reads.lost_leadership()

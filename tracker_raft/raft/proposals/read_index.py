"""Linearizable reads: at which log index may a read be answered?

Bookkeeping only: no socket, no clock of its own, no PySyncObj.

Theory (Raft thesis, 6.4). A leader that has applied the no-op of its own term notes its commit
index, then asks all members to confirm its term. Once a majority has, itself included, no newer
leader can have acknowledged anything before the question was sent. So the noted index covers every
operation acknowledged before the read arrived. The read then waits until that index is applied on
the tracker that answers. All reads of one step share a round. A follower asks the leader for the
index, with one question for all reads of a step.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import field
from functools import partial
from heapq import heapify, heappop, heappush
from typing import Protocol

from tracker_raft.config import NodeConfig
from tracker_raft.errors import Busy, NoLeader, P2PError
from tracker_raft.protocol.commands import Level
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net.budgets import Reservation, Reservations
from tracker_raft.support.structs import dataclass

READS_RETRY_S = 0.1
"""How long a client should wait before it repeats a read that was refused as busy. One round
answers all reads that wait, so there is room soon or not at all."""

GONE_MIN = 64
"""The number of answered reads that may stay in the heap of waiting reads, however few others
wait."""

Granted = Callable[[int | None, P2PError | None], None]
"""The callback of a linearizable read. It is called once, with the log index to wait for or with
the reason why there is none."""


ReadDone = Callable[[P2PError | None], None]
"""The callback of a read. It is called once: with None when the state machine may be queried, or
with an error."""


@dataclass(slots=True)
class Waiter:
    """A linearizable read that waits to learn the log index at which it may be answered."""

    deadline_s: float
    granted: Granted
    remote: bool = False
    """Whether the read came from another tracker, which retries by itself."""
    answered: bool = False

    def answer(self, index: int | None, error: P2PError | None = None) -> None:
        if not self.answered:
            self.answered = True
            self.granted(index, error)


@dataclass(slots=True)
class _Round:
    index: int
    asked_s: float
    waiters: list[Waiter]
    confirmed: set[str] = field(default_factory=set)


class ReadBarrier:
    """Holds a tracker's linearizable reads until the leader confirms the log index at which they
    may be answered."""

    def __init__(self, members: int) -> None:
        self.members = members
        self._voters: frozenset[str] | None = None
        """The voters other than this node. None means that every node that confirms counts."""
        self.waiting: list[Waiter] = []
        """The reads for which no confirmation has been requested yet. Callers must not change
        it."""
        self._rounds: dict[int, _Round] = {}
        self._asked: dict[int, tuple[str, list[Waiter]]] = {}
        self._numbers = 0

    def set_voters(self, voters: frozenset[str]) -> None:
        """Set the voters other than this node, whose confirmations count toward a majority."""
        self.members, self._voters = len(voters) + 1, voters
        for number in list(self._rounds):
            self._settle(number)

    def add(self, waiter: Waiter) -> None:
        self.waiting.append(waiter)

    # -- on the leader ---------------------------------------------------------------------------

    def begin_round(self, commit: int, now_s: float) -> int | None:
        """Start a round that confirms this node's leadership for all waiting reads, at index
        ``commit``. Return the round's number for the probes, or None if this node is alone and
        needs none."""
        waiters, self.waiting = self.waiting, []
        if self.members == 1:
            for waiter in waiters:
                waiter.answer(commit)
            return None
        self._numbers += 1
        self._rounds[self._numbers] = _Round(commit, now_s, waiters)
        return self._numbers

    def confirmed(self, number: int, node: str) -> None:
        """Count the confirmation of this leader's term that ``node`` gave in round ``number``."""
        found = self._rounds.get(number)
        if found is None:
            return
        found.confirmed.add(node)
        self._settle(number)

    def _settle(self, number: int) -> None:
        found = self._rounds[number]
        counted = found.confirmed if self._voters is None else found.confirmed & self._voters
        if 1 + len(counted) > self.members / 2:
            del self._rounds[number]
            for waiter in found.waiters:
                waiter.answer(found.index)

    def retry_rounds(self, asked_before_s: float) -> None:
        """Repeat the confirmation rounds that began before ``asked_before_s``, because their probes
        were lost with a link."""
        for number in [n for n, r in self._rounds.items() if r.asked_s < asked_before_s]:
            self.waiting.extend(self._rounds.pop(number).waiters)

    def lost_leadership(self) -> None:
        for number in list(self._rounds):
            self.waiting.extend(self._rounds.pop(number).waiters)
        for waiter in self.waiting:
            if waiter.remote:
                waiter.answer(None, NoLeader("this tracker does not lead any more"))
        self.waiting = [waiter for waiter in self.waiting if not waiter.answered]

    def return_to_clients(self) -> None:
        """Refuse all waiting reads, because no leader has been reachable for some time."""
        waiting, self.waiting = self.waiting, []
        for waiter in waiting:
            waiter.answer(None, NoLeader("no leader is reachable from here"))

    # -- on a follower ---------------------------------------------------------------------------

    def ask_leader(self, leader: str) -> int:
        """Group all waiting reads into one request to ``leader``, and return its number."""
        self._numbers += 1
        self._asked[self._numbers] = leader, self.waiting
        self.waiting = []
        return self._numbers

    def index_received(self, number: int, index: int | None, node: str) -> bool:
        """Give the reads of request ``number`` the ``index`` with which ``node`` answered.

        None means that the node does not lead. The result is then False, so that it is not asked
        again at once. Answers of a node that was not asked are ignored.
        """
        if self._asked.get(number, ("", []))[0] != node:
            return True
        _, waiters = self._asked.pop(number)
        if index is None:
            self.waiting.extend(waiters)
            return False
        for waiter in waiters:
            waiter.answer(index)
        return True

    def leader_is(self, leader: str | None) -> None:
        """Requeue the reads that were sent to any node but ``leader``. None means that no leader is
        reachable."""
        if self._asked:
            for asked in {asked for asked, _ in self._asked.values()} - {leader}:
                self.link_lost(asked)

    def link_lost(self, node: str) -> None:
        """Requeue the reads that were sent to ``node``, whose link broke."""
        for number, (asked, waiters) in list(self._asked.items()):
            if asked == node:
                del self._asked[number]
                self.waiting.extend(waiters)

    # -- deadlines -------------------------------------------------------------------------------

    def expire(self, now_s: float) -> None:
        """Refuse every read whose deadline is over."""
        if not (self.waiting or self._asked or self._rounds):
            return
        for group in self._groups():
            for waiter in group:
                if waiter.deadline_s <= now_s:
                    waiter.answer(None, NoLeader("no leader confirmed the read in time"))
            group[:] = [waiter for waiter in group if not waiter.answered]
        self._rounds = {n: r for n, r in self._rounds.items() if r.waiters}
        self._asked = {n: asked for n, asked in self._asked.items() if asked[1]}

    def refuse_all(self, error: P2PError) -> None:
        for group in self._groups():
            for waiter in group:
                waiter.answer(None, error)
        self.waiting, self._asked, self._rounds = [], {}, {}

    def _groups(self) -> list[list[Waiter]]:
        asked = [waiters for _, waiters in self._asked.values()]
        return [self.waiting, *asked, *(r.waiters for r in self._rounds.values())]


class AppliedLog(Protocol):
    """The part of the Raft engine that reads need: the index of the last applied entry."""

    @property
    def raftLastApplied(self) -> int: ...


class AppliedWaiters:
    """Reads that have their index and wait until it is applied here."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, float, ReadDone]] = []
        self._gone: set[ReadDone] = set()
        """The callbacks that :meth:`forget` cancelled and that are still in the heap."""
        self._numbers = 0

    def __len__(self) -> int:
        return len(self._heap) - len(self._gone)

    def forget(self, done: ReadDone) -> None:
        """Cancel the waiting read whose callback is ``done``. The callback may still be called, and
        must ignore that."""
        self._gone.add(done)
        if len(self._gone) > GONE_MIN and 2 * len(self._gone) > len(self._heap):
            self._heap = [waiter for waiter in self._heap if waiter[3] not in self._gone]
            heapify(self._heap)
            self._gone.clear()

    def add(self, index: int, deadline_s: float, done: ReadDone) -> None:
        self._numbers += 1
        heappush(self._heap, (index, self._numbers, deadline_s, done))

    def wake(self, applied: int, now_s: float) -> None:
        """Answer the reads that ``applied`` covers, and refuse those whose deadline is over."""
        if not self._heap:
            return
        while self._heap and self._heap[0][0] <= applied:
            done = heappop(self._heap)[3]
            self._gone.discard(done)
            done(None)
        late = [waiter for waiter in self._heap if waiter[2] <= now_s]
        if late:
            self._heap = [waiter for waiter in self._heap if waiter[2] > now_s]
            heapify(self._heap)
            for index, _, _, done in late:
                self._gone.discard(done)
                done(NoLeader(f"entry {index} did not arrive here in time, {applied} did"))

    def refuse_all(self, error: P2PError) -> None:
        waiting, self._heap = self._heap, []
        self._gone.clear()
        for _, _, _, done in waiting:
            done(error)


class _Asked:
    """A waiting read, which holds one of the tracker's limited slots for reads."""

    __slots__ = ("applying", "claim", "done", "reads", "waiter")

    def __init__(self, reads: Reads, owner: str, holder: Hashable, done: ReadDone) -> None:
        """Reserve a slot for the read. Raises :class:`Busy` if none is free."""
        self.reads = reads
        self.done: ReadDone | None = done
        self.waiter: Waiter | None = None
        """The read's entry in the :class:`ReadBarrier`, while it waits for a log index."""
        self.applying = False
        """Whether the read has its log index and waits until that entry is applied."""
        self.claim: Reservation | None = reads.places.take(owner, holder, self.give_up)

    def answer(self, error: P2PError | None) -> None:
        done, self.done = self.done, None
        if done is not None:
            assert self.claim is not None
            self.reads.places.release(self.claim)
            self.claim = self.waiter = None  # they refer to this: no cycle is left to the collector
            # This usually runs within a step of the replica.
            self.reads.boundary.guard("read", done, error)

    def give_up(self, error: P2PError) -> None:
        """Fail this read with ``error``, because another read takes its slot."""
        if self.waiter is not None:
            self.waiter.answered = True
        if self.applying:
            self.reads.forget(self)
        self.answer(error)

    def granted(self, deadline_s: float, index: int | None, error: P2PError | None) -> None:
        if index is None:
            self.answer(error)
        elif self.done is not None:
            self.reads.when_applied(self, index, deadline_s)


class Reads:
    """All reads of one tracker that are not answered yet, at any level.

    At most ``limits.reads_max`` wait at a time. Beyond that a new read takes the place of one whose
    owner has most of them, or is refused as ``busy`` (:mod:`tracker_raft.support.net.budgets`).
    """

    def __init__(
        self,
        config: NodeConfig,
        log: AppliedLog,
        kick: Callable[[], None],
        boundary: Boundary | None = None,
    ) -> None:
        """Begin without reads. ``kick()`` asks the replica for a step that advances the log."""
        self.boundary = boundary or Boundary()
        self.barrier = ReadBarrier(len(config.members))
        self.places = Reservations("reads wait", config.limits.reads_max)
        self._waiters = AppliedWaiters()
        self._log = log
        self._kick = kick
        self._refusal: P2PError | None = None

    @property
    def under_way(self) -> int:
        """The number of reads that are not answered yet."""
        return self.places.held

    def __len__(self) -> int:
        """Return the number of reads that wait for a log index, or for an entry to arrive here."""
        return len(self.barrier.waiting) + len(self._waiters)

    def read(
        self,
        level: Level,
        seen: int,
        deadline_s: float,
        done: ReadDone,
        *,
        owner: str = "",
        holder: Hashable = "",
    ) -> None:
        """Call ``done`` once: when the state machine may be queried at ``level``, or with an error.

        ``seen`` is the newest index that the client has seen, for the level ``session``.
        ``deadline_s`` is a time of the replica's loop. ``holder`` is the connection that asks, and
        ``owner`` is whose it is. Empty values stand for this tracker.
        """
        if self._refusal is not None:
            done(self._refusal)
            return
        if level is Level.LOCAL or (level is Level.SESSION and self._log.raftLastApplied >= seen):
            done(None)
            return
        try:
            asked = _Asked(self, owner, holder, done)
        except Busy as busy:
            done(Busy(busy.message, retry_after_s=READS_RETRY_S))
            return
        if level is Level.SESSION:
            self.when_applied(asked, seen, deadline_s)
        else:
            asked.waiter = Waiter(deadline_s, partial(asked.granted, deadline_s))
            self.barrier.add(asked.waiter)
            self._kick()

    def when_applied(self, asked: _Asked, index: int, deadline_s: float) -> None:
        if self._log.raftLastApplied >= index:
            asked.answer(None)
        else:
            asked.applying = True
            self._waiters.add(index, deadline_s, asked.answer)
            self._kick()

    def forget(self, asked: _Asked) -> None:
        """Stop waiting for the log index of ``asked``, a read that was answered before that entry
        arrived."""
        self._waiters.forget(asked.answer)

    def wake(self, now_s: float) -> None:
        """Answer the reads whose index is applied, and refuse those whose deadline is over."""
        self._waiters.wake(self._log.raftLastApplied, now_s)

    def refuse_all(self, error: P2PError) -> None:
        """Refuse what waits, and every later read, with ``error``."""
        self._refusal = error
        self.barrier.refuse_all(error)
        self._waiters.refuse_all(error)

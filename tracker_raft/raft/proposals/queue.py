"""Operations on their way into the log: those that wait, were proposed or were forwarded.

Bookkeeping only: no socket, no clock, no PySyncObj. The replica asks what to propose or forward
next and reports the outcome. Every operation is answered exactly once.

Theory. An operation waits here until this node can hand it on. If it is then lost with a leader, it
*may* have run: it returns to the front of the queue, marked ``unknown``. Trying again is safe,
because the state machine answers a repeated (session, seq) from its reply table (Raft thesis, 6.3),
and operations without a session are harmless to repeat. An operation of another tracker is not
tried again here: that tracker is notified and does it. So its operations are kept together as one
:class:`PendingBatch`.

:mod:`tracker_raft.raft.proposals.admission` limits how many operations may be under way. Clients
are refused beyond that limit, another tracker only beyond ``pending_max``: it has admitted its
clients by the same rule, and would retry forever.

An operation that the cluster version does not allow (:mod:`tracker_raft.versions`) is refused when
it would be handed on. Only then is it known who leads, and what that leader may propose.
"""

from __future__ import annotations

import heapq
import math
from collections import deque
from collections.abc import Callable, Iterator, Sequence

from tracker_raft import versions
from tracker_raft.errors import Busy, NoLeader, OutcomeUnknown, P2PError, TooLarge
from tracker_raft.protocol.commands import RENEW_MANY, STEERING, Publish, too_early
from tracker_raft.raft.proposals.admission import AdmissionControl
from tracker_raft.raft.proposals.pending import (
    At,
    BatchCallback,
    PendingBatch,
    PendingOperation,
    Position,
    Reply,
    ReplyCallback,
    error_of,
)
from tracker_raft.raft.proposals.write_log import SLOW_S, WriteLog
from tracker_raft.support.boundary import Boundary

Batch = list[PendingOperation]
_PUBLISH = Publish.op


class ProposalQueue:
    """All operations of one tracker that are not answered yet. ``work_of`` estimates what an
    operation of a given name and size takes of an entry."""

    def __init__(
        self,
        *,
        pending_max: int,
        operation_bytes_max: int,
        boundary: Boundary | None = None,
        work_of: Callable[[str, int], int] = lambda op, size: size,
    ) -> None:
        self._work_of = work_of
        self._boundary = boundary or Boundary()
        self.write_log = WriteLog(self._boundary)
        self.pending_max = pending_max
        self.admission = AdmissionControl(pending_max)
        self.operation_bytes_max = operation_bytes_max
        self.waiting: deque[PendingOperation] = deque()
        """The operations that wait to be proposed or forwarded, including answered ones that are
        not removed yet. Callers must not change it."""
        self._due: deque[PendingOperation] = deque()
        """All operations in the order of their deadlines, which is nearly always that of arrival.
        """
        self._due_early: list[tuple[float, int, PendingOperation]] = []
        """A heap of the operations that arrived after one with a later deadline."""
        self._count = 0
        self._proposed: dict[int, Batch] = {}
        self._forwarded: dict[int, tuple[str, Batch]] = {}
        self._numbers = 0

    def add(
        self,
        packed: bytes,
        deadline_s: float,
        done: ReplyCallback,
        *,
        own: bool = False,
        op: str = "",
        since_s: float = math.inf,
    ) -> None:
        """Queue one operation, or raise :class:`Busy` or :class:`TooLarge`.

        ``own`` marks this tracker's own operation. Those are few and important, so no load keeps
        them out. ``since_s`` is the time of arrival, as in :class:`PendingOperation`.
        """
        if len(packed) > self.operation_bytes_max:
            raise TooLarge(
                f"operation of {len(packed)} bytes, limit {self.operation_bytes_max}; not run"
            )
        refusal = self.refusal(unless_full=own or (op in STEERING and self._has_reserve()))
        if refusal is not None:
            raise refusal
        control, boundary = self.admission, self._boundary
        pending = PendingOperation(packed, deadline_s, done, control, op, boundary, since_s)
        if op != _PUBLISH:
            pending.work = self._work_of(op, len(packed))
        self._take_in(pending)

    def add_batch(
        self,
        packed: bytes,
        count: int,
        deadline_s: float,
        done: BatchCallback,
        *,
        since_s: float = math.inf,
        kinds: Sequence[str] = (),
    ) -> None:
        """Take in ``count`` operations of another tracker, all or none. ``kinds`` has the name of
        each. A lease renewal among them gives its priority to the whole batch."""
        if len(packed) > self.operation_bytes_max:
            raise TooLarge(
                f"{count} operations of {len(packed)} bytes, limit {self.operation_bytes_max}; "
                f"not run"
            )
        refusal = self.refusal(count, unless_full=True)
        if refusal is not None:
            raise refusal
        control, boundary = self.admission, self._boundary
        op = RENEW_MANY if RENEW_MANY in kinds else kinds[-1] if kinds else ""
        pending = PendingBatch(packed, count, deadline_s, done, control, op, boundary, since_s)
        if kinds.count(_PUBLISH) < len(kinds):
            size = len(packed) // count
            pending.work = sum(self._work_of(kind, size) for kind in kinds)
        self._take_in(pending)

    def _has_reserve(self) -> bool:
        return 4 * self.admission.under_way < 5 * self.admission.limit

    def _take_in(self, pending: PendingOperation) -> None:
        self.admission.taken(pending.count)
        if pending.op == RENEW_MANY:  # no load may end a lease
            self.waiting.appendleft(pending)
        else:
            self.waiting.append(pending)
        if not self._due or pending.deadline_s >= self._due[-1].deadline_s:
            self._due.append(pending)
        else:
            self._count += 1
            heapq.heappush(self._due_early, (pending.deadline_s, self._count, pending))

    def refusal(self, count: int = 1, *, unless_full: bool = False) -> Busy | None:
        """Return a :class:`Busy` error if the queue has no room for ``count`` operations now, else
        None. An error is counted as one refusal."""
        admission = self.admission
        most = self.pending_max if unless_full else admission.limit
        return admission.refusal(most) if admission.under_way + count > most else None

    def take(self, work_max: int, version: int = versions.NEWEST) -> Batch:
        """Remove and return the oldest waiting operations whose work fits into ``work_max``. So do
        their bytes. Operations that a cluster at ``version`` does not allow are refused."""
        batch: Batch = []
        work, waiting = 0, self.waiting
        while waiting:
            pending = waiting[0]
            if version < versions.NEWEST and (early := too_early(pending.op, version)):
                pending.refuse(early)
            if not pending.answered:
                work += pending.work
                if work > work_max and batch:
                    break
                pending.handed_on = True
                batch.append(pending)
            waiting.popleft()
        return batch

    # -- proposed by this node -------------------------------------------------------------------

    def proposed(self, batch: Batch) -> int:
        """Remember a batch that entered this node's log. Return the number under which to report
        its outcome."""
        self._numbers += 1
        self._proposed[self._numbers] = batch
        return self._numbers

    def committed(
        self,
        number: int,
        index: int,
        replies: Sequence[Reply],
        positions: Sequence[At] | None = None,
    ) -> None:
        """Answer the proposed batch ``number``, which was applied as entry ``index``. ``positions``
        says where the operations stand in that entry. None means 0, 1, 2 and so on."""
        places = list(range(len(replies))) if positions is None else positions
        first = 0
        for pending in self._proposed.pop(number, []):
            pending.settle(replies, index, places, first)
            first += pending.count

    def discarded(self, number: int) -> None:
        """Requeue the proposed batch ``number``. Another entry took its index, so it certainly did
        not run."""
        self._put_back(self._proposed.pop(number, []), unknown=False)

    def lost_leadership(self) -> None:
        """Requeue all uncommitted proposals with an unknown outcome, because the next leader's log
        may or may not have them."""
        for number in list(self._proposed):
            self._put_back(self._proposed.pop(number), unknown=True)
        self.refuse_remote()

    def refuse_remote(self) -> None:
        """Refuse the operations that other trackers forwarded, because this node does not lead."""
        for pending in [p for p in self.waiting if p.remote]:
            pending.refuse(NoLeader("this tracker does not lead; not run"))

    def return_to_clients(self) -> None:
        """Fail all waiting operations, because no leader has been reachable for some time. Their
        clients know other trackers that may reach one."""
        for pending in list(self.waiting):
            if pending.handed_on or pending.unknown:
                pending.refuse(
                    OutcomeUnknown("the leader was lost and none is reachable from here")
                )
            else:
                pending.refuse(NoLeader("no leader is reachable from here; not run"))

    # -- forwarded to the leader -----------------------------------------------------------------

    def forwarded(self, batch: Batch, leader: str) -> int:
        """Remember a batch that was sent to ``leader``. Return the number that the leader's answer
        will carry."""
        self._numbers += 1
        self._forwarded[self._numbers] = leader, batch
        return self._numbers

    def returned(
        self,
        number: int,
        replies: Sequence[tuple[Reply, Position]],
        node: str,
        now_s: float = 0.0,
    ) -> bool:
        """Deliver the replies of ``node`` to the forwarded batch ``number``.

        Return False if the node refused some operations for now, so that it is not asked again at
        once. Replies from a node that was not asked are ignored.
        """
        if self._forwarded.get(number, ("", []))[0] != node:
            return True
        _, batch = self._forwarded.pop(number)
        if now_s - batch[0].since_s >= SLOW_S and all(at[0] for _, at in replies):
            self.write_log.slow(batch, now_s, f"answered by leader {node}")
        self._put_back(batch[len(replies) :], unknown=True)
        again: list[tuple[PendingOperation, bool]] = []
        for pending, (reply, at) in zip(batch, replies, strict=False):
            code = None if at[0] > 0 else error_of(reply)
            if code in ("no_leader", "outcome_unknown", "busy"):
                again.append((pending, code == "outcome_unknown"))
            else:
                pending.answer(reply, at)
        for pending, unknown in reversed(again):
            self._put_back([pending], unknown=unknown)
        return not again

    def leader_is(self, leader: str | None) -> None:
        """Requeue what was forwarded to any node but ``leader``, because that answer is lost or too
        late. None means that no leader is reachable."""
        if self._forwarded:
            for asked in {asked for asked, _ in self._forwarded.values()} - {leader}:
                self.link_lost(asked)

    def link_lost(self, node: str) -> None:
        """Requeue the operations that were forwarded to ``node``, whose link broke."""
        for number, (asked, batch) in list(self._forwarded.items()):
            if asked == node:
                del self._forwarded[number]
                self._put_back(batch, unknown=True)

    # -- answers without the log -----------------------------------------------------------------

    def expire(self, now_s: float) -> None:
        """Fail every operation whose deadline has passed, with an error that says whether it may
        have run."""
        self.admission.pass_time(now_s)
        due, early = self._due, self._due_early
        while due and (due[0].answered or due[0].deadline_s <= now_s):
            self._expire(due.popleft(), now_s)
        while early and (early[0][2].answered or early[0][0] <= now_s):
            self._expire(heapq.heappop(early)[2], now_s)
        while self.waiting and self.waiting[0].answered:
            self.waiting.popleft()  # or they would pile up during a long time without a leader

    def _expire(self, pending: PendingOperation, now_s: float) -> None:
        if pending.answered:
            return
        if pending.remote:  # the tracker that asked logs its own part
            self.write_log.unanswered(pending, now_s)
        if pending.handed_on or pending.unknown:
            pending.refuse(OutcomeUnknown("no answer from the log within the deadline"))
        else:
            pending.refuse(NoLeader("no leader within the deadline; not run"))

    def next_deadline_s(self) -> float | None:
        if not self._due_early:
            return self._due[0].deadline_s if self._due else None
        early_s = self._due_early[0][0]
        return min(early_s, self._due[0].deadline_s) if self._due else early_s

    def refuse_all(self, error: P2PError) -> None:
        """Fail all operations with ``error``, because this tracker stops. Those that were proposed
        or forwarded get an unknown outcome instead."""
        for pending in self._all():
            if pending.handed_on or pending.unknown:
                pending.refuse(OutcomeUnknown("the tracker stopped before the log answered"))
            else:
                pending.refuse(error)
        self.waiting.clear()
        self._proposed.clear()
        self._forwarded.clear()

    def _all(self) -> Iterator[PendingOperation]:
        forwarded = (batch for _, batch in self._forwarded.values())
        for batch in (self.waiting, *self._proposed.values(), *forwarded):
            yield from list(batch)

    def _put_back(self, batch: Batch, *, unknown: bool) -> None:
        for pending in reversed(batch):
            if pending.answered:
                continue
            pending.handed_on = False
            pending.unknown = pending.unknown or unknown
            if pending.remote:
                pending.refuse(
                    OutcomeUnknown("the leader changed before the entry was committed")
                    if unknown
                    else NoLeader("this tracker does not lead any more; not run")
                )
            else:
                self.waiting.appendleft(pending)

"""Operations on their way into the log: those that wait, were proposed or were forwarded.

Bookkeeping only: no socket, no clock, no PySyncObj. Its users take what waits, propose or
forward it, and report the outcome. Every operation is answered exactly once.

Theory. An operation waits here until this node can hand it on. If it is then lost with a leader, it
*may* have run: it returns to the front of the queue, marked ``unknown``. Trying again is safe,
because the state machine answers a repeated (session, seq) from its reply table (Raft thesis, 6.3),
and operations without a session are harmless to repeat. An operation of another tracker is not
tried again here: that tracker is notified and does it. So its operations are kept together as one
:class:`Pending`.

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
from collections.abc import Sequence
from operator import attrgetter

from tracker_raft import versions
from tracker_raft.config import NodeConfig
from tracker_raft.errors import Busy, NoLeader, OutcomeUnknown, P2PError, TooLarge
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation_list import RENEW_MANY, STEERING, too_early
from tracker_raft.raft.interfaces import MachineHost
from tracker_raft.raft.proposals.admission import AdmissionControl
from tracker_raft.raft.proposals.pending import (
    HERE,
    NOWHERE,
    At,
    BatchCallback,
    Pending,
    Position,
    Reply,
    ReplyCallback,
    error_of,
    error_reply,
    opened,
)
from tracker_raft.raft.proposals.write_log import SLOW_S, WriteLog
from tracker_raft.support.boundary import Boundary

Batch = list[Pending]
_PUBLISH = Publish.op
_IS_REMOTE = attrgetter("remote")


def _ignore(*answer: object) -> None:
    """Do nothing. This replaces the callback of an operation that was answered."""


class ProposalQueue:
    """All operations of one tracker that are not answered yet."""

    def __init__(self, config: NodeConfig, host: MachineHost, boundary: Boundary) -> None:
        self._host = host
        self._boundary = boundary
        self.write_log = WriteLog(boundary)
        self.pending_max = config.limits.intake_max
        self.admission = AdmissionControl(self.pending_max)
        self.operation_bytes_max = config.timing.entry_bytes_max // 2
        self.waiting: deque[Pending] = deque()
        """The operations that wait to be proposed or forwarded, including answered ones that are
        not removed yet. Callers must not change it."""
        self._in_flight: dict[int, tuple[str, Batch]] = {}
        """The batches that were proposed or forwarded, by number, each with its leader."""
        self._numbers = 0
        self._due: deque[Pending] = deque()
        """All operations in the order of their deadlines, which is nearly always that of arrival.
        """
        self._due_early: list[tuple[float, int, Pending]] = []
        """A heap of the operations that arrived after one with a later deadline."""
        self._count = 0

    # -- arriving --------------------------------------------------------------------------------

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
        them out. ``since_s`` is the time of arrival, as in :class:`Pending`.
        """
        size = len(packed)
        if size > self.operation_bytes_max:
            raise TooLarge(f"operation of {size} bytes, limit {self.operation_bytes_max}; not run")
        if self.admission.under_way >= self.admission.limit:
            refusal = self.refusal(unless_full=own or (op in STEERING and self._has_reserve()))
            if refusal is not None:
                raise refusal
        work = size if op == _PUBLISH else self._host.machine.work_of(op, size)
        self._take_in(Pending(packed, op, work, done, deadline_s, since_s))

    def add_forwarded(
        self,
        packed: bytes,
        kinds: Sequence[str],
        deadline_s: float,
        done: BatchCallback,
        since_s: float,
    ) -> None:
        """Take in operations of another tracker, all or none. ``kinds`` has the name of each. A
        lease renewal among them gives its priority to all."""
        count, size = len(kinds), len(packed)
        if size > self.operation_bytes_max:
            raise TooLarge(
                f"{count} operations of {size} bytes, limit {self.operation_bytes_max}; not run"
            )
        refusal = self.refusal(count, unless_full=True)
        if refusal is not None:
            raise refusal
        op = RENEW_MANY if RENEW_MANY in kinds else kinds[-1]
        work = size
        if kinds.count(_PUBLISH) < count:
            work_of, size_of_one = self._host.machine.work_of, size // count
            work = sum(work_of(kind, size_of_one) for kind in kinds)
        self._take_in(Pending(packed, op, work, done, deadline_s, since_s, count, remote=True))

    def refusal(self, count: int = 1, *, unless_full: bool = False) -> Busy | None:
        """Return a :class:`Busy` error if the queue has no room for ``count`` operations now, else
        None. An error is counted as one refusal."""
        admission = self.admission
        most = self.pending_max if unless_full else admission.limit
        return admission.refusal(most) if admission.under_way + count > most else None

    def _has_reserve(self) -> bool:
        """Return whether there is room for a write that steers. Those may exceed the limit by a
        quarter."""
        return 4 * self.admission.under_way < 5 * self.admission.limit

    def _take_in(self, pending: Pending) -> None:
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

    # -- in flight -------------------------------------------------------------------------------

    def take(self, work_max: int, version: int = versions.NEWEST) -> Batch:
        """Remove and return the oldest waiting operations whose work fits into ``work_max``. So do
        their bytes. Operations that a cluster at ``version`` does not allow are refused."""
        batch: Batch = []
        work, waiting = 0, self.waiting
        while waiting:
            pending = waiting[0]
            if version < versions.NEWEST and (early := too_early(pending.op, version)):
                self._refuse(pending, early)
            if not pending.answered:
                work += pending.work
                if work > work_max and batch:
                    break
                pending.handed_on = True
                batch.append(pending)
            waiting.popleft()
        return batch

    def handed_to(self, leader: str, batch: Batch) -> int:
        """Remember a batch that was sent to ``leader``, or with :data:`HERE` one that entered this
        node's log. Return the number under which to report its outcome."""
        self._numbers += 1
        self._in_flight[self._numbers] = leader, batch
        return self._numbers

    def committed(
        self, number: int, index: int, replies: Sequence[Reply], positions: Sequence[At] | None
    ) -> None:
        """Answer the proposed batch ``number``, which was applied as entry ``index``. ``positions``
        says where the operations stand in that entry. None means 0, 1, 2 and so on."""
        if positions is None:
            positions = list(range(len(replies)))
        _, batch = self._in_flight.pop(number, (HERE, []))
        first = 0
        for pending in batch:
            end = first + pending.count
            if pending.remote:
                self._answer_remote(pending, replies[first:end], index, positions[first:end])
            else:
                at = positions[first]
                self._answer(pending, replies[first], at if isinstance(at, tuple) else (index, at))
            first = end

    def discarded(self, number: int) -> None:
        """Requeue the proposed batch ``number``. Another entry took its index, so it certainly did
        not run."""
        _, batch = self._in_flight.pop(number, (HERE, []))
        self._put_back(batch, unknown=False)

    def returned(
        self, number: int, replies: Sequence[tuple[Reply, Position]], node: str, now_s: float
    ) -> bool:
        """Deliver the replies of ``node`` to the forwarded batch ``number``.

        Return False if the node refused some operations for now, so that it is not asked again at
        once. Replies from a node that was not asked are ignored.
        """
        leader, batch = self._in_flight.get(number, (None, []))
        if leader != node:
            return True
        del self._in_flight[number]
        if now_s - batch[0].since_s >= SLOW_S and all(at[0] for _, at in replies):
            self.write_log.slow(batch, now_s, f"answered by leader {node}")
        self._put_back(batch[len(replies) :], unknown=True)
        again: list[tuple[Pending, bool]] = []
        for pending, (reply, at) in zip(batch, replies, strict=False):
            if at[0] <= 0 and (code := error_of(reply)) in ("no_leader", "outcome_unknown", "busy"):
                again.append((pending, code == "outcome_unknown"))
            else:
                self._answer(pending, reply, at)
        for pending, unknown in reversed(again):
            self._put_back([pending], unknown=unknown)
        return not again

    def take_back(self, leader: str) -> None:
        """Requeue the batches that ``leader`` has not answered, because its answer is lost or too
        late. Their outcome is unknown: the next leader's log may or may not have them."""
        for number, (asked, batch) in list(self._in_flight.items()):
            if asked == leader:
                del self._in_flight[number]
                self._put_back(batch, unknown=True)

    def _put_back(self, batch: Batch, *, unknown: bool) -> None:
        for pending in reversed(batch):
            if pending.answered:
                continue
            pending.handed_on = False
            pending.unknown = pending.unknown or unknown
            if not pending.remote:
                self.waiting.appendleft(pending)
            elif unknown:
                why = "the leader changed before the entry was committed"
                self._refuse(pending, OutcomeUnknown(why))
            else:
                self._refuse(pending, NoLeader("this tracker does not lead any more; not run"))

    # -- failing ---------------------------------------------------------------------------------

    def expire(self, now_s: float) -> None:
        """Fail every operation whose deadline has passed, with an error that says whether it may
        have run."""
        self.admission.pass_time(now_s)
        due, early = self._due, self._due_early
        while due and (due[0].answered or due[0].deadline_s <= now_s):
            if not (pending := due.popleft()).answered:
                self._expire(pending, now_s)
        while early and (early[0][2].answered or early[0][0] <= now_s):
            self._expire(heapq.heappop(early)[2], now_s)
        while self.waiting and self.waiting[0].answered:
            self.waiting.popleft()  # or they would pile up during a long time without a leader

    def _expire(self, pending: Pending, now_s: float) -> None:
        if pending.answered:
            return
        if pending.remote:  # the tracker that asked logs its own part
            self.write_log.unanswered(pending, now_s)
        if pending.handed_on or pending.unknown:
            self._refuse(pending, OutcomeUnknown("no answer from the log within the deadline"))
        else:
            self._refuse(pending, NoLeader("no leader within the deadline; not run"))

    def next_deadline_s(self) -> float | None:
        if not self._due_early:
            return self._due[0].deadline_s if self._due else None
        early_s = self._due_early[0][0]
        return min(early_s, self._due[0].deadline_s) if self._due else early_s

    def refuse_remote(self) -> None:
        """Refuse the operations that other trackers forwarded, because this node does not lead."""
        for pending in [*filter(_IS_REMOTE, self.waiting)]:
            self._refuse(pending, NoLeader("this tracker does not lead; not run"))

    def return_to_clients(self) -> None:
        """Fail all waiting operations, because no leader has been reachable for some time. Their
        clients know other trackers that may reach one."""
        for pending in list(self.waiting):
            if pending.handed_on or pending.unknown:
                why = "the leader was lost and none is reachable from here"
                self._refuse(pending, OutcomeUnknown(why))
            else:
                self._refuse(pending, NoLeader("no leader is reachable from here; not run"))

    def refuse_all(self, error: P2PError) -> None:
        """Fail all operations with ``error``, because this tracker stops. Those that were proposed
        or forwarded get an unknown outcome instead."""
        in_flight = [pending for _, batch in self._in_flight.values() for pending in batch]
        for pending in (*self.waiting, *in_flight):
            if pending.handed_on or pending.unknown:
                self._refuse(pending, OutcomeUnknown("the tracker stopped before the log answered"))
            else:
                self._refuse(pending, error)
        self.waiting.clear()
        self._in_flight.clear()

    # -- answering, once -------------------------------------------------------------------------

    def _answer(self, pending: Pending, reply: Reply, at: Position) -> None:
        if pending.answered:
            return
        pending.answered = True
        self.admission.answered(1, logged=at[0] > 0)
        if pending.unknown and error_of(reply) in ("session_expired", "unsupported"):
            # An earlier attempt may have run, before the session expired or in another entry.
            doubt = OutcomeUnknown(f"an attempt was lost, then: {opened(reply)['message']}")
            reply = error_reply(doubt, pending.packed)
        # The record stays queued until its deadline, so it lets go of what it held.
        done, pending.done, pending.packed = pending.done, _ignore, b""
        try:
            done(reply, at)
        except Exception as error:  # noqa: BLE001 the boundary: the replica's step goes on
            self._boundary.met("answer", error)

    def _answer_remote(
        self, pending: Pending, replies: Sequence[Reply], index: int, positions: Sequence[At]
    ) -> None:
        if pending.answered:
            return
        pending.answered = True
        self.admission.answered(pending.count, logged=index > 0)
        done, pending.done, pending.packed = pending.done, _ignore, b""
        self._boundary.guard("forwarded", done, replies, index, positions)

    def _refuse(self, pending: Pending, error: P2PError) -> None:
        if pending.remote:
            self._answer_remote(pending, [error.to_wire()] * pending.count, 0, [0] * pending.count)
        elif not pending.answered:
            self._answer(pending, error_reply(error, pending.packed), NOWHERE)

"""Decides which download gets which of a peer's connections. Pure; the clock is passed in.

A download takes a *loan* for each connection that it wants. The loan is given an idle connection to
its *target*, or the permission to dial. One download uses a connection at a time, so no reply waits
behind the pieces of another content. :mod:`peer.transfer.download.pool` acts on these decisions.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_lending.py``):

* **reuse first**: nobody dials a target that has an idle connection, except as a *spare* beside a
  reused one that does not answer.
* **one dial finds out**: while a target has no connection, one loan dials it and the others wait.
  Its failure is theirs too, and that of later loans during a short pause.
* **few handshakes**: the :class:`~peer.transfer.swarm.budget.Budget` limits the dials.
* **the dead hold no place**: an overdue dial does not count, and lets a download without any
  connection dial one more. Nor does that of an absent peer (:mod:`.absences`) count.
  :data:`DIALS_MAX` bounds them all.
* **bounded**: connections are limited in all and for each target. Idle ones go first, oldest first.
* **small ones have their own places**: the limit for a target holds for small downloads and for the
  others separately, because a recall takes long on a slow link.
* **the poorest goes first**: loans of the download with the fewest connections are served first.
* **no download keeps the pool**: at a limit, a connection is recalled from a download that has two
  more than the waiting one. A download's last one is recalled after :data:`TURN_S`, for a download
  that has none.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable
from enum import Enum, auto

from msgspec import Struct, field

from peer.transfer.swarm.budget import Budget
from peer.transfer.swarm.parallel_connections import PEER_CONNECTIONS_MAX

CONNECTIONS_MAX = 64
IDLE_MAX = 32
IDLE_S = 100.0
"""The time after which an idle connection is closed. By default its other end waits 120 s."""
DIALS_MAX = 256
TURN_S = 2.0


class LoanState(Enum):
    WAITING = auto()
    DIALLING = auto()
    LENT = auto()
    ENDED = auto()


class Loan[Connection](Struct, eq=False):
    """The wish of the download ``borrower`` for one connection to ``target``."""

    borrower: Hashable
    target: Hashable
    state: LoanState = LoanState.WAITING
    since_s: float = 0.0
    """The time at which the dial began, or the connection was lent."""
    connection: Connection | None = None
    is_accepted: bool = False
    """Whether the target's machine has accepted the connection."""
    behind: Loan[Connection] | None = None
    """The loan whose dial of the same target this one waits for."""
    is_held_back: bool = False
    """Whether the loan waits because of a limit of this peer."""
    error: Exception | None = None
    """The failure of another loan's dial, which has ended this loan."""
    recalled_s: float | None = None
    is_small: bool = False
    """Whether the download wants only a few pieces."""
    is_spare: bool = False
    is_absent: bool = False
    """Whether the target has not answered earlier dials."""
    is_abandoned: bool = False
    """Whether the download has ended."""

    def is_overdue(self, budget: Budget, now_s: float) -> bool:
        """Return whether the target should have answered by now. Waiting for the budget is not the
        fault of the target."""
        dial = self.behind or self
        if dial.state in (LoanState.WAITING, LoanState.ENDED):
            return False
        return now_s - dial.since_s >= budget.patience_s(now_s, is_accepted=dial.is_accepted)


class Orders[Connection](Struct):
    """What the pool must do after :meth:`Lender.decide`."""

    wake: list[Loan[Connection]] = field(default_factory=list)
    """The loans that wait no longer, and those that are recalled."""
    close: list[Connection] = field(default_factory=list)


class Lender[Connection]:
    """The loans and idle connections of one peer. Call :meth:`decide` after each change, and from
    time to time while a loan waits."""

    def __init__(
        self, budget: Budget, connections_max: int = CONNECTIONS_MAX, idle_max: int = IDLE_MAX
    ) -> None:
        self._budget, self._connections_max, self._idle_max = budget, connections_max, idle_max
        self._waiting: dict[Loan[Connection], None] = {}
        self._active: dict[Loan[Connection], None] = {}
        self._idle: dict[Connection, tuple[Hashable, float]] = {}
        """The target of each idle connection and the time of its return, oldest first."""
        self._failures: dict[Hashable, tuple[Exception, float]] = {}
        """The error of each target whose dial has failed, and the time until which it stands."""

    def ask(self, loan: Loan[Connection]) -> None:
        self._waiting[loan] = None

    def lent(self, loan: Loan[Connection], connection: Connection, now_s: float) -> None:
        """Record that ``loan`` has ``connection``."""
        loan.connection, loan.is_accepted = connection, True
        self._activate(loan, LoanState.LENT, now_s)

    def failed(self, target: Hashable, error: Exception, until_s: float) -> None:
        """Record that a dial of ``target`` has failed. Nobody dials it before ``until_s``."""
        self._failures[target] = error, until_s

    def end(self, loan: Loan[Connection], now_s: float, *, keeps: bool = False) -> None:
        """End a loan in any state. With ``keeps`` its connection becomes idle."""
        self._waiting.pop(loan, None)
        self._active.pop(loan, None)
        if keeps and loan.connection is not None:
            self._idle[loan.connection] = loan.target, now_s
        loan.state, loan.connection, loan.behind = LoanState.ENDED, None, None

    def take_idle(self, target: Hashable = None) -> list[Connection]:
        """Remove and return the idle connections to ``target``, or all of them."""
        found = [one for one, (to, _) in self._idle.items() if target in (None, to)]
        for connection in found:
            del self._idle[connection]
        return found

    @property
    def idle_targets(self) -> set[Hashable]:
        return {target for target, _ in self._idle.values()}

    @property
    def expires_s(self) -> float | None:
        """The time at which the oldest idle connection must be closed, if there is one."""
        return next((since_s + IDLE_S for _, since_s in self._idle.values()), None)

    def decide(self, now_s: float) -> Orders[Connection]:
        """Serve the waiting loans as far as the limits allow."""
        orders: Orders[Connection] = Orders()
        self._failures = {to: one for to, one in self._failures.items() if now_s < one[1]}
        recalls_due = [
            one
            for one in self._active
            if one.recalled_s is not None and now_s - one.recalled_s < TURN_S
        ]
        blocked: dict[Hashable, Loan[Connection]] = {}  # at most one recall for a target at a time
        for loan in self._in_order():
            if (kind := (loan.target, loan.is_small)) in blocked:
                loan.behind = blocked[kind].behind
                continue
            if crowd := self._serve(loan, now_s):
                self._recall(loan, crowd, recalls_due, now_s, orders)
            if loan.state is LoanState.WAITING:
                blocked[kind] = loan
            else:
                orders.wake.append(loan)
        for loan in self._waiting:
            loan.is_held_back = loan.behind is None
        room = min(self._connections_max - len(self._placed(now_s)), self._idle_max)
        while (expires_s := self.expires_s) and (len(self._idle) > room or expires_s <= now_s):
            orders.close.append(next(iter(self._idle)))
            del self._idle[orders.close[-1]]
        return orders

    def _in_order(self) -> list[Loan[Connection]]:
        counts, ranks = Counter(one.borrower for one in self._active), {}
        for loan in self._waiting:
            ranks[loan] = counts[loan.borrower]
            counts[loan.borrower] += 1
        return sorted(ranks, key=ranks.__getitem__)

    def _serve(self, loan: Loan[Connection], now_s: float) -> list[Loan[Connection]]:
        """Serve one loan if possible. If a limit on connections prevents that, return the loans
        that use it up."""
        loan.behind = None
        if len(placed := self._placed(now_s)) >= self._connections_max:
            return placed
        same = [one for one in self._active if one.target == loan.target]
        alike = [one for one in same if one.is_small == loan.is_small]
        for connection, (target, _) in reversed(self._idle.items()):
            if target == loan.target and len(alike) < PEER_CONNECTIONS_MAX and not loan.is_spare:
                del self._idle[connection]
                self.lent(loan, connection, now_s)
                return []
        if loan.target in self._failures:
            loan.error = self._failures[loan.target][0]
            self.end(loan, now_s)
        elif same and all(one.state is LoanState.DIALLING for one in same):
            loan.behind = same[0]
        elif len(alike) >= PEER_CONNECTIONS_MAX:
            return alike
        elif self._may_dial(loan, placed, now_s):
            self._activate(loan, LoanState.DIALLING, now_s)
        return []

    def _placed(self, now_s: float) -> list[Loan[Connection]]:
        """Return the active loans without the overdue dials and those of absent peers."""
        return [
            one
            for one in self._active
            if one.state is LoanState.LENT
            or not (one.is_absent or one.is_overdue(self._budget, now_s))
        ]

    def _may_dial(
        self, loan: Loan[Connection], placed: list[Loan[Connection]], now_s: float
    ) -> bool:
        lent = [one.borrower for one in placed if one.state is LoanState.LENT]
        timely, overdue = len(placed) - len(lent), len(self._active) - len(placed)
        most = self._budget.handshakes_max(now_s) + (0 if loan.borrower in lent else overdue)
        return timely < most and timely + overdue < DIALS_MAX and self._budget.dials.take(now_s)

    def _activate(self, loan: Loan[Connection], state: LoanState, now_s: float) -> None:
        self._waiting.pop(loan, None)
        self._active[loan] = None
        loan.since_s, loan.state, loan.is_held_back = now_s, state, False

    def _recall(
        self,
        loan: Loan[Connection],
        crowd: Iterable[Loan[Connection]],
        due: list[Loan[Connection]],
        now_s: float,
        orders: Orders[Connection],
    ) -> None:
        """Recall a connection of ``crowd`` for ``loan``, unless one of those ``due`` will do."""
        lent = [one for one in crowd if one.state is LoanState.LENT]
        if coming := next((one for one in due if one in lent), None):
            due.remove(coming)
            return
        counts = Counter(one.borrower for one in self._active if one.recalled_s is None)
        kept = [one for one in lent if one.recalled_s is None]
        if not kept:
            return
        victim = min(kept, key=lambda one: (-counts[one.borrower], one.since_s))
        own = counts[loan.borrower]
        if counts[victim.borrower] > own + 1 or (not own and now_s - victim.since_s >= TURN_S):
            victim.recalled_s = now_s
            orders.wake.append(victim)

    def __repr__(self) -> str:
        counts = len(self._active), len(self._idle), len(self._waiting)
        return "<Lender {} in use, {} idle, {} waiting>".format(*counts)

"""Limits on the resources that a tracker holds for its clients, shared fairly. Pure.

Everything that clients make a tracker hold (buffered bytes, waiting reads, watches) has a limit
over all connections. Each amount is charged to its connection and to the *owner* of the connection:
its source address now, an identity later.

The rule is max-min fairness. Below the limit every request is granted. At the limit, a request
takes its amount from the connection with the most, of the owner with the most. If that is the
requesting connection itself, it is refused. So a client that holds little is always served.

What to re-check when you change it: refusing a connection that holds much must be cheap, because
that happens under attack. A connection above the mean of its owner is refused without looking at
the others.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from typing import NamedTuple, Protocol

from tracker_raft.errors import Busy, LimitReached, P2PError
from tracker_raft.support.bounded import drop_oldest, put_newest

RETRY_S = 1.0
SESSION_PART = 16
"""One connection may open 1/16 of the free request sessions."""
LATELY_MS = 3_600_000
BUCKET_MS = 60_000
OWNERS_MAX = 100_000
"""The most clients, by address or identity, whose recent use of a resource is recorded."""


class BudgetUse(NamedTuple):
    """How much of a limit is in use."""

    name: str
    used: int
    limit: int
    refused: int
    """The number of times that something was refused or revoked because of the limit."""


class Budget:
    """Counts how much of one limited resource each connection holds, and shares it fairly.

    ``what`` completes the error text "10 {what} on this tracker". A holder is a connection, never
    None.
    """

    def __init__(self, what: str, limit: int) -> None:
        self.what = what
        self.limit = limit
        self.held = 0
        self.refused = 0
        self._owners: dict[str, dict[Hashable, int]] = {}
        self._sums: dict[str, int] = {}

    def of(self, owner: str, holder: Hashable) -> int:
        return self._owners.get(owner, {}).get(holder, 0)

    def add(self, owner: str, holder: Hashable, more: int) -> None:
        """Charge ``more`` without checking the limit; a negative amount releases."""
        holders = self._owners.get(owner)
        if holders is None:
            holders = self._owners[owner] = {}
            self._sums[owner] = 0
        amount = holders.get(holder, 0) + more
        self.held += more
        if amount:
            holders[holder] = amount
            self._sums[owner] += more
        else:
            holders.pop(holder, None)
            if holders:
                self._sums[owner] += more
            else:
                del self._owners[owner], self._sums[owner]

    def put(self, owner: str, holder: Hashable, amount: int) -> None:
        """Set the amount charged to ``holder``."""
        self.add(owner, holder, amount - self.of(owner, holder))

    def yields(self, owner: str, holder: Hashable, more: int) -> Hashable | None:
        """Return the connection that must release resources so that ``holder`` can take ``more``.

        None means that there is room. ``holder`` itself means that its request is refused.
        """
        if self.held + more <= self.limit:
            return None
        own = self.of(owner, holder) + more
        owned = self._sums.get(owner, 0)
        heaviest = max(self._sums, key=self._sums.__getitem__, default=owner)
        if owned + more >= self._sums.get(heaviest, 0):
            heaviest = owner
        holders = self._owners.get(heaviest)
        if holders is None:
            return holder
        if heaviest == owner and own * len(holders) > owned + more:
            return holder
        victim = max(holders, key=holders.__getitem__)
        if victim is holder or (heaviest == owner and holders[victim] <= own):
            return holder
        return victim

    def refusal(self, owner: str, holder: Hashable) -> Busy:
        """The error for a connection that is refused, or must release resources."""
        self.refused += 1
        return Busy(
            f"{self.held} {self.what} on this tracker, limit {self.limit}; "
            f"{self.of(owner, holder)} of them of this connection",
            retry_after_s=RETRY_S,
        )

    def use(self, name: str) -> BudgetUse:
        return BudgetUse(name, self.held, self.limit, self.refused)

    def __repr__(self) -> str:
        return f"<Budget {self.held} of {self.limit} {self.what}, {len(self._owners)} owners>"


class Reservation:
    """One unit held for a connection, until :meth:`Reservations.release`."""

    __slots__ = ("give_up", "holder", "owner")

    def __init__(self, owner: str, holder: Hashable, give_up: Callable[[P2PError], None]) -> None:
        self.owner = owner
        self.holder = holder
        self.give_up = give_up
        """A function that is called when the reservation is revoked, with the error to reply
        with."""


class Reservations(Budget):
    """A budget of waiting requests. At the limit, the oldest one of the connection with the most is
    revoked."""

    def __init__(self, what: str, limit: int) -> None:
        super().__init__(what, limit)
        self._claims: dict[Hashable, dict[Reservation, None]] = {}

    def take(
        self, owner: str, holder: Hashable, give_up: Callable[[P2PError], None]
    ) -> Reservation:
        """Reserve one unit. Raises :class:`Busy`."""
        while (victim := self.yields(owner, holder, 1)) is not None:
            if victim is holder:
                raise self.refusal(owner, holder)
            oldest = next(iter(self._claims[victim]))
            refusal = self.refusal(oldest.owner, victim)
            self.release(oldest)
            oldest.give_up(refusal)
        claim = Reservation(owner, holder, give_up)
        self.add(owner, holder, 1)
        self._claims.setdefault(holder, {})[claim] = None
        return claim

    def release(self, claim: Reservation) -> None:
        """Release one unit. Idempotent, also after a revocation."""
        own = self._claims.get(claim.holder)
        if own is None or own.pop(claim, claim) is claim:
            return
        if not own:
            del self._claims[claim.holder]
        self.add(claim.owner, claim.holder, -1)


class Deadlines:
    """Deadlines of many connections, all with the same duration, in a queue."""

    def __init__(self, after_s: float) -> None:
        self.after_s = after_s
        self._due: dict[Hashable, float] = {}

    def begin(self, connection: Hashable, now_s: float) -> None:
        """Start or restart the deadline of ``connection``."""
        self._due.pop(connection, None)
        self._due[connection] = now_s + self.after_s

    def end(self, connection: Hashable) -> None:
        self._due.pop(connection, None)

    def __contains__(self, connection: Hashable) -> bool:
        return connection in self._due

    def next_s(self) -> float | None:
        return next(iter(self._due.values()), None)

    def over(self, now_s: float) -> list[Hashable]:
        """Remove and return the connections whose deadline has passed."""
        late = []
        for connection, due_s in self._due.items():
            if due_s > now_s:
                break
            late.append(connection)
        for connection in late:
            del self._due[connection]
        return late


class RecentGrants:
    """Units granted to each owner within the last hour, counted by the minute. An unused request
    session and the longest lease last one hour."""

    def __init__(self, owners_max: int) -> None:
        self._owners_max = owners_max
        self._given: dict[str, deque[tuple[int, int]]] = {}

    def of(self, owner: str, now_ms: int) -> int:
        given = self._given.get(owner)
        if given is None:
            return 0
        while given and given[0][0] + LATELY_MS <= now_ms:
            given.popleft()
        if not given:
            del self._given[owner]
        return sum(count for _, count in given)

    def add(self, owner: str, now_ms: int) -> None:
        buckets = self._given.setdefault(owner, deque())
        if buckets and now_ms < buckets[-1][0] + BUCKET_MS:
            since, count = buckets.pop()
            buckets.append((since, count + 1))
        else:
            buckets.append((now_ms, 1))
            drop_oldest(self._given, self._owners_max)


class RequestRates:
    """Limits the requests per second of each owner. Up to one second's worth may come at once."""

    def __init__(self, owners_max: int = OWNERS_MAX) -> None:
        self._owners_max = owners_max
        self._paid_s: dict[str, float] = {}
        """The time at which each owner has its whole allowance again."""

    def take(self, owner: str, per_s: int, now_s: float) -> None:
        """Count a request. Raises :class:`Busy` if it must not run."""
        paid_s = max(self._paid_s.get(owner, now_s), now_s)
        late_s = paid_s + 1 / per_s - now_s - 1
        if late_s <= 0:
            paid_s += 1 / per_s
        put_newest(self._paid_s, owner, paid_s, self._owners_max)
        if late_s > 0:
            raise Busy(
                f"your quota is {per_s} requests per second at each tracker; this one was not run",
                retry_after_s=late_s,
            )


class TableShares:
    """Fair shares of a replicated table.

    The table itself records no owners, so each tracker counts what it granted. An owner may take as
    many rows as are free, so a single owner can fill half of the table.
    """

    def __init__(self, what: str, owners_max: int = OWNERS_MAX) -> None:
        """Start with no rows granted. ``what`` completes the error text "10 {what} from
        10.0.0.1"."""
        self._what = what
        self._lately = RecentGrants(owners_max)

    def check(self, owner: str, taken: tuple[int, int], now_ms: int, *, first: bool) -> None:
        """Raise :class:`LimitReached` if ``owner`` has used up its share of the table.

        ``taken`` is the rows in use, and the limit. ``first`` says that this is the connection's
        first row, which is allowed beyond the share while 1/8 of the table is free.
        """
        in_use, limit = taken
        left, lately = limit - in_use, self.lately(owner, now_ms)
        if lately >= left and (not first or left < limit // 8):
            raise LimitReached(
                f"{lately} {self._what} from {owner} within an hour, limit {left}: the number left "
                f"of {limit}"
            )

    def lately(self, owner: str, now_ms: int) -> int:
        return self._lately.of(owner, now_ms)

    def given(self, owner: str, now_ms: int) -> None:
        self._lately.add(owner, now_ms)


class SessionShares:
    """Limits how many request sessions one connection or client may open, so that each gets a fair
    share."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._table = TableShares("request sessions were opened", limit)
        self.lately, self.opened = self._table.lately, self._table.given

    def check(self, owner: str, by_connection: int, in_use: int, now_ms: int) -> None:
        """Raise :class:`LimitReached` if the connection or its owner has opened its share of the
        request sessions. ``by_connection`` is the number opened on this connection."""
        left = self._limit - in_use
        if by_connection >= max(1, left // SESSION_PART):
            raise LimitReached(
                f"{by_connection} request sessions were opened on this connection, limit "
                f"{max(1, left // SESSION_PART)}: 1/{SESSION_PART} of the {left} that are left"
            )
        self._table.check(owner, (in_use, self._limit), now_ms, first=not by_connection)


class Capacity(Protocol):
    """The fill of the tables that a peer needs to join a swarm, each as (rows in use, limit)."""

    @property
    def leases(self) -> tuple[int, int] | None:
        """The leases in use and their limit, or None if the peer already has a lease."""

    @property
    def peers(self) -> tuple[int, int]:
        """The number of peers in the content's swarm, and its limit."""

    @property
    def memberships(self) -> tuple[int, int]: ...


class SwarmShares:
    """Limits how many leases and swarm memberships one client may take, so that each gets a fair
    share."""

    def __init__(self) -> None:
        self._peers = TableShares("peers joined")
        self._contents = TableShares("contents of peers were joined")

    def join(self, owner: str, room: Capacity, now_ms: int, *, first: bool) -> None:
        """Count one join of a swarm against the share of ``owner``, or raise :class:`LimitReached`.
        ``first`` says that it is the first join on its connection."""
        if room.leases is not None:
            self._peers.check(owner, room.leases, now_ms, first=first)
        self._peers.check(owner, room.peers, now_ms, first=first)
        self._contents.check(owner, room.memberships, now_ms, first=first)
        if room.leases is not None:
            self._peers.given(owner, now_ms)
        self._contents.given(owner, now_ms)

"""Admission of connections at a port: limits, and which connection is closed for a new one. Pure.

All ports (clients, Raft, peers) use this policy. A connection is *pending* until its hello, and
*greeted* afterwards. Both kinds have a limit, shared fairly among the sources of the connections. A
source is an IPv4 address, or the /64 network of an IPv6 address.

Rules
-----
* A new connection is accepted as pending. At the limit, the oldest pending connection of the
  source with the most is closed. So a client that sends its hello at once is served, however many
  half-open connections others hold. Only while many sources wait for their handshakes is the
  newcomer refused instead (:meth:`Admission.turns_away`).
* After its hello a connection needs a free place. At the limit, one connection is closed for it, of
  the source with the most places:

  * If that source has at least two places more than the new connection's source: any, idle ones
    first.
  * Otherwise: one of the newest that sent no request for ``idle_s``, or one of the oldest that was
    idle for ``rest_s``. Only a few connections of a source are replaced at a time.
  * If there is none, the new connection is refused with ``busy``.
* ``kept`` places of each kind are reserved for the sources that ``is_kept`` selects: the members on
  the Raft port, this machine on the client port.

One source may use all places while no other needs them. On one machine, all clients are 127.0.0.1.

What to re-check when you change it: no step may iterate over all connections. ``LOOKS_MAX`` limits
the search for an idle one at either end; busy ones found at the front move to the end.
"""

from __future__ import annotations

import ipaddress
import math
from collections.abc import Callable
from itertools import islice
from typing import Protocol

from msgspec import Struct

from tracker_raft.errors import Busy, P2PError
from tracker_raft.support.net.budgets import BudgetUse

LOOKS_MAX = 16
NO_HELLO = "no hello"
"""The first words of the refusal of a connection whose hello came too late. Clients try again after
it."""
BUSY_RETRY_S = 1.0
PACE = 100
"""The divisor that limits how fast new connections replace idle ones: a source may replace 1/100 of
the port's connections per ``idle_s``."""


class AdmissionLimits(Struct, frozen=True):
    """The limits on the connections of one port."""

    places_max: int
    """The most connections that have sent their hello."""
    pending_max: int
    """The most connections that have not yet sent their hello, in addition to ``places_max``."""
    kept: int = 0
    """The number of connection slots that are reserved for preferred sources, both before and after
    the hello."""
    hello_s: float = 5.0
    """The time that an accepted connection has to send its hello."""
    idle_s: float = 1.0
    """The time after which a connection that never sent a request may be closed for a new one."""
    rest_s: float = 10.0
    """The time since its last request after which a connection may be closed for a new one."""


class Holder(Protocol):
    """The interface of a connection that holds one of a port's limited slots."""

    def idle_since_s(self) -> float | None:
        """Return the time of the connection's last request, or None while one is in progress."""

    def has_asked(self) -> bool:
        """Return whether the connection has sent a request after its hello."""

    def give_up(self, error: P2PError) -> None:
        """Send ``error`` and close. :meth:`Admission.leave` then frees the place as usual."""


class ConnectionSlot:
    """The slot that one connection takes within a port's limits. Whoever accepts the connection
    sets ``holder``."""

    __slots__ = ("greeted", "holder", "kept", "left", "other_user", "since_s", "source")

    def __init__(self, source: str, since_s: float, holder: Holder, *, kept: bool) -> None:
        self.source = source
        self.since_s = since_s
        self.holder = holder
        self.kept = kept
        self.greeted = False
        self.left = False
        self.other_user = ""
        """The caller, if the port is private and another user calls it without TLS."""

    def __repr__(self) -> str:
        state = "left" if self.left else "greeted" if self.greeted else "pending"
        return f"<ConnectionSlot {self.source} {state}>"


class _Table:
    """The slots of either the pending or the greeted connections, by source address, oldest
    first."""

    def __init__(self) -> None:
        self.count = 0
        self.ordinary = 0
        """The number of connections from sources that have no reserved slots."""
        self.by_source: dict[str, dict[ConnectionSlot, None]] = {}

    def add(self, place: ConnectionSlot) -> None:
        self.by_source.setdefault(place.source, {})[place] = None
        self.count += 1
        self.ordinary += not place.kept

    def remove(self, place: ConnectionSlot) -> None:
        own = self.by_source[place.source]
        del own[place]
        if not own:
            del self.by_source[place.source]
        self.count -= 1
        self.ordinary -= not place.kept

    def of(self, source: str) -> int:
        return len(self.by_source.get(source, ()))

    def heaviest(self, *, kept: bool) -> str:
        """Return the source with the most connections. If ``kept`` is false, sources with reserved
        slots are left out."""
        return max(
            (source for source, own in self.by_source.items() if kept or not next(iter(own)).kept),
            key=self.of,
            default="",
        )

    def is_full(self, limit: int, kept_places: int, *, kept: bool) -> bool:
        return self.count >= limit or (not kept and self.ordinary >= limit - kept_places)


class Admission:
    """Shares the limited connection slots of one port fairly among source addresses."""

    def __init__(
        self, limits: AdmissionLimits, is_kept: Callable[[str], bool] = lambda source: False
    ) -> None:
        self.limits = limits
        self._is_kept = is_kept
        self._pending = _Table()
        self._greeted = _Table()
        self._order: dict[ConnectionSlot, None] = {}
        """The slots of the connections that have sent no hello yet, oldest first."""
        self._greeted_s = -math.inf
        self._next_s = 0.0
        """The earliest time at which a source may replace an idle connection of its own."""
        self.refused = 0
        """Connections refused, or closed for others."""

    @property
    def greeted(self) -> int:
        return self._greeted.count

    @property
    def pending(self) -> int:
        return self._pending.count

    def admit(
        self, source: str, now_s: float, holder: Holder
    ) -> tuple[ConnectionSlot, ConnectionSlot | None]:
        """Admit a new connection as pending. Returns its place, and that of a connection to
        close."""
        limits, kept = self.limits, self._is_kept(source)
        place, victim = ConnectionSlot(source, now_s, holder, kept=kept), None
        self._pending.add(place)
        self._order[place] = None
        if self._pending.count > limits.pending_max or (
            not kept and self._pending.ordinary > limits.pending_max - limits.kept
        ):
            heaviest = self._pending.heaviest(kept=kept) or source
            victim = next(iter(self._pending.by_source[heaviest]))
            if victim is place:  # the only one of its source, and all others have one as well
                victim = next(one for one in self._order if kept or not one.kept)
            self.leave(victim)
            self.refused += 1
        return place, victim

    def is_rushed(self, now_s: float) -> bool:
        """Return whether the pending connections are a queue and no flood: it is full, of many
        sources, and moves. A port may then refuse a newcomer, instead of closing another."""
        is_full = self._pending.count >= self.limits.pending_max
        moves = now_s - self._greeted_s < self.limits.hello_s
        return is_full and moves and 2 * len(self._pending.by_source) > self._pending.count

    def turns_away(self, source: str, waiting: int) -> bool:
        """Return whether to refuse a new connection of ``source`` at once, while ``waiting``
        sources wait for their handshakes.

        That is so when a fleet returns. To close the oldest for each newcomer would end every
        handshake just as it begins. A source with reserved places may still use those.
        """
        limits, table = self.limits, self._pending
        if 2 * waiting <= limits.pending_max:
            return False
        if self._is_kept(source) and table.count - table.ordinary < limits.kept:
            return False
        is_refused = table.is_full(limits.pending_max, limits.kept, kept=self._is_kept(source))
        self.refused += is_refused
        return is_refused

    def is_evenly_full(self) -> bool:
        """Return whether all places are taken, and no source has a large share."""
        table = self._greeted
        most = table.of(table.heaviest(kept=True))
        return table.count >= self.limits.places_max and most <= max(table.count // 4, 1)

    def charge(self, place: ConnectionSlot, source: str) -> None:
        """Count a pending connection under ``source`` from now on, because it has shown who it
        is."""
        if not place.left and not place.greeted:
            self._pending.remove(place)
            place.source = source
            self._pending.add(place)

    def greet(self, place: ConnectionSlot, now_s: float) -> ConnectionSlot | None:
        """Give a place to a connection after its hello. Returns the place of a connection to close
        for it, or None. Raises :class:`Busy`; then the connection stays pending."""
        if place.left or place.greeted:
            return None
        victim, self._greeted_s = None, now_s
        limits = self.limits
        if self._greeted.is_full(limits.places_max, limits.kept, kept=place.kept):
            self.refused += 1
            victim = self._yielding(place, now_s)
            if victim is None:
                own = self._greeted.of(place.source)
                raise Busy(
                    f"{self._greeted.count} connections, {own} of them from {place.source}, limit "
                    f"{limits.places_max}",
                    retry_after_s=BUSY_RETRY_S,
                )
            self.leave(victim)
        self._pending.remove(place)
        del self._order[place]
        place.greeted = True
        self._greeted.add(place)
        return victim

    def made_room(self) -> Busy:
        """The error for a connection that is closed for another one."""
        return Busy(
            f"closed for another connection: the limit of {self.limits.places_max} is reached, and "
            f"this one was idle, or its address has the most connections",
            retry_after_s=BUSY_RETRY_S,
        )

    def _yielding(self, newcomer: ConnectionSlot, now_s: float) -> ConnectionSlot | None:
        """Return the slot of the connection to close for ``newcomer``, or None if none may be
        closed."""
        source = self._greeted.heaviest(kept=newcomer.kept)
        queue = self._greeted.by_source.get(source)
        if queue is None:
            return None
        if source != newcomer.source and len(queue) > self._greeted.of(newcomer.source) + 1:
            return self._idle(queue, now_s) or next(iter(queue))
        if now_s < self._next_s:
            return None
        found = self._idle(queue, now_s)
        if found is not None:
            self._next_s = now_s + self.limits.idle_s / max(self.limits.places_max // PACE, 1)
        return found

    def _idle(self, queue: dict[ConnectionSlot, None], now_s: float) -> ConnectionSlot | None:
        """Return an idle connection to close: one of the newest that never sent a request, or one
        of the oldest."""
        for place in list(islice(reversed(queue), LOOKS_MAX)):
            if not place.holder.has_asked() and self._rests(place, self.limits.idle_s, now_s):
                return place
        for place in list(islice(queue, LOOKS_MAX)):
            if self._rests(place, self.limits.rest_s, now_s):
                return place
            if place.holder.idle_since_s() is None:
                queue[place] = queue.pop(place)  # to the end
        return None

    def _rests(self, place: ConnectionSlot, after_s: float, now_s: float) -> bool:
        idle_since_s = place.holder.idle_since_s()
        return idle_since_s is not None and idle_since_s + after_s <= now_s

    def leave(self, place: ConnectionSlot) -> None:
        """Free a connection's slot. A second call does nothing."""
        if place.left:
            return
        place.left = True
        if place.greeted:
            self._greeted.remove(place)
        else:
            self._pending.remove(place)
            del self._order[place]

    def overdue(self, now_s: float) -> list[ConnectionSlot]:
        """Places of connections without a hello in time, oldest first. The caller closes them."""
        late = []
        for place in self._order:
            if place.since_s + self.limits.hello_s > now_s:
                break
            late.append(place)
        for place in late:
            self.leave(place)
        return late

    def next_due_s(self) -> float | None:
        """The next time at which :meth:`overdue` may return a place; None: no connection is
        pending."""
        first = next(iter(self._order), None)
        return None if first is None else first.since_s + self.limits.hello_s

    def uses(self, name: str) -> tuple[BudgetUse, BudgetUse]:
        """Return how much of the two connection limits, before and after the hello, is in use.
        Refusals count for the latter."""
        limits = self.limits
        return (
            BudgetUse(f"pending_{name}", self.pending, limits.pending_max, 0),
            BudgetUse(name, self.greeted, limits.places_max, self.refused),
        )

    def __repr__(self) -> str:
        return f"<Admission {self.greeted} greeted, {self.pending} pending>"


def source_of(host: str) -> str:
    """The source of connections from ``host``: the IPv4 address, or the /64 network of an IPv6
    address, from which one machine may choose many addresses."""
    if "." in host and ":" not in host:
        return host
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return host
    if not isinstance(address, ipaddress.IPv6Address):
        return str(address)
    if address.ipv4_mapped is not None:
        return str(address.ipv4_mapped)
    if address.is_loopback:
        return str(address)
    return str(ipaddress.IPv6Network((int(address) >> 64 << 64, 64)))


def is_local(source: str) -> bool:
    """Whether ``source`` is this machine."""
    return source.startswith(("127.", "::1 ")) or source == "::1"

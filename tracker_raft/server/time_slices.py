"""Shares the time of a tracker's event loop among its clients.

One thread serves all clients and also runs consensus. If it handled requests in the order of their
arrival, a client that sends thousands at once would delay everybody else. It would delay the
heartbeats too, and so cause an election. This module bounds that delay.

Terms
-----
* A *source* is the key of a client, or its address if it has no certificate.
* A *round* is the time for requests in one iteration of the loop: up to :data:`ROUND_S` of CPU.
* A *time slice* is the part of a round that one connection may use in a row: :data:`SLICE_S`.

Mechanism
---------
Requests are handled as they arrive, while the round lasts. A connection that has used up its time
slice waits for the next one, and so does its whole source. The same holds for a source with many
connections that each send several requests at once, and for all that arrives in the same round
after a long listing. The loop serves waiting connections last, after all messages that arrived, for
about :data:`SHORT_ROUND_S`. Replies and the work of consensus go before the connections that
already waited in the round before. So a message of another client or tracker waits for one short
round at most.

Waiting connections are served by start-time fair queueing on two levels: among the sources, then
among the connections of a source. The one that used least time goes first. After an idle period a
connection is ahead by one round at most. A new connection is not, or reconnecting for each burst
would give an advantage. A source with a thousand connections gets as much time as one with one.

Time is measured by the wall clock while no connection waits, and otherwise as CPU time, which costs
a system call.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from itertools import count
from typing import TYPE_CHECKING, Protocol

from tracker_raft.support.boundary import Boundary
from tracker_raft.support.bounded import drop_oldest

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

RECEIVE_BYTES = 64 * 1024
RECEIVING_MAX = 4
"""The most connections that receive more of a long request in one round. Allocating 64 KiB takes
0.1 ms."""
ROUND_S = 0.01
"""CPU time of a round, a quarter of the heartbeat period. With wall-clock time, a process on a
shared processor could end its round without having handled anything."""
SHORT_ROUND_S = 0.001
"""The time in each round for serving the connections that wait. It is short, because another
client's write waits for it at each message between the trackers.

If most sources wait, with few requests on each connection, they get a whole round instead. That has
less overhead and holds up no one else, unless their requests take longer than :data:`SLICE_S`.
"""
SHARED_ROUND_S = 0.0005
"""The time in each round for waiting connections while several sources use the tracker. Halving the
time costs a flood of requests up to 45 % more CPU per request."""
MANY_WAITING = 16
"""While this many sources wait, they get as much time as the rest of the loop took, up to a round.
Otherwise handshakes would starve them, and each client that gives up brings another handshake."""
FLEET_WAITING, LEVEL_S = 512, 1.0
"""Among this many sources, those that wait have their used time forgiven at this interval. A client
that is 10 ms ahead would otherwise wait until thousands of others have used as much."""
SHARED_FOR_S = 0.05
"""The tracker counts as shared if it has handled requests of two sources within this time."""
FREE_SHARE = 0.25
"""The fraction at the start of a round in which CPU time is not measured."""
LOOK_EVERY = 8
"""The number of requests that are handled between two checks of the clock."""
LOOK_S = 0.0005
"""The duration of a request above which the clock is checked right after it."""

CREDIT_S = ROUND_S
"""The largest head start in the fair queue that a client can gain by being idle."""
SLICE_S = 0.0005
"""Time for a waiting connection before the next one is served."""
CALM_AFTER = 32
"""The number of times that a source's connections must finish within their slices before it stops
counting as flooding."""
RESTED_MAX = 1024
_numbers = count()


class Share:
    """The time used by the connections of one source."""

    __slots__ = (
        "connections",
        "floods",
        "further_s",
        "now_s",
        "queued",
        "round_number",
        "source",
        "used_s",
        "waiting",
    )

    def __init__(self, source: str, used_s: float) -> None:
        self.source = source
        self.connections = 0
        self.used_s = used_s
        self.now_s = 0.0
        """The virtual clock for fair queueing among this source's connections."""
        self.queued = False
        self.floods = 0
        """A countdown that is above 0 while this source floods: its connections lately had more
        requests than fit a slice. A single request on each of many connections does not count."""
        self.round_number = 0
        self.further_s = 0.0
        """The time that this source used in round ``round_number``, apart from each connection's
        first request."""
        self.waiting: list[tuple[float, int, ScheduledConnection]] = []


class ScheduledConnection(Protocol):
    """A connection that gets time slices."""

    share: Share
    used_s: float
    """The time that this connection has used, on its source's virtual clock."""
    queued: bool

    def handle(self) -> None:
        """Handle received requests, as far as :meth:`RoundBudget.may_handle` allows."""

    def flush(self) -> None: ...

    def receive(self) -> None:
        """Go on reading from the socket."""


class RoundBudget:
    """Divides the event loop's time fairly among a tracker's connections. It also owns their shared
    receive buffer, and decides when replies are sent."""

    def __init__(
        self,
        loop: AbstractEventLoop,
        boundary: Boundary | None = None,
        consensus_first: Callable[[], object] = lambda: None,
    ) -> None:
        """Set up the scheduler. It calls ``consensus_first`` to run pending Raft work ahead of
        waiting connections."""
        self._consensus_first = consensus_first
        self._boundary = boundary or Boundary()
        self.buffer = bytearray(RECEIVE_BYTES)
        self.view = memoryview(self.buffer)
        self._loop = loop
        self._ends_s: float | None = None
        """The CPU time at which the round ends, or None until that is determined."""
        self._not_before_s = 0.0
        """The time until which CPU time is not measured."""
        self._left = 0
        self._over = False
        self._asked = False
        self._had_long = False
        """Whether this round had a request that takes longer than a round (:meth:`note_long`)."""
        self._round_number = 0
        """Number of the current round."""
        self._answered: list[ScheduledConnection] = []
        self._receiving: deque[ScheduledConnection] = deque()
        self._now_s = 0.0
        """The virtual clock for fair queueing among the sources."""
        self._shares: dict[str, Share] = {}
        self._rested: dict[str, float] = {}
        """Time used by sources without a connection, in case they connect again."""
        self._waiting: list[tuple[float, int, Share]] = []
        self._levelled_s = -LEVEL_S
        self._flooding = 0
        """The number of sources that send more requests than fit their time slices."""
        self._left_over = 0
        """The number of sources whose requests did not fit into the last round."""
        self._served_s = 0.0
        """The CPU time at which waiting connections were last served."""
        self._first_new = 0
        """The sequence number that divides :attr:`_waiting`: sources left over from the last round
        have lower numbers."""
        self._serving: ScheduledConnection | None = None
        self._handled: ScheduledConnection | None = None
        self._slice_s = 0.0
        """Time used by :attr:`_handled`, the last connection that was handled, without a break."""
        self._latest: Share | None = None
        """The source of the last request. ``_changed_s`` is the time at which that source last
        changed."""
        self._changed_s = -SHARED_FOR_S

    # -- sources ---------------------------------------------------------------------------------

    def share_of(self, source: str) -> Share:
        """Register a connection of ``source``; :meth:`left` unregisters it."""
        share = self._shares.get(source)
        if share is None:
            share = self._shares[source] = Share(source, self._rested.pop(source, self._now_s))
        share.connections += 1
        return share

    def left(self, share: Share) -> None:
        """Unregister a closed connection of this source."""
        share.connections -= 1
        if not share.connections:
            del self._shares[share.source]
            self._set_floods(share, 0)
            if share.used_s > self._now_s:
                self._rested[share.source] = share.used_s
                drop_oldest(self._rested, RESTED_MAX)

    @property
    def crowded(self) -> bool:
        """Whether a request should take as little time as possible: some source has more than fits
        into a round, or this round had a long request."""
        return self._had_long or self._left_over > 0 or self._flooding > 0

    @property
    def backlog(self) -> int:
        """The number of sources whose requests did not fit into the last round."""
        return self._left_over

    def note_long(self) -> None:
        """Record that the current request takes longer than a round. All other requests then wait,
        and the connections that used least time go first."""
        self._had_long = True
        if not self._asked:
            self._ask()

    # -- one round --------------------------------------------------------------------------------

    def may_handle(self, connection: ScheduledConnection) -> bool:
        """Whether another request fits into this round. If not, the connection is called again
        later."""
        serving, share = connection is self._serving, connection.share
        if serving or not (share.floods or self._had_long):  # else it waits with the others
            self._left -= 1
            if self._left >= 0:
                return True
            had_its_part = connection is self._handled and self._slice_s >= SLICE_S
            if serving and not self._waiting:
                had_its_part = False
            if not had_its_part and self._has_time():
                return True
        self.handle_later(connection)
        return False

    def _has_time(self) -> bool:
        if self._over:
            return False
        if not self._asked:
            self._ask()
        self._left = 0
        if self._is_over():
            self._over = True
            return False
        self._left = LOOK_EVERY - 1
        return True

    def _is_over(self) -> bool:
        """Return whether the round has used up its CPU time. Reading the CPU time is a system call,
        and most rounds are short. So the first part of a round is measured by the wall clock, which
        CPU time cannot exceed."""
        now_s = self._loop.time()
        if now_s < self._not_before_s:
            return False
        used_s = time.thread_time()
        if self._ends_s is None:
            self._ends_s = used_s + ROUND_S * (1 - FREE_SHARE)
        self._not_before_s = now_s + self._ends_s - used_s
        return used_s >= self._ends_s

    def used(self, connection: ScheduledConnection, took_s: float) -> None:
        """Charge ``took_s`` to ``connection``, which was handled without waiting."""
        if took_s > LOOK_S:
            self._left = 0
        if connection is not self._handled:
            self._handled, self._slice_s = connection, 0.0
        elif connection is not self._serving:
            self._used_further(connection.share, took_s)
        self._slice_s += took_s
        if self._slice_s >= SLICE_S:
            self._left = 0
        if connection is self._serving:
            return  # charged in _serve
        if connection.share is not self._latest:
            self._take_note(connection.share)
        # Without max(), which would take a sixth of the time here.
        share, begun_s = connection.share, self._now_s - CREDIT_S
        if begun_s < share.used_s:
            begun_s = share.used_s
            if begun_s > self._now_s:
                self._now_s = begun_s
        share.used_s = begun_s + took_s
        begun_s = share.now_s - CREDIT_S
        if begun_s < connection.used_s:
            begun_s = connection.used_s
            if begun_s > share.now_s:
                share.now_s = begun_s
        connection.used_s = begun_s + took_s

    def _take_note(self, share: Share) -> None:
        """Record that the current request comes from another source than the last one."""
        if self._latest is not None:
            self._changed_s = self._loop.time()
        self._latest = share

    def _used_further(self, share: Share, took_s: float) -> None:
        if share.round_number != self._round_number:
            share.round_number, share.further_s = self._round_number, 0.0
        share.further_s += took_s
        if share.further_s >= SLICE_S:
            self._set_floods(share, CALM_AFTER)

    # -- waiting connections ---------------------------------------------------------------------

    def handle_later(self, connection: ScheduledConnection) -> None:
        """Call :meth:`~ScheduledConnection.handle` in the connection's next time slice."""
        if connection.queued:
            return
        connection.queued = True
        if connection is not self._serving:
            self._enqueue(connection)
        if not self._asked:
            self._ask()

    def _enqueue(self, connection: ScheduledConnection) -> None:
        share = connection.share
        connection.used_s = max(connection.used_s, share.now_s - CREDIT_S)
        heappush(share.waiting, (connection.used_s, next(_numbers), connection))
        self._enqueue_share(share)

    def _enqueue_share(self, share: Share) -> None:
        if share.waiting and not share.queued:
            share.queued = True
            tag_s = max(share.used_s, self._now_s - CREDIT_S)
            heappush(self._waiting, (tag_s, next(_numbers), share))

    def _ask(self) -> None:
        """Begin a round."""
        self._asked = True
        self._over, self._left = False, 0
        self._not_before_s = self._loop.time() + ROUND_S * FREE_SHARE
        self._ends_s = None
        if self._waiting:
            self._next_after_arrivals()
        else:
            self._loop.call_soon(self._turn_ends)

    def _turn_ends(self) -> None:
        """End a round in which no connection had to wait."""
        if self._waiting or self._had_long:
            self._next_after_arrivals()
        else:
            self._next()

    def _next_after_arrivals(self) -> None:
        # The loop calls due timers after everything that arrived.
        self._loop.call_at(self._loop.time(), self._next)

    def _next(self) -> None:
        """Serve the waiting connections, and leave the rest of the round to new requests."""
        self._asked = self._over = self._had_long = False
        self._left = 0
        self._round_number += 1
        self._handled = None
        if len(self._shares) >= FLEET_WAITING and self._loop.time() >= self._levelled_s + LEVEL_S:
            self._level()
        if self._waiting:
            self._ask()
            begun_s = time.thread_time()
            self._serve_waiting(begun_s)
            if len(self._waiting) >= MANY_WAITING:
                self._served_s = time.thread_time()
            self._over, self._left = False, 0
            self._ends_s = begun_s + ROUND_S
        self._left_over, self._first_new = len(self._waiting), next(_numbers)

    def _level(self) -> None:
        """Put the waiting sources in the order of their arrival."""
        self._levelled_s, tag_s = self._loop.time(), self._now_s - CREDIT_S
        self._waiting = [(tag_s, number, share) for _, number, share in self._waiting]
        heapify(self._waiting)

    def _serve_waiting(self, begun_s: float) -> None:
        """Serve the waiting connections for their part of a round, and for at least one request."""
        crowd = 2 * (self._left_over - self._flooding) > len(self._shares)
        shared = self._loop.time() < self._changed_s + SHARED_FOR_S
        short_s = SHARED_ROUND_S if shared else SHORT_ROUND_S
        if self._left_over >= MANY_WAITING:
            short_s = max(short_s, min(begun_s - self._served_s, ROUND_S))
        self._ends_s = begun_s + (ROUND_S if crowd else short_s)
        short_ends_s = begun_s + short_s
        self._not_before_s = 0.0
        self._left = 1
        all_new = True
        while self._waiting:
            if all_new and self._waiting[0][1] < self._first_new:
                all_new = False
                self._flush()
                self._boundary.guard("consensus", self._consensus_first)
                now_s = time.thread_time()
                self._ends_s += now_s - begun_s
                short_ends_s += now_s - begun_s
                begun_s = now_s
            before_s, begun_s = begun_s, self._serve(begun_s)
            if begun_s - before_s >= SLICE_S and self._ends_s > short_ends_s:
                self._ends_s, self._not_before_s = short_ends_s, 0.0
            if not self._has_time():
                return

    def _serve(self, begun_s: float) -> float:
        """Serve the connection that used least time. Takes and returns the CPU time."""
        tag_s, _, share = heappop(self._waiting)
        share.queued = False
        self._now_s = max(self._now_s, tag_s)
        began_s, _, connection = heappop(share.waiting)
        share.now_s = max(share.now_s, began_s)
        connection.queued = False
        if share is not self._latest:
            self._take_note(share)
        self._serving = self._handled = connection
        self._slice_s = 0.0
        self._boundary.guard("connection", connection.handle)
        self._serving = None
        now_s = time.thread_time()
        share.used_s = tag_s + now_s - begun_s
        connection.used_s = began_s + now_s - begun_s
        if connection.queued:
            self._enqueue(connection)
        if connection.queued and now_s - begun_s >= SLICE_S / 2:
            self._set_floods(share, CALM_AFTER)
        elif share.floods:
            self._set_floods(share, share.floods - 1)
        self._enqueue_share(share)
        return now_s

    def _set_floods(self, share: Share, floods: int) -> None:
        if not share.connections:
            floods = 0  # its last request was handled after it had left
        self._flooding += (floods > 0) - (share.floods > 0)
        share.floods = floods

    # -- long requests ---------------------------------------------------------------------------

    def receive_later(self, connection: ScheduledConnection) -> None:
        """Call :meth:`~ScheduledConnection.receive` in the next round, or later if many wait."""
        if not self._receiving:
            self._loop.call_soon(self._receive)
        self._receiving.append(connection)

    def _receive(self) -> None:
        for _ in range(min(RECEIVING_MAX, len(self._receiving))):
            self._boundary.guard("receive", self._receiving.popleft().receive)
        if self._receiving:
            self._loop.call_soon(self._receive)

    # -- replies ---------------------------------------------------------------------------------

    def flush_later(self, connection: ScheduledConnection) -> None:
        """Call :meth:`~ScheduledConnection.flush` at the end of this round."""
        if not self._answered:
            self._loop.call_soon(self._flush)
        self._answered.append(connection)

    def _flush(self) -> None:
        answered, self._answered = self._answered, []
        for connection in answered:
            try:
                connection.flush()
            except Exception as error:  # noqa: BLE001 the boundary
                self._boundary.met("flush", error)

"""Limits the bytes buffered for clients: incomplete frames and unread replies.

* A frame must be complete within :data:`~WireLimits.progress_timeout_s`.
* A client with unread replies must read some of them within the same time.
* Above the limit over all connections, the one with the most is closed
  (:mod:`tracker_raft.support.net.budgets`).
"""

from __future__ import annotations

from asyncio import AbstractEventLoop, TimerHandle
from collections.abc import Hashable
from typing import Protocol

from tracker_raft.config import WireLimits
from tracker_raft.errors import BadRequest, Busy, P2PError
from tracker_raft.support.net.budgets import Budget, Deadlines

UNREAD_BYTES = 16 * 1024
"""The bytes of unread replies, beyond the kernel's buffer, above which a client's next requests
wait."""
LINGER_S = 5.0
"""Time for a client to read the error before its connection is closed."""


class Buffered(Hashable, Protocol):
    """The interface of a connection whose buffered bytes are limited."""

    owner: str

    def give_up(self, error: P2PError) -> None:
        """Send ``error`` if possible, drop the buffers, and close."""

    def unsent_bytes(self) -> int: ...


class Buffers:
    """The buffers of all connections of one tracker."""

    def __init__(self, loop: AbstractEventLoop, limits: WireLimits) -> None:
        self._loop = loop
        self.incoming = Budget("bytes of incomplete requests", limits.incoming_bytes_max)
        self.unsent = Budget("bytes of unread replies", limits.unsent_bytes_max)
        self._frames = Deadlines(limits.progress_timeout_s)
        self._readers = Deadlines(limits.progress_timeout_s)
        self._unread: dict[Buffered, int] = {}
        """Unread bytes of each connection at the start of its deadline."""
        self._timer: TimerHandle | None = None

    def received(self, connection: Buffered, size: int, *, half: bool, begun: bool) -> None:
        """Record that ``size`` received bytes are buffered for a connection. ``half`` says that
        they are an incomplete frame, and ``begun`` that this frame is new."""
        if not half:
            self._frames.end(connection)
        elif begun or connection not in self._frames:
            self._begin(self._frames, connection)
        self._charge(self.incoming, connection, size)

    def sent(self, connection: Buffered, waiting: int) -> None:
        """Record that a connection now has ``waiting`` bytes of unread replies."""
        if not waiting:
            self._readers.end(connection)
            self._unread.pop(connection, None)
        elif connection not in self._readers:
            self._unread[connection] = waiting
            self._begin(self._readers, connection)
        self._charge(self.unsent, connection, waiting)

    def gone(self, connection: Buffered) -> None:
        """Release the buffers of a connection that is closed, or about to be."""
        self._frames.end(connection)
        self._readers.end(connection)
        self._unread.pop(connection, None)
        for budget in (self.incoming, self.unsent):
            budget.put(connection.owner, connection, 0)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _charge(self, budget: Budget, connection: Buffered, amount: int) -> None:
        more = amount - budget.of(connection.owner, connection)
        while more > 0 and (victim := budget.yields(connection.owner, connection, more)):
            yielding: Buffered = victim  # type: ignore[assignment]  # the budget has no others
            refusal = budget.refusal(yielding.owner, yielding)
            self._close(yielding, refusal)
            if yielding is connection:
                return
        budget.put(connection.owner, connection, amount)

    def _close(self, connection: Buffered, error: P2PError) -> None:
        self.gone(connection)
        connection.give_up(error)

    # -- deadlines -------------------------------------------------------------------------------

    def _begin(self, deadlines: Deadlines, connection: Buffered) -> None:
        deadlines.begin(connection, self._loop.time())
        if self._timer is None:
            self._timer = self._loop.call_later(deadlines.after_s, self._look)

    def _look(self) -> None:
        now_s = self._loop.time()
        for one in self._frames.over(now_s):
            stalled: Buffered = one  # type: ignore[assignment]
            after_s = self._frames.after_s
            self._close(stalled, BadRequest(f"incomplete frame after {after_s:g} s"))
        for one in self._readers.over(now_s):
            reader: Buffered = one  # type: ignore[assignment]
            waiting = reader.unsent_bytes()
            if waiting < self._unread.get(reader, 0):
                self._unread[reader] = waiting
                self._readers.begin(reader, now_s)
            else:
                text = f"{waiting} bytes of replies, none read for {self._readers.after_s:g} s"
                self._close(reader, Busy(text))
        dues = [due for due in (self._frames.next_s(), self._readers.next_s()) if due is not None]
        self._timer = self._loop.call_at(min(dues), self._look) if dues else None

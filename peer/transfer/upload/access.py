"""Decides which contents a connected peer may get. Pure; the clock is passed in.

Rules
-----
* A peer shows a ticket for each content, once for each use of a connection and again when it has a
  newer one.
* Each request is compared with the end and the signer of the ticket, so a running transfer ends
  with either.
* Peers of the same key need no ticket: what they share is their own.
* Checking a ticket takes 0.2 ms. A peer that shows far more than it needs is disconnected, also if
  they are valid.
* An unknown content and a missing, ended, stolen or forged ticket get the same answer.
"""

from __future__ import annotations

from collections.abc import Callable

from tracker_raft.errors import BadRequest
from tracker_raft.identity.tickets import Tickets
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.system import real_time as time

CONTENTS_MAX = 64
"""The most contents whose tickets one connection remembers. The oldest is forgotten."""
INVALID_MAX = 16
"""The most invalid tickets that a peer may show in a row."""
SHOWN_MAX = 2 * CONTENTS_MAX
"""The most tickets that a peer may show in one burst."""
PER_USE = 2
"""The tickets that one download needs: for its content, and for the base of its deltas."""
SHOWN_PERIOD_S = 1.0
"""The time in which a peer earns the right to show one more ticket, after a burst."""


class Access:
    """Tracks the contents that the peer on one connection has shown valid tickets for. ``holder``
    is that peer's key, and ``tickets`` checks what it shows."""

    def __init__(
        self, tickets: Tickets, holder: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._tickets = tickets
        self._holder = holder
        self._ends: dict[bytes, tuple[int, bytes]] = {}
        """The expiry time of each content's ticket in milliseconds, and the ticket."""
        self._invalid = 0
        self._clock = clock
        self._paid_s = clock() - SHOWN_MAX * SHOWN_PERIOD_S
        """The clock of the rate limit on tickets. Each ticket advances it by one period, and it
        must not pass the present."""

    def show(self, content: bytes, ticket: bytes) -> None:
        """Check a ticket, and allow ``content`` if it is valid. Raises :class:`BadRequest` for a
        flood of tickets."""
        now_s = self._clock()
        self._paid_s = max(self._paid_s, now_s - SHOWN_MAX * SHOWN_PERIOD_S) + SHOWN_PERIOD_S
        if self._paid_s > now_s:
            raise BadRequest(f"over {SHOWN_MAX} tickets at once")
        until_ms = self._tickets.check(ticket, content, self._holder)
        if until_ms is None:
            self._invalid += 1
            if self._invalid > INVALID_MAX:
                raise BadRequest(f"over {INVALID_MAX} invalid tickets")
            return
        self._invalid = 0
        put_newest(self._ends, content, (until_ms, ticket), CONTENTS_MAX)

    def allows(self, content: bytes) -> bool:
        """Return whether the peer may have ``content`` now."""
        if self._holder == self._tickets.holder.key:
            return True
        if (shown := self._ends.get(content)) is None:
            return False
        return not self._tickets.has_ended(shown[0]) and self._tickets.has_good_signer(shown[1])

    def release(self) -> None:
        """Forget all tickets, and allow those of one more download."""
        self._ends.clear()
        self._paid_s -= PER_USE * SHOWN_PERIOD_S
        self._invalid = max(self._invalid - PER_USE, 0)

"""Extends leases while the trackers may be the reason why hosts do not renew them. Pure.

Logical time stands still without a leader, so a lease keeps the 40 to 60 s that it had left. But
after an outage each host needs a new TLS handshake, and a tracker does some hundred a second. An
overloaded tracker is as hard to reach.

Rules
-----
* An *outage* ends when a tracker knows a newly elected leader after its start, or after
  :data:`LEADERLESS_S` without one. An ordinary failover or a rolling restart is no outage.
* The fleet then has one second for each :data:`RETURNS_PER_S` leases. After each second in which
  the leader is overloaded, it has :data:`OVERLOAD_MS`.
* The leader renews each lease that would end within that time, shortly before it would.
* An overload extends a lease once, until its holder has renewed it.
* A lease that is shorter than :data:`OVERLOAD_MS`, such as an ending agent's, is extended only if
  it is from before an outage.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from typing import Final

from tracker_raft.machine.tracker_machine import TrackerMachine

RETURNS_PER_S: Final = 50
"""The hosts that one slow tracker admits in a second, while it serves those that are back."""
LEADERLESS_S: Final = 5.0
AHEAD_MS: Final = 8_000
"""How long before its end a lease is renewed."""
OVERLOAD_MS: Final = 20_000
KEPT_MS: Final = 600_000
"""How long an extension is remembered."""
EXTENDED_MAX: Final = 2_000
"""The most leases that one look extends."""


class Outage:
    """Chooses the leases to extend. Call :meth:`look` every second."""

    def __init__(self, term: int) -> None:
        self._led_s, self._term = -math.inf, term
        self._is_over = False
        self._ended_ms = self._until_ms = self._overloaded_until_ms = 0
        self._extended: OrderedDict[str, int] = OrderedDict()
        """When each lease was extended, the earliest first."""

    def look(self, *, has_leader: bool, leads: bool, term: int, now_s: float) -> bool:
        """Return whether an outage has ended, and :meth:`ended` has yet to be called."""
        if has_leader:
            is_new = leads or term != self._term
            self._is_over |= is_new and now_s - self._led_s > LEADERLESS_S
            self._led_s, self._term = now_s, term
        return has_leader and self._is_over

    def ended(self, machine: TrackerMachine, time_ms: int) -> None:
        """Start the fleet's time. ``machine`` has all that was logged before the outage, and
        ``time_ms`` is the logical time at which it ended."""
        leases = max(machine.counts()["leases"], machine.agents)
        self._is_over, self._ended_ms = False, time_ms
        self._extended.clear()
        self._until_ms = time_ms + 1000 * leases // RETURNS_PER_S

    def overloaded(self, now_ms: int) -> None:
        """Record that so many clients wait here that some of them give up."""
        self._overloaded_until_ms = now_ms + OVERLOAD_MS

    def to_extend(self, machine: TrackerMachine, now_ms: int) -> list[str]:
        """Return the peers whose leases the leader must renew now."""
        extended = self._extended
        while extended and next(iter(extended.values())) < now_ms - KEPT_MS:
            extended.popitem(last=False)
        if now_ms >= (until_ms := max(self._until_ms, self._overloaded_until_ms)):
            return []
        peers = dict[str, None]()
        for peer, renewed_ms in machine.leases_ending(now_ms, min(now_ms + AHEAD_MS, until_ms)):
            if self._needs_more_time(peer, renewed_ms, now_ms):
                peers[peer] = None
                if len(peers) == EXTENDED_MAX:
                    break
        for peer in peers:
            extended[peer] = now_ms
            extended.move_to_end(peer)
        return [*peers]

    def _needs_more_time(self, peer: str, renewed_ms: int, now_ms: int) -> bool:
        is_long = renewed_ms <= now_ms - OVERLOAD_MS
        if now_ms < self._until_ms:  # another leader may have extended it
            return is_long or renewed_ms <= self._ended_ms
        return is_long and not self._was_extension(peer, renewed_ms)

    def _was_extension(self, peer: str, renewed_ms: int) -> bool:
        """Return whether an extension caused the renewal at ``renewed_ms``. One that the log has
        dropped caused none, and is repeated."""
        extended_ms = self._extended.get(peer)
        return extended_ms is not None and abs(renewed_ms - extended_ms) <= AHEAD_MS

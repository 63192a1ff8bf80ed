"""Extends leases once after an outage of all trackers, so that a fleet has time to return. Pure.

Logical time stands still without a leader, so a lease keeps the 40 to 60 s that it had left. But
each host needs a new TLS handshake, and a tracker does some hundred a second.

Rules
-----
* An *outage* ends when a tracker knows a leader after its start, or after :data:`LEADERLESS_S`
  without one. An ordinary failover is no outage.
* The fleet then has one second for each :data:`RETURNS_PER_S` leases.
* The leader renews each lease from before the outage that would end within that time, shortly
  before it would. A renewed lease is no longer from before the outage, so this happens once.
"""

from __future__ import annotations

import math
from typing import Final

from tracker_raft.machine import TrackerMachine

RETURNS_PER_S: Final = 100
"""The hosts that one slow tracker admits in a second, while it serves those that are back."""
LEADERLESS_S: Final = 5.0
AHEAD_MS: Final = 8_000
"""How long before its end a lease is renewed."""
EXTENDED_MAX: Final = 2_000
"""The most leases that one look extends."""


class Outage:
    """Notices the end of an outage. Call :meth:`look` every second."""

    def __init__(self) -> None:
        self._led_s = -math.inf
        self._is_over = False
        self._ended_ms = self._until_ms = 0

    def look(self, *, has_leader: bool, now_s: float) -> bool:
        """Return whether an outage has ended, and :meth:`ended` has yet to be called."""
        if has_leader:
            self._is_over |= now_s - self._led_s > LEADERLESS_S
            self._led_s = now_s
        return has_leader and self._is_over

    def ended(self, machine: TrackerMachine, time_ms: int) -> None:
        """Start the fleet's time. ``machine`` has all that was logged before the outage, and
        ``time_ms`` is the logical time at which it ended."""
        leases = max(machine.counts()["leases"], machine.placements.progress.agents)
        self._is_over, self._ended_ms = False, time_ms
        self._until_ms = time_ms + 1000 * leases // RETURNS_PER_S

    def to_extend(self, machine: TrackerMachine, now_ms: int) -> list[str]:
        """Return the peers whose leases the leader must renew now."""
        if now_ms >= self._until_ms:
            return []
        peers = dict[str, None]()
        ending = machine.leases_ending(now_ms, min(now_ms + AHEAD_MS, self._until_ms))
        for peer, renewed_ms in ending:
            if renewed_ms <= self._ended_ms:
                peers[peer] = None
                if len(peers) == EXTENDED_MAX:
                    break
        return [*peers]

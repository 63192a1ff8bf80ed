"""Decides how many peers a download keeps, and in which zones. Pure; the clock is passed in.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_places.py``):

* **a host that is short of CPU time drops only idle peers**: it keeps one more than usually
  deliver, and at least :data:`FEW_PEERS`. An idle peer costs announcements and wake-ups. A fetcher
  with a queue counts as idle, because others use its uplink.
* **if all of them deliver, the links decide**, and the host takes as many as it can get.
* **an importer gives most places to far peers**: with more of them, pieces reach it through fewer
  zones. It keeps one in :data:`NEAR_PART` for its own zone, which seldom has something new.
* **a download that only looks across** takes few far peers, and keeps its near ones.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from peer.transfer.swarm.cross_zone import CrossZonePolicy

FEW_PEERS: Final = 5
NEAR_PART: Final = 8
MEMORY_S: Final = 1.0
ALL_PART: Final = 0.9
"""All peers deliver if this part of them does on average."""


class Load:
    """Measures how many of a download's peers have requests."""

    def __init__(self) -> None:
        self._asked = self._held = self._weight = 0.0
        self._at_s: float | None = None

    def update(self, asked: int, held: int, now_s: float) -> None:
        """Record that ``asked`` of ``held`` connected peers have requests now."""
        passed_s, self._at_s = 0.0 if self._at_s is None else now_s - self._at_s, now_s
        fade = math.exp(-passed_s / MEMORY_S)
        if asked or self._weight:  # the time before the first request says nothing
            self._weight = self._weight * fade + passed_s
            self._asked = self._asked * fade + asked * passed_s
            self._held = self._held * fade + held * passed_s

    @property
    def is_known(self) -> bool:
        return self._weight > 0

    def places(self, places_max: int) -> int:
        """Return how many peers a host keeps that is short of CPU time."""
        asked = self._asked / self._weight if self._weight else 0.0
        if asked >= ALL_PART * FEW_PEERS and self._asked >= ALL_PART * self._held:
            return places_max
        return min(max(FEW_PEERS, math.ceil(asked) + 1), places_max)


class KeptPeers(NamedTuple):
    near: int
    far: int


def split(places: int, crossing: CrossZonePolicy, near_peers: int, looking: int) -> KeptPeers:
    """Divide ``places`` between the own zone, which has ``near_peers`` usable peers, and the
    others. ``looking`` is the number of far peers that a download tries."""
    if not crossing.wants_far:
        return KeptPeers(places, 0)
    near = places // 2 if crossing.rank else min(math.ceil(places / NEAR_PART), places - 1)
    far = places - min(near_peers, max(near, 0))
    if not crossing.imports and near_peers:
        far = min(far, max(looking, 1))
        return KeptPeers(max(places - far, 1), far)
    return KeptPeers(places - far, far)

"""Peer selections that the default, :class:`peer.transfer.swarm.peer_selection.UcbSelection`, is
measured against. Pure; the random source is handed in."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence

from peer.transfer.swarm.peer_selection import Candidate, PeerSelection, UcbSelection

EXPLORE = 0.25
"""Share of the free places for peers without a known rate, as long as there are any."""
FLOOR = 0.1
"""The slowest peer weighs at least this fraction of the fastest."""
SLOW = 0.25
"""A peer below this fraction of the median rate makes room for a new one."""


class RoundRobinSelection:
    """Everybody in turn."""

    def __init__(self) -> None:
        self._last = ""

    def choose(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        names = sorted(one.peer for one in candidates if not one.connected)
        after = [name for name in names if name > self._last]
        chosen = [*after, *(name for name in names if name <= self._last)][: max(places, 0)]
        if chosen:
            self._last = chosen[-1]
        return chosen

    def release(self, connected: Sequence[Candidate], waiting: Sequence[Candidate]) -> str | None:
        return min((one.peer for one in connected), default=None)


class RateSelection:
    """Weighed by measured rate, with a floor for exploration."""

    def __init__(self, random_source: random.Random) -> None:
        self._random = random_source

    def choose(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        fresh = [one for one in candidates if not one.connected and one.rate_bytes_s is None]
        known = [one for one in candidates if not one.connected and one.rate_bytes_s is not None]
        self._random.shuffle(fresh)
        fastest = max((one.rate_bytes_s or 0.0 for one in known), default=0.0)
        chosen: list[str] = []
        while len(chosen) < places and (fresh or known):
            if fresh and (not known or self._random.random() < EXPLORE):
                chosen.append(fresh.pop().peer)
                continue
            weights = [max(one.rate_bytes_s or 0.0, FLOOR * fastest, 1.0) for one in known]
            place = self._random.choices(range(len(known)), weights)[0]
            chosen.append(known.pop(place).peer)
        return chosen

    def release(self, connected: Sequence[Candidate], waiting: Sequence[Candidate]) -> str | None:
        if all(one.rate_bytes_s is not None for one in waiting):
            return None
        measured = sorted(
            (one.rate_bytes_s, one.peer) for one in connected if one.rate_bytes_s is not None
        )
        if len(measured) < 2:
            return None
        median = measured[len(measured) // 2][0]
        slowest, peer = measured[0]
        return peer if slowest < SLOW * median else None


CHOICES: dict[str, Callable[[random.Random], PeerSelection]] = {
    "turn": lambda chance: RoundRobinSelection(),
    "rate": RateSelection,
    "learning": UcbSelection,
}

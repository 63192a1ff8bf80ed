"""Selects the peers to connect to. Pure; the random source is passed in.

The interface is :class:`PeerSelection`. A connected peer gets as many requests as it can deliver,
so a selection only assigns places: a download holds at most ``fetch_peers_max`` of them. The peers
of a selection stay connected until :meth:`PeerSelection.release`.

:class:`UcbSelection` is the default. ``bench/swarm_sim`` compares it with others, with the results
in ``docs/internals/swarms.md``. :class:`AnsweringFirst` and :class:`ReadyFirst` wrap any selection,
and :func:`layered` puts them in order.
"""

from __future__ import annotations

import heapq
import math
import random
from collections.abc import Callable, Sequence
from typing import Protocol

from msgspec import Struct

FADE = 0.8
"""The weight that a rate measurement keeps after one round. Rounds are ``rechoose_s`` apart, and
half of the weight is gone after three."""
CURIOSITY = 0.25
"""Bonus for rarely measured peers, as a fraction of the fastest peer's rate."""
FORGOTTEN = 0.01
"""The weight of a peer's faded measurements below which it counts as never tried."""


class Candidate(Struct, frozen=True):
    """A peer that is connected, or may be connected now."""

    peer: str
    connected: bool = False
    near: bool = True
    rate_bytes_s: float | None = None
    """The peer's delivery rate when it last had requests, or None if it never had any."""
    silent: bool = False
    """Whether the peer was dialled and has never answered."""
    complete: bool = False
    """Whether the trackers list the peer with all pieces, or it brings all into the own zone."""
    pooled: bool = False
    """Whether an idle connection to the peer is open."""


class PeerSelection(Protocol):
    """A policy that chooses the peers to which a download connects."""

    def choose(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        """Return up to ``places`` unconnected peers to dial, in order of preference."""

    def release(self, connected: Sequence[Candidate], waiting: Sequence[Candidate]) -> str | None:
        """Return the connected peer to replace by a ``waiting`` one, or None to keep all.

        Called once per round, if all places are taken and a peer waits.
        """


class UcbSelection:
    """Prefers fast peers, and still tries others. It uses discounted UCB (Garivier and Moulines,
    "On upper-confidence bound policies for switching bandit problems", ALT 2011), with one arm
    played for each connected peer.

    The value of a peer is its mean rate, with older rounds discounted by :data:`FADE`, plus a bonus
    that grows as its measurements fade. The bonus of the paper is made for a regret bound and
    explores for far longer than a download lasts; here it is :data:`CURIOSITY` of the best mean. A
    peer that was never tried has the mean of all peers and the bonus of one round.
    """

    def __init__(self, random_source: random.Random) -> None:
        self._random = random_source
        self._rounds: dict[str, float] = {}
        self._rates: dict[str, float] = {}

    def choose(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        free = [one for one in candidates if not one.connected]
        self._random.shuffle(free)
        worth = self._worth()
        best = heapq.nlargest(max(places, 0), free, key=lambda one: worth(one.peer))
        return [one.peer for one in best]

    def release(self, connected: Sequence[Candidate], waiting: Sequence[Candidate]) -> str | None:
        self._see(connected)
        if not connected or not waiting:
            return None
        worth = self._worth()
        worst = min(connected, key=lambda one: worth(one.peer))
        best = max(worth(one.peer) for one in waiting)
        return worst.peer if best > worth(worst.peer) else None

    def _see(self, connected: Sequence[Candidate]) -> None:
        """Add one round of measured rates, discount the older ones, and forget those that have
        faded."""
        for peer in list(self._rounds):
            self._rounds[peer] *= FADE
            self._rates[peer] *= FADE
            if self._rounds[peer] < FORGOTTEN:
                del self._rounds[peer], self._rates[peer]
        for one in connected:
            if one.rate_bytes_s is not None:
                self._rounds[one.peer] = self._rounds.get(one.peer, 0.0) + 1.0
                self._rates[one.peer] = self._rates.get(one.peer, 0.0) + one.rate_bytes_s

    def _worth(self) -> Callable[[str], float]:
        means = {peer: self._rates[peer] / rounds for peer, rounds in self._rounds.items()}
        best = max(means.values(), default=1.0)
        typical = sum(means.values()) / len(means) if means else 0.0
        surprise = math.log(1.0 + sum(self._rounds.values()))

        def worth(peer: str) -> float:
            bonus = math.sqrt(surprise / self._rounds.get(peer, 1.0))
            return means.get(peer, typical) + CURIOSITY * best * bonus

        return worth


class AnsweringFirst:
    """Puts peers that never answered after all untried ones: a swarm may be full of peers that left
    without notice."""

    def __init__(self, selection: PeerSelection) -> None:
        self._selection = selection

    def choose(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        chosen = self._selection.choose([one for one in candidates if not one.silent], places)
        left = places - len(chosen)
        silent = [one for one in candidates if one.silent]
        return chosen + (self._selection.choose(silent, left) if silent and left > 0 else [])

    def release(self, connected: Sequence[Candidate], waiting: Sequence[Candidate]) -> str | None:
        waiting = [one for one in waiting if not one.silent]
        return self._selection.release(connected, waiting) if waiting else None


class ReadyFirst:
    """Takes one peer that has all pieces first, and prefers peers that need no handshake. More
    complete peers get no priority, or a whole fleet would crowd the first few."""

    def __init__(self, selection: PeerSelection) -> None:
        self._selection = selection

    def choose(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        complete = [one for one in candidates if one.complete]
        has_one = any(one.connected for one in complete)
        chosen = [] if has_one else self._pooled_first(complete, min(places, 1))
        others = [one for one in candidates if one.peer not in chosen]
        return chosen + self._pooled_first(others, places - len(chosen))

    def _pooled_first(self, candidates: Sequence[Candidate], places: int) -> list[str]:
        chosen: list[str] = []
        for is_pooled in (True, False):
            equals = [one for one in candidates if one.pooled is is_pooled]
            if equals and len(chosen) < places:
                chosen += self._selection.choose(equals, places - len(chosen))
        return chosen

    def release(self, connected: Sequence[Candidate], waiting: Sequence[Candidate]) -> str | None:
        return self._selection.release(connected, waiting)


def layered(selection: PeerSelection) -> PeerSelection:
    """Return the selection of a download, in which ``selection`` decides among equal peers."""
    return AnsweringFirst(ReadyFirst(selection))

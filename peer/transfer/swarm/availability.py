"""Counts how many connected peers have each piece. Pure.

The pieces are grouped in *levels*: level k holds the pieces that k partial peers have. Complete
peers have every piece, so they are only counted. When a peer gets new pieces, a few ranges move up
one level; the rarest pieces are in the lowest level, without a walk over all pieces.

Invariant: the levels are disjoint, together hold every piece, and level k holds exactly the pieces
that k of the added sets cover (``tests/property/test_swarm_properties``).
"""

from __future__ import annotations

from collections.abc import Iterator

from peer.content.ranges import Ranges

FEW_RANGES = 16
"""The most ranges that move between availability levels one by one. More of them move in one walk
over both sets."""


class Availability:
    """Counts how many connected peers have each of the pieces 0 to ``count - 1``."""

    def __init__(self, count: int) -> None:
        self.complete_peers = 0
        self._levels = [Ranges((0, count))]

    def gained(self, pieces: Ranges) -> None:
        """Count one more partial peer for ``pieces``. None of them may have been counted for that
        peer before."""
        if len(pieces) == 1:
            # Most announcements are a piece or two, which are found without a look at all levels.
            start, end = pieces.nth(0)
            if end - start <= FEW_RANGES:
                while start < end:
                    start = self._raise_first(start, end)
                return
        for level in reversed(range(len(self._levels))):
            self._move(pieces, level, level + 1)

    def _raise_first(self, start: int, end: int) -> int:
        """Count one more peer for the first pieces of a run that are equally rare. Returns the
        piece after them."""
        for number, level in enumerate(self._levels):
            if (found := level.at(start)) is not None:
                end = min(end, found[1])
                level.remove(start, end)
                self._level(number + 1).add(start, end)
                break
        return end

    def dropped(self, pieces: Ranges) -> None:
        """Count one partial peer fewer for ``pieces``. All of them must have been counted for that
        peer."""
        for level in range(1, len(self._levels)):
            self._move(pieces, level, level - 1)
        while len(self._levels) > 1 and not self._levels[-1]:
            self._levels.pop()

    def nowhere(self) -> Ranges:
        """Return the pieces that no connected peer has."""
        return Ranges() if self.complete_peers else self._levels[0]

    def of(self, piece: int) -> int:
        """Return how many connected peers have ``piece``, including complete ones."""
        for level, pieces in enumerate(self._levels):
            if piece in pieces:
                return level + self.complete_peers
        raise IndexError(f"piece {piece} is none of this content")

    def rarest_first(self) -> Iterator[Ranges]:
        """Iterate over the sets of equally rare pieces, rarest first. Do not change the counts
        meanwhile."""
        return (level for level in self._levels if level)

    def _move(self, pieces: Ranges, source: int, target: int) -> None:
        if len(pieces) > FEW_RANGES:
            moved = self._levels[source].overlap(pieces)
            if moved:
                self._levels[source] = self._levels[source].minus(moved)
                self._levels[target] = self._level(target).plus(moved)
            return
        for start, end in pieces:
            for first, after in self._levels[source].within(start, end):
                self._levels[source].remove(first, after)
                self._level(target).add(first, after)

    def _level(self, number: int) -> Ranges:
        if number == len(self._levels):
            self._levels.append(Ranges())
        return self._levels[number]

    def __repr__(self) -> str:
        levels = ", ".join(f"{number}: {level}" for number, level in enumerate(self._levels))
        return f"<Availability {self.complete_peers} complete, {levels}>"

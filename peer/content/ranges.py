"""A set of numbers stored as ranges: free pieces, pieces of a peer, verified pieces. Pure.

A download handles pieces in runs, so a few ranges describe millions of pieces. Every query is a
bisection, and the cost per piece does not grow with the size of the file.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from heapq import merge

FEWER = 4
"""The ratio of two sets' numbers of ranges above which their intersection uses bisection. One
bisection costs about this many steps of a linear walk."""


class Ranges:
    """A set of integers, stored as sorted half-open ranges that never touch."""

    def __init__(self, *ranges: tuple[int, int]) -> None:
        self._starts: list[int] = []
        self._ends: list[int] = []
        self.count = 0
        for start, end in ranges:
            self.add(start, end)

    @classmethod
    def from_bitmap(cls, bitmap: bytes, count: int) -> Ranges:
        """Make a set from a bitmap, in which number i is bit ``7 - i % 8`` of byte ``i // 8``.
        Numbers from ``count`` on are ignored."""
        ranges = cls()
        start: int | None = None
        for number in range(min(count, len(bitmap) * 8)):
            if bitmap[number >> 3] & (0x80 >> (number & 7)):
                if start is None:
                    start = number
            elif start is not None:
                ranges._append(start, number)
                start = None
        if start is not None:
            ranges._append(start, min(count, len(bitmap) * 8))
        return ranges

    def to_bitmap(self, count: int) -> bytes:
        """Return the set as a bitmap of ``ceil(count / 8)`` bytes, in the format of
        :meth:`from_bitmap`."""
        bitmap = bytearray((count + 7) // 8)
        for start, end in self:
            for number in range(start, min(end, count)):
                bitmap[number >> 3] |= 0x80 >> (number & 7)
        return bytes(bitmap)

    def _append(self, start: int, end: int) -> None:
        self._starts.append(start)
        self._ends.append(end)
        self.count += end - start

    def add(self, start: int, end: int) -> None:
        """Add the numbers from ``start`` to ``end - 1``."""
        if start >= end:
            return
        starts, ends = self._starts, self._ends
        left = bisect_left(ends, start)
        right = bisect_right(starts, end)
        if left == right:  # no neighbour to merge with
            starts.insert(left, start)
            ends.insert(left, end)
            self.count += end - start
            return
        if right - left == 1:
            # One range grows: the common case in a download.
            grown_start = start if start < starts[left] else starts[left]
            grown_end = end if end > ends[left] else ends[left]
            self.count += grown_end - grown_start - (ends[left] - starts[left])
            starts[left], ends[left] = grown_start, grown_end
            return
        start = min(start, starts[left])
        end = max(end, ends[right - 1])
        self.count += end - start - self._width(left, right)
        starts[left:right] = [start]
        ends[left:right] = [end]

    def remove(self, start: int, end: int) -> None:
        """Remove the numbers from ``start`` to ``end - 1``."""
        if start >= end:
            return
        left = bisect_right(self._ends, start)
        right = bisect_left(self._starts, end)
        if left >= right:
            return
        if right - left == 1 and start <= self._starts[left] and end >= self._ends[left]:
            self.count -= self._ends.pop(left) - self._starts.pop(left)
            return
        before = self._width(left, right)
        kept = [
            (a, b) for a, b in ((self._starts[left], start), (end, self._ends[right - 1])) if a < b
        ]
        self.count += sum(b - a for a, b in kept) - before
        self._starts[left:right] = [a for a, _ in kept]
        self._ends[left:right] = [b for _, b in kept]

    def _width(self, left: int, right: int) -> int:
        return sum(self._ends[left:right]) - sum(self._starts[left:right])

    def at(self, number: int) -> tuple[int, int] | None:
        """Return ``number`` and the end of the range that holds it, or None if it is not in the
        set."""
        ends = self._ends
        place = bisect_right(ends, number)
        if place == len(ends) or number < self._starts[place]:
            return None
        return number, ends[place]

    def after(self, number: int) -> tuple[int, int] | None:
        """Return the first range of the set from ``number`` on, or None if there is none."""
        ends = self._ends
        place = bisect_right(ends, number)
        if place == len(ends):
            return None
        start = self._starts[place]
        return (start if start > number else number), ends[place]

    def within(self, start: int, end: int) -> list[tuple[int, int]]:
        """Return the set's ranges between ``start`` and ``end``, cut to those bounds."""
        left = bisect_right(self._ends, start)
        right = bisect_left(self._starts, end)
        return [
            (max(start, self._starts[place]), min(end, self._ends[place]))
            for place in range(left, right)
        ]

    def covers(self, start: int, end: int) -> bool:
        """Return whether the set has all of ``start`` to ``end - 1``."""
        if start >= end:
            return True
        place = bisect_right(self._ends, start)
        return place < len(self._ends) and self._starts[place] <= start and end <= self._ends[place]

    def gaps(self, start: int, end: int) -> list[tuple[int, int]]:
        """Return the ranges between ``start`` and ``end`` that are not in the set."""
        found: list[tuple[int, int]] = []
        for first, after in self.within(start, end):
            if start < first:
                found.append((start, first))
            start = after
        if start < end:
            found.append((start, end))
        return found

    def copy(self) -> Ranges:
        twin = Ranges()
        twin._starts, twin._ends = self._starts.copy(), self._ends.copy()
        twin.count = self.count
        return twin

    def nth(self, place: int) -> tuple[int, int]:
        """Return the range with this index, 0 to ``len(self) - 1``."""
        return self._starts[place], self._ends[place]

    def overlap(self, other: Ranges) -> Ranges:
        """Return the intersection: one walk over both sets, or bisection if one has far fewer
        ranges."""
        both = Ranges()
        few, many = (self, other) if len(self) < len(other) else (other, self)
        if len(few) * FEWER < len(many):
            for start, end in few:
                for part in many.within(start, end):
                    both._append(*part)
            return both
        # No calls in this loop: a download spends much of its decisions here.
        starts, ends, more_starts, more_ends = self._starts, self._ends, other._starts, other._ends
        mine, theirs, mine_max, theirs_max = 0, 0, len(starts), len(more_starts)
        both_starts, both_ends, count = both._starts, both._ends, 0
        while mine < mine_max and theirs < theirs_max:
            start, end = starts[mine], ends[mine]
            if more_starts[theirs] > start:
                start = more_starts[theirs]
            if end <= more_ends[theirs]:
                mine += 1
            else:
                end = more_ends[theirs]
                theirs += 1
            if start < end:
                both_starts.append(start)
                both_ends.append(end)
                count += end - start
        both.count = count
        return both

    def minus(self, other: Ranges) -> Ranges:
        """Return the difference, in one walk over both sets."""
        left = Ranges()
        theirs = bisect_right(other._ends, self._starts[0]) if self._starts else 0
        theirs_max = len(other._starts)
        for start, end in self:
            while theirs < theirs_max and other._ends[theirs] <= start:
                theirs += 1
            place = theirs
            while place < theirs_max and other._starts[place] < end:
                if start < other._starts[place]:
                    left._append(start, other._starts[place])
                start = other._ends[place]
                place += 1
            if start < end:
                left._append(start, end)
        return left

    def plus(self, other: Ranges) -> Ranges:
        """Return the union, in one walk over both sets."""
        both = Ranges()
        for start, end in merge(self, other):
            if both._ends and start <= both._ends[-1]:
                grown = max(end, both._ends[-1])
                both.count += grown - both._ends[-1]
                both._ends[-1] = grown
            else:
                both._append(start, end)
        return both

    def __contains__(self, number: int) -> bool:
        return self.at(number) is not None

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return zip(self._starts, self._ends, strict=True)

    def __len__(self) -> int:
        """Return the number of ranges. :attr:`count` is the number of elements."""
        return len(self._starts)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Ranges):
            return NotImplemented
        return self._starts == other._starts and self._ends == other._ends

    __hash__ = None  # type: ignore[assignment]  # mutable

    def __str__(self) -> str:
        """Format the first eight ranges, as in ``0-4, 7, 9-11``."""
        shown = [f"{a}-{b - 1}" if b - a > 1 else f"{a}" for a, b in list(self)[:8]]
        more = len(self) - len(shown)
        return ", ".join(shown) + (f" and {more} more ranges" if more > 0 else "")

    def __repr__(self) -> str:
        return f"<Ranges {self}>"


def first_common(sets: Sequence[Ranges], start: int, end: int) -> tuple[int, int] | None:
    """Return the first part between ``start`` and ``end`` that is in all ``sets``, as long as
    possible.

    It jumps from range to range by bisection and builds no set, so finding one piece among millions
    takes microseconds.
    """
    while start < end:
        part_end = end
        for ranges in sets:
            ends = ranges._ends
            place = bisect_right(ends, start)
            if place == len(ends):
                return None
            if ranges._starts[place] > start:
                start = ranges._starts[place]
                break
            if ends[place] < part_end:
                part_end = ends[place]
        else:
            return start, part_end
    return None

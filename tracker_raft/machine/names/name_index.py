"""A sorted index of millions of names with cheap insertion. Pure.

How it works
------------
Names are added often and read in order rarely (listings, snapshots, sweeps). So a new name is only
appended to a list of *fresh* names. When there are :data:`FRESH_MAX`, or on a read, they are sorted
into a *run*. Runs of similar length are merged, up to :data:`RUN_MAX`. This is an incremental merge
sort: sorting two concatenated sorted lists takes one pass, and no step is longer than a pass over
one run. Inserting each name into one sorted list takes three times as long, and six times with a
million names.

Finding a name takes one binary search in each run: 16 runs with a million names.
"""

from __future__ import annotations

import heapq
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import Final

FRESH_MAX: Final = 1_024
RUN_MAX: Final = 65_536
"""The most names that a merge puts into one sorted list. Such a merge takes some milliseconds."""


class NameIndex:
    """A set of names with iteration in order. A name must be added only if it is not in the set."""

    def __init__(self) -> None:
        self._fresh: list[str] = []
        self._runs: list[list[str]] = []
        """The sorted lists that hold the names, longest first. No name is in two of them."""

    def __len__(self) -> int:
        return len(self._fresh) + sum(map(len, self._runs))

    def add(self, name: str) -> None:
        """Add ``name``, which must be new."""
        self._fresh.append(name)
        if len(self._fresh) >= FRESH_MAX:
            self._sort()

    def update(self, names: Iterable[str]) -> None:
        """Add ``names``, which must all be new."""
        self._fresh += names
        if len(self._fresh) >= FRESH_MAX:
            self._sort()

    def remove(self, name: str) -> None:
        """Remove ``name``. Raises KeyError if it is not in the set."""
        self._sort()
        for run in self._runs:
            place = bisect_left(run, name)
            if place < len(run) and run[place] == name:
                del run[place]
                return
        raise KeyError(name)

    def after(self, name: str | None, *, inclusive: bool = False) -> Iterator[str]:
        """Iterate in order over the names after ``name``, or from it if ``inclusive``. None means
        all names.

        The set must not change during the iteration.
        """
        self._sort()
        find = bisect_left if inclusive else bisect_right
        starts = [(run, 0 if name is None else find(run, name)) for run in self._runs]
        return heapq.merge(*(_from(run, start) for run, start in starts if start < len(run)))

    def _sort(self) -> None:
        """Sort the fresh names into a run, and merge runs until each is twice as long as the
        next."""
        if not self._fresh:
            return
        run, self._fresh = sorted(self._fresh), []
        while self._runs and len(self._runs[-1]) < 2 * len(run):
            if len(self._runs[-1]) + len(run) > RUN_MAX:
                break
            longer = self._runs.pop()
            longer += run
            longer.sort()  # of two sorted parts: one pass
            run = longer
        self._runs.append(run)
        self._runs.sort(key=len, reverse=True)

    def __repr__(self) -> str:
        return f"<NameIndex names={len(self)} runs={len(self._runs)} fresh={len(self._fresh)}>"


def _from(run: list[str], start: int) -> Iterator[str]:
    """Iterate over ``run`` from index ``start``. Unlike ``islice``, this does not step through the
    earlier items."""
    names = iter(run)
    names.__setstate__(start)  # type: ignore[attr-defined]
    return names

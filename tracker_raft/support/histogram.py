"""Counts durations by size, for metrics. Cheap enough for every sync of a disk. Pure."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

BOUNDS_S: Final = (
    0.0001,
    0.00025,
    0.0005,
    0.001,
    0.0025,
    0.005,
    0.01,
    0.025,
    0.05,
    0.1,
    0.25,
    0.5,
    1.0,
    2.5,
    10.0,
)
"""The default upper bounds of a histogram's buckets, in seconds. They range from a sync of a fast
disk to longer than anybody waits."""


class Histogram:
    """How many observations were at most as large as each of ``bounds``, and their sum."""

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: tuple[float, ...] = BOUNDS_S) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        """The number of observations in each bucket: above the previous bound, and up to the
        bucket's own. The last bucket has those above all bounds."""
        self.total = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self.bounds, value)] += 1
        self.total += value

    def __repr__(self) -> str:
        return f"<Histogram {sum(self.counts)} observations, sum {self.total:g}>"

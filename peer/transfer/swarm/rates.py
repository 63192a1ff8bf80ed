"""Measures how fast a peer delivers, and sizes its runs. Pure; the clock is passed in.

A rate is bytes divided by the time with outstanding requests: a peer without requests is not slow.
Older measurements fade with :data:`MEMORY_S`. A peer that stays silent gets slower every moment, so
a paused peer is known as slow long before its connection is closed.
"""

from __future__ import annotations

import math
from collections import deque

from peer.limits import DEFAULT_TUNING, Tuning

MEMORY_S = 1.0
"""After this time with outstanding requests a measurement has a third of its weight."""
NEAR_S = 0.04
"""Up to this round trip the usual requests in flight fill a link of 400 MB/s."""
DISTANCE_MAX = 4
PIECE_TIMES = 9
"""The usual time of a piece is the median of this many."""


def distance(round_trip_s: float, tuning: Tuning = DEFAULT_TUNING) -> int:
    """How many times the usual requests a peer gets ahead, to fill the longer way to it."""
    if not tuning.grows_with_distance:
        return 1
    return min(max(math.ceil(round_trip_s / NEAR_S), 1), DISTANCE_MAX)


class Rate:
    """The rate of one peer."""

    def __init__(self) -> None:
        self._bytes = 0.0
        self._seconds = 0.0
        self._since_s: float | None = None

    def asked(self, now_s: float) -> None:
        """It has outstanding requests from now on."""
        if self._since_s is None:
            self._since_s = now_s

    def delivered(self, size: int, now_s: float) -> None:
        """``size`` bytes arrived."""
        elapsed_s = max(now_s - self._since_s, 0.0) if self._since_s is not None else 0.0
        fade = math.exp(-elapsed_s / MEMORY_S)
        self._bytes = self._bytes * fade + size
        self._seconds = self._seconds * fade + elapsed_s
        self._since_s = now_s

    def rested(self) -> None:
        """It has no outstanding requests."""
        self._since_s = None

    def silent_s(self, now_s: float) -> float:
        """Time since its last bytes; 0.0 without outstanding requests."""
        return max(now_s - self._since_s, 0.0) if self._since_s is not None else 0.0

    def bytes_s(self, now_s: float) -> float | None:
        """Bytes per second, including the present silence; None before the first bytes."""
        if not self._bytes:
            return None
        return self._bytes / max(self._seconds + self.silent_s(now_s), 1e-6)


class PieceTime:
    """How long a download usually waits for a piece from one peer.

    A piece takes milliseconds in a data centre and seconds on a slow link. So a rule that calls a
    peer slow or silent compares it with this time, and not with a fixed one alone.
    """

    def __init__(self) -> None:
        self.usual_s = 0.0
        """0.0 before the first piece."""
        self._latest_s: deque[float] = deque(maxlen=PIECE_TIMES)

    def measured(self, seconds: float) -> None:
        """A piece took this long."""
        self._latest_s.append(seconds)
        self.usual_s = sorted(self._latest_s)[len(self._latest_s) // 2]


def run_bytes(rate_bytes_s: float | None, tuning: Tuning = DEFAULT_TUNING) -> int:
    """Return the size of the next run: what the peer delivers in ``tuning.run_s``."""
    most = tuning.run_bytes_target
    if rate_bytes_s is None:
        return min(int(tuning.run_bytes_first), most)
    return min(int(rate_bytes_s * tuning.run_s) + 1, most)

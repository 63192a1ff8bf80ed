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
"""The time with outstanding requests after which a rate measurement has a third of its weight."""
NEAR_S = 0.04
"""The longest round trip of a near peer. Up to it, the usual requests in flight fill 400 MB/s."""
DISTANCE_MAX = 4
PIECE_TIMES = 9
"""The number of recent measurements whose median is the usual time per piece."""
LONG_RUN_S = 0.06
"""A long run takes its peer at most this time, so only fast peers get such runs."""
LONG_RUN_PARTS = 8
"""A long run is at most 1 / ``LONG_RUN_PARTS`` of what its peer has delivered, and of what is
left."""
BATCH_S = 0.02
"""The approximate longest time that a received piece waits to be verified and written with its
batch."""
BATCH_BYTES_MAX = 4 * 1024 * 1024
"""The largest batch of pieces that is received together. It equals the largest piece size."""


def distance(round_trip_s: float) -> int:
    """Return the factor by which a peer with this round trip gets more requests in flight than
    usual."""
    return min(max(math.ceil(round_trip_s / NEAR_S), 1), DISTANCE_MAX)


class Rate:
    """A moving average of the rate at which one peer delivers."""

    def __init__(self) -> None:
        self._bytes = 0.0
        self._seconds = 0.0
        self._since_s: float | None = None

    def asked(self, now_s: float) -> None:
        """Start the clock, because the peer has outstanding requests from now on."""
        if self._since_s is None:
            self._since_s = now_s

    def delivered(self, size: int, now_s: float) -> None:
        """Record that ``size`` bytes have arrived from the peer."""
        elapsed_s = max(now_s - self._since_s, 0.0) if self._since_s is not None else 0.0
        fade = math.exp(-elapsed_s / MEMORY_S)
        self._bytes = self._bytes * fade + size
        self._seconds = self._seconds * fade + elapsed_s
        self._since_s = now_s

    def rested(self) -> None:
        """Stop the clock, because the peer has no outstanding requests."""
        self._since_s = None

    def silent_s(self, now_s: float) -> float:
        """Return the time since the peer's last bytes, or 0.0 without outstanding requests."""
        return max(now_s - self._since_s, 0.0) if self._since_s is not None else 0.0

    def bytes_s(self, now_s: float) -> float | None:
        """Return the bytes per second, including the present silence, or None before the first
        bytes."""
        if not self._bytes:
            return None
        return self._bytes / max(self._seconds + self.silent_s(now_s), 1e-6)


class PieceTime:
    """Measures how long a download usually waits for a piece from one peer.

    A piece takes milliseconds in a data centre and seconds on a slow link. So a rule that calls a
    peer slow or silent compares it with this time, and not with a fixed one alone.
    """

    def __init__(self) -> None:
        self.usual_s = 0.0
        """The median time that recent pieces took to arrive. It is 0.0 before the first piece."""
        self._latest_s: deque[float] = deque(maxlen=PIECE_TIMES)

    def measured(self, seconds: float) -> None:
        """Record the time that one piece took to arrive."""
        self._latest_s.append(seconds)
        self.usual_s = sorted(self._latest_s)[len(self._latest_s) // 2]


def run_bytes(rate_bytes_s: float | None, tuning: Tuning = DEFAULT_TUNING) -> int:
    """Return the size of the next run: what the peer delivers in ``tuning.run_s``."""
    most = tuning.run_bytes_target
    if rate_bytes_s is None:
        return min(int(tuning.run_bytes_first), most)
    return min(int(rate_bytes_s * tuning.run_s) + 1, most)


def long_run_bytes(rate_bytes_s: float, delivered: int, left: int) -> int:
    """Return the size up to which a run may exceed the usual one.

    Runs grow with the bytes that the peer has ``delivered``, because a first burst makes a limited
    link look fast. They shrink with the bytes that are ``left``, so that connections end together.
    """
    share = min(delivered, left) // LONG_RUN_PARTS
    return min(int(rate_bytes_s * LONG_RUN_S), share)


def batch_bytes(rate_bytes_s: float, delivered: int) -> int:
    """Return how many bytes of a run a connection may receive before it verifies and writes."""
    return min(int(rate_bytes_s * BATCH_S), delivered // LONG_RUN_PARTS, BATCH_BYTES_MAX)

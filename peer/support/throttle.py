"""Rate limits: a token bucket that can be overdrawn. :class:`TokenBucket` is pure; the clock is
passed in.

A bucket fills at its rate, up to a burst. A caller always gets the bytes it asks for, with the time
to wait first. So pieces stay whole and the average rate holds.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from tracker_raft.support.system import real_time as time

BURST_S = 0.1
"""The size of the token bucket's burst, in seconds at its full rate."""
SLICE_BYTES_MIN = 16 * 1024


class TokenBucket:
    """Allows ``bytes_s`` bytes per second on average."""

    def __init__(self, bytes_s: int, now_s: float) -> None:
        self._bytes_s = bytes_s
        self._tokens = bytes_s * BURST_S
        self._at_s = now_s

    def take(self, size: int, now_s: float) -> float:
        """Take ``size`` bytes; return the seconds to wait before moving them."""
        flown = max(now_s - self._at_s, 0.0) * self._bytes_s
        self._tokens = min(self._tokens + flown, self._bytes_s * BURST_S)
        self._at_s = max(now_s, self._at_s)
        wait_s = max(-self._tokens / self._bytes_s, 0.0)
        self._tokens -= size
        return wait_s


class Throttle:
    """One rate limit shared by many threads. Without a limit it costs nothing."""

    def __init__(self, bytes_s: int | None) -> None:
        self._lock = threading.Lock()
        self._bucket = TokenBucket(bytes_s, time.monotonic()) if bytes_s else None
        self.slice_bytes = max(int(bytes_s * BURST_S), SLICE_BYTES_MIN) if bytes_s else 2**62
        """Move at most this much between two waits, for an even flow."""

    @property
    def limited(self) -> bool:
        return self._bucket is not None

    def count(self, size: int) -> None:
        """Record ``size`` bytes that were moved without a wait; later transfers wait for them."""
        if self._bucket is not None:
            with self._lock:
                self._bucket.take(size, time.monotonic())

    def wait(self, size: int, sleep: Callable[[float], object]) -> None:
        """Return when ``size`` bytes may be moved. ``sleep`` may return early to abort."""
        if self._bucket is None:
            return
        with self._lock:
            wait_s = self._bucket.take(size, time.monotonic())
        if wait_s > 0:
            sleep(wait_s)

"""May the loop itself wait for a sync? Yes, while the disk is fast. Pure.

A sync in another thread costs two switches between threads. On a fast disk that is more than the
sync itself, and a single write pays it on each tracker. A sync on the loop costs its own time: the
loop neither receives nor sends meanwhile.

So the loop syncs by itself as long as syncs are short, wherever they are done:

* It begins after :data:`RUN_MIN` syncs in a row without a stall, if most recent ones took less than
  :data:`FAST_S`. The switches cost a tenth or two of a millisecond, and twice that on a machine
  whose processors are busy, where a sync seems longer as well. During a longer sync the loop has
  better things to do.
* A *stall*, one sync of :data:`STALL_S`, ends it for a second, and for twice as long as the last
  time when stalls repeat. A stall during the pause starts it again.
* A run of slow syncs ends it as well, but for at most :data:`AWAY_SLOW_MAX_S`. Otherwise, after a
  burst of load, single-client writes would stay on the slower path for minutes.

**What it costs**: the first stall after a long quiet time holds up the loop once. If it is shorter
than an election time-out, it only delays what arrives. A longer one on the leader causes an
election that a thread might have avoided; on a follower nobody waits for it. With a stall every few
minutes or more, hardly any of them meets the loop.
"""

from __future__ import annotations

from tracker_raft.support.backoff import backoff_s

BYTES_MAX = 128 * 1024
"""A larger batch is always written by the thread, and says nothing about the next small one."""
FAST_S = 0.002
SLOW_SHARE = 0.25
"""At most this share of the recent syncs may take longer."""
RECENT = 32
"""About so many syncs count as recent."""
STALL_S = 0.02
"""Less than half a heartbeat period. On a busy machine a process sometimes waits half as long for a
processor, whatever its disk."""
RUN_MIN = 32
AWAY_MIN_S = 1.0
AWAY_MAX_S = 300.0
AWAY_SLOW_MAX_S = 8.0
"""Slow syncs are usually caused by a busy machine, and end with it."""
OFTEN = 64
"""A failure within so many times the last pause counts as a repeat."""


class _Pause:
    """The time after a failure in which the thread does all syncs."""

    def __init__(self, max_s: float) -> None:
        self._max_s = max_s
        self._repeats = 0
        self.seconds = 0.0
        """Length of the current pause, or of the last one."""
        self.until_s = 0.0

    def begin(self, now_s: float) -> None:
        """Something failed. During a pause that pause starts again, with the same length."""
        if now_s >= self.until_s:
            often = now_s < self.until_s + OFTEN * self.seconds
            self._repeats = self._repeats + 1 if often else 0
            self.seconds = backoff_s(self._repeats, AWAY_MIN_S, self._max_s)
        self.until_s = now_s + self.seconds

    def __repr__(self) -> str:
        return f"<Pause {self.seconds:g}s until {self.until_s:.3f}>"


class DiskTrust:
    """What the syncs of one directory have shown. Times in seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._slow = 0.0
        """The share of slow ones among the recent syncs."""
        self._run = 0
        """Syncs since the last stall."""
        self._stalled = _Pause(AWAY_MAX_S)
        self._was_slow = _Pause(AWAY_SLOW_MAX_S)

    def allows(self, size: int, now_s: float) -> bool:
        """Whether the loop may wait for a sync of ``size`` bytes now."""
        return (
            self._run >= RUN_MIN
            and self._slow <= SLOW_SHARE
            and size <= BYTES_MAX
            and now_s >= self._stalled.until_s
            and now_s >= self._was_slow.until_s
        )

    def took(self, seconds: float, size: int, now_s: float) -> None:
        """A sync of ``size`` bytes took so long, on the loop or in the thread."""
        if size > BYTES_MAX:
            return
        trusted = self.allows(size, now_s)
        self._slow += ((seconds > FAST_S) - self._slow) / RECENT
        self._run += 1
        if seconds >= STALL_S:
            self._run = 0
            self._stalled.begin(now_s)
        elif trusted and self._slow > SLOW_SHARE:
            self._was_slow.begin(now_s)

    def __repr__(self) -> str:
        return (
            f"<DiskTrust slow={self._slow:.0%} run={self._run} "
            f"stalled={self._stalled!r} was_slow={self._was_slow!r}>"
        )

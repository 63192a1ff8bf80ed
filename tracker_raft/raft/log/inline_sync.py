"""Decides whether the event loop waits for a sync of the journal, as it does on a fast disk. Pure.

A sync beside the loop competes with it for the interpreter, and must wake it afterwards. On a fast
disk that costs more than the sync itself, and a single write pays it on each tracker. A wait costs
its own time: the loop neither receives nor sends meanwhile.

So the loop waits as long as syncs are short:

* It begins after :data:`RUN_MIN` syncs in a row without a stall, if most recent ones took less than
  :data:`FAST_S`. The switches cost a tenth or two of a millisecond, and twice that on a machine
  whose processors are busy, where a sync seems longer as well. During a longer sync the loop has
  better things to do.
* A *stall*, one sync of :data:`STALL_S`, ends it for a second, and for twice as long as the last
  time when stalls repeat. A stall during the pause starts it again.
* A run of slow syncs ends it as well, but for at most :data:`AWAY_SLOW_MAX_S`. Otherwise, after a
  burst of load, single-client writes would stay on the slower path for minutes.

The loop never waits longer than :data:`STALL_S`, so a tracker can still report a disk that hangs.
"""

from __future__ import annotations

from tracker_raft.support.backoff import backoff_s

BYTES_MAX = 128 * 1024
"""The largest batch that the loop may wait for. The duration of a larger one
says nothing about the next small one."""
FAST_S = 0.002
SLOW_SHARE = 0.25
"""The largest share of recent syncs that may exceed :data:`FAST_S` while the loop waits for
them."""
RECENT = 32
"""The approximate number of recent syncs over which the share of slow ones is averaged."""
STALL_S = 0.02
"""The duration from which a sync counts as a stall. It is less than half a heartbeat period. On a
busy machine a process sometimes waits half as long for a processor, whatever its disk."""
RUN_MIN = 32
AWAY_MIN_S = 1.0
AWAY_MAX_S = 300.0
AWAY_SLOW_MAX_S = 8.0
"""The longest time for which slow syncs keep the loop from waiting for them. They are usually
caused by a busy machine, and end with its load."""
OFTEN = 64
"""The window in which another stall or slow run counts as a repeat, as a multiple of the last
pause."""


class _Pause:
    """A back-off period after a stall or slow syncs, in which the loop waits for no sync."""

    def __init__(self, max_s: float) -> None:
        self._max_s = max_s
        self._repeats = 0
        self.seconds = 0.0
        """Length of the current pause, or of the last one."""
        self.until_s = 0.0

    def begin(self, now_s: float) -> None:
        """Begin a pause, which is longer if the last one was recent. A running pause starts again
        with the same length."""
        if now_s >= self.until_s:
            often = now_s < self.until_s + OFTEN * self.seconds
            self._repeats = self._repeats + 1 if often else 0
            self.seconds = backoff_s(self._repeats, AWAY_MIN_S, self._max_s)
        self.until_s = now_s + self.seconds

    def __repr__(self) -> str:
        return f"<Pause {self.seconds:g}s until {self.until_s:.3f}>"


class DiskTrust:
    """Judges from past syncs whether a disk is fast enough for the loop to wait for it. Times
    are in seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._slow = 0.0
        """The share of slow ones among the recent syncs."""
        self._run = 0
        """The number of syncs since the last one that stalled."""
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
        """Record that a sync of ``size`` bytes took ``seconds``, on the loop or in the thread."""
        if size > BYTES_MAX:
            return
        trusted = seconds > FAST_S and self.allows(size, now_s)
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

"""Logical time, as the leader stamps it. Pure: monotonic readings are handed in.

It is the state machine's time when the leader's no-op was applied, plus the leader's own monotonic
clock since then, at most one second for each reading. So no wall clock matters. A clock that jumps,
or a leader that was paused, moves time by a second. Without a leader time stands still: nothing
expires during an outage.
"""

from __future__ import annotations

STEP_MAX_S = 1.0


class LogicalClock:
    """The leader's clock, which stamps log entries with whole milliseconds and never goes back."""

    def __init__(self) -> None:
        self._time_ms = 0.0
        self._read_s = 0.0

    def lead(self, machine_time_ms: int, monotonic_s: float) -> None:
        """Start the clock at ``machine_time_ms``, the time at which this new leader's no-op was
        just applied."""
        self._time_ms = float(machine_time_ms)  # as seconds it would round to one less
        self._read_s = monotonic_s

    def stamp_ms(self, monotonic_s: float) -> int:
        """Advance the logical time and return it. Call this in every full step, so that an idle
        leader's time advances."""
        step_s = min(max(monotonic_s - self._read_s, 0.0), STEP_MAX_S)
        self._read_s = monotonic_s
        self._time_ms += step_s * 1000
        return int(self._time_ms)


class ReadingClock:
    """Logical time for readers, on any tracker: the newest stamp and what has passed here since.

    An idle log has no new stamps."""

    def __init__(self) -> None:
        self._stamp_ms = 0
        self._since_s = 0.0

    def read_ms(self, machine_time_ms: int, monotonic_s: float) -> int:
        """Return the logical time now. Call this in every full step, so that the clock notices new
        stamps."""
        if machine_time_ms != self._stamp_ms:
            self._stamp_ms, self._since_s = machine_time_ms, monotonic_s
        return machine_time_ms + int(max(monotonic_s - self._since_s, 0.0) * 1000)

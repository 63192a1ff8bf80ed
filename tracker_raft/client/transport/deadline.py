"""The deadline of a whole call, shared by all its steps.

Time-outs per step would add up: five steps of one second each could take five seconds. A deadline
is made once per call, and each step waits for the remaining time.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from tracker_raft.errors import BadRequest
from tracker_raft.support.system import real_time as time

Clock = Callable[[], float]
"""A monotonic clock in seconds."""
LEAST_S = 0.001
"""The time that a step gets when none is left, so that it fails as a time-out."""


class Rest(float):
    """The seconds that are left of ``whole``, as ``deadline_s`` for one step of a call."""

    whole: Deadline


class Deadline:
    """A time limit that ends ``seconds`` from now. If ``seconds`` is a :class:`Rest`, it ends with
    the deadline that this came from.

    It is immutable, so threads may share it.
    """

    __slots__ = ("_at", "_clock", "seconds")

    def __init__(self, seconds: float, clock: Clock = time.monotonic) -> None:
        if not 0 < seconds < math.inf:
            raise BadRequest(f"deadline of {seconds} s, expected a time above 0; nothing was done")
        self.seconds: float = seconds
        self._clock: Clock = clock
        self._at: float = clock() + seconds
        if isinstance(seconds, Rest):
            whole = seconds.whole
            self.seconds, self._clock, self._at = whole.seconds, whole._clock, whole._at

    def left_s(self) -> float:
        """Seconds left, never below 0."""
        return max(0.0, self._at - self._clock())

    def rest(self) -> Rest:
        """Return the time that is left, to pass as the ``deadline_s`` of one step of a call. The
        step shares this deadline, so its error describes the whole call."""
        rest = Rest(max(self.left_s(), LEAST_S))
        rest.whole = self
        return rest

    @property
    def over(self) -> bool:
        return self._clock() >= self._at

    def again(self, seconds: float) -> Deadline:
        """Return a new deadline on the same clock."""
        return Deadline(seconds, self._clock)

    def within(self, seconds: float) -> Deadline:
        """The earlier of this deadline and ``seconds`` from now, which may be 0."""
        step = Deadline(max(seconds, LEAST_S), self._clock)
        return step if step._at < self._at else self

    def __repr__(self) -> str:
        return f"<Deadline {self.left_s():.3f} of {self.seconds} s left>"

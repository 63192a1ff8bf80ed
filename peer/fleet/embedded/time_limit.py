"""Says when a call of a store gives up."""

from __future__ import annotations

import math

from peer.transfer.download.errors import Cancelled
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.support.awaiting import step_aside
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel


class TimeLimit:
    """Ends a call after ``deadline_s``, or without one after ``stall_s`` without progress. It also
    ends when ``cancel`` is set."""

    def __init__(self, deadline_s: float | None, stall_s: float, cancel: Cancel) -> None:
        self._deadline = None if deadline_s is None else Deadline(deadline_s)
        self._stall_s, self.cancel = stall_s, cancel
        self._progress_s = time.monotonic()

    def again(self) -> TimeLimit:
        """Return the limit of a later step of the same call."""
        later = TimeLimit(None, self._stall_s, self.cancel)
        later._deadline = self._deadline
        return later

    def progressed(self) -> None:
        self._progress_s = time.monotonic()

    @property
    def total_left_s(self) -> float:
        return math.inf if self._deadline is None else self._deadline.left_s()

    @property
    def is_over(self) -> bool:
        if self._deadline is not None:
            return self._deadline.over
        return time.monotonic() >= self._progress_s + self._stall_s

    @property
    def for_trackers(self) -> float | None:
        """The ``deadline_s`` of a request."""
        return None if self._deadline is None else self._deadline.rest()

    def check(self) -> None:
        """Raise :class:`Cancelled` if the call is cancelled."""
        if self.cancel.is_set():
            raise Cancelled("the call was cancelled, or its store closed; nothing was published")

    def pause(self, seconds: float) -> None:
        """Wait before another try. Raises :class:`Cancelled`."""
        step_aside()
        self.cancel.wait(min(seconds, self.total_left_s))
        self.check()

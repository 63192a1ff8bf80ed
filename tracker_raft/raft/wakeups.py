"""Decides when the replica works.

A replica that worked once for each request would pay a log entry and a sync for every write. One
that polled on a timer would add latency, and use the CPU while idle. So the replica works in
*steps*: it wakes when something has arrived or a deadline is due, and handles all that waits.

There are three kinds of step, and each includes the ones before it:

* A *flush* sends messages and gives new journal records to the disk.
* A *log step* also proposes or forwards operations, and commits, applies and answers them.
* A *full step* also does everything else that a node has to do, elections first of all.

:meth:`StepScheduler.request` merges the requests of one iteration of the event loop, and takes the
largest step among them. :meth:`StepScheduler.at_once` is for work that need not wait for more
input, because each further iteration costs a system call and cold caches.

The scheduler also measures how late the loop is, from the moment when a step was requested or due
to the moment when it is done. The election time-out grows with that delay.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from enum import IntEnum
from typing import Any, Protocol

from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.interfaces import Handle, Scheduler

TIMER_FLOOR_S = 0.001
"""The margin that is added to each timer, so that the step finds its deadline passed, along with
all others of the same moment."""
WAITING_S = 0.01
"""The longest pause between two steps while a request waits for a leader, or for an entry to
arrive."""


class StepKind(IntEnum):
    """How much work a step of the replica does. Each kind includes the ones before it."""

    NOTHING = 0
    FLUSH = 1
    LOG = 2
    FULL = 3


_NOTHING, _FLUSH, _LOG, _FULL = StepKind  # an enum's attributes are slow to look up


class StepTaker(Protocol):
    """The methods of the replica that the scheduler calls, one for each kind of step. Nothing is
    called after ``failed``."""

    def flush(self) -> None: ...
    def move_log(self, now_s: float) -> None: ...
    def take_full_step(self, now_s: float) -> None: ...
    def failed(self, error: Exception) -> None: ...


class StepScheduler:
    """Makes ``taker``, the replica, take a step of work whenever one was requested or a deadline is
    due."""

    def __init__(self, scheduler: Scheduler, timeout: ElectionTimeout, taker: StepTaker) -> None:
        """Begin with no step scheduled. The loop's lateness is reported to ``timeout``."""
        self.time = scheduler.time
        self._scheduler = scheduler
        self._timeout = timeout
        self._taker = taker
        self._requested = StepKind.NOTHING
        self._requested_s = 0.0
        self._is_called_soon = False
        """Whether the loop has a callback already. If each step that was taken early left one, they
        would pile up during a long replay, and one turn of the loop would take dozens of steps."""
        self._full_due_s = self._log_due_s = math.inf
        self._timer: Handle | None = None
        self._timer_s = 0.0
        self._is_in_full_step = False
        """Whether a full step runs. It ends with :meth:`full_step_due`, which sets the timer."""
        self.stopped = False
        """Whether steps have ended for good, because something failed or the replica is closed."""

    # -- requested ------------------------------------------------------------------------------

    def request(self, kind: StepKind) -> None:
        """Take a step of ``kind`` soon, merged with the other requests of this loop iteration."""
        if kind > self._requested and not self.stopped:
            if self._requested is _NOTHING:
                self._requested_s = self.time()
                if not self._is_called_soon:
                    self._is_called_soon = True
                    self._scheduler.call_soon(self._called_soon)
            self._requested = kind

    def _called_soon(self) -> None:
        self._is_called_soon = False
        self.do_requested()

    def kick(self) -> None:
        """Take a full step soon."""
        self.request(StepKind.FULL)

    def at_once(self, kind: StepKind) -> None:
        """Take a step of ``kind`` now, unless one that does as much is already requested."""
        if kind > self._requested:
            self._requested = _NOTHING
            self._do(kind, self.time())

    def do_requested(self) -> None:
        """Take the requested step now, if there is one, without waiting for the loop."""
        kind, self._requested = self._requested, _NOTHING
        if kind is _NOTHING:
            return
        requested_s = self._requested_s
        self._do(kind, self.time(), requested_s)
        if kind is not _FLUSH:
            now_s = self.time()
            self._timeout.observe(now_s - requested_s, now_s)

    def _do(self, kind: StepKind, now_s: float, requested_s: float = math.inf) -> None:
        """Take a step, and treat an error as :meth:`guarded` does."""
        if self.stopped:
            return
        try:
            if kind is _LOG:
                self._taker.move_log(now_s)
            elif kind is _FLUSH:
                self._taker.flush()
            else:
                overdue_s = self._timer_s if self._timer is not None else now_s
                self._timeout.late_s = max(now_s - min(overdue_s, requested_s), 0.0)
                self._is_in_full_step = True
                self._taker.take_full_step(now_s)
                self._is_in_full_step = False
        except Exception as error:  # noqa: BLE001 see guarded
            self.fail(error)

    def guarded(self, work: Callable[..., None], *args: Any) -> None:
        """Run a step of consensus. An error in it leaves the engine or the state machine in an
        unknown state. That is one of the few reasons to end a tracker
        (:mod:`tracker_raft.support.boundary`): the node stops. Serving clients within a step does
        not raise into it."""
        if self.stopped:
            return
        try:
            work(*args)
        except Exception as error:  # noqa: BLE001 whatever it was, no promise can be kept any more
            self.fail(error)

    def fail(self, error: Exception) -> None:
        """Stop, and report ``error`` once."""
        if not self.stopped:
            self.stopped = True
            self._taker.failed(error)

    # -- due -------------------------------------------------------------------------------------

    def full_step_due(self, due_s: float, now_s: float) -> None:
        """Schedule the next full step, which also runs elections, for ``due_s`` at the latest."""
        self._full_due_s = max(due_s, now_s)
        self._set_timer(now_s)

    def log_step_due(self, due_s: float, now_s: float) -> None:
        """Schedule the next step that advances the log for ``due_s`` at the latest. A full step
        counts as one."""
        self._log_due_s = due_s if due_s > now_s else now_s
        is_set = self._timer is not None and now_s < self._timer_s <= due_s + TIMER_FLOOR_S
        if not (is_set or self._is_in_full_step):
            self._set_timer(now_s)

    def _set_timer(self, now_s: float) -> None:
        """Keep a timer that is early enough and set it anew when it fires: deadlines move on all
        the time, and cancelling timers is expensive."""
        due_s = min(self._full_due_s, self._log_due_s) + TIMER_FLOOR_S
        if self._timer is not None:
            if now_s < self._timer_s <= due_s:
                return
            self._timer.cancel()
        self._timer_s = due_s
        self._timer = self._scheduler.call_at(due_s, self._timer_over)

    def _timer_over(self) -> None:
        self._timer = None
        now_s = self._scheduler.time()
        if now_s >= self._full_due_s:
            due = _FULL
        elif now_s >= self._log_due_s:
            due = _LOG
        else:
            self._set_timer(now_s)
            return
        if self._requested is _NOTHING:
            self._requested, self._requested_s = due, self._timer_s
            self.do_requested()
        else:
            self._requested = max(self._requested, due)

    def stop(self) -> None:
        """Cancel the timer, and take no further steps."""
        self.stopped = True
        if self._timer is not None:
            self._timer.cancel()

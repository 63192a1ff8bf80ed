"""Runs a job for each placed name that has no version, repeats it, and says how it goes.

Each name ends as done, or as failed with a reason. A failure is reported until a later attempt
gets new bytes or succeeds. An attempt that gets nothing delays no other name for long.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from concurrent.futures import Future
from functools import partial
from typing import Final

from msgspec import Struct

from peer.fleet.agent.causes import code_of
from peer.fleet.agent.reports import failure_report
from peer.tasks import Cancel, Job, Jobs, Scope
from peer.trackers import is_outage
from tracker_raft.errors import P2PError
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.origins.protocol.placed_repos import mark_of
from tracker_raft.support.backoff import backoff_s

RETRY_S: Final = 10.0
"""The pause after a failed read. It doubles each time, because an origin may be large and its hash
wrong."""
RETRY_MAX_S: Final = 300.0
STALLED_S: Final = 15.0
"""An attempt without a new byte for this long lets another one begin."""
ATTEMPTS_MAX: Final = 32
"""The most attempts that run at once, including the stalled ones."""

OnProgress = Callable[[int, int], None]
"""A progress callback, which receives the bytes that have arrived and the total."""
Work = Callable[[str, Cancel, OnProgress], object]


class _Placed(Struct, eq=False):
    name: str
    attempt: _Attempt | None = None
    due_s: float = 0.0
    retries: int = 0
    failure: str = ""
    code: FailureCode = FailureCode.OTHER
    percent: int | None = 0
    """How much of the name has been read, in percent. None means that it is done."""
    is_outdated: bool = False
    """Whether a part of the name was lost while the current attempt ran, so that another attempt
    must follow."""


class _Attempt(Job[None]):
    def __init__(self, work: Callable[[Cancel], object], now_s: float) -> None:
        super().__init__()
        self._work, self.moved_s = work, now_s
        self.bytes_done: int | None = None

    def run(self) -> None:
        self._work(self.cancel)


class PlacedJobs:
    """Runs ``work`` for each placed name, and repeats it until ``scope`` closes. Any thread may
    call the methods, and none blocks.

    ``at_once`` is the number of attempts at a time, and ``again_s`` is the pause after a success.
    ``on_change`` is called when the result of :meth:`reports` or :meth:`done` changes.
    """

    def __init__(
        self,
        scope: Scope,
        name: str,
        work: Work,
        *,
        at_once: int,
        again_s: float,
        on_change: Callable[[], object],
    ) -> None:
        self._scope, self._work, self._on_change = scope, work, on_change
        self._at_once, self._again_s = at_once, again_s
        self._jobs = Jobs[str, _Attempt](scope, name, limit=2 * ATTEMPTS_MAX, what="placed reads")
        self._lock = threading.RLock()
        self._placed: dict[str, _Placed] = {}
        self._loop = scope.every(name, self._step, first_s=None)

    def assign(self, names: Collection[str]) -> None:
        """Set the names to work on, and end the attempts for all others."""
        with self._lock:
            before = self._placed
            self._placed = {name: before.get(name) or _Placed(name) for name in names}
            dropped = [one.attempt for name, one in before.items() if name not in self._placed]
            is_changed = before.keys() != self._placed.keys()
        for attempt in filter(None, dropped):
            self._jobs.leave(attempt)
        if is_changed:
            self._loop.wake()

    def lost(self, name: str) -> None:
        """Record that a part of ``name`` has left the store, so that the name is fetched again."""
        with self._lock:
            if (placed := self._placed.get(name)) is None:
                return
            placed.percent = placed.percent or 0
            placed.is_outdated = placed.attempt is not None
            if not placed.failure:  # after a pause: two names may be evicting each other
                placed.due_s = min(placed.due_s, self._scope.now_s() + RETRY_S)
        self._loop.wake()
        self._on_change()

    def reports(self) -> list[AgentReport]:
        """Return a report of progress or failure for each name that is not done."""
        with self._lock:
            return [
                failure_report(mark_of(name), one.failure, code=one.code)
                if one.failure
                else AgentReport(mark_of(name), percent=one.percent)
                for name, one in self._placed.items()
                if one.percent is not None
            ]

    def done(self) -> list[str]:
        with self._lock:
            return [name for name, one in self._placed.items() if one.percent is None]

    def _step(self, now_s: float) -> float | None:
        with self._lock:
            running = [one.attempt for one in self._placed.values() if one.attempt is not None]
            moving = sum(now_s - one.moved_s < STALLED_S for one in running)
            free = max(min(self._at_once - moving, ATTEMPTS_MAX - len(running)), 0)
            idle = [one for one in self._placed.values() if one.attempt is None]
            idle.sort(key=lambda one: one.due_s)
            due = [one for one in idle if one.due_s <= now_s]
            for placed in due[:free]:
                work = partial(self._attempt, placed)
                placed.attempt = self._jobs.join(placed.name, partial(_Attempt, work, now_s))
                running.append(placed.attempt)
                placed.attempt.done.add_done_callback(partial(self._ended, placed))
            times_s = [one.due_s for one in idle[len(due) :][:1]]
            if due[free:]:
                times_s += [one.moved_s + STALLED_S for one in running]
        return min((at_s - now_s for at_s in times_s if at_s > now_s), default=None)

    def _attempt(self, placed: _Placed, cancel: Cancel) -> None:
        self._work(placed.name, cancel, partial(self._progress, placed))

    def _progress(self, placed: _Placed, bytes_done: int, bytes_total: int) -> None:
        with self._lock:
            attempt, before = placed.attempt, (placed.percent, placed.failure)
            assert attempt is not None
            if attempt.bytes_done is not None and bytes_done > attempt.bytes_done:
                attempt.moved_s, placed.failure = self._scope.now_s(), ""
            attempt.bytes_done = bytes_done
            placed.percent = min(100 * bytes_done // max(bytes_total, 1), 99)
            is_changed = before != (placed.percent, placed.failure)
        if is_changed:
            self._on_change()

    def _ended(self, placed: _Placed, done: Future[None]) -> None:
        if self._scope.cancel.is_set():  # that is no failure of the name
            return
        with self._lock:
            if (error := done.exception()) is not None and is_outage(error):
                pause_s = RETRY_S  # late trackers are no failure of the name
            elif isinstance(error, P2PError):
                placed.failure, placed.percent = error.message or error.code, 0
                placed.code = code_of(error)
                pause_s = backoff_s(placed.retries, RETRY_S, RETRY_MAX_S)
                placed.retries += 1
            elif placed.is_outdated:
                placed.failure, pause_s = "", RETRY_S
            else:
                placed.failure, placed.percent, placed.retries = "", None, 0
                pause_s = self._again_s
            placed.attempt, placed.is_outdated = None, False
            placed.due_s = self._scope.now_s() + pause_s
        self._loop.wake()
        self._on_change()

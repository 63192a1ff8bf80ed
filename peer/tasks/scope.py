"""A scope owns tasks: closing it cancels them, wakes them and waits until they have ended.

Rules
-----
* No exception ends a loop or leaves a thread. A :class:`P2PError` is a refusal; any other
  exception is a defect, which the boundary counts and logs.
* A step does a bounded piece of work and returns. It gets the time, and reads no clock.
* A task that blocks does so on its token (:meth:`Cancel.wait`, :meth:`Cancel.waking`). The
  cancellation of a scope interrupts the calls to the trackers in its tasks.
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, Self, TypeVar

from peer.support.boundary import BOUNDARY
from peer.tasks.path_watch import PathWatch
from peer.tasks.runner import THREADS, Runner, Running, Threads
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.support.system.cancel import Cancel, interrupted_by

T = TypeVar("T")
Step = Callable[[float], float | None]
"""One pass of a loop. It receives the time, and returns the seconds until its next call. None means
that it runs again only when it is woken."""

RETRY_S: Final = 2.0
"""The pause before a loop repeats a step that has raised an exception."""
LATENESS_FACTOR: Final = 20
STRETCH_MAX: Final = 4
STRETCHED_MAX_S: Final = 10.0

_log = logging.getLogger(__name__)


class Closing(LocalError):
    """The scope is closed, and starts nothing. A repeat needs a new one."""


def stretched(pause_s: float, late_s: float) -> float:
    """Return the pause of a poll whose last timer came ``late_s`` late. A process that lacks CPU
    time polls less often, or polling would use up what it gets."""
    return max(pause_s, min(LATENESS_FACTOR * late_s, STRETCH_MAX * pause_s, STRETCHED_MAX_S))


class Loop:
    """Calls a step function again and again, when it is due or woken. :meth:`Scope.every` creates
    it."""

    def __init__(
        self,
        name: str,
        step: Step,
        runner: Runner,
        cancel: Cancel,
        after_step: Callable[[bool], object] = lambda has_ended: None,
    ) -> None:
        self.name, self.cancel = name, cancel
        self.due_s = math.inf
        self.has_ended = False
        self._step, self._now_s, self._after_step = step, runner.now_s, after_step
        self._changed = threading.Condition()
        self._problem = ""
        self._late_s = 0.0

    def wake(self, within_s: float = 0.0) -> None:
        """Make the step run within ``within_s``, even if it is running now. Any thread may call
        it."""
        with self._changed:
            due_s = self._now_s() + within_s
            if due_s < self.due_s or self.cancel.is_set():
                self.due_s = due_s
                self._changed.notify()

    def run_once(self) -> None:
        """Run the step once. Raises no :class:`Exception`."""
        with self._changed:
            self.due_s = math.inf
        pause_s: float | None = RETRY_S
        try:
            with interrupted_by(self.cancel):
                pause_s = self._step(self._now_s())
            self._problem = ""
        except P2PError as error:
            before, self._problem = self._problem, type(error).__name__
            is_news = before != self._problem and not self.cancel.is_set()
            _log.log(logging.WARNING if is_news else logging.DEBUG, "%s: %s", self.name, error)
        except Exception as error:  # noqa: BLE001  # the next call may work
            BOUNDARY.met(self.name, error)
        if pause_s is not None:
            self.wake(stretched(pause_s, self._late_s))
        self._after_step(False)

    def run(self) -> None:
        """Repeat the step in this thread until the loop is cancelled."""
        try:
            with self.cancel.waking(self.wake):
                while self._wait():
                    self.run_once()
        finally:
            self.has_ended = True
            if not self.cancel.is_set():
                self._after_step(True)

    def _wait(self) -> bool:
        with self._changed:
            self._late_s = 0.0
            while not self.cancel.is_set() and (left_s := self.due_s - self._now_s()) > 0:
                self._changed.wait(min(left_s, threading.TIMEOUT_MAX))
                self._late_s = self._now_s() - self.due_s
        return not self.cancel.is_set()

    def __repr__(self) -> str:
        return f"<Loop {self.name}>"


class Scope:
    """Tasks that end together. A context manager; any thread may use it."""

    def __init__(self, runner: Runner = THREADS, *, cancel: Cancel | None = None) -> None:
        """Create an empty scope. Setting the token ``cancel`` cancels its tasks too."""
        self.cancel = Cancel() if cancel is None else Cancel(cancel)
        self._runner = runner
        self._lock = threading.RLock()
        self._tasks: dict[object, Running] = {}
        self._lasting: dict[Future[Any], str] = {}
        self._children: dict[Scope, None] = {}
        self._watches: list[PathWatch] = []
        self._observers: tuple[Callable[[bool], object], ...] = ()
        self._parent: Scope | None = None

    def now_s(self) -> float:
        """The monotonic time of the runner."""
        return self._runner.now_s()

    def child(self) -> Scope:
        """A scope that can be closed by itself, and is closed with this one at the latest."""
        child = Scope(self._runner, cancel=self.cancel)
        child._parent = self
        with self._lock:
            self._children[child] = None
        return child

    def every(self, name: str, step: Step, *, first_s: float | None = 0.0) -> Loop:
        """Start a loop that repeats ``step``, for the first time after ``first_s``. None means that
        it waits until it is woken.

        Raises :class:`Closing`, and :class:`~tracker_raft.errors.Busy` if no thread is left.
        """
        loop = Loop(name, step, self._runner, self.cancel, self._tell)
        if first_s is not None:
            loop.wake(first_s)
        with self._lock:
            self._require_open()
            self._tasks[loop] = self._runner.repeat(loop)
        return loop

    def on_changes(
        self,
        name: str,
        step: Step,
        paths: Callable[[], Iterable[str | Path]],
        look_s: float,
        *,
        first_s: float = 0.0,
    ) -> Callable[[], None]:
        """Start a loop that would poll ``paths()`` every ``look_s``, but rests while they stay the
        same. ``step`` returns None if it has nothing left to do.

        A change causes a step within ``look_s``, and no sooner than that after the last one. The
        returned function reports any other change to the same effect. While changes keep coming,
        the loop polls, and renews its watch only after them. Raises as :meth:`every`.
        """
        stepped_s, has_changed, had_changed = -math.inf, False, False

        def notice() -> None:
            nonlocal has_changed
            has_changed = True
            loop.wake(max(stepped_s + look_s - self.now_s(), look_s / 2))

        def look(now_s: float) -> float:
            nonlocal stepped_s, has_changed, had_changed
            stepped_s, is_busy = now_s, has_changed and had_changed
            has_changed, had_changed = False, has_changed
            if not is_busy:
                watch.cover(paths())
            if (pause_s := step(now_s)) is None:
                pause_s = watch.pause_s(look_s)
            return min(pause_s, look_s) if is_busy else pause_s

        watch = self.watch_paths(notice)
        loop = self.every(name, look, first_s=None)
        loop.wake(first_s)
        return notice

    def watch_paths(self, wake: Callable[[], object]) -> PathWatch:
        """Return a watch that calls ``wake``, and is closed with this scope. On a virtual clock it
        is blind, so its loop polls. Raises :class:`Closing`."""
        watch = PathWatch(wake)
        if not isinstance(self._runner, Threads):
            watch.close()
        with self._lock:
            self._require_open()
            self._watches.append(watch)
        return watch

    def spawn(
        self,
        name: str,
        work: Callable[[], T],
        *,
        abandon: bool = False,
        lasting: bool = False,
        wait_s: float = 0.0,
    ) -> Future[T]:
        """Run ``work`` once as a task, and return its future, which fails only with a
        :class:`P2PError`.

        With ``abandon``, :meth:`close` does not wait for the task. This is for a call that holds
        nothing and cannot be woken, such as a request to a name server. A ``lasting`` task should
        end only when it is cancelled, and :meth:`lost` names it otherwise. The caller waits up to
        ``wait_s`` for the task to end. Raises the errors of :meth:`every`.
        """
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()  # only the token cancels it

        def run() -> None:
            try:
                with interrupted_by(self.cancel):
                    result = work()
            except P2PError as error:
                future.set_exception(error)
            except Exception as error:  # noqa: BLE001  # the thread's boundary
                future.set_exception(BOUNDARY.met(name, error))
            else:
                future.set_result(result)

        with self._lock:
            self._require_open()
            self._forget_ended()
            running = self._runner.once(name, run)
            if not abandon:
                self._tasks[future] = running
            if lasting:
                self._lasting[future] = name
                future.add_done_callback(lambda _: self._tell(True))
        if wait_s:
            running.join(wait_s)
        return future

    @contextmanager
    def observed_by(self, observer: Callable[[bool], object]) -> Iterator[None]:
        """During the block, call ``observer`` after each step of a loop in this scope or below. Its
        argument is true if a loop or a lasting task has ended instead. It must not block."""
        with self._lock:
            self._observers += (observer,)
        try:
            yield
        finally:
            with self._lock:
                self._observers = tuple(one for one in self._observers if one is not observer)

    def _tell(self, has_ended: bool) -> None:
        for observer in self._observers:
            observer(has_ended)
        if self._parent is not None:
            self._parent._tell(has_ended)

    def lost(self) -> list[str]:
        """The names of loops and lasting tasks that have ended although nobody cancelled them."""
        with self._lock:
            tasks, children = [*self._tasks.items()], [*self._children]
            lasting = [name for future, name in self._lasting.items() if future.done()]
        loops = ((task, running) for task, running in tasks if isinstance(task, Loop))
        ended = (loop for loop, running in loops if loop.has_ended or not running.is_alive())
        own = [one.name for one in ended if not one.cancel.is_set()]
        own += [] if self.cancel.is_set() else lasting
        return own + [name for child in children for name in child.lost()]

    def close(self) -> None:
        """Cancel all tasks, and wait until they have ended. One of them may call it. Idempotent."""
        self.cancel.set()
        with self._lock:
            tasks, children = [*self._tasks.values()], [*self._children]
        for child in reversed(children):
            child.close()
        for running in tasks:
            if running is not threading.current_thread():
                running.join()
        for watch in self._watches:
            watch.close()
        if self._parent is not None:
            with self._parent._lock:
                self._parent._children.pop(self, None)

    def _require_open(self) -> None:
        if self.cancel.is_set():
            raise Closing("this peer is stopping, and begins nothing new")

    def _forget_ended(self) -> None:
        for task, running in [*self._tasks.items()]:
            if not isinstance(task, Loop) and not running.is_alive():
                del self._tasks[task]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

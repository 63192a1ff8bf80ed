"""The iterator that ``follow`` returns: :class:`Following`."""

from __future__ import annotations

import contextvars
import os
import threading
import weakref
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from functools import partial
from typing import Any, Final, Self

from peer.fetching.cancelling import cancellable
from peer.progress import Fetched
from peer.support.collector import close_outside_collector
from peer.tasks import Cancel
from peer.tasks.runner import THREADS
from peer.transfer.download.errors import Cancelled
from tracker_raft.support.awaiting import AsyncClosing, completed
from tracker_raft.support.system.cancel import interrupted_by, interrupting
from tracker_raft.support.unused import Reminder

EXIT_S: Final = 5.0
"""How long a program that ends waits for an unclosed subscriber, whose ``load`` may hang."""
Versions = Callable[[Any, Cancel, Fetched | None], Generator[Fetched]]
"""Yields each version after the given one, until the token is set. It gets an owner first."""


class Handover:
    """Passes versions from a subscriber's thread to the program. It holds only the newest one."""

    def __init__(self, last: Fetched | None = None) -> None:
        self.last = last
        self.closed, self.ended = Cancel(), threading.Event()
        self.settled = threading.Event()
        """This is set except while the destination's files are being replaced."""
        self.settled.set()
        self.process = os.getpid()
        self._changed = threading.Condition()
        self._waiters: dict[Callable[[], object], int] = {}
        self._is_new = False
        self._error: BaseException | None = None
        self._thread: Any = None

    # -- the subscriber's side ---------------------------------------------------------------------

    @property
    def is_awaited(self) -> bool:
        return bool(self._waiters) and not self._is_new

    def give(self, fetched: Fetched) -> None:
        with self._changed:
            self.last, self._is_new = fetched, True
            self._notify()

    def await_demand(self, stop: Cancel, *, delivers: bool = False) -> None:
        """Block until the program waits for another version, or ``stop`` is set. With ``delivers``,
        that wait then lasts until :attr:`settled` is set."""
        with stop.waking(self._notify), self._changed:
            self._changed.wait_for(lambda: self.is_awaited or stop.is_set())
            if delivers:
                self.settled.clear()

    def _work(self, run: Callable[[Handover], None]) -> None:
        try:
            with interrupted_by(None):
                run(self)
        except BaseException as error:  # noqa: BLE001 the program's next wait raises it
            self._error = error
        self.ended.set()
        self._notify()

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()
            for wake in [*self._waiters]:
                wake()

    # -- the program's side -----------------------------------------------------------------------

    @property
    def is_unused(self) -> bool:
        return self._thread is None and not self.ended.is_set()

    def start(self, run: Callable[[Handover], None]) -> None:
        with self._changed:
            if self.is_unused:
                work = partial(contextvars.copy_context().run, self._work, run)
                self._thread = THREADS.once("subscriber", work)

    @contextmanager
    def waiting(self, wake: Callable[[], object], thread: int = 0) -> Iterator[None]:
        """Ask for a version during the block. ``thread`` is the one that blocks meanwhile."""
        try:
            with self._changed:
                self._waiters[wake] = thread
                self._changed.notify_all()
            yield
        finally:
            with self._changed:
                self._waiters.pop(wake, None)

    def take(self, wake: Callable[[], object], end: type[Exception]) -> Fetched | None:
        """Return a new version, if there is one. At the end, raise the error or else ``end``."""
        with self._changed:
            if self._is_new and not self.closed.is_set():
                del self._waiters[wake]
                self._is_new = False
                return self.last
            if not self.ended.is_set():
                return None
        self._join()
        try:
            raise end if self._error is None or self.closed.is_set() else self._error
        finally:
            self._error = None  # its traceback refers to this object

    def close(self, limit_s: float | None = None) -> None:
        if self.process != os.getpid():
            return
        self.closed.set()
        with self._changed:
            if self._thread is None:
                self.ended.set()
            # A callback may close the subscriber, and so may a signal handler during a wait.
            is_inside = threading.get_ident() in self._waiters.values()
        if (
            not is_inside
            and threading.current_thread() is not self._thread
            and self.ended.wait(limit_s)
        ):
            self._join()

    def _join(self) -> None:
        if self._thread is not None:
            self._thread.join()


class Following(AsyncClosing, Generator[Fetched]):
    """Gives each version of a name once it has arrived, in a ``for`` or ``async for`` loop.

    Without ``load``, it changes the files only while the loop asks for the next version, so give
    each subscriber its own destination. With ``load``, it works from the start of the ``with``
    block or the first step on, and each step gives the newest version that has loaded. It
    also goes on in each child that the process forks, unless ``children`` is false.

    A step that times out or is interrupted loses no version, and the download goes on. ``close()``,
    from any thread, ends the loop, and so does the end of a ``with`` block.
    """

    def __init__(
        self,
        name: str,
        owner: Callable[[], AbstractContextManager[Any]],
        versions: Versions,
        cancel: threading.Event | None,
    ) -> None:
        self._set_up(name, partial(_hand_over, owner, versions, cancel), Handover())

    def _set_up(self, name: str, run: Callable[[Any], None], handover: Handover) -> None:
        self._name, self._run, self._is_awaited = name, run, False
        self._adopt(handover)
        self._reminder = Reminder(
            "follow() does nothing until it is iterated; write 'for ... in follow(...):'", 4
        )

    def _adopt(self, handover: Handover) -> None:
        self._handover = handover
        weakref.finalize(self, close_outside_collector, partial(handover.close, EXIT_S))

    def _own(self) -> Handover:
        """Return the handover of this process, because a forked child has no thread yet."""
        self._reminder.cancel()
        if self._handover.process != os.getpid() and not self._handover.ended.is_set():
            self._replace_parents_handover()
        return self._handover

    def _replace_parents_handover(self) -> None:
        self._adopt(Handover(self._handover.last))

    def _start(self, handover: Handover) -> None:
        handover.start(self._run)

    def __next__(self) -> Fetched:
        handover, woken, waiter = self._own(), threading.Event(), interrupting() or Cancel()
        try:
            with handover.waiting(woken.set, threading.get_ident()), waiter.waking(woken.set):
                self._start(handover)
                while (fetched := handover.take(woken.set, StopIteration)) is None:
                    if waiter.is_set():
                        raise Cancelled(f"the wait for a version of {self._name} was cancelled")
                    woken.wait()
                    woken.clear()
                return fetched
        finally:
            handover.settled.wait()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Fetched:
        import asyncio

        if self._is_awaited:
            raise RuntimeError(f"another task already waits for the next item of {self!r}")
        loop, woken = asyncio.get_running_loop(), asyncio.Event()

        def wake() -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(woken.set)

        handover, self._is_awaited = self._own(), True
        try:
            with handover.waiting(wake):
                self._start(handover)
                while (fetched := handover.take(wake, StopAsyncIteration)) is None:
                    await woken.wait()
                    woken.clear()
                return fetched
        except asyncio.CancelledError:
            if not handover.settled.is_set():
                await completed(handover.settled.wait)
            raise
        finally:
            self._is_awaited = False

    def send(self, value: None, /) -> Fetched:
        return next(self)

    def throw(self, *error: Any) -> Fetched:
        """End the iterator, and raise the error."""
        self.close()
        return (one for one in list[Fetched]()).throw(*error)

    def close(self) -> None:
        """Stop following. The files stay. Calling it again does nothing."""
        close_outside_collector(self._own().close)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Following {self._name}>"


def following(name: str, run: Callable[[Handover], None]) -> Following:
    """Return the iterator over the versions that ``run`` hands over."""
    new = Following.__new__(Following)
    new._set_up(name, run, Handover())
    return new


def _hand_over(
    owner: Callable[[], AbstractContextManager[Any]],
    versions: Versions,
    cancel: threading.Event | None,
    handover: Handover,
) -> None:
    """Serve a :class:`Following` that a program has built from its own generator."""
    with owner() as peer, cancellable(cancel) as (token, _):
        stop = Cancel(handover.closed, token or Cancel())
        with closing(versions(peer, stop, handover.last)) as run:
            while not stop.is_set() and (fetched := next(run, None)) is not None:
                handover.give(fetched)
                handover.await_demand(stop)

"""Provides waits that a cancellation token can interrupt: for futures, and for a semaphore."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from concurrent.futures import FIRST_COMPLETED, Future, InvalidStateError, wait
from contextlib import suppress
from typing import Any

from peer.tasks.scope import Closing
from tracker_raft.support.system.cancel import Cancel


def wait_for(
    futures: Iterable[Future[Any]], cancel: Cancel, timeout_s: float | None = None
) -> bool:
    """Wait for the first of ``futures``. Return False if ``cancel`` or the time-out came first."""
    awaited, cancelled = [*futures], Future[None]()

    def wake() -> None:
        with suppress(InvalidStateError):  # a signal handler has come first
            cancelled.set_result(None)

    with cancel.waking(wake):
        wait([*awaited, cancelled], timeout_s, FIRST_COMPLETED)
    return any(one.done() for one in awaited)


def result_of[T](future: Future[T], cancel: Cancel) -> T:
    """Wait for ``future``, and return its result. Raises its error, or :class:`Closing` if
    ``cancel`` is set first."""
    if not wait_for([future], cancel):
        raise Closing("the caller has gone, or this peer is stopping")
    return future.result()


class Slots:
    """A semaphore with ``count`` slots, whose waits can be cancelled. Any thread may use it."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._lock = threading.Lock()
        self._waiting: dict[Future[None], None] = {}
        """The callers that wait for a slot, in the order in which they came and will get one."""

    def acquire(self, cancel: Cancel) -> bool:
        """Wait for a slot, and return False if ``cancel`` is set first. After True, the caller must
        :meth:`release` the slot."""
        with self._lock:
            if self._free:
                self._free -= 1
                return True
            waiter = Future[None]()
            self._waiting[waiter] = None
        wait_for([waiter], cancel)
        with self._lock:
            self._waiting.pop(waiter, None)
            return waiter.done()

    def release(self) -> None:
        with self._lock:
            if (waiter := next(iter(self._waiting), None)) is None:
                self._free += 1
            else:
                del self._waiting[waiter]
                waiter.set_result(None)

"""Runs many short pieces of work in threads of a scope, which it starts as needed and reuses."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Final, TypeVar

from peer.tasks.scope import Closing, Scope
from tracker_raft.errors import Busy

T = TypeVar("T")

IDLE_S: Final = 30.0
"""A thread without work ends after this time."""


class Pool:
    """A pool of up to ``limit`` threads, in which further work waits. Any thread may use it.

    Work that was accepted runs even if the scope closes meanwhile, because it may free something.
    """

    def __init__(self, scope: Scope, name: str, *, limit: int) -> None:
        self._scope, self._name, self._limit = scope, name, limit
        self._changed = threading.Condition()
        self._queue: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._threads = self._idle = 0

    def submit(self, work: Callable[[], T]) -> Future[T]:
        """Queue ``work``, and return a future with its result or exception. Raises :class:`Closing`
        and :class:`Busy`."""
        future: Future[T] = Future()
        with self._changed:
            if self._scope.cancel.is_set():
                raise Closing("this peer is stopping, and begins nothing new")
            if len(self._queue) >= self._idle and self._threads < self._limit:
                try:
                    self._scope.spawn(self._name, self._work)
                    self._threads += 1
                except Busy:
                    if not self._threads:
                        raise
            self._queue.append((future, work))
            self._changed.notify()
        return future

    def _work(self) -> None:
        with self._scope.cancel.waking(self._wake):
            while self._run_next():
                pass

    def _run_next(self) -> bool:
        """Wait for one piece of work and run it, or return False if the thread should end. This is
        a separate method so that an idle thread keeps no result in memory."""
        with self._changed:
            self._idle += 1
            self._changed.wait_for(lambda: self._queue or self._scope.cancel.is_set(), IDLE_S)
            self._idle -= 1
            if not self._queue:
                self._threads -= 1
                return False
            future, work = self._queue.popleft()
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except Exception as error:  # noqa: BLE001  # the caller is the boundary
                future.set_exception(error)
        return True

    def _wake(self) -> None:
        with self._changed:
            self._changed.notify_all()

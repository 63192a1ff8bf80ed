"""Work that several callers share: one job for each key, cancelled when its last caller leaves.

Rules
-----
* Two jobs of one key never run at the same time. One that follows a cancelled job begins when that
  has ended.
* A job has left the table when its future is done, so whoever comes later gets a new one.
* A token is set outside the lock of the table, because its wakers take locks of their own.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from typing import Any

from msgspec import Struct

from peer.tasks.scope import Closing, Loop, Scope
from tracker_raft.errors import Busy, P2PError
from tracker_raft.support.system.cancel import Cancel


class Job[T]:
    """A piece of work that several callers share. A subclass implements :meth:`run`, and adds
    whatever callers watch while it runs."""

    cancel: Cancel
    """The token that is set when no caller wants the job any more. :meth:`Jobs.join` provides
    it."""

    def __init__(self) -> None:
        self.done: Future[T] = Future()
        """The future with the job's result. It fails only with a :class:`P2PError`."""
        self.done.set_running_or_notify_cancel()  # no caller ends it for the others

    def run(self) -> T:
        """Do the work, and end soon after :attr:`cancel` is set."""
        raise NotImplementedError


class _Entry[K: Hashable](Struct):
    key: K
    callers: int = 0
    wanted_until_s: float = 0.0
    is_dropped: bool = False
    """Whether the job has been cancelled, or is about to be, because no caller wants it."""


class Jobs[K: Hashable, J: "Job[Any]"]:
    """A table of shared jobs, one for each key, which end with ``scope``. Any thread may use it.

    ``name`` names their threads. ``limit`` is the most jobs at a time, and ``what`` is their plural
    in the error beyond that. ``unused_max`` is the most jobs that linger without a caller; beyond
    that, the next to expire end at once.
    """

    def __init__(
        self, scope: Scope, name: str, *, limit: int, what: str, unused_max: int | None = None
    ) -> None:
        self._unused_max = limit if unused_max is None else unused_max
        self._scope, self._name, self._limit, self._what = scope, name, limit, what
        self._lock = threading.RLock()
        self._by_key: dict[K, J] = {}
        self._entries: dict[J, _Entry[K]] = {}
        self._expiry: Loop | None = None

    def get(self, key: K) -> J | None:
        """The job of ``key``, without joining it."""
        with self._lock:
            return self._by_key.get(key)

    def running(self) -> list[J]:
        with self._lock:
            return list(self._by_key.values())

    def join(self, key: K, make: Callable[[], J]) -> J:
        """Join the job of ``key``, and create it with ``make`` if there is none. Match each call
        with one of :meth:`leave`. Raises :class:`Busy` and :class:`Closing`."""
        with self._lock:
            if self._scope.cancel.is_set():
                raise Closing("this peer is stopping, and begins nothing new")
            job = before = self._by_key.get(key)
            if job is None or job.cancel.is_set() or self._entries[job].is_dropped:
                if before is None and len(self._by_key) >= self._limit:
                    raise Busy(f"{self._limit} {self._what} are running, and no more may")
                job = self._by_key[key] = make()
                job.cancel = Cancel(self._scope.cancel)
                self._entries[job] = _Entry(key)
                if before is None:
                    self._start(job)
                else:
                    before.done.add_done_callback(partial(self._start, job))
            if job in self._entries:  # else it has ended already
                self._entries[job].callers += 1
            return job

    def leave(self, job: J, *, linger_s: float = 0.0) -> None:
        """Record that one caller no longer needs ``job``. A job without callers is cancelled,
        unless another caller joins within ``linger_s``."""
        with self._lock:
            if (entry := self._entries.get(job)) is None:
                return
            entry.callers -= 1
            now_s = self._scope.now_s()
            entry.wanted_until_s = max(entry.wanted_until_s, now_s + linger_s)
            if entry.callers or self._lingers(entry.wanted_until_s - now_s):
                return
            entry.is_dropped = True
        job.cancel.set()

    @contextmanager
    def joined(self, key: K, make: Callable[[], J], *, linger_s: float = 0.0) -> Iterator[J]:
        """Join the job of ``key`` during the block, and leave it afterwards."""
        job = self.join(key, make)
        try:
            yield job
        finally:
            self.leave(job, linger_s=linger_s)

    def _start(self, job: J, _before: object = None) -> None:
        try:
            ran = self._scope.spawn(self._name, job.run)
        except P2PError as error:
            ran = Future()
            ran.set_exception(error)
        ran.add_done_callback(partial(self._ended, job))

    def _ended(self, job: J, ran: Future[Any]) -> None:
        with self._lock:
            key = self._entries.pop(job).key
            if self._by_key.get(key) is job:
                del self._by_key[key]
        if (error := ran.exception()) is not None:
            job.done.set_exception(error)
        else:
            job.done.set_result(ran.result())

    def _lingers(self, left_s: float) -> bool:
        if left_s <= 0:
            return False
        try:
            if self._expiry is None:
                self._expiry = self._scope.every(f"{self._name}-linger", self._expire)
        except P2PError:
            return False
        self._expiry.wake(0.0 if len(self._entries) > self._unused_max else left_s)
        return True

    def _expire(self, now_s: float) -> float | None:
        with self._lock:
            entries = self._entries
            unused = [job for job, one in entries.items() if not (one.callers or one.is_dropped)]
            unused.sort(key=lambda job: entries[job].wanted_until_s)
            expired = sum(entries[job].wanted_until_s <= now_s for job in unused)
            count = max(expired, len(unused) - self._unused_max)
            for job in unused[:count]:
                entries[job].is_dropped = True
            left_s = entries[unused[count]].wanted_until_s - now_s if unused[count:] else None
        for job in unused[:count]:
            job.cancel.set()
        return left_s

"""Wakes a loop when paths change, so that it need not poll them.

::

    loop = scope.every("labels", step, first_s=None)
    watch = scope.watch_paths(loop.wake)    # without a scope: with PathWatch(event.set) as watch
    loop.wake()

    def step(now_s):
        watch.cover([file])                 # first, in every step
        ...                                 # then read the file
        return watch.pause_s(LOOK_S)        # LOOK_S if the watch is blind, otherwise SAFETY_S

Rules
-----
* Call :meth:`PathWatch.cover` before each look. A later change then wakes the loop. The call is
  nearly free while nothing has changed.
* A watch follows the path, not the inode. The path may be missing. A replaced directory or link on
  the way, a mount, and an overflow of the kernel's queue all count as changes.
* A watch is *blind* where it could miss a change: without inotify, beyond the user's limits, on NFS
  or FUSE, and in a forked child until the next :meth:`~PathWatch.cover`. The loop must then poll
  within the delay that it promises.
* Even a watch that sees misses writes through ``mmap``, and new rights of a directory on the way. A
  directory misses writes to its files through hard links elsewhere. So the loop still looks every
  :data:`SAFETY_S`.
* Reads cause no event, but this process's own writes do. So a step with nothing to do must write
  nothing to what it covers, and must not open it for writing.
* A caller that keeps the listing of a tree uses :mod:`peer.tasks.directory_watch` instead.

All watches of a process share one descriptor and one thread (:mod:`peer.tasks.path_events`).
"""

from __future__ import annotations

import math
import os
import threading
from collections.abc import Callable, Hashable, Iterable
from pathlib import Path
from typing import Final, Self

from peer.tasks import path_events
from peer.tasks.path_events import PathEvents
from peer.tasks.path_routes import Routes
from tracker_raft.support.system import real_time as time

SAFETY_S: Final = 60.0
"""The interval at which a loop looks although its watch has reported nothing."""
RETRY_S: Final = 10.0
"""A blind watch tries again after this time."""


class PathWatch:
    """Calls ``wake`` when a covered path changes. ``wake`` runs in another thread, and must not
    block. One thread at a time may call :meth:`cover`, and any may call the other methods."""

    def __init__(self, wake: Callable[[], object]) -> None:
        self._wake = wake
        self._events: PathEvents | None = None
        self._covered: tuple[frozenset[str | Path], frozenset[str | Path]] | None = None
        self._renew_at_s = -math.inf
        self._has_heard = self._sees = self._is_closed = False
        self._changed: set[Hashable] = set()
        self._lock = threading.RLock()

    @property
    def sees(self) -> bool:
        """Whether the system reports each change of the covered paths."""
        return self._sees and path_events.is_shared(self._events)

    def pause_s(self, blind_s: float) -> float:
        """Return the time until the next look of a loop that polls every ``blind_s`` if it must."""
        return max(blind_s, SAFETY_S) if self.sees else blind_s

    def cover(self, paths: Iterable[str | Path] = (), *, places: Iterable[str | Path] = ()) -> bool:
        """Watch these paths and no others, and return :attr:`sees`. This raises nothing.

        One of ``paths`` changes when it appears, goes or is replaced, when it is written or gets
        other attributes, and when that happens to an entry directly in it. For ``places``, writes
        and entries do not count. Symbolic links are followed, and watched too.
        """
        wanted, now_s = (frozenset(paths), frozenset(places)), time.monotonic()
        self._forget_parent()
        if wanted != self._covered or self._has_heard or now_s >= self._renew_at_s:
            self._covered, self._has_heard = wanted, False
            self._sees = self._watch(*wanted)
            self._renew_at_s = now_s + (SAFETY_S if self._sees else RETRY_S)
        return self.sees

    def take(self) -> set[str | Path]:
        """Return the covered paths that were reported since the last call, as :meth:`cover` got
        them. Call it after :meth:`cover`, and before the look."""
        with self._lock:
            changed, self._changed = self._changed, set()
        paths, places = self._covered or ((), ())
        return {one for one in (*paths, *places) if one in changed or None in changed}

    def close(self) -> None:
        """Stop watching. The watch is blind from now on. A second call does nothing."""
        with self._lock:
            events, self._events, self._is_closed = self._events, None, True
        if events is not None:
            path_events.leave(events, self._hear)

    def _forget_parent(self) -> None:
        if self._events is not None and not path_events.is_shared(self._events):  # after a fork
            self._events, self._covered, self._lock = None, None, threading.RLock()

    def _join(self, paths: Iterable[str | Path]) -> PathEvents | None:
        """Return the queue if there can be one, and forget the changes of all other paths."""
        with self._lock:
            if self._events is None and not self._is_closed:
                self._events = path_events.join(self._hear)
            self._changed.intersection_update({None, *paths})
            return self._events

    def _watch(self, paths: Iterable[str | Path], places: Iterable[str | Path]) -> bool:
        if (events := self._join([*paths, *places])) is None:
            return False
        routes, sees = Routes(events, self._hear), True
        for inside, group in ((True, paths), (False, places)):
            for path in group:
                try:
                    routes.watch(os.fsencode(Path(path).absolute()), path, inside=inside)
                except OSError, ValueError, RecursionError:
                    sees = False
        events.keep(self._hear, routes.added)
        return sees

    def _hear(self, keys: set[Hashable]) -> bool:
        with self._lock:
            is_news = not (self._has_heard and keys <= self._changed)
            self._changed |= keys
            self._has_heard = True
        self._wake()
        return is_news

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

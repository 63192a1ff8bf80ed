"""Wakes a thread when something changes in a set of directories (inotify)."""

from __future__ import annotations

import os
import select
import socket
from collections.abc import Iterable
from contextlib import suppress
from itertools import islice
from typing import Final

from tracker_raft.support.system import forks, inotify

_ENDS_WRITING: Final = inotify.CLOSE_WRITE | inotify.DELETE | inotify.MOVED_FROM | inotify.MOVED_TO
_CHANGES: Final = (
    _ENDS_WRITING
    | inotify.MODIFY
    | inotify.ATTRIB
    | inotify.CREATE
    | inotify.DELETE_SELF
    | inotify.MOVE_SELF
)
EVENTS_MAX: Final = 100_000
"""The most events that one call reads, so that it ends beside a writer that never does."""


class DirectoryWatch:
    """Waits for changes in directories. One thread may use it, and any may call :meth:`wake`.

    It misses what other machines write to a network file system, so its caller must also look by
    itself now and then.
    """

    def __init__(self) -> None:
        self._bell, self._button = map(forks.register, socket.socketpair())
        self._button.setblocking(False)
        self._queue = inotify.Inotify()
        self._directories: dict[int, str] = {}
        self.being_written: set[str] = set()
        """The paths of the files that were written to, and not closed since."""

    def watch(self, directories: Iterable[str]) -> bool:
        """Watch these directories and no others. Return whether the system watches all of them."""
        found = {self._queue.add(os.fsencode(path), _CHANGES): path for path in directories}
        is_complete = found.pop(-1, None) is None
        for watch in self._directories.keys() - found.keys():
            self._queue.remove(watch)
        self._directories = found
        return is_complete

    def wait(self, timeout_s: float) -> bool:
        """Wait for a change or for :meth:`wake`. Return False if the time has passed instead."""
        poll = select.poll()
        poll.register(self._bell, select.POLLIN)
        if self._queue.fd >= 0:
            poll.register(self._queue.fd, select.POLLIN)
        ready = [fd for fd, _ in poll.poll(max(timeout_s, 0.0) * 1000)]
        if self._bell.fileno() in ready:
            self._bell.recv(4096)
        for watch, mask, name in islice(self._queue.events(), EVENTS_MAX):
            path = f"{self._directories.get(watch, '').rstrip('/')}/{os.fsdecode(name)}"
            if mask & inotify.OVERFLOW:
                self.being_written.clear()
            elif mask & inotify.MODIFY:
                self.being_written.add(path)
            elif mask & _ENDS_WRITING:
                self.being_written.discard(path)
        return bool(ready)

    def wake(self) -> None:
        with suppress(OSError):  # it has rung enough, or is closed
            self._button.send(b"\0")

    def close(self) -> None:
        self._queue.close()
        self._button.close()
        self._bell.close()

"""Reports open files that were also opened for writing elsewhere, and closed there (inotify).

A fetch trusts a file without reading it again if nothing was reported. So it must have every event
before it closes the file, and reads a queue of its own. A ``PathWatch`` only wakes a loop, a moment
later and from another thread, and it watches paths instead of open files.
"""

from __future__ import annotations

from tracker_raft.support.system.inotify import CLOSE_WRITE, OVERFLOW, Inotify


class WriteWatch:
    """Uses inotify to report open files that another writer has opened and closed. The caller names
    each file by a key. Only one thread may use it at a time."""

    def __init__(self) -> None:
        self._queue = Inotify()
        self._watches: dict[int, int] = {}
        """The inotify watch of each file descriptor."""
        self._keys: dict[int, int] = {}
        """The caller's key for the file of each inotify watch."""

    def add(self, fd: int, key: int) -> bool:
        """Watch the open file ``fd`` under ``key``. Return False if this system cannot watch it, or
        if the user has too many watches."""
        watch = self._queue.add(b"/proc/self/fd/%d" % fd, CLOSE_WRITE)
        if watch >= 0:
            self._watches[fd], self._keys[watch] = watch, key
        return watch >= 0

    def remove(self, fd: int) -> set[int]:
        """Stop watching ``fd``, which must still be open. Return the keys of all files that were
        newly reported as written."""
        if (watch := self._watches.pop(fd, None)) is None:
            return set()
        self._queue.remove(watch)
        written = self._written()
        self._keys.pop(watch, None)
        return written

    def close(self) -> set[int]:
        """Stop watching all files, and return the keys of those that were newly reported as
        written."""
        written = self._written()
        self._queue.close()
        self._watches.clear()
        return written

    def _written(self) -> set[int]:
        written = set[int]()
        for watch, mask, _ in self._queue.events():
            if mask & OVERFLOW:
                written.update(self._keys.values())
            elif mask & CLOSE_WRITE and watch in self._keys:
                written.add(self._keys[watch])
        return written

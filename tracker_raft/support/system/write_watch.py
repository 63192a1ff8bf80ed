"""Reports open files that were also opened for writing elsewhere, and closed there (inotify)."""

from __future__ import annotations

import ctypes
import os
import struct
from contextlib import suppress

_CLOSE_WRITE, _OVERFLOW = 0x8, 0x4000
_EVENT = struct.Struct("iIII")
"""The layout of an inotify event: watch, mask, cookie, and the length of a name, which is 0 for a
file."""


class WriteWatch:
    """Uses inotify to report open files that another writer has opened and closed. The caller names
    each file by a key. Only one thread may use it at a time."""

    def __init__(self) -> None:
        self._fd = -1
        self._library = ctypes.CDLL(None)
        self._watches: dict[int, int] = {}
        """The inotify watch of each file descriptor."""
        self._keys: dict[int, int] = {}
        """The caller's key for the file of each inotify watch."""

    def add(self, fd: int, key: int) -> bool:
        """Watch the open file ``fd`` under ``key``. Return False if this system cannot watch it, or
        if the user has too many watches."""
        if self._fd < 0 and hasattr(self._library, "inotify_init1"):
            self._fd = self._library.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        if self._fd < 0:
            return False
        watch = self._library.inotify_add_watch(self._fd, b"/proc/self/fd/%d" % fd, _CLOSE_WRITE)
        if watch >= 0:
            self._watches[fd], self._keys[watch] = watch, key
        return bool(watch >= 0)

    def remove(self, fd: int) -> set[int]:
        """Stop watching ``fd``, which must still be open. Return the keys of all files that were
        newly reported as written."""
        if (watch := self._watches.pop(fd, None)) is None:
            return set()
        self._library.inotify_rm_watch(self._fd, watch)
        written = self._written()
        self._keys.pop(watch, None)
        return written

    def close(self) -> set[int]:
        """Stop watching all files, and return the keys of those that were newly reported as
        written."""
        if self._fd < 0:
            return set()
        written = self._written()
        os.close(self._fd)
        self._fd = -1
        self._watches.clear()
        return written

    def _written(self) -> set[int]:
        written = set[int]()
        with suppress(BlockingIOError):
            while events := os.read(self._fd, 256 * _EVENT.size):
                for watch, mask, _, _ in _EVENT.iter_unpack(events):
                    if mask & _OVERFLOW:
                        written.update(self._keys.values())
                    elif mask & _CLOSE_WRITE and watch in self._keys:
                        written.add(self._keys[watch])
        return written

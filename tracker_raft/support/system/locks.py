"""Locks between processes, and which of them this process holds."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager

from tracker_raft.support.system import real_time as time

_PAUSE_S = 0.02
_held: list[tuple[int, int, int]] = []
"""The process, the device and the inode of each lock in :func:`holding`. A forked child inherits
the rows, but none has its process id."""


def lock_within(handle: int, wait_s: float) -> bool:
    """Take the exclusive ``flock`` of an open file; False if another process still holds it after
    ``wait_s``. Raises ``OSError`` on a file system without locks."""
    until_s = time.monotonic() + wait_s
    while True:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        except BlockingIOError:
            if time.monotonic() >= until_s:
                return False
        time.sleep(_PAUSE_S)


@contextmanager
def holding(handle: int) -> Iterator[None]:
    """Note during the block that this process has locked an open file or directory."""
    _held.append(key := _key(handle))
    try:
        yield
    finally:
        _held.remove(key)


def is_held_here(handle: int) -> bool:
    """Whether this process is :func:`holding` the same file, under any path. The error of a failed
    lock then must not blame another process."""
    return _key(handle) in _held


def holder(handle: int) -> str:
    """Name the process that has the lock of an open file, for a message."""
    return "this process" if is_held_here(handle) else "another process"


def _key(handle: int) -> tuple[int, int, int]:
    found = os.fstat(handle)
    return os.getpid(), found.st_dev, found.st_ino

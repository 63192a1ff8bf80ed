"""Takes and tests the lock that a running fetch holds on its partial.

The lock is an ``flock``. But SMB turns that into a mandatory lock on all bytes of a file, which
would stop the fetch's own writes. So on a volume that is not plain (:mod:`peer.files.volume`), a
single file has a lock on one byte far beyond its end instead, if the volume has such locks.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from peer.files.volume import takes_locks, volume_at
from tracker_raft.support.system import locks
from tracker_raft.support.system.syscalls import UNSUPPORTED

NO_LOCKS: Final = (errno.ENOLCK, *UNSUPPORTED)
"""The error numbers with which a file system says that it has no locks."""
_FAR_BYTE: Final = 1 << 62
_BSD_WRITE_LOCK: Final = 3
"""The value of ``F_WRLCK`` on macOS and BSD, whose ``struct flock`` ends with the type of the lock.
That of Linux begins with it."""


def take_lock(fd: int, part: Path, *, far_byte: bool = False) -> None:
    """Lock the open partial ``part``. Raises :class:`BlockingIOError` if a fetch holds it, and
    :class:`OSError`."""
    with _refusal_explained(part):
        if far_byte and hasattr(fcntl, "F_OFD_SETLK"):
            try:
                _at_far_byte(fd, fcntl.F_OFD_SETLK)
                return
            except OSError as error:
                if error.errno not in UNSUPPORTED or not volume_at(part.parent).has_advisory_locks:
                    raise
        if _has_far_lock(fd) or not locks.try_lock(fd):
            raise _held()


def is_locked(fd: int, part: Path) -> bool:
    """Return whether a fetch holds the open partial ``part``. Close ``fd`` afterwards."""
    if _has_far_lock(fd):
        return True
    try:
        with _refusal_explained(part):
            return not locks.try_lock(fd, shared=True)
    except OSError as error:
        return isinstance(error, BlockingIOError)


@contextmanager
def _refusal_explained(part: Path) -> Iterator[None]:
    """SMB refuses a lock that somebody holds with ``EACCES``. Other volumes refuse all locks so."""
    try:
        yield
    except PermissionError as error:
        if takes_locks(part.parent):
            raise _held() from None
        raise OSError(errno.ENOLCK, error.strerror) from None


def _has_far_lock(fd: int) -> bool:
    if hasattr(fcntl, "F_OFD_GETLK"):
        with suppress(OSError):
            return _at_far_byte(fd, fcntl.F_OFD_GETLK) == fcntl.F_WRLCK
    return False


def _at_far_byte(fd: int, command: int) -> int:
    """Run ``command`` for a write lock on the far byte, and return the lock type in the answer."""
    kind, span = (fcntl.F_WRLCK, os.SEEK_SET), (_FAR_BYTE, 1, 0)
    if fcntl.F_WRLCK == _BSD_WRITE_LOCK:
        layout, fields, index = "qqihh", (*span, *kind), len(span)
    else:
        layout, fields, index = "hhqqi4x", (*kind, *span), 0
    return int(struct.unpack(layout, fcntl.fcntl(fd, command, struct.pack(layout, *fields)))[index])


def _held() -> BlockingIOError:
    return BlockingIOError(errno.EAGAIN, "another fetch holds the lock")

"""Takes and tests the lock that a running fetch holds on its partial.

The lock is an ``flock``. But SMB turns that into a mandatory lock on all bytes of a file, which
would stop the fetch's own writes. So on a volume that is not plain (:mod:`peer.files.volume`), a
single file has a lock on one byte far beyond its end instead.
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

from peer.files.volume import takes_locks
from tracker_raft.support.system import locks

NO_LOCKS: Final = (errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP, errno.EINVAL)
"""The error numbers with which a file system says that it has no locks."""
_RANGE: Final = struct.Struct("hhqqi4x")
"""The layout of Linux's ``struct flock``."""
_FAR_BYTE: Final = _RANGE.pack(fcntl.F_WRLCK, os.SEEK_SET, 1 << 62, 1, 0)


def take_lock(fd: int, part: Path, *, far_byte: bool = False) -> None:
    """Lock the open partial ``part``. Raises :class:`BlockingIOError` if a fetch holds it, and
    :class:`OSError`."""
    with _refusal_explained(part):
        if far_byte and hasattr(fcntl, "F_OFD_SETLK"):
            fcntl.fcntl(fd, fcntl.F_OFD_SETLK, _FAR_BYTE)
        elif _has_far_lock(fd) or not locks.try_lock(fd):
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
            kind, *_ = _RANGE.unpack(fcntl.fcntl(fd, fcntl.F_OFD_GETLK, _FAR_BYTE))
            return bool(kind == fcntl.F_WRLCK)
    return False


def _held() -> BlockingIOError:
    return BlockingIOError(errno.EAGAIN, "another fetch holds the lock")

"""A lock for replacing a directory of credentials, across processes and hosts.

It is ``flock`` on a file beside the directory, because the directory itself is renamed. NFS passes
such locks to its server, so hosts that share a home directory exclude each other.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tracker_raft.errors import LocalError
from tracker_raft.support.system.locks import lock_within
from tracker_raft.support.system.own_files import make_directories, open_own

log = logging.getLogger(__name__)

WAIT_S = 60.0
"""How long to wait for the lock on the credentials. It exceeds the time of a join, which holds the
lock while it waits for trackers."""
_held: set[tuple[int, Path]] = set()
"""The thread id and the lock file of each lock that this process holds. They make the lock
reentrant."""


@contextmanager
def locked(directory: Path, wait_s: float = WAIT_S) -> Iterator[None]:
    """Hold the lock of ``directory``. Reentrant. Raises :class:`LocalError`."""
    path = directory.absolute().with_name(f".{directory.name}.lock")
    holder = threading.get_ident(), path
    if holder in _held:
        yield
        return
    try:
        make_directories(path.parent)
        handle = open_own(path, os.O_RDWR | os.O_CREAT)
    except OSError as error:
        raise LocalError(f"cannot write {directory}: {error.strerror or error}") from error
    try:
        _acquire(handle, directory, wait_s)
        _held.add(holder)
        yield
    finally:
        _held.discard(holder)
        os.close(handle)


def _acquire(handle: int, directory: Path, wait_s: float) -> None:
    try:
        if not lock_within(handle, wait_s):
            raise LocalError(
                f"another process has been changing {directory} for {wait_s:.0f} s; nothing "
                f"was done"
            )
    except OSError as error:
        log.warning("%s cannot be locked (%s): join on one machine at a time", directory, error)

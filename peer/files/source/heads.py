"""Reads the beginning of a file, to tell what kind of file it is."""

from __future__ import annotations

import os
from errno import EIO

from tracker_raft.support.system.descriptors import SHORT


def head_of(place: str, size: int) -> bytes:
    """Return up to ``size`` bytes from the start of a file, and none if it is no readable file.
    Raises :class:`OSError` if another try may give other bytes."""
    try:
        fd = os.open(place, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK | os.O_NOCTTY)
        try:
            return os.pread(fd, size, 0)
        finally:
            os.close(fd)
    except OSError as error:
        if error.errno in SHORT or error.errno == EIO:
            error.filename = place
            raise
    return b""

"""Reads the beginning of a file, to tell what kind of file it is."""

from __future__ import annotations

import os
from errno import EIO

from tracker_raft.support.system.descriptors import SHORT
from tracker_raft.support.system.native import files as fs


def head_of(place: str, size: int) -> bytes:
    """Return up to ``size`` bytes from the start of a file, and none if it is no readable file.
    Raises :class:`OSError` if another try may give other bytes."""
    try:
        fd = fs.open(place, os.O_RDONLY | fs.NO_WAIT | fs.GIVES_WAY)
        try:
            return fs.read_at(fd, size, 0)
        finally:
            os.close(fd)
    except OSError as error:
        if error.errno in SHORT or error.errno == EIO:
            error.filename = place
            raise
    return b""

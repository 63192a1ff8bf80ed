"""Reads a file in which the user works, for a job that may take long or pause."""

from __future__ import annotations

import os
from typing import Self

from peer.files.open_files import fill
from peer.files.source.scanned import SourceFile
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import stamps as stats


class Piecewise:
    """An open source file. Where an open file holds other programs up, it is closed after each
    piece. All calls raise :class:`OSError`, and :class:`LocalError` if the file has become shorter
    or was replaced."""

    def __init__(self, source: SourceFile) -> None:
        self._source = source
        self._fd: int | None = fs.open(source.path, source.flags)
        self._at_close: os.stat_result | None = None

    @property
    def fd(self) -> int:
        """The descriptor, until the next :meth:`fill` or :meth:`rest`."""
        if self._fd is None:
            self._fd = fs.open(self._source.path, self._source.flags)
            assert self._at_close is not None
            if not os.path.samestat(stats.status(self._fd), self._at_close):
                raise LocalError(f"{self._source.path} was replaced while it was read")
        return self._fd

    def fill(self, view: memoryview, offset: int) -> None:
        fill(self.fd, view, offset)
        self.rest()

    def rest(self) -> None:
        """Let waiting programs have the file."""
        if not fs.MAY_KEEP_OPEN and self._fd is not None:
            self._at_close = stats.status(self._fd)
            self.__exit__()

    def status(self) -> os.stat_result:
        found = stats.status(self.fd)
        self.rest()
        return found

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if (fd := self._fd) is not None:
            self._fd = None
            os.close(fd)

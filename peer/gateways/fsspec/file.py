"""An open ``p2p://`` file. It stays at one version, also in a forked process and when pickled."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any, BinaryIO

from fsspec.spec import AbstractBufferedFile

from peer.assembly.fetching_peer import parts_of
from peer.assembly.opening import opener_of
from peer.gateways.fsspec.errors import as_os_errors
from peer.gateways.fsspec.names import VersionEntry
from peer.gateways.fsspec.scans import version_gone
from peer.gateways.holds import is_dropped
from peer.transfer.download.errors import NoSource
from tracker_raft.errors import P2PError

if TYPE_CHECKING:
    from peer.gateways.fsspec.filesystem import P2PFileSystem

_open: set[BinaryIO] = set()
"""The inner files from which the open :class:`P2PFile` objects read.

pyarrow leaves its files to the garbage collector, which finalizes a cycle in any order. This set
keeps an inner file alive until its owner closes it, so that it does not warn.
"""


class P2PFile(AbstractBufferedFile):  # type: ignore[misc]  # fsspec has no types
    """An open, read-only ``p2p://`` file. Nothing is fetched before the first read. ``whole`` says
    that the caller will read the entire file."""

    DEFAULT_BLOCK_SIZE = 64 * 1024
    """The size of fsspec's read buffer, in bytes. It is small because the download reads ahead by
    itself, and only when reads are sequential."""

    _file: BinaryIO | None = None
    _finish: Callable[[bool], None] | None = None
    """The function that learns whether only a part of the file was read, until it is called."""
    _reached: int | None = None
    """The number of bytes from the start that have been read without a gap, after any read."""

    def __init__(
        self,
        fs: P2PFileSystem,
        path: str,
        place: VersionEntry,
        *,
        whole: bool = False,
        **options: Any,
    ) -> None:
        self._endings: list[Callable[[], object]] = []
        self._place, self._whole = place, whole
        self._process, self._lock = os.getpid(), threading.Lock()
        super().__init__(fs, path, size=place.size, **options)
        self._count = fs.names.reading(path)
        self._count(1)
        self._endings.append(partial(self._count, -1))
        self._finish = fs.names.opened(path) if self.size else None
        self._endings.append(self._note_finished)
        self.details = place.info(path)

    def read(self, length: int | None = -1) -> bytes:
        start, reached = self.loc, self._reached or 0
        data: bytes = super().read(length)
        self._reached = max(reached, self.loc) if start <= reached else reached
        if self._reached >= self.size:  # many programs leave their file to the garbage collector
            self._note_finished()
        return data

    def _note_finished(self) -> None:
        finish, self._finish = self._finish, None
        if finish is not None:
            finish(self._reached is not None and self._reached < self.size)

    def _fetch_range(self, start: int, end: int) -> bytes:
        if self._process != os.getpid():  # the download and the file position are the parent's
            self._process, self._lock, self._file = os.getpid(), threading.Lock(), None
            self._endings = []  # the parent has counted this file
        end = min(end, self.size)
        if start >= end:
            return b""
        self._count(0)
        with self._lock, as_os_errors(self.path), self._unless_dropped():
            file = self._opened(on_demand=not self._whole and end - start < self.size)
            try:
                file.seek(start)
                return file.read(end - start)
            except P2PError:
                self._close_file()  # the next read tries again
                raise

    @contextmanager
    def _unless_dropped(self) -> Iterator[None]:
        try:
            yield
        except NoSource:
            if not is_dropped(self.fs.names.peer.client, self._place.content):
                raise
            self.fs.names.forget(self.path, self._place.content)
            raise version_gone() from None

    def prefetch(self) -> None:
        """Start downloading the whole file now."""
        with self._lock, as_os_errors(self.path):
            self._opened(on_demand=False)

    def _opened(self, *, on_demand: bool) -> BinaryIO:
        if self._file is None:
            names, place = self.fs.names, self._place
            self._file = opener_of(parts_of(names.peer)).open_content(
                place.content, place.path, names.stall_timeout_s, on_demand=on_demand
            )
            _open.add(self._file)
        return self._file

    def close(self) -> None:
        super().close()
        if self.closed and self._process == os.getpid():
            self._close_file()
            while self._endings:
                self._endings.pop()()

    def _close_file(self) -> None:
        file, self._file = self._file, None
        if file is not None:
            _open.discard(file)
            file.close()

    def __reduce__(self) -> tuple[Any, ...]:
        return _reopen, (self.fs, self.path, self._place, self.blocksize, self.loc)


def _reopen(
    fs: P2PFileSystem, path: str, place: VersionEntry, block_size: int, position: int
) -> P2PFile:
    file = P2PFile(fs, path, place, block_size=block_size)
    file.seek(position)
    return file

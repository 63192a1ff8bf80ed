"""The store as a source of pieces: a file that it has, and one that is on its way there."""

from __future__ import annotations

import os
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

from peer.files.source.scan import SourceFile
from peer.reading.checked_file import PublishedFile, StoredPieces
from peer.reading.file import FileSource
from peer.reading.pieces import Pieces
from peer.tasks import Cancel, result_of
from peer.transfer.download.arriving import ArrivingFile
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import stamps as stats

Replace = Callable[[P2PError, Cancel], FileSource]
"""A callback that returns another source after a read has failed
(:meth:`~peer.reading.file.FileSource.replacement`)."""


def open_stored(source: SourceFile) -> int | None:
    """Open a stored file, and return its descriptor. None means that the file was removed, or that
    somebody wrote to it through a hard link."""
    try:
        fd = fs.open(source.path, source.flags & ~fs.GIVES_WAY)  # its caller may keep it for long
    except FileNotFoundError:
        return None
    except OSError as error:
        raise LocalError(f"cannot read {source.path}: {error.strerror}") from error
    try:
        source.check(stats.status(fd))
    except LocalError:
        os.close(fd)
        return None
    return fd


class StoredSource(FileSource):
    """A source that reads a complete file of the store. It owns ``fd``, which stays readable if the
    store removes the file. ``on_leave`` gets the argument of the first :meth:`leave`."""

    is_complete = True

    def __init__(
        self,
        fd: int,
        file: PublishedFile,
        replace: Replace,
        on_close: Callable[[], object] | None = None,
        on_leave: Callable[[bool], object] | None = None,
    ) -> None:
        self.size, self.piece_bytes = file.entry.size, file.piece_bytes
        self._pieces, self._replace, self._on_close = StoredPieces(fd, file), replace, on_close
        self._leaves = [] if on_leave is None else [on_leave]

    def pieces(self, position: int, wanted: int, cancel: Cancel) -> Pieces:
        return self._pieces

    def replacement(self, error: P2PError, cancel: Cancel) -> FileSource:
        return self._replace(error, cancel)

    def leave(self, complete: bool) -> None:
        with suppress(IndexError):
            self._leaves.pop()(complete)

    def close(self) -> None:
        os.close(self._pieces.fd)
        if self._on_close is not None:
            self._on_close()


class ArrivingSource(FileSource):
    """A source that reads a file while it is fetched into the store. Reads wait for their pieces,
    which are fetched first. ``done`` completes when the fetch ends, and ``stored`` then opens the
    stored file."""

    def __init__(
        self,
        file: ArrivingFile,
        done: Future[Any],
        stored: Callable[[Cancel], FileSource],
        on_leave: Callable[[bool], object],
    ) -> None:
        self.size, self.piece_bytes = file.size, file.piece_bytes
        self._file, self._done, self._stored, self._leaves = file, done, stored, [on_leave]

    def pieces(self, position: int, wanted: int, cancel: Cancel) -> Pieces:
        self._file.wait_for(position, cancel=cancel)
        return self._file

    def replacement(self, error: P2PError, cancel: Cancel) -> FileSource:
        result_of(self._done, cancel)  # raises the reason, unless the file has moved to the store
        return self._stored(cancel)

    def leave(self, complete: bool) -> None:
        with suppress(IndexError):
            self._leaves.pop()(complete)

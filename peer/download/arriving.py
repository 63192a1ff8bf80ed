"""Reads a file of a download that goes on. Pieces that are read first are fetched first."""

from __future__ import annotations

import hashlib
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from peer.content.manifest import Manifest
from peer.storage.partial import PartialChanged
from tracker_raft.errors import Damaged, LocalError, NotFound, Unavailable

if TYPE_CHECKING:
    from peer.download.downloader import Download
    from peer.storage.store import Store

AHEAD_PIECES = 8
"""Preferred to all others when a read has to wait."""
LOOK_S = 0.01
"""Polling interval of a waiting read, for pieces that do not wake it."""


def file_number(manifest: Manifest, path: str) -> int:
    """The position of the file ``path`` in a content; ``""`` is the file of a content that is one.
    Raises :class:`NotFound`."""
    for file, entry in enumerate(manifest.files):
        if entry.path == path:
            return file
    raise NotFound(f"the content has no file {path!r}: {manifest}")


class ArrivingFile:
    """The file ``path`` of ``download``, which another thread runs. Any thread."""

    def __init__(self, download: Download, path: str, until_s: float | None = None) -> None:
        """Waits for the manifest. Raises the error of the download if it ends before that,
        :class:`Unavailable` at the monotonic time ``until_s``, and :class:`NotFound`."""
        self._download = download
        self._store = self._wait_for_store(until_s)
        manifest = self._store.manifest
        self._file = file_number(manifest, path)
        self.entry = manifest.files[self._file]
        self.piece_bytes = manifest.piece_bytes
        self._first = manifest.pieces.pieces_of(self._file).first
        self.size = self.entry.size
        self._last = -1, memoryview(b"")
        """The piece that was read last, and its verified bytes."""

    def read_into(self, view: memoryview, position: int) -> int:
        """Read up to the end of the piece at ``position``, and return the number of bytes; 0 at the
        end of the file. Raises the error of the download if the piece will not arrive, and
        :class:`PartialChanged` if it has changed on disk."""
        piece = position // self.piece_bytes
        end = min((piece + 1) * self.piece_bytes, self.size)
        view = view[: max(end - position, 0)]
        if not view:
            return 0
        last, data = self._last
        if last != piece:
            data = self._verified(self._first + piece)
            self._last = piece, data
        start = position - piece * self.piece_bytes
        view[:] = data[start : start + len(view)]
        return len(view)

    def _verified(self, piece: int) -> memoryview:
        """The bytes of a piece, hashed as they are read."""
        self._wait_for(piece)
        store = self._store
        span = next(store.manifest.pieces.spans(piece, 1))
        data = memoryview(bytearray(span.length))
        with suppress(Damaged, LocalError, NotFound, OSError):  # gone, too short or unreadable
            store.read(span, data)
        if hashlib.sha256(data).digest() != store.manifest.hash_of(span.file, span.piece_of_file):
            raise PartialChanged(f"the fetched data for {store.destination} was changed or removed")
        return data

    def _wait_for_store(self, until_s: float | None) -> Store:
        download = self._download
        with download.changed:
            while (store := download.store) is None and not download.ended:
                if until_s is not None and time.monotonic() >= until_s:
                    raise Unavailable("deadline exceeded: no peer sent the manifest")
                download.changed.wait(LOOK_S)
        if store is None:
            raise download.error or LocalError("the download ended before it began")
        return store

    def _wait_for(self, piece: int) -> None:
        store, download = self._store, self._download
        if store.has(piece, 1):
            return
        left = self._first + -(-self.size // self.piece_bytes) - piece
        download.prefer(piece, min(AHEAD_PIECES, left))
        with download.changed:
            while not store.has(piece, 1):
                if download.ended:
                    raise download.error or LocalError("the download has ended")
                download.changed.wait(LOOK_S)

    def __repr__(self) -> str:
        return f"<ArrivingFile {self.size} bytes of {self._download!r}>"

"""A file of a name that is being read at its origin, readable while it arrives.

Its pieces have the hashes that their first readers found. If the SHA-256 of the file is known, a
response ends only once the whole file has been compared with it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextlib import suppress

from peer.agent.bound import BoundRead
from peer.gateways.http.pieces import PieceReader
from peer.gateways.http.responses import OpenedFile
from peer.tasks import Cancel, result_of, wait_for
from peer.transfer.download.arriving import ArrivingFile
from peer.transfer.download.downloader import Download
from peer.transfer.origin.draft import has_digest
from peer.transfer.origin.files import OriginChanged
from tracker_raft.errors import P2PError
from tracker_raft.http.messages import Part


def described(read: BoundRead, cancel: Cancel) -> Download | None:
    """Wait until the files of ``read`` are known. None: it has ended, and the name is published
    or unbound. Raises the error of the read."""
    while not read.done.done() and not cancel.is_set():
        replaced, download = read.replaced, read.download
        if download is not None:
            with suppress(P2PError):  # it is a directory, or has ended without its manifest
                ArrivingFile(download, "", cancel=cancel)
            if download.store is not None and download.error is None:
                return download
        wait_for([read.done, replaced], cancel)
    result_of(read.done, cancel)
    return None


class BoundFile(OpenedFile):
    """The file ``path`` of a :func:`described` download. ``stored`` opens it by its content id once
    it is in the store. ``leave`` is called once, with whether the response was complete."""

    def __init__(
        self,
        read: BoundRead,
        download: Download,
        path: str,
        stored: Callable[[bytes, str], OpenedFile],
        leave: Callable[[bool], object],
        cancel: Cancel,
    ) -> None:
        """Raises :class:`~tracker_raft.errors.NotFound`."""
        self._read, self._download, self._path = read, download, path
        self._open_stored, self._leaves = stored, [leave]
        self._arriving = ArrivingFile(download, path)
        self.draft = download.content
        """Names this state of the origin, as a content id does."""
        self.size = self._arriving.size
        self._pieces = PieceReader(self.size, self._arriving.piece_bytes)
        self._stored: OpenedFile | None = None
        self._lock = threading.Lock()
        """Held while the file is read or closed."""
        self._left = Cancel(cancel)

    def read(self, position: int, count: int) -> Part:
        with self._lock:
            if self._stored is None:
                try:
                    self._arriving.wait_for(position, cancel=self._left)
                    return self._pieces.read(self._arriving, position, count)
                except P2PError:  # the files have moved into the store, or will never be there
                    self._pieces.close()
                    self._stored = self._open_stored(self._content(), self._path)
            return self._stored.read(position, count)

    def confirm(self) -> None:
        if has_digest(self._arriving.entry):
            self._content()

    def _content(self) -> bytes:
        """Wait until this download is in the store. Raises the reason why it is not."""
        read, replaced = self._read, self._read.replaced
        while read.download is self._download:
            if read.done.done() or self._left.is_set():
                result = result_of(read.done, self._left)
                if result is not None and result.store is self._download.store:
                    return bytes(result.fetched.content)
                break
            wait_for([read.done, replaced], self._left)
            replaced = read.replaced
        raise OriginChanged(f"{self._read.name} has changed at its origin while it was sent")

    def leave(self, complete: bool) -> None:
        with suppress(IndexError):  # only the first call counts
            self._leaves.pop()(complete)
        self._left.set()
        if (stored := self._stored) is not None:
            stored.leave(complete)

    def close(self) -> None:
        self.leave(complete=False)
        with self._lock:
            self._pieces.close()
            if self._stored is not None:
                self._stored.close()

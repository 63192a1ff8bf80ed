"""Files of directories that are not in the store.

Each is fetched alone, as far as it is read, and is not kept. A program that reads one file should
neither wait for the others nor push other contents out of the store. All requests for a file share
one download, which outlasts them by :data:`~peer.gateways.http.responses.GRACE_S`.
"""

from __future__ import annotations

import io
import threading
from concurrent.futures import Future
from functools import partial
from typing import Final

from peer.files.partial import PartialChanged
from peer.gateways.http.pieces import PieceReader
from peer.gateways.http.responses import READERS_MAX, OpenedFile, linger_s
from peer.node import Peer
from peer.tasks import Cancel, Job, Jobs, Scope, Slots, interrupted_by, result_of, wait_for
from peer.transfer.download.arriving import ArrivingFile, ReadAhead
from peer.transfer.download.reader import ContentReader
from tracker_raft.errors import LocalError, P2PError

OPENING_MAX: Final = 4
"""Downloads that begin at a time. Each asks the trackers, and dials its own connections."""
UNUSED_MAX: Final = 64
"""Responses whose download is kept for the next request. Each download has a temporary file, and
threads until it is complete."""


class _Shared(Job[None]):
    """The download of one file. The job opens it, and closes it when nobody wants it any more."""

    def __init__(self, peer: Peer, content: bytes, path: str, opening: Slots) -> None:
        super().__init__()
        self._peer, self._content, self._path, self._opening = peer, content, path, opening
        self.opened: Future[ContentReader] = Future()
        self.lock = threading.Lock()
        """Held while the download is repaired or closed."""

    def run(self) -> None:
        if not self._opening.acquire(self.cancel):
            raise LocalError("the agent is stopping")
        try:
            with interrupted_by(self.cancel):
                file = self._peer.open(self._content.hex(), self._path, on_demand=True)
        finally:
            self._opening.release()
        try:
            assert isinstance(file, io.BufferedReader)
            assert isinstance(file.raw, ContentReader)  # the peer of an agent uses no agent
            self.opened.set_result(file.raw)
            self.cancel.wait()
        finally:
            with self.lock:
                file.close()

    def repair(self, file: ArrivingFile, error: PartialChanged) -> None:
        reader = self.opened.result()
        with self.lock:
            if self.cancel.is_set():
                raise LocalError("the file is closed")
            if reader.file is file:  # otherwise another reader has done it
                reader.repair(error)


Downloads = Jobs[tuple[bytes, str], _Shared]


class SingleFiles:
    """Any thread, until ``scope`` closes."""

    def __init__(self, peer: Peer, scope: Scope) -> None:
        self._peer, self._opening = peer, Slots(OPENING_MAX)
        self._downloads = Downloads(
            scope,
            "agent-file",
            limit=2 * READERS_MAX + UNUSED_MAX,
            what="downloads of single files",
            unused_max=UNUSED_MAX,
        )

    def open(self, content: bytes, path: str) -> SingleFile:
        """Raises what :meth:`Peer.open` and :meth:`Jobs.join` raise."""
        make = partial(_Shared, self._peer, content, path, self._opening)
        shared = self._downloads.join((content, path), make)
        try:
            wait_for([shared.opened, shared.done], shared.cancel)
            if not shared.opened.done():
                result_of(shared.done, shared.cancel)  # raises the reason
            return SingleFile(self._downloads, shared)
        except BaseException:
            self._downloads.leave(shared)
            raise


class SingleFile(OpenedFile):
    """One response's use of a shared download."""

    def __init__(self, downloads: Downloads, shared: _Shared) -> None:
        self._downloads, self._shared, self._reader = downloads, shared, shared.opened.result()
        self.size = self._reader.size
        self._pieces = PieceReader(self.size, self._reader.file.piece_bytes)
        self._ahead = ReadAhead()
        self._lock = threading.Lock()
        """Held while the file is read or closed."""
        self._left = Cancel(shared.cancel)
        self._closed = self._was_read = False

    def read(self, position: int, count: int) -> memoryview:
        with self._lock:
            try:
                data = self._read(position, count)
            except P2PError:
                if not self._left.is_set():
                    self._shared.cancel.set()  # it has failed: the next request begins another
                raise
            self._was_read = True
            return data

    def _read(self, position: int, count: int) -> memoryview:
        wanted, repaired = self._ahead.wanted(position, count), False
        while not self._left.is_set():
            file = self._reader.file
            try:
                file.wait_for(position, wanted, cancel=self._left)
                return self._pieces.read(file, position, count)
            except PartialChanged as error:
                if repaired:
                    raise
                repaired = True
                self._shared.repair(file, error)
            except P2PError:
                with self._shared.lock:  # a repair by another reader ends the download too
                    if self._reader.file is file:
                        raise
        raise LocalError("the file is closed")

    def leave(self, complete: bool) -> None:
        self._left.set()

    def close(self) -> None:
        """Idempotent. The download is kept even after an aborted response: nothing is fetched
        meanwhile, and a player that seeks comes back."""
        self._left.set()
        with self._lock:
            was_closed, self._closed = self._closed, True
            self._pieces.close()
        if not was_closed:
            self._downloads.leave(self._shared, linger_s=linger_s(self._was_read))

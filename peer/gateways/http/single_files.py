"""Files of directories that are not in the store.

Each is fetched alone, as far as it is read, and is not kept. A program that reads one file should
neither wait for the others nor push other contents out of the store. All requests for a file share
one download, which outlasts them by :data:`~peer.gateways.http.grace.GRACE_S`.
"""

from __future__ import annotations

import io
import threading
from functools import partial
from typing import Final

from peer.files.partial import PartialChanged
from peer.gateways.http.grace import Grace
from peer.gateways.http.pieces import PieceReader
from peer.gateways.http.responses import OpenedFile
from peer.node import Peer
from peer.transfer.download.arriving import ArrivingFile, ReadAhead
from peer.transfer.download.reader import ContentReader
from tracker_raft.errors import LocalError, P2PError

OPENING_MAX: Final = 4
"""Downloads that begin at a time. Each asks the trackers, and dials its own connections."""
UNUSED_MAX: Final = 64
"""Responses whose download is kept for the next request. Each download has a temporary file, and
threads until it is complete."""


class _Shared:
    """The download of one file."""

    def __init__(self, key: tuple[bytes, str]) -> None:
        self.key = key
        self.users = 0
        self.lock = threading.Lock()
        """Held while the download is opened, repaired or closed."""
        self.buffered: io.BufferedReader | None = None
        self.failure: P2PError | None = None

    @property
    def reader(self) -> ContentReader:
        if self.buffered is None:
            raise LocalError("the file is closed")
        assert isinstance(self.buffered.raw, ContentReader)  # the peer of an agent uses no agent
        return self.buffered.raw

    def repair(self, file: ArrivingFile, error: PartialChanged) -> None:
        with self.lock:
            if self.reader.file is file:  # otherwise another reader has done it
                self.reader.repair(error)

    def close(self) -> None:
        with self.lock:
            self.failure = self.failure or LocalError("the agent is stopping")
            buffered, self.buffered = self.buffered, None
            if buffered is not None:
                buffered.close()


class SingleFiles:
    """Any thread, until :meth:`close`."""

    def __init__(self, peer: Peer, grace: Grace) -> None:
        self._peer, self._grace = peer, grace
        self._lock = threading.Lock()
        self._shared: dict[tuple[bytes, str], _Shared] = {}
        self._kept: dict[_Shared, object] = {}
        """Those kept for a next request, the oldest first, with the response that asked for it."""
        self._opening = threading.Semaphore(OPENING_MAX)
        self._closed = False

    def open(self, content: bytes, path: str) -> SingleFile:
        """Raises what :meth:`Peer.open` raises."""
        with self._lock:
            if self._closed:
                raise LocalError("the agent is stopping")
            shared = self._shared.setdefault((content, path), _Shared((content, path)))
            shared.users += 1
        try:
            with shared.lock:
                if shared.failure is None and shared.buffered is None:
                    self._begin(shared)
                if shared.failure is not None:
                    raise shared.failure
                return SingleFile(self, shared)
        except BaseException:
            self.forget(shared)
            self.release(shared, keep=False)
            raise

    def _begin(self, shared: _Shared) -> None:
        content, path = shared.key
        try:
            with self._opening:
                opened = self._peer.open(content.hex(), path, on_demand=True)
        except P2PError as error:
            shared.failure = error  # for all that have waited
        else:
            assert isinstance(opened, io.BufferedReader)
            shared.buffered = opened

    def forget(self, shared: _Shared) -> None:
        """Its download has failed: the next request begins another."""
        with self._lock:
            if self._shared.get(shared.key) is shared:
                del self._shared[shared.key]

    def release(self, shared: _Shared, *, keep: bool) -> None:
        """A response has ended. ``keep``: another request is likely."""
        token, oldest = object(), shared
        with self._lock:
            shared.users -= 1
            if keep:
                self._kept.pop(shared, None)
                self._kept[shared] = token
                if len(self._kept) > UNUSED_MAX:
                    del self._kept[oldest := next(iter(self._kept))]
        if keep:
            self._grace.end(partial(self._expire, shared, token), later=True)
        self._close_unused(oldest)

    def _expire(self, shared: _Shared, token: object) -> None:
        with self._lock:
            if self._kept.get(shared) is token:
                del self._kept[shared]
        self._close_unused(shared)

    def _close_unused(self, shared: _Shared) -> None:
        with self._lock:
            if shared.users or shared in self._kept:
                return
            if self._shared.get(shared.key) is shared:
                del self._shared[shared.key]
        shared.close()

    def close(self) -> None:
        with self._lock:
            self._closed = True
            remaining = list(self._shared.values())
        for shared in remaining:
            shared.close()


class SingleFile(OpenedFile):
    """One response's use of a shared download."""

    def __init__(self, files: SingleFiles, shared: _Shared) -> None:
        self._files, self._shared = files, shared
        self.size = shared.reader.size
        self._pieces = PieceReader(self.size, shared.reader.file.piece_bytes)
        self._ahead = ReadAhead()
        self._lock = threading.Lock()
        """Held while the file is read or closed."""
        self._left = self._closed = self._was_read = False

    def read(self, position: int, count: int) -> memoryview:
        with self._lock:
            try:
                data = self._read(position, count)
            except P2PError:
                if not self._left:
                    self._files.forget(self._shared)
                raise
            self._was_read = True
            return data

    def _read(self, position: int, count: int) -> memoryview:
        wanted, repaired = self._ahead.wanted(position, count), False
        while not self._left:
            file = self._shared.reader.file
            try:
                file.wait_for(position, wanted, lambda: self._left)
                return self._pieces.read(file, position, count)
            except PartialChanged as error:
                if repaired:
                    raise
                repaired = True
                self._shared.repair(file, error)
            except P2PError:
                with self._shared.lock:  # a repair by another reader ends the download too
                    if self._shared.reader.file is file:
                        raise
        raise LocalError("the file is closed")

    def leave(self, complete: bool) -> None:
        self._left = True

    def close(self) -> None:
        """Idempotent. The download is kept even after an aborted response: nothing is fetched
        meanwhile, and a player that seeks comes back."""
        self._left = True
        with self._lock:
            was_closed, self._closed = self._closed, True
            self._pieces.close()
        if not was_closed:
            self._files.release(self._shared, keep=self._was_read)

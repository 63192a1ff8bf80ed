"""Requests one of the equal pieces of a content, and copies it to the places of the others."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING

from peer.files.partials.equal_pieces import EqualPieces
from tracker_raft.errors import P2PError

if TYPE_CHECKING:
    from peer.content.ranges import Ranges
    from peer.files.partials.piece_files import PieceFiles
    from peer.tasks import Scope
    from peer.transfer.download.downloader import Download


class Copies:
    """Copies each downloaded piece to the places of the pieces that equal it, in a thread of
    ``scope``. The lock of the download guards its state."""

    def __init__(self, download: Download, store: PieceFiles, scope: Scope) -> None:
        self._download, self._store, self._scope = download, store, scope
        self._equal = EqualPieces(store.manifest, store.arriving.files, store.verified)
        self._due = deque[tuple[int, list[int]]]()
        self.bytes = 0
        """The number of bytes copied so far."""

    @property
    def works(self) -> bool:
        return bool(self._due)

    def start(self, here: Ranges) -> bool:
        """Hold back the requests for duplicate pieces, and start copying. Return False if no
        missing piece has a duplicate. Call it under the download's lock, before the first
        request."""
        if not self._equal.copies:
            return False
        self._loop = self._scope.every("peer-copies", self._step, first_s=None)
        for first, end in self._equal.copies:
            self._download.swarm.withhold(first, end)
        for first, end in here:
            self.arrived(first, end)
        return True

    def arrived(self, first: int, end: int) -> None:
        """Queue the copying of newly arrived pieces to their duplicates. The caller holds the
        download's lock."""
        if due := self._equal.take(first, end):
            self._due.extend(due)
            self._loop.wake()

    def request(self, first: int, end: int) -> bool:
        """Request these pieces from peers instead of waiting to copy them, unless an equal one is
        here. Return whether any was held back."""
        with self._download.changed:
            held_back = [*self._equal.give_up(first, end)]
            for start, stop in held_back:
                self._download.learned(start, stop - start)
        return bool(held_back)

    def _step(self, now_s: float) -> float | None:
        if not self._due:
            return None
        try:
            self._copy(*self._due[0])
        except P2PError as error:
            self._download.fail(error)
        finally:
            self._due.popleft()
        return 0.0

    def _copy(self, piece: int, targets: list[int]) -> None:
        download = self._download
        for span in self._store.copy(piece, targets):
            with download.changed:
                self.bytes += span.length
                download.swarm.verified(span.piece, 1)
                if download.swarm.done:
                    download.wake()
            download.gained(span.piece, 1)
            if download.stopped:
                return
        for target in targets:
            if not self._store.has(target):  # the piece has changed on disk
                download.learned(target, 1)

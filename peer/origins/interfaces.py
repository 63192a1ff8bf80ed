"""The interface through which the readers of an origin use their download."""

from __future__ import annotations

from typing import Protocol

from peer.content.pieces import Span
from peer.content.ranges import Ranges
from peer.files.partials.piece_files import PieceFiles
from peer.support.throttle import Throttle
from tracker_raft.errors import P2PError


class PieceTaker(Protocol):
    """A download that accepts pieces read at an origin.
    :class:`~peer.transfer.download.downloader.Download` implements it."""

    down: Throttle

    @property
    def store(self) -> PieceFiles | None: ...
    def bring(self, span: Span, data: memoryview, digest: bytes) -> None: ...
    def learned(self, first: int, count: int) -> None: ...
    def unavailable(self) -> Ranges: ...
    def waited_s(self) -> float | None: ...
    def describe(self, encoded: bytearray) -> None: ...
    def fail(self, error: P2PError) -> None: ...

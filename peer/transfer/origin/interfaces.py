"""What reading an origin needs of the trackers and of the download."""

from __future__ import annotations

from typing import Protocol, runtime_checkable

from peer.content.pieces import Span
from peer.content.ranges import Ranges
from peer.files.store import Store
from tracker_raft.client import OriginUpdate, PartClaim
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import Level


@runtime_checkable
class OriginTrackers(Protocol):
    """Who reads what. :class:`~tracker_raft.client.TrackerClient` implements it."""

    def origin(self, name: str, after: int = 0, *, level: Level | None = None) -> OriginUpdate: ...
    def claim_part(
        self, name: str, peer: str, *, draft: bytes = b"", lost: int = 0
    ) -> PartClaim | None: ...
    def describe_origin(
        self,
        name: str,
        peer: str,
        fence: int,
        *,
        draft: bytes,
        manifest_bytes: int,
        size: int,
        pieces: int,
        part_pieces: int,
        in_order: bool = False,
    ) -> None: ...
    def report_part(
        self, name: str, peer: str, claim: PartClaim, hashes: bytes = b""
    ) -> PartClaim: ...
    def release_part(
        self, name: str, peer: str, claim: PartClaim, *, reason: str = "", changed: bool = False
    ) -> None: ...


class PieceTaker(Protocol):
    """The download. :class:`~peer.transfer.download.downloader.Download` implements it."""

    @property
    def store(self) -> Store | None: ...
    def bring(self, span: Span, data: memoryview) -> None: ...
    def learned(self, first: int, count: int) -> None: ...
    def unavailable(self) -> Ranges: ...
    def describe(self, encoded: bytearray) -> None: ...
    def fail(self, error: P2PError) -> None: ...

"""Keeps the manifests and pieces that a peer has got by hashing origins, for its downloads."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from peer.tasks.scope import Scope
from peer.trackers import Trackers
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord

if TYPE_CHECKING:
    from peer.origins.spool import Spool

IDLE_S: Final = 300.0
"""Pieces that were set aside are dropped after this time without use."""


class KnownOrigins:
    """What one peer has lately learned by hashing origins. ``allowed`` is its setting
    ``origins``."""

    def __init__(self, trackers: Trackers, allowed: Sequence[str], scope: Scope) -> None:
        self.trackers, self.allowed, self._scope = trackers, allowed, scope
        self.spools: dict[bytes, Spool] = {}
        self.changed: deque[bytes] = deque(maxlen=256)
        """The pairs of a draft id and a content id that have proved to differ."""
        self._expiry: object = None
        self._hashed: deque[tuple[FileRecord, bytes]] = deque(maxlen=8)

    def add(self, record: FileRecord, encoded: bytes, spool: Spool) -> None:
        self._hashed.appendleft((record, encoded))
        self.spools[record.content] = spool
        for content in self.spools.keys() - {one.content for one in self.records()}:
            self.spools.pop(content, None)
        with suppress(P2PError):  # the peer is closing
            self._expiry = self._expiry or self._scope.every("origin-spools", self._expire)

    def _expire(self, _now_s: float) -> float:
        for content, spool in self.spools.copy().items():
            if spool.idle_s > IDLE_S:
                self.spools.pop(content, None)
        return IDLE_S / 5

    def records(self) -> list[FileRecord]:
        return [record for record, _ in self._hashed.copy()]

    def manifest_of(self, content: bytes) -> bytes:
        return next((data for one, data in self._hashed.copy() if one.content == content), b"")

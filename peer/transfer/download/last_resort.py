"""Turns to the origin of a version when its download finds no peer with the missing pieces."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from peer.tasks.scope import Scope
from peer.trackers import Trackers
from peer.transfer.download.downloader import Download, NoSource
from peer.transfer.download.interfaces import FindPeers
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import FileRecord, PeerRecord

if TYPE_CHECKING:
    from peer.transfer.origin.spool import Spool

IDLE_S: Final = 300.0
"""Pieces that were set aside are dropped after this time without use."""
QUIET_S: Final = 1.0
"""The origin is first read after this time without a byte from a peer."""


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


class LastResort:
    """Watches one download, which must ask :meth:`find_peers`. Without a ``record``, it looks one
    up when it is needed. ``place`` is a directory for bytes that cannot be verified yet."""

    def __init__(
        self, known: KnownOrigins, record: FileRecord | None, find: FindPeers, place: Path | None
    ) -> None:
        self.known, self._record, self._find, self._place = known, record, find, place
        self.works = self._has_read = self._is_spent = False
        self.trouble = ""
        self._has_seeder = True

    def find_peers(self) -> Iterable[PeerRecord]:
        found = [*self._find()]
        self._has_seeder = any(one.complete for one in found)
        return found

    def is_needed(self, download: Download) -> bool:
        if self._has_seeder and download.expects_data:
            return False
        return download.store is None or bool(download.unavailable())

    def look(self, download: Download, scope: Scope, silent_s: float) -> None:
        """Begin to read the origin if that is due."""
        is_ready = self._has_read or download.content in self.known.spools
        is_due = (is_ready or silent_s >= QUIET_S) and not (self.works or self._is_spent)
        if is_due and self.is_needed(download):
            with suppress(P2PError):  # the download is ending
                if self._record is None:
                    self._is_spent = True
                    scope.spawn("origin-lookup", lambda: self._look_up(download.content))
                else:
                    self.works = True
                    scope.spawn("origin-again", lambda: self._read(download), abandon=True)

    def _look_up(self, content: bytes) -> None:
        with suppress(P2PError):
            self._record = self.known.trackers.lookup(content)
            self._is_spent = not self._record.origin

    def _read(self, download: Download) -> None:
        from peer.transfer.origin.files import OriginChanged
        from peer.transfer.origin.rereading import Rereading  # it loads HTTP libraries

        assert self._record is not None
        self._is_spent = True
        try:
            Rereading(self, download, self._record, self._place).run()
            self._has_read, self._is_spent = True, False
        except (P2PError, OSError) as error:
            self.trouble = f"its origin: {error}"
            is_gone = isinstance(error, OriginChanged) or getattr(error, "status", 0) in (404, 410)
            if is_gone and not self._has_seeder:
                download.fail(NoSource(f"no host has all of {self._record.versioned}, and {error}"))
        finally:
            self.works = False

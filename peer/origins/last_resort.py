"""Turns to the origin of a version when its download finds no peer with the missing pieces."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.origins.known import KnownOrigins
from peer.tasks.scope import Scope
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import NoSource
from peer.transfer.download.interfaces import FindPeers, SomePeers
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.support.system.late_imports import LATE_IMPORT

QUIET_S: Final = 1.0
"""The origin is first read after this time without a byte from a peer. It includes the time for
which other downloads have waited for the same peers."""


class LastResort:
    """The :class:`~peer.transfer.download.downloader.FallbackSource` of one download, which must
    ask :meth:`find_peers`. Without a ``record``, it looks one up when it is needed. ``place`` is a
    directory for bytes that cannot be verified yet."""

    def __init__(
        self, known: KnownOrigins, record: FileRecord | None, find: FindPeers, place: Path | None
    ) -> None:
        self.known, self._record, self._find, self._place = known, record, find, place
        self.works = self._has_read = self._is_spent = False
        self.trouble = ""
        self._has_seeder = True

    def find_peers(self) -> Iterable[PeerRecord]:
        asked = self._find()
        found = asked if isinstance(asked, SomePeers) else [*asked]
        self._has_seeder = any(one.complete for one in found)
        return found

    def is_needed(self, download: Download) -> bool:
        if self._has_seeder and download.expects_data:
            return False
        return download.store is None or bool(download.unavailable())

    def look(self, download: Download, scope: Scope, silent_s: float) -> None:
        """Begin to read the origin if that is due."""
        is_ready = self._has_read or download.content in self.known.spools
        if self.works or self._is_spent:
            return
        is_due = is_ready or max(silent_s, download.waited_s() or 0.0) >= QUIET_S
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
        with LATE_IMPORT:
            from peer.origins.files import OriginChanged
            from peer.origins.rereading import Rereading  # it loads HTTP libraries
        assert self._record is not None
        self._is_spent = True
        try:
            Rereading(self.known, download, self._record, self._place, self.is_needed).run()
            self._has_read, self._is_spent = True, False
        except (P2PError, OSError) as error:
            self.trouble = f"its origin: {error}"
            is_gone = isinstance(error, OriginChanged) or getattr(error, "status", 0) in (404, 410)
            if is_gone and not self._has_seeder:
                download.fail(NoSource(f"no host has all of {self._record.versioned}, and {error}"))
        finally:
            self.works = False

"""Looks up the version that a name has when its watched share starts."""

from __future__ import annotations

from peer.content.manifest import Manifest
from peer.files.source.listing import Listing
from peer.sharing.version_publisher import (
    NotWatchable,
)
from peer.sharing.watched_share import WatchedShare
from peer.transfer.announce.sources import Lister, newest_of, served_manifest, why_not_empty
from tracker_raft.protocol.records import FileRecord


class Predecessor:
    """The version that the first one of ``share`` would replace. ``owner`` finds its manifest."""

    def __init__(self, owner: Lister, share: WatchedShare, tag: str | None) -> None:
        self._owner, self._share, self._tag = owner, share, tag
        self.known: tuple[FileRecord | None, Manifest | None] | None = None
        """The record and the manifest, once :meth:`manifest` has asked for them."""

    def record(self) -> FileRecord | None:
        """Ask the trackers for the newest version."""
        return newest_of(self._owner.client, self._share.name)

    def manifest(self) -> Manifest | None:
        """Return the manifest of the version that the name has at the start."""
        if self.known is None:
            record = self.record()
            self.known = record, None if record is None else self._manifest_of(record.content)
        return self.known[1]

    def require_not_emptied(self, listing: Listing) -> None:
        """Refuse to start on a directory without files if the name has some. A service may start
        before its disk is mounted."""
        client, name = self._owner.client, self._share.name
        if not self._share.may_empty and (
            why := why_not_empty(client, self._manifest_of, name, self._tag, listing)
        ):
            raise NotWatchable(why)

    def _manifest_of(self, content: bytes) -> Manifest | None:
        """Return the manifest of a version of the name, from a record or from other peers."""
        return self._share.recorder.manifest(content) or served_manifest(self._owner, content)

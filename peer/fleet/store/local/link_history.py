"""The last versions of each link: ``links/`` in the store, a directory for each link.

::

    KEY/versions    their records, the newest first
    KEY/ID.N        a spare link to one of them (:mod:`links`), so that the way back needs no room
    KEY/limited     exists while the placement has a limit: jobs then get what the link gives

Rules
-----
* Only the link says which version is in force. The records are durable before it moves.
* Release 0.4.0 ignores the directory, so it may move a link to a version that has no record here.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final

from peer.fleet.store.disk import Disk
from peer.fleet.store.local.bindings import Binding, Bindings, decode, encode
from peer.fleet.store.local.directory import top_of
from peer.fleet.store.local.links import Links, link_of
from tracker_raft.protocol.records import FileRecord

LINKS: Final = "links"
KEPT_MAX: Final = 4
"""The most versions that the history of one link keeps. A host may pass through a few before it
returns to its good one."""
_VERSIONS, _LIMITED = "versions", "limited"


def key_of(link: str) -> str:
    return hashlib.sha256(link.encode()).hexdigest()


def with_versions(known: Sequence[Binding], new: Sequence[Binding]) -> list[Binding]:
    """Return the ``new`` versions and then the ``known`` ones, each content once, up to
    :data:`KEPT_MAX`."""
    by_content: dict[bytes, Binding] = {}
    for one in (*new, *known):
        by_content.setdefault(one.record.content, one._replace(verified_s=0.0))
    return [*by_content.values()][:KEPT_MAX]


class LinkHistory:
    """The last versions that each link of ``store`` has led to. Any process may read them, and one
    thread of the agent at a time writes. The methods raise :class:`OSError`."""

    def __init__(self, store: Path, disk: Disk) -> None:
        self._store, self._directory, self._disk = store, store / LINKS, disk

    def keys(self) -> set[str]:
        """Return the keys (:func:`key_of`) of the links that have a history."""
        exists = self._disk.exists(self._directory)
        return set(self._disk.names(self._directory)) if exists else set()

    def place(self, link: str) -> Path:
        """The directory of a link, which has its spare links."""
        return self._directory / key_of(link)

    def versions(self, link: str) -> list[Binding]:
        return decode(self._disk.read(self.place(link) / _VERSIONS) or b"")

    def is_limited(self, link: str) -> bool:
        return self._disk.exists(self.place(link) / _LIMITED)

    def linked(self, reference: str, cluster: Collection[str]) -> FileRecord | None:
        """Return the version that the link of ``reference`` leads to if its hosts take turns to
        switch, and otherwise None. Also raises :class:`BadRequest` and :class:`LocalError`."""
        link = link_of(reference)
        if not self.is_limited(link):
            return None
        if (content := Links(top_of(self._store, self._disk), self._disk).get(link)) is None:
            return None
        for one in self.versions(link):
            if one.record.content == content and one.answers(reference, cluster):
                return one.record
        return Bindings(self._store, self._disk).version_of(reference, content, cluster)

    def add(self, link: str, new: Sequence[Binding]) -> list[Binding]:
        """Record versions, durably. Returns all that the link has now."""
        known = self.versions(link)
        kept = with_versions(known, new)
        self._disk.make_directories(self.place(link), sync=True)
        if kept != known:
            self._disk.replace(self.place(link) / _VERSIONS, encode(kept), sync=True, mode=0o600)
        return kept

    def sync(self, link: str) -> None:
        """Sync the directories of a link's history, because an earlier call may have ended before
        it did."""
        for directory in (self.place(link), self._directory, self._store):
            self._disk.sync(directory)

    def set_limited(self, link: str, is_limited: bool) -> None:
        """Record whether the placement of ``link`` limits how many hosts switch at once. The link
        must have a history. :meth:`sync` makes the change durable."""
        if not is_limited:
            self._disk.unlink(self.place(link) / _LIMITED, missing_ok=True)
        elif not self.is_limited(link):
            self._disk.create(self.place(link) / _LIMITED, mode=0o600)

    def remove(self, key: str) -> None:
        """Delete the history and the spare links under ``key``. This needs no room on the disk."""
        if self._disk.exists(self._directory / key):
            self._disk.remove(self._directory / key)
            self._disk.sync(self._directory)

"""Opens a file for a response, wherever it is."""

from __future__ import annotations

import threading
from typing import Final

from peer.agent.bound import BoundNames
from peer.agent.fetches import Fetches
from peer.content.manifest import Kind, Manifest
from peer.gateways.http.bound_file import BoundFile, described
from peer.gateways.http.files import ContentFile, StoredFiles
from peer.gateways.http.responses import OpenedFile, linger_s
from peer.gateways.http.single_files import SingleFiles
from peer.node import Peer
from peer.store import ContentStore
from peer.tasks import Scope

LISTED_MAX: Final = 8
"""Manifests of absent contents that are remembered."""
LISTING_LOCKS: Final = 256


class Files:
    """Any thread, until ``scope`` closes."""

    def __init__(
        self, peer: Peer, store: ContentStore, fetches: Fetches, bound: BoundNames, scope: Scope
    ) -> None:
        self._peer, self._store, self._fetches, self._bound = peer, store, fetches, bound
        self.stored = StoredFiles(store)
        self._cancel = scope.cancel
        self._single = SingleFiles(peer, scope)
        self._lock = threading.Lock()
        self._listed: dict[bytes, Manifest] = {}
        self._listing = [threading.Lock() for _ in range(LISTING_LOCKS)]
        """By the first byte of the content id: simultaneous requests fetch a manifest once."""

    def is_here(self, content: bytes) -> bool:
        """Whether it is in the store, or on its way there."""
        return self._fetches.is_running(content) or self.stored.has(content)

    def has_all_files(self, manifest: Manifest) -> bool:
        """Whether other contents of the store have them."""
        find = self._store.pieces.find_file
        return all(find(entry, manifest.piece_bytes) for entry in manifest.files)

    def open(self, content: bytes, path: str) -> OpenedFile:
        """A single file is fetched into the store. A file of a directory that is not here is
        fetched alone. Raises :class:`~tracker_raft.errors.NotFound`, and what a fetch raises."""
        if not path or self.is_here(content):
            return ContentFile(self.stored, self._fetches, content, path, self._cancel)
        return self._single.open(content, path)

    def is_listed(self, content: bytes) -> bool:
        """Whether its manifest was fetched lately."""
        return content in self._listed

    def manifest(self, content: bytes) -> Manifest:
        """Raises what :meth:`Peer.list_files` raises."""
        if (stored := self._store.find(content)) is not None:
            return stored.manifest
        with self._listing[content[0]]:
            manifest = self._listed.get(content) or self._peer.list_files(content.hex())
            with self._lock:
                self._listed[content] = manifest
                while len(self._listed) > LISTED_MAX:
                    del self._listed[next(iter(self._listed))]
        return manifest

    def open_bound(self, name: str, path: str) -> BoundFile | None:
        """A file of a name that is bound to an origin; all of that is read into the store. None:
        the name is published by now, or not bound. Raises what reading an origin raises."""
        read = self._bound.join(name)

        def leave(complete: bool) -> None:
            self._bound.leave(read, linger_s=linger_s(complete))

        file = None
        try:
            if (download := described(read, self._cancel)) is not None:
                file = BoundFile(read, download, path, self.open, leave, self._cancel)
        finally:
            if file is None:
                leave(complete=False)
        return file

    def bound_directory(self, name: str) -> Manifest | None:
        """The draft of a bound name, if that is a directory. The read goes on for a while."""
        read = self._bound.join(name)
        try:
            download = described(read, self._cancel)
        finally:
            self._bound.leave(read, linger_s=linger_s(is_likely=True))
        draft = download.store.manifest if download and download.store else None
        return draft if draft is not None and draft.kind is Kind.TREE else None

"""Moves the pieces of an agent with its peer."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from peer.agent.fetches import ContentFetch
from peer.agent.plan import is_staged
from peer.agent.previous import previous_version
from peer.content.manifest import Manifest
from peer.files.scan import Scanned
from peer.node import Peer
from peer.progress import Fetched
from peer.store import ContentStore
from peer.store.under_way import watched
from tracker_raft.protocol.commands import FileRecord


class PeerTransfers:
    """The :class:`~peer.agent.interfaces.Transfers` of a real agent."""

    def __init__(self, peer: Peer, store: ContentStore) -> None:
        self._peer, self._store = peer, store

    def fetch(
        self, fetch: ContentFetch, into: Path, on_manifest: Callable[[Manifest], object]
    ) -> Fetched:
        return self._peer.fetch(
            fetch.content.hex(),
            into,
            seed=True,
            progress=fetch.report,
            cancel=fetch.cancel,
            on_start=fetch.began,
            on_manifest=on_manifest,
            local=self._store.pieces,
            previous=previous_version(self._store, fetch.name),
        )

    def serve(self, scanned: Scanned, on_withdrawn: Callable[[str], object]) -> None:
        self._peer.serve(scanned, on_withdrawn)

    def withdraw(self, content: bytes) -> None:
        self._peer.withdraw(content)

    def unlisted(self) -> Collection[bytes]:
        return self._peer.unlisted()

    @watched  # it writes to the state directory
    def verify(self, record: FileRecord, reference: str, *, earlier: bool = False) -> None:
        if earlier:
            self._peer.verify_earlier(record, reference)
        elif is_staged(record) and reference == record.versioned:
            self._peer.verify_staged(record)
        else:
            self._peer.verify(record, reference)

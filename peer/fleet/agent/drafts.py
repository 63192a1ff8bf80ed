"""Moves files that were read from an origin into a store. Until their content id is known, they lie
under a provisional id, that of their *draft*."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from peer.content.manifest import Manifest, content_id
from peer.files.destination import explained, part_path
from peer.files.source.scan import Scanned
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import P2PError
from tracker_raft.support.bounded import drop_oldest

UNFINISHED_MAX: Final = 256


def adopt_draft(
    store: ContentStore, draft: bytes, place: Path, manifest: Manifest, name: str
) -> Scanned:
    """Store the checked files at ``place`` as the content of ``manifest``, in the room of
    ``draft``. They are not hashed again. Raises :class:`~tracker_raft.errors.LocalError`."""
    content = content_id(manifest.encode())
    try:
        if store.room_for(content, manifest, replaces=draft):  # else another name has it
            target = store.incoming(content)
            with explained(f"store {name}"):
                try:
                    store.disk.link(place, target)  # peers go on reading the other link
                except OSError:  # a directory, or a file system without hard links
                    store.disk.rename(place, target)
        return store.adopt(content, name)
    except P2PError:
        store.give_up(content)
        raise


def drop_draft(store: ContentStore, draft: bytes) -> None:
    """Release the room that is reserved for ``draft``, and remove its data unless that is in
    use."""
    store.give_up(draft)
    with suppress(P2PError):
        store.remove(draft)


class _Unfinished(NamedTuple):
    draft: bytes
    shape: int


class UnfinishedReads:
    """Passes what a read of an origin has brought on to the fetch of the published version.

    Faster hosts publish a name while this one still reads it. Its assignment then changes to the
    version, which has another content id, and so another partial. Any thread may use this.
    """

    def __init__(self, store: ContentStore) -> None:
        self._store, self._lock = store, threading.Lock()
        self._running = Counter[str]()
        self._unfinished: dict[str, _Unfinished] = {}

    @contextmanager
    def reading(self, name: str) -> Iterator[None]:
        """Mark ``name`` as being read during the block."""
        with self._lock:
            self._running[name] += 1
        try:
            yield
        finally:
            with self._lock:
                self._running -= Counter([name])

    def is_running(self, name: str) -> bool:
        return name in self._running

    def began(self, name: str, draft: bytes, manifest: Manifest) -> None:
        """Record that pieces of ``name`` arrive in the partial of ``draft``."""
        with self._lock:
            self._unfinished[name] = _Unfinished(draft, _shape(manifest))
            drop_oldest(self._unfinished, UNFINISHED_MAX)

    def finished(self, name: str) -> None:
        with self._lock:
            self._unfinished.pop(name, None)

    def pass_on(self, name: str, manifest: Manifest, content: bytes, into: Path) -> None:
        """Make the partial of an ended read of ``name`` that of the fetch to ``into``, if it has
        files of the same sizes. That fetch hashes it, as it does with every partial."""
        with self._lock:  # no read begins meanwhile
            found = self._unfinished.get(name)
            if found is None or found.shape != _shape(manifest):
                return
            if any(self._unfinished.get(other) == found for other in self._running):
                return  # names with the same URL share a draft
            del self._unfinished[name]
            store, own = self._store, part_path(into, content)
            with suppress(OSError, P2PError):  # the fetch then begins without it
                if not store.disk.exists(own):
                    store.disk.rename(part_path(store.incoming(found.draft), found.draft), own)
            drop_draft(store, found.draft)


def _shape(manifest: Manifest) -> int:
    return hash((manifest.kind, *((entry.path, entry.size) for entry in manifest.files)))

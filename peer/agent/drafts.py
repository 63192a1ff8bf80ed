"""Moves files that were read from an origin into a store. Until their content id is known, they lie
under a provisional id, that of their *draft*."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from peer.content.manifest import Manifest, content_id
from peer.files.destination import explained
from peer.files.scan import Scanned
from peer.store import ContentStore
from tracker_raft.errors import P2PError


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

"""Puts a file that an agent has read on demand into its store, so that it crosses the network
once."""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from peer.content.manifest import Kind, Manifest, content_id
from peer.reading.checked_file import PublishedFile
from peer.reading.file import VerifiedFile
from tracker_raft.errors import P2PError

if TYPE_CHECKING:
    from peer.fleet.store.store import ContentStore

BYTES_MIN: Final = 1 << 20
"""Smaller files stay only with their download, because each stored content has a fixed cost."""

_log = logging.getLogger(__name__)


def keep_file(store: ContentStore, file: PublishedFile, opened: VerifiedFile) -> None:
    """Store ``opened`` as a content of its own, which is evicted like any other."""
    manifest = Manifest(Kind.FILE, file.piece_bytes, (replace(file.entry, path=""),))
    content = content_id(manifest.encode())
    try:
        if store.room_for(content, manifest):
            with store.incoming(content).with_suffix(".part").open("wb") as written:
                while part := opened.read(written.tell(), file.piece_bytes):
                    written.write(part)
            store.disk.chmod(written.name, 0o755 if file.entry.executable else 0o644)
            store.disk.rename(written.name, store.incoming(content))
        store.adopt(content, "")
    except (P2PError, OSError) as error:
        _log.info("%r was read, but is not stored: %s", file.entry.path, error)
        store.give_up(content)

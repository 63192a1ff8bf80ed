"""Puts contents into the store of a host without a network, and looks at what it has on disk."""

from __future__ import annotations

import os
import random
from pathlib import Path

from store_driver import PIECE, fill, store_for

from peer.content.manifest import content_id
from peer.files.source.scan import Scanned, scan
from peer.fleet.store.store import ContentStore


def put(store: ContentStore, scanned: Scanned, name: str = "") -> bytes:
    """Fetch a content into the store, as an agent does."""
    content = content_id(scanned.manifest.encode())
    if store.room_for(content, scanned.manifest):
        arriving = store_for(scanned, store.incoming(content), local=store.pieces)
        fill(arriving, scanned)
        arriving.finish()
        arriving.close()
    store.adopt(content, name)
    return content


def random_file(path: Path, size: int = PIECE) -> Scanned:
    """The name of the file is the seed of its bytes."""
    path.write_bytes(random.Random(path.name).randbytes(size))
    return scan(path, piece_bytes=PIECE)


def stored_files(store: ContentStore) -> list[Path]:
    return [path for path in (store.directory / "files").rglob("*") if path.is_file()]


def check_store(store: ContentStore) -> None:
    """Every listed content has all of its bytes, and no file belongs to nothing."""
    used = set[str]()
    for listed in store.contents():
        found = store.find(listed.content)
        assert found is not None
        assert store.verify(listed.content) == []
        used.update(source.path for source in found.sources)
    if not store.unfinished():
        assert used == {str(path) for path in stored_files(store)}


def rot(path: Path, at: int = PIECE + 7) -> None:
    """Change a byte as a disk does, which changes no time.

    For a moment the file has another time. An agent that looks then sets it aside at once, so only
    the descriptor is used from the write on.
    """
    before = path.stat()
    path.chmod(0o600)
    with path.open("r+b") as file:
        fd = file.fileno()
        os.fchmod(fd, before.st_mode)
        os.pwrite(fd, bytes([os.pread(fd, 1, at)[0] ^ 0xFF]), at)
        os.utime(fd, ns=(before.st_atime_ns, before.st_mtime_ns))

"""Files that an agent reads in its store, over and over."""

from __future__ import annotations

from pathlib import Path

from fleet.content_store_driver import put, random_file
from fleet.store_copies import copy_to
from machine_client import MachineClient

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.fleet.store.store import ContentStore
from peer.reading.reader import Reader


def test_a_file_that_somebody_wrote_to_is_not_read(tmp_path: Path) -> None:
    """Broken: one program changes its hard link, and all others get these bytes."""
    store = ContentStore(tmp_path / "store")
    content = put(store, random_file(tmp_path / "file"))
    link = tmp_path / "link"
    copy_to(store, content, link, link=True)
    with Peer(client=MachineClient(), agent=False) as peer:
        parts_of(peer).host.own = store
        reader = Reader(parts_of(peer).fetcher, parts_of(peer).local, parts_of(peer).scope)
        assert reader.stored(content, "") is not None
        link.chmod(0o600)
        link.write_bytes(b"mine")
        assert reader.stored(content, "") is None

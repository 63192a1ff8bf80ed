"""Files that an agent reads in its store, over and over."""

from __future__ import annotations

import os
from pathlib import Path

from content_store_driver import put, random_file

from peer.gateways.http.files import StoredFiles
from peer.store import ContentStore


def test_a_file_that_somebody_wrote_to_is_not_read(tmp_path: Path) -> None:
    """Broken: one program changes its hard link, and all others get these bytes."""
    store = ContentStore(tmp_path / "store")
    content = put(store, random_file(tmp_path / "file"))
    files, link = StoredFiles(store), tmp_path / "link"
    store.copy_to(content, link, link=True)
    opened = files.open(content, "")
    assert opened is not None
    os.close(opened[0])
    link.chmod(0o600)
    link.write_bytes(b"mine")
    assert files.open(content, "") is None

"""A large version takes unmodified files over without hashing them, with their date."""

import os
import shutil

import pytest

from peer.content.manifest import content_id
from peer.files.scan import scan
from peer.store import ContentStore, arrivals


@pytest.mark.parametrize(("limit", "is_hashed"), [(0, False), (10**6, True)])
def test_only_a_small_version_hashes_the_files_that_are_here(
    tmp_path, monkeypatch, limit, is_hashed
):
    monkeypatch.setattr(arrivals, "REHASHED_BYTES_MAX", limit)
    store, top, hashed, dates = ContentStore(tmp_path / "store"), tmp_path / "files", [], []
    top.mkdir()
    for name in "ab":
        (top / name).write_text(name)
        manifest = scan(top).manifest
        store.room_for(content := content_id(manifest.encode()), manifest, progress=hashed.append)
        shutil.copytree(top, store.incoming(content))
        store.adopt(content, "m")
        store.make_durable(content)
        dates.append(store.verified_s(content))
        os.utime(store.directory / "contents" / content.hex() / "verified", (1000, 1000))
    assert (bool(hashed), dates[1] > 1000) == (is_hashed, is_hashed)

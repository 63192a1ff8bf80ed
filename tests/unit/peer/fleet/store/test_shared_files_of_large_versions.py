"""A large version takes the files of its base over without hashing them, with their date."""

import os
import shutil

import pytest

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.store import arrivals
from peer.fleet.store.store import ContentStore


@pytest.mark.parametrize(
    ("limit", "runs", "is_hashed"),
    [(0, [range(1)], False), (10**6, [range(1)], True), (0, [], True), (0, [range(1, 9)], True)],
)
def test_only_the_inherited_files_of_a_large_version_are_not_hashed(
    tmp_path, monkeypatch, limit, runs, is_hashed
):
    monkeypatch.setattr(arrivals, "REHASHED_BYTES_MAX", limit)
    store, top, hashed, dates = ContentStore(tmp_path / "store"), tmp_path / "files", [], []
    top.mkdir()
    for name in "ab":
        (top / name).write_text(name)
        manifest = scan(top).manifest
        content = content_id(manifest.encode())
        store.room_for(content, manifest, progress=hashed.append, inherited=lambda: runs)
        shutil.copytree(top, store.incoming(content))
        store.adopt(content, "m")
        store.make_durable(content)
        dates.append(store.verified_s(content))
        os.utime(store.directory / "contents" / content.hex() / "verified", (1000, 1000))
    assert (bool(hashed), dates[1] > 1000) == (is_hashed, is_hashed)

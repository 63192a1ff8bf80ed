"""The shortcuts for trees of many small files change no result."""

from __future__ import annotations

from pathlib import Path

import pytest
from content_store_driver import check_store, put, rot, stored_files

from peer.content.manifest import content_id
from peer.files.scan import scan
from peer.store import ContentStore, inventory, layout
from peer.store.copying import copy_out
from tracker_raft.errors import Damaged


def tree(top, numbers):
    top.mkdir()
    for number in numbers:
        (top / str(number)).write_bytes(b"%05d" % number)
    (top / "empty").touch()
    return scan(top)


@pytest.fixture
def store(tmp_path, monkeypatch):
    monkeypatch.setattr(layout, "LISTED_MIN", 1)
    monkeypatch.setattr(layout, "LISTED_BYTES", 1 << 20)
    return ContentStore(tmp_path / "store")


def test_listing_finds_the_missing_files_and_hashes_the_others(store, tmp_path):
    put(store, tree(tmp_path / "old", range(40)))
    by_data = {path.read_bytes(): path for path in stored_files(store)}
    rot(by_data[b"00030"], 0)
    by_data[b"00031"].unlink()
    new = tree(tmp_path / "new", range(20, 70))
    content = content_id(new.manifest.encode())
    assert store.room_for(content, new.manifest) == (30 + 2) * 5
    store.give_up(content)
    assert store.contents() == []
    put(store, new)
    check_store(store)


def test_a_manifest_is_decoded_once_and_still_checked(store, tmp_path, monkeypatch):
    content = put(store, tree(tmp_path / "source", range(5)))
    monkeypatch.setattr(inventory, "decode", None)
    assert store.find(content) is not None
    (store.directory / "contents" / content.hex() / "manifest").write_bytes(b"damaged")
    assert store.find(content) is None


@pytest.mark.parametrize("data", [b"0000", b"00001", b"000000"])
def test_a_small_file_with_other_bytes_is_never_copied(store, tmp_path, data):
    with store.hold(put(store, tree(tmp_path / "source", [0]))) as stored:
        (path := Path(stored.sources[0].path)).chmod(0o600)
        path.write_bytes(data)
        with pytest.raises(Damaged):
            copy_out(stored, tmp_path / "copy")
    assert not (tmp_path / "copy").exists()

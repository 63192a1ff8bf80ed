"""If a test here fails, a fetch leaves space or an old tree behind, or misses a late change."""

from __future__ import annotations

import os
import random
import tempfile
from pathlib import Path

import pytest
from store_driver import PIECE, fill, listing, make_tree, store_for
from waiting import wait_until

from peer.files import final_name
from peer.files import store as store_module
from peer.files.partial import Partial, PartialChanged
from peer.files.scan import scan

NOBODY = 65534


@pytest.fixture
def home():
    """A directory of a user whom modes restrict."""
    with tempfile.TemporaryDirectory() as place:
        before = os.geteuid()
        if before == 0:
            os.chown(place, NOBODY, -1)
            os.seteuid(NOBODY)
        try:
            yield Path(place)
        finally:
            os.seteuid(before)


@pytest.mark.parametrize("mounted", [False, True])
@pytest.mark.parametrize("mode", [0o555, 0o500, 0o000])
def test_an_update_removes_a_read_only_tree(home, monkeypatch, mode, mounted):
    scanned, copy = make_tree(home / "source"), home / "copy"
    make_tree(copy)
    os.link(copy / "deep/er/large", home / "linked")
    (home / "linked").chmod(0o444)
    for directory in ("deep/er", "deep"):
        (copy / directory).chmod(mode)
    if mounted:
        monkeypatch.setattr(final_name, "is_filled", lambda path: path == copy)
    else:
        copy.chmod(0o555)
    store = store_for(scanned, copy, update=True)
    fill(store, scanned)
    store.finish()
    store.close()
    assert listing(copy) == listing(home / "source")
    assert sorted(one.name for one in home.iterdir()) == ["copy", "linked", "source"]
    assert (home / "linked").stat().st_mode & 0o777 == 0o444


def test_a_read_only_partial_is_resumed(home):
    scanned = make_tree(home / "source")
    store = store_for(scanned, home / "copy")
    fill(store, scanned)
    store.close()
    os.truncate(store.part / "deep/er/large", PIECE)
    (store.part / "deep/er/large").chmod(0o444)
    (store.part / "deep/er").chmod(0o555)
    store = store_for(scanned, home / "copy")
    fill(store, scanned)
    store.finish()
    store.close()
    assert scan(home / "copy", piece_bytes=PIECE).manifest == scanned.manifest


@pytest.mark.parametrize("punches_holes", [True, False])
def test_a_failed_fetch_keeps_only_the_space_of_its_pieces(tmp_path, monkeypatch, punches_holes):
    if not punches_holes:
        monkeypatch.setattr(store_module, "release", lambda *_: False)
    data = random.Random(1).randbytes(200 * PIECE + 1)
    (tmp_path / "source").write_bytes(data)
    scanned = scan(tmp_path / "source", piece_bytes=PIECE)
    store = store_for(scanned, tmp_path / "copy")
    store.put(list(scanned.manifest.pieces.spans(1, 1)), memoryview(data)[PIECE:])
    reserved = store.part.stat().st_blocks
    store.close()
    assert store.part.stat().st_blocks * 512 <= 4 * PIECE

    store = store_for(scanned, tmp_path / "copy")
    assert store.bytes_at_start == PIECE
    store.put(list(scanned.manifest.pieces.spans(0, 1)), memoryview(data))
    assert store.part.stat().st_blocks >= reserved * 0.9, "it is reserved again"
    fill(store, scanned)
    store.finish()
    store.close()
    assert (tmp_path / "copy").read_bytes() == data


def test_a_change_after_a_file_was_verified_is_found(tmp_path, monkeypatch):
    scanned = make_tree(tmp_path / "source")
    store = store_for(scanned, tmp_path / "copy")
    fill(store, scanned)
    check, file = Partial.check_complete, store.part / "run"

    def late(partial, since_ns):
        began_ns = partial.now_ns()
        wait_until(lambda: file.write_bytes(b"no") and file.stat().st_ctime_ns > began_ns, "a tick")
        return check(partial, since_ns)

    monkeypatch.setattr(Partial, "check_complete", late)
    with pytest.raises(PartialChanged):
        store.finish()
    store.close()
    assert not (tmp_path / "copy").exists()


def test_a_hole_that_was_written_to_is_found(tmp_path):
    (tmp_path / "source").write_bytes(b"x" * PIECE + bytes(3 * PIECE))
    scanned = scan(tmp_path / "source", piece_bytes=PIECE)
    store = store_for(scanned, tmp_path / "copy")
    fill(store, scanned)
    with store.part.open("r+b") as file:
        file.seek(2 * PIECE)
        file.write(b"x")
    with pytest.raises(PartialChanged):
        store.finish()
    store.close()

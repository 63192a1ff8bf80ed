"""If a test here fails, one wrong byte costs a whole file, or two damaged copies cost a version."""

import errno
import os
from pathlib import Path

import pytest
from fleet.content_store_driver import check_store, put, random_file, rot
from store_driver import PIECE, fill, store_for

from peer.files.source.scan import scan
from peer.fleet.store.room import Stays
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError


def source_of(tmp_path, *, tree):
    if not tree:
        return random_file(tmp_path / "a", 4 * PIECE)
    (tmp_path / "tree/in").mkdir(parents=True)
    for name in "ab":
        random_file(tmp_path / "tree/in" / name, 4 * PIECE)
    return scan(tmp_path / "tree", piece_bytes=PIECE)


def repair_of(store, content, scanned):
    assert store.room_for(content, scanned.manifest)
    return store_for(scanned, store.incoming(content), local=store.pieces)


@pytest.mark.parametrize("tree", [False, True])
@pytest.mark.parametrize("how", ["rot", "write", "truncate", "no room"])
def test_a_repair_needs_only_the_wrong_pieces(tmp_path, how, tree):
    scanned, store = source_of(tmp_path, tree=tree), ContentStore(tmp_path / "store")
    content = put(store, scanned)
    path = Path(store.find(content).sources[0].path)
    rot(path, 3 * PIECE + 1)
    if how == "write":
        path.touch()
    elif how == "truncate":
        path.chmod(0o600)
        os.truncate(path, 3 * PIECE + 5)
    assert len(store.verify(content)) == 1
    assert store.collect().staying == {content: Stays.DAMAGED}
    free = (lambda _: PIECE) if how == "no room" else None
    store = ContentStore(store.directory, free=free)
    assert store.snapshot().damaged == {content}
    repair = repair_of(store, content, scanned)
    assert list(repair.wanted.minus(repair.verified)) == [(3, 4)]
    fill(repair, scanned)
    repair.finish()
    repair.close()
    store.adopt(content)
    check_store(store)
    assert (store.snapshot().damaged, list((store.directory / "damaged").iterdir())) == (set(), [])


@pytest.mark.parametrize(("tree", "second"), [(False, 0), (True, 0), (True, 1)])
def test_two_damaged_copies_heal_each_other(tmp_path, tree, second):
    scanned, repairs = source_of(tmp_path, tree=tree), {}
    for name, file, at in (("one", 0, 1), ("two", second, 2 * PIECE)):
        store = ContentStore(tmp_path / name)
        content = put(store, scanned)
        rot(Path(store.find(content).sources[file].path), at)
        assert store.verify(content)
        assert store.pieces.damaged_manifest(content) == scanned.manifest.encode()
        repairs[store] = repair_of(store, content, scanned)
    one, two = repairs.values()
    for taker, giver in ((one, two), (two, one)):
        ((piece, _),) = taker.wanted.minus(taker.verified)
        assert piece in giver.served
        assert giver.has(piece)
        span, data = next(scanned.manifest.pieces.spans(piece, 1)), memoryview(bytearray(PIECE))
        giver.read(span, data)
        assert taker.put([span], data) == 1
    for store, repair in repairs.items():
        repair.finish()
        repair.close()
        store.adopt(content)
        check_store(store)


def test_a_removed_content_takes_its_damaged_files_along(tmp_path):
    store = ContentStore(tmp_path / "store")
    content = put(store, source_of(tmp_path, tree=False))
    rot(Path(store.find(content).sources[0].path))
    store.verify(content)
    assert store.gc(1) >= 4 * PIECE
    assert (store.unfinished(), list((store.directory / "damaged").iterdir())) == ([], [])


def test_a_repair_on_a_full_disk_keeps_its_good_pieces(tmp_path, monkeypatch):
    scanned = source_of(tmp_path, tree=False)
    content = put(ContentStore(tmp_path / "store"), scanned)
    store = ContentStore(tmp_path / "store", free=lambda _: PIECE)
    rot(Path(store.find(content).sources[0].path))
    store.verify(content)
    repair = repair_of(store, content, scanned)

    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch, pytest.raises(LocalError, match="No space"):
        patch.setattr("peer.files.partials.piece_files.write_all", full)
        fill(repair, scanned)
    repair.close()
    store.give_up(content)
    repair = repair_of(store, content, scanned)
    assert repair.verified.count == 3
    repair.close()
    store.give_up(content)


def test_gc_removes_what_has_lost_its_manifest(tmp_path):
    store = ContentStore(tmp_path / "store")
    waiting, lost = store.incoming(bytes(32)), store.incoming(b"x" * 32)
    lost.write_bytes(b"x" * PIECE)
    assert store.gc() >= PIECE
    assert (waiting.parent.exists(), lost.parent.exists()) == (True, False)

"""If a test here fails, a full or failing disk, or a power cut, costs what a store had."""

import errno
import itertools
from contextlib import suppress
from pathlib import Path

import pytest
from fleet.content_store_driver import check_store, put, random_file, rot
from fleet.faulty_disk import FaultyDisk, PowerCut
from fleet.store_copies import copy_to
from in_memory import tmp_path as tmp_path
from store_driver import PIECE, make_tree

from peer.fleet.store import integrity
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError

CUTS = ["none", "names", "empty"]


def opened(top):
    disk = FaultyDisk(top / "disk")
    return disk, ContentStore(top / "disk/store", disk=disk)


def data_of(store, content):
    return [Path(one.path).read_bytes() for one in store.find(content).sources]


@pytest.mark.parametrize("number", [errno.EROFS, errno.ENOSPC])
def test_reading_needs_no_write(tmp_path, number):
    """Also where the store would like to write: after a restart, a ``touch`` and a kill."""
    disk, store = opened(tmp_path)
    content = put(store, random_file(tmp_path / "file", 3 * PIECE), "m")
    Path(store.find(content).sources[0].path).touch()
    (store.directory / "format").unlink()
    (store.directory / "removed" / ("0" * 64)).mkdir()
    disk.boot_id = lambda: b"after a restart"
    disk.fail(number)
    store = ContentStore(store.directory, disk=disk)
    assert [one.names for one in store.contents()] == [("m",)]
    assert (store.synced(), store.used_bytes()) == ({content: False}, 3 * PIECE)
    assert store.room_bytes() > 0
    assert store.verify(content) == []
    copy_to(store, content, tmp_path / "copy")
    assert (tmp_path / "copy").read_bytes() == (tmp_path / "file").read_bytes()
    with pytest.raises(LocalError):
        store.pin(content)


@pytest.mark.parametrize("number", [errno.EROFS, errno.ENOSPC])
def test_damage_is_not_used_although_nothing_can_be_written(tmp_path, number):
    disk, store = opened(tmp_path)
    scanned = random_file(tmp_path / "file", 3 * PIECE)
    content = put(store, scanned)
    store.sync()
    rot(Path(store.find(content).sources[0].path))
    disk.fail(number)
    removed = []
    store.watch_removals(removed.append)
    assert store.verify(content) == [""]
    assert (store.find(content), store.make_durable(content)) == (None, False)
    assert store.verify(content) == [""]
    assert (store.find(content), removed) == (None, [content])
    assert (store.snapshot().damaged, store.contents()) == ({content}, [])
    disk.heal()
    put(store, scanned)
    assert (store.snapshot().damaged, len(store.contents())) == (set(), 1)
    check_store(store)


def test_a_file_that_cannot_be_opened_for_a_moment_is_not_damaged(tmp_path):
    disk, store = opened(tmp_path)
    content = put(store, random_file(tmp_path / "file"))
    disk.fail(errno.EIO, count=1, only=lambda call: call.op == "open" and "/files/" in call.path)
    with pytest.raises(LocalError, match="Input/output error"):
        store.verify(content)
    check_store(store)
    assert store.find(content) is not None


def test_a_full_disk_can_be_emptied_and_keeps_what_is_placed(tmp_path):
    disk, store = opened(tmp_path)
    placed, _ = (put(store, random_file(tmp_path / name)) for name in "ab")
    disk.fail(errno.ENOSPC)
    with pytest.raises(LocalError, match="No space"):
        store.place([placed])
    assert store.collect(1).freed_bytes >= PIECE
    assert [one.content for one in store.contents()] == [placed]
    disk.heal()
    store.place([placed])
    assert [one.placed for one in ContentStore(store.directory).contents()] == [True]


@pytest.mark.parametrize("files_max", [0, 64])
@pytest.mark.parametrize("keep", CUTS)
def test_what_is_durable_survives_a_power_cut(tmp_path, monkeypatch, keep, files_max):
    monkeypatch.setattr(integrity, "SYNCED_FILES_MAX", files_max)
    disk, store = opened(tmp_path)
    content = put(store, make_tree(tmp_path / "source"), "m")
    before = data_of(store, content)
    assert (store.make_durable(content), store.make_durable(bytes(32))) == (True, False)
    disk.power_cut(keep)
    store = ContentStore(store.directory, disk=disk)
    disk.calls.clear()
    assert store.make_durable(content)
    assert (data_of(store, content), store.contents()[0].names) == (before, ("m",))
    assert not [call for call in disk.calls if call.writes]


@pytest.mark.parametrize("keep", CUTS)
def test_pins_and_placements_survive_a_power_cut(tmp_path, keep):
    disk, store = opened(tmp_path)
    pinned, placed = (put(store, random_file(tmp_path / name)) for name in "ab")
    store.pin(placed)
    store.pin(pinned)
    store.unpin(placed)
    store.place([placed])
    disk.power_cut(keep)
    found = ContentStore(store.directory, disk=disk).contents()
    marks = {one.content: (one.pinned, one.placed) for one in found}
    assert marks == {pinned: (True, False), placed: (False, True)}


def test_a_failed_sync_is_not_believed_the_second_time(tmp_path):
    disk, store = opened(tmp_path)
    content = put(store, random_file(tmp_path / "file", 2 * PIECE))
    disk.fail(errno.EIO, count=1, only=lambda call: call.op == "sync")
    with pytest.raises(LocalError, match="Input/output"):
        store.make_durable(content)
    rot(Path(store.find(content).sources[0].path))  # the page that was never written
    assert not store.make_durable(content)


@pytest.mark.full
@pytest.mark.parametrize("fault", [errno.ENOSPC, errno.EROFS, errno.EIO, *CUTS])
def test_no_failed_write_loses_or_falsifies_anything(tmp_path, fault):
    """Each write of a fetch, a repair and a removal fails in turn."""
    sources = [random_file(tmp_path / name, 2 * PIECE) for name in ("kept", "rotten", "new")]
    for at in itertools.count():
        disk, store = opened(tmp_path / str(at))
        kept, rotten = (put(store, one, "m") for one in sources[:2])
        store.pin(kept)
        store.sync()
        disk.rot(store.find(rotten).sources[0].path)
        if fault in CUTS:
            planned = disk.cut_at(at)
        else:
            planned = disk.fail(fault, at=at, only=lambda call: call.writes)
        with suppress(LocalError, PowerCut):
            store.verify(rotten)
            put(store, sources[1], "other")
            store.pin(kept, "second")
            store.make_durable(new := put(store, sources[2]))
            store.remove(new)
        if planned.hit is None:
            break
        if fault in CUTS:
            disk.power_cut(fault)
            store = ContentStore(store.directory, disk=disk)
        disk.heal()
        one = store.snapshot().stored[kept]
        assert (one.pinned, one.names[0]) == (True, "m"), planned.hit
        assert data_of(store, kept) == [(tmp_path / "kept").read_bytes()], planned.hit
        if store.find(rotten) is not None:  # as before, or repaired; never zeros
            data = data_of(store, rotten)[0]
            assert data[1:] == (tmp_path / "rotten").read_bytes()[1:], planned.hit
            store.verify(rotten)
        for scanned in sources:
            assert store.make_durable(put(store, scanned)), planned.hit
        check_store(store)
    assert at > 5

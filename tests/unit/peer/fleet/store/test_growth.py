"""If a test here fails, a store gets slow as it fills. The tests count calls to the disk."""

import os

import pytest
from fleet.content_store_driver import put, random_file
from fleet.faulty_disk import FaultyDisk
from fleet.store_copies import copy_to

from peer.content.manifest import content_id
from peer.fleet.store.files import file_keys
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.store import ContentStore

SIZE = 100


def stocked(top, count, limit_bytes=None):
    """A store that has read its ``count`` contents, and their ids from the oldest on."""
    top.mkdir(exist_ok=True)
    (layout := StoreLayout(top / "store")).create()
    (layout.top / "lock").touch()
    contents = []
    for number in range(count):
        manifest = random_file(top / str(number), SIZE).manifest
        (entry := layout.stored(content_id(manifest.encode()))).path.mkdir()
        entry.manifest.write_bytes(manifest.encode())
        os.utime(entry.manifest, (number, number))
        (entry.path / "verified").write_bytes(b"synced\n")
        layout.add_file(str(top / str(number)), file_keys(manifest)[0], 0o444)
        contents.append(entry.content)
    disk = FaultyDisk(top / "store")
    store = ContentStore(top / "store", disk=disk, limit_bytes=limit_bytes)
    assert len(store.contents()) == count
    disk.calls.clear()
    return store, contents


def look(store):
    return store.snapshot(), store.contents(), store.used_bytes(), store.room_bytes()


@pytest.mark.full
@pytest.mark.parametrize("is_full", [False, True])
def test_one_fetch_costs_the_same_in_a_larger_store(tmp_path, is_full):
    calls = []
    for count in (5, 50):
        store, old = stocked(tmp_path / str(count), count, count * SIZE if is_full else None)
        content = put(store, random_file(tmp_path / "new", SIZE), "m")
        assert store.make_durable(content)
        copy_to(ContentStore(store.directory, disk=store.disk), content, tmp_path / f"copy{count}")
        look(store)
        calls.append(len(store.disk.calls))
        assert (store.find(old[0]) is None) == is_full
    assert calls[1] <= calls[0] + 5  # a directory of files may exist or not


@pytest.mark.full
def test_gc_grows_with_the_contents(tmp_path):
    calls = []
    for count in (5, 50):
        store, _ = stocked(tmp_path / str(count), count)
        store.gc(1)
        calls.append(len(store.disk.calls))
        assert store.contents() == []
    assert calls[1] <= 10 * calls[0]


def test_an_idle_look_is_cheap_and_sees_other_processes(tmp_path):
    store, (first, second, *_) = stocked(tmp_path, 20)
    revision = store.revision()
    assert [call.op for call in store.disk.calls] == ["stat"] * 4
    other = ContentStore(store.directory)
    copy_to(other, first, tmp_path / "copy")
    assert store.revision() == revision
    for change, content in ((other.pin, first), (other.unpin, first), (other.remove, second)):
        change(content)
        assert store.changed_since(revision) == {content}
        assert look(store)[2] == other.used_bytes()
        revision = store.revision()
    other.place([first])
    assert store.snapshot().stored[first].placed


def test_eviction_checks_what_left_no_stamp(tmp_path):
    """Uses by other processes, and pins as release 0.3.0 writes them."""
    store, (pinned, used, held, oldest, *rest) = stocked(tmp_path, 8, 8 * SIZE)
    (store.directory / "contents" / pinned.hex() / "pinned").touch()
    other = ContentStore(store.directory)
    copy_to(other, used, tmp_path / "copy")
    with other.hold(held, use=False):
        new = put(store, random_file(tmp_path / "new", SIZE))
    assert set(store.snapshot().stored) == {pinned, used, held, new, *rest}, oldest.hex()

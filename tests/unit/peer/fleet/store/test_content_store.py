"""If a test here fails, the store of a host loses contents, mixes them up, or exceeds its limit."""

from __future__ import annotations

import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from fleet.content_store_driver import check_store, put, random_file, rot, stored_files
from fleet.store_copies import copy_to
from store_driver import PIECE, fill, listing, make_tree, store_for

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.store.disk import Disk
from peer.fleet.store.layout import ContentDirectory
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError, NotFound


@pytest.fixture
def store(tmp_path: Path) -> ContentStore:
    return ContentStore(tmp_path / "store")


def test_a_stored_tree_can_be_served(store: ContentStore, tmp_path: Path) -> None:
    """Broken if other peers get wrong bytes from the store, or none."""
    scanned = make_tree(tmp_path / "source")
    content = put(store, scanned, "models/a")
    found = ContentStore(store.directory).find(content)
    assert found is not None
    assert found.manifest == scanned.manifest
    for ours, theirs in zip(found.sources, scanned.sources, strict=True):
        assert Path(ours.path).read_bytes() == Path(theirs.path).read_bytes()
        assert not Path(ours.path).stat().st_mode & 0o222, "nobody writes there"
    (listed,) = store.contents()
    assert (listed.content, listed.names) == (content, ("models/a",))
    assert listed.size == store.used_bytes() == scanned.manifest.size


def test_equal_files_are_there_once(store: ContentStore, tmp_path: Path) -> None:
    """Broken if a new version that shares files with the old one takes their space again."""
    one, two = tmp_path / "one", tmp_path / "two"
    for top, other in ((one, b"1"), (two, b"2")):
        top.mkdir()
        (top / "equal").write_bytes(b"x" * 3 * PIECE)
        (top / "other").write_bytes(other)
    (two / "renamed").write_bytes(b"x" * 3 * PIECE)
    first, second = (put(store, scan(top, piece_bytes=PIECE)) for top in (one, two))
    assert len(stored_files(store)) == 3
    assert store.used_bytes() == 3 * PIECE + 2
    store.remove(first)
    assert store.find(first) is None
    assert store.find(second) is not None
    assert len(stored_files(store)) == 2
    store.remove(second)
    assert len(stored_files(store)) == 0


def test_the_limit_holds_and_kept_contents_stay(tmp_path: Path) -> None:
    """Broken if the store fills the disk, or removes what is pinned, placed or being read."""
    store = ContentStore(tmp_path / "store", limit_bytes=4 * PIECE)
    removed: list[bytes] = []
    store.watch_removals(removed.append)
    pinned, placed, read, free = (
        put(store, random_file(tmp_path / name)) for name in ("pinned", "placed", "read", "free")
    )
    store.pin(pinned, "models/pinned")
    store.place([placed])
    with store.hold(read):
        latest = put(store, random_file(tmp_path / "latest"))
        assert removed == [free]
        assert {one.content for one in store.contents()} == {pinned, placed, read, latest}
        large = random_file(tmp_path / "large", 2 * PIECE)
        numbers = "the store may use 65.5 kB, and 49.2 kB must stay. Of those, 49.2 kB are pinned"
        with pytest.raises(LocalError, match=f"for 32.8 kB: {numbers}"):
            store.room_for(content_id(large.manifest.encode()), large.manifest)
    put(store, large)
    assert removed == [free, read, latest]


def test_a_full_disk_is_refused_with_numbers(tmp_path: Path) -> None:
    """Broken if a fetch fills the disk before it fails."""
    store = ContentStore(tmp_path / "store", free=lambda _: PIECE - 1)
    scanned = random_file(tmp_path / "file")
    numbers = "the store may use 16.4 kB, and 0 bytes must stay. Of those, 0 bytes are pinned"
    with pytest.raises(LocalError, match=f"for 16.4 kB: {numbers}"):
        store.room_for(content_id(scanned.manifest.encode()), scanned.manifest)
    assert listing(store.directory / "incoming") == []


def test_what_was_written_to_is_fetched_again(store: ContentStore, tmp_path: Path) -> None:
    """Broken if a program that writes to its hard link, as root can, changes what others get."""
    scanned = random_file(tmp_path / "file")
    content = put(store, scanned)
    copy_to(store, content, tmp_path / "linked", link=True)
    (tmp_path / "linked").chmod(0o600)
    (tmp_path / "linked").write_bytes(bytes(PIECE))
    assert store.find(content) is None
    assert (store.contents(), gone(store)) == ([], [content]), "an agent sees that it is missing"
    assert store.room_for(content, scanned.manifest) == PIECE
    put(store, scanned)
    check_store(store)
    assert (tmp_path / "linked").read_bytes() == bytes(PIECE), "it is the user's"


def test_what_is_not_here_is_said(store: ContentStore) -> None:
    """Broken if a missing content is taken for an empty one."""
    for use in (store.pin, store.unpin, store.remove, lambda one: store.hold(one).__enter__()):
        with pytest.raises(NotFound, match="is not in the store"):
            use(bytes(32))


def test_a_missing_file_is_fetched_alone(store: ContentStore, tmp_path: Path) -> None:
    """Broken if one lost file costs the whole content."""
    scanned = make_tree(tmp_path / "source")
    content = put(store, scanned, "models/a")
    store.pin(content)
    found = store.find(content)
    assert found is not None
    run = next(at for at, entry in enumerate(scanned.manifest.files) if entry.path == "run")
    Path(found.sources[run].path).unlink()
    assert store.find(content) is None
    assert store.room_for(content, scanned.manifest) == 2
    assert store.contents() == []
    put(store, scanned)
    (listed,) = store.contents()
    assert (listed.names, listed.pinned) == (("models/a",), True)


def test_a_damaged_file_leaves_and_is_fetched_alone(store: ContentStore, tmp_path: Path) -> None:
    """Broken if rotten bytes are served or copied, or cost more than their file."""
    one, two, other = tmp_path / "one", tmp_path / "two", random_file(tmp_path / "other")
    for top in (one, two):
        top.mkdir()
        (top / "shared").write_bytes(b"x" * 2 * PIECE)
        (top / "own").write_bytes(top.name.encode())
    trees = [scan(top, piece_bytes=PIECE) for top in (one, two)]
    first, second, third = (put(store, scanned) for scanned in (*trees, other))
    removed: list[bytes] = []
    store.watch_removals(removed.append)
    assert store.verify(first) == []
    rot(next(path for path in stored_files(store) if path.stat().st_size == 2 * PIECE))
    assert store.verify(first) == ["shared"]
    assert sorted(removed) == sorted([first, second]) == sorted(gone(store))
    assert [one.content for one in store.contents()] == [third]
    assert store.room_for(first, trees[0].manifest) == 2 * PIECE
    put(store, trees[0])
    assert store.room_for(second, trees[1].manifest) == 0, "it came with the other one"
    put(store, trees[1])
    check_store(store)


def gone(store: ContentStore) -> list[bytes]:
    return [one.content for one in store.unfinished()]


def test_a_verification_goes_on_where_it_ended(store: ContentStore, tmp_path: Path) -> None:
    """Broken if a host that restarts often never verifies its large files."""
    content = put(store, random_file(tmp_path / "large", 5 * PIECE))
    stop = threading.Event()
    before_s = store.contents()[0].verified_s
    assert store.verify(content, stop=stop, progress=lambda _: stop.set()) == []
    assert store.contents()[0].verified_s == before_s, "not all of it was"
    rot(stored_files(store)[0], at=7)  # in the first piece, which was verified
    assert store.verify(content, resume=True) == []
    assert store.contents()[0].verified_s > before_s
    assert store.verify(content, resume=True) == [""], "the next one begins anew"


def test_what_a_power_cut_may_have_lost_is_verified(
    store: ContentStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a file that was never written to disk is served or copied as zeros."""
    synced, lost, whole = (
        put(store, random_file(tmp_path / name, 2 * PIECE)) for name in ("synced", "lost", "whole")
    )
    for content in (lost, whole):
        assert not ContentDirectory(store.directory / "contents" / content.hex()).is_synced()
    store.sync()
    for content in (lost, whole):
        ContentDirectory(store.directory / "contents" / content.hex()).set_verified(synced=False)
    for content in (synced, lost):
        found = store.find(content)
        assert found is not None
        rot(Path(found.sources[0].path))
    monkeypatch.setattr(Disk, "boot_id", lambda _: b"after a restart")
    again = ContentStore(store.directory)
    assert again.find(lost) is None
    assert again.find(whole) is not None
    assert again.find(synced) is not None, "this takes no time"


def test_what_many_ask_for_after_a_power_cut_is_verified_once(
    store: ContentStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if each of eight programs hashes a terabyte before it can begin."""
    content = put(store, random_file(tmp_path / "large", 5 * PIECE))
    entry = ContentDirectory(store.directory / "contents" / content.hex())
    monkeypatch.setattr(Disk, "boot_id", lambda _: b"after a restart")
    looked, is_trusted = threading.Semaphore(0), ContentDirectory.is_trusted

    def look(of: ContentDirectory) -> bool:
        found = is_trusted(of)
        looked.release()
        return found

    monkeypatch.setattr(ContentDirectory, "is_trusted", look)
    others = ContentStore(store.directory)
    monkeypatch.setattr(others, "verify", None)
    with ThreadPoolExecutor(8) as programs:
        with entry.alone():
            found = [programs.submit(others.find, content) for _ in range(8)]
            assert all(looked.acquire(timeout=60) for _ in found)
            store.verify(content)
        assert all(one.result() for one in found)


def test_too_many_open_files_are_no_damage(
    store: ContentStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a busy agent removes intact files because it cannot open them."""
    content = put(store, random_file(tmp_path / "file"))
    open_file = os.open

    def full(path: str, flags: int, *more: int) -> int:
        if str(path).startswith(f"{store.directory}/files/"):
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE), path)
        return open_file(path, flags, *more)

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", full)
        with pytest.raises(LocalError, match="Too many open files"):
            store.verify(content)
    check_store(store)
    assert store.contents()


def test_what_arrived_before_a_power_cut_is_verified(
    store: ContentStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a fetch that had ended, but was not synced, is stored with zeros in it."""
    source = tmp_path / "source"
    source.mkdir()
    (source / "lost").write_bytes(b"x" * 2 * PIECE)
    (source / "whole").write_bytes(b"y" * PIECE)
    scanned = scan(source, piece_bytes=PIECE)
    content = content_id(scanned.manifest.encode())
    store.room_for(content, scanned.manifest)
    arriving = store_for(scanned, store.incoming(content))
    fill(arriving, scanned)
    arriving.finish()
    store.give_up(content)
    store.incoming(content)  # takes the files, without a look at their bytes
    rot(next(path for path in stored_files(store) if path.stat().st_size > PIECE))
    monkeypatch.setattr(Disk, "boot_id", lambda _: b"after a restart")
    again = ContentStore(store.directory)
    assert again.room_for(content, scanned.manifest) == 2 * PIECE
    put(again, scanned)
    check_store(again)


def test_foreign_files_do_no_harm(store: ContentStore, tmp_path: Path) -> None:
    """Broken if a file manager, or a file that lost its bytes, makes the store unusable."""
    content = put(store, random_file(tmp_path / "file"))
    for directory in ("files", "contents", "incoming", "removed", "files/ab"):
        (store.directory / directory).mkdir(exist_ok=True)
        (store.directory / directory / ".DS_Store").touch()
    (store.directory / "placed").write_bytes(bytes(100))
    again = ContentStore(store.directory)
    assert again.gc() == 0
    assert [one.content for one in again.contents()] == [content]


def test_an_empty_directory_is_a_content(store: ContentStore, tmp_path: Path) -> None:
    """Broken if a content without files is taken for a damaged one."""
    (tmp_path / "tree/empty").mkdir(parents=True)
    content = put(store, scan(tmp_path / "tree"))
    other = put(store, random_file(tmp_path / "file"))
    stored_files(store)[0].unlink()
    assert store.verify(other) == [""]
    copy_to(store, content, tmp_path / "copy")
    assert listing(tmp_path / "copy") == ["empty"]


def test_gc_removes_what_nobody_needs(store: ContentStore, tmp_path: Path) -> None:
    """Broken if the remains of cancelled fetches stay for ever, or gc takes what is in use."""
    pinned, free = (put(store, random_file(tmp_path / name)) for name in ("pinned", "free"))
    store.pin(pinned)
    abandoned, running = (random_file(tmp_path / name) for name in ("abandoned", "running"))
    for scanned in (abandoned, running):
        content = content_id(scanned.manifest.encode())
        store.room_for(content, scanned.manifest)
        arriving = store_for(scanned, store.incoming(content))
        fill(arriving, scanned)
        arriving.close()
        if scanned is abandoned:
            store.give_up(content)
    assert len(gone(store)) == 2
    other = ContentStore(store.directory)  # as `p2p-cluster store gc` beside an agent
    assert other.gc() >= PIECE
    assert gone(store) == [content]
    assert {one.content for one in store.contents()} == {pinned, free}
    assert other.gc(2 * PIECE) >= PIECE
    assert [one.content for one in store.contents()] == [pinned]
    with pytest.raises(LocalError, match=r"32.8 kB in the .* are pinned, .* more than 1 byte;"):
        other.gc(1)

"""If a test here fails, a store rots without anybody noticing."""

from __future__ import annotations

import errno
from pathlib import Path

from fleet.content_store_driver import put, random_file, rot, stored_files
from fleet.faulty_disk import FaultyDisk
from store_driver import PIECE
from waiting import wait_until

from peer.fleet.store import upkeep
from peer.fleet.store.inventory import StoredContent
from peer.fleet.store.store import ContentStore
from peer.fleet.store.upkeep import Upkeep, next_to_verify


def stored(name: str, verified_s: float) -> StoredContent:
    return StoredContent(name.encode(), 1, (), 0.0, verified_s, pinned=False, placed=False)


def test_what_was_verified_longest_ago_comes_next() -> None:
    """Broken if some contents are never verified, or all of them all the time."""
    contents = [stored("b", 20.0), stored("a", 10.0), stored("c", 30.0)]
    assert next_to_verify(contents, 105.0, 90.0) == contents[1]
    assert next_to_verify(contents, 100.0, 90.0) is None
    assert next_to_verify([], 100.0, 90.0) is None
    ahead = stored("d", 500.0)  # by a clock that was wrong
    assert next_to_verify([*contents, ahead], 100.0, 90.0) == ahead


def test_damage_is_found_in_the_background(tmp_path: Path) -> None:
    """Broken if a long-lived process serves and copies what the disk has damaged."""
    store, removed = ContentStore(tmp_path / "store"), list[bytes]()
    store.watch_removals(removed.append)
    content = put(store, random_file(tmp_path / "file"))
    path = stored_files(store)[0]
    path.chmod(0o600)
    path.write_bytes(bytes(path.stat().st_size))
    with Upkeep(store, interval_s=0.0, look_s=0.01):
        wait_until(lambda: removed == [content], "the damage is found")
    assert [one.content for one in store.unfinished()] == [content]


def test_a_step_verifies_a_little_and_leaves_the_pause_to_its_loop(tmp_path, monkeypatch):
    """Broken if a step reads a terabyte, or a restart begins anew."""
    monkeypatch.setattr(upkeep, "STEP_BYTES", PIECE)
    store = ContentStore(tmp_path / "store")
    content = put(store, random_file(tmp_path / "file", 3 * PIECE))
    rot(stored_files(store)[0], 2 * PIECE)
    for _ in range(3):
        assert store.snapshot().damaged == set()
        with Upkeep(store, interval_s=0.0, bytes_s=PIECE // 2, look_s=3600.0) as one:
            pause_s = one.step(0.0)
        assert pause_s == (3600.0 if store.unfinished() else 2.0)
    assert store.snapshot().damaged == {content}


def test_a_step_syncs_one_content_and_a_failure_holds_up_no_other(tmp_path):
    """Broken if stopping an agent waits for thousands of syncs."""
    disk = FaultyDisk(tmp_path)
    store = ContentStore(tmp_path / "store", disk=disk)
    failing, *others = (put(store, random_file(tmp_path / name)) for name in "abc")
    disk.fail(errno.EIO, only=lambda call: call.op == "sync" and failing.hex() in call.path)
    with Upkeep(store, look_s=3600.0) as one:
        assert [one.step(0.0) for _ in range(3)] == [0.0, 0.0, 3600.0]
    assert store.snapshot().durable == set(others)

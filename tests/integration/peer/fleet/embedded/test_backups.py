"""Backups, restores, and the files that restored trackers do not know."""

import shutil

import pytest
from fleet.store_world import live_ids
from waiting import LIMIT_S, wait_until

from peer import NoSource
from peer.fleet.embedded import backups
from tracker_raft import Conflict, LocalError, NotFound, take_backup

pytestmark = pytest.mark.full


def test_a_backup_brings_back_everything_after_all_disks_are_lost(world):
    a, b, _ = world.open("abc")
    (folder := world.top / "folder").mkdir()
    (folder / "file").write_bytes(bytes(2 << 20))
    a.put("folder", folder)
    b.put("n", b"one", tag="t", meta={"step": 1})
    saved = world.top / "saved"
    assert a.backup(saved) == 2
    before = {one: one.stat().st_ino for one in (saved / "files/files").rglob("*")}
    a.put("n", b"two")
    assert b.backup(saved) == 3
    assert all(one.stat().st_ino == inode for one, inode in before.items())
    for one in "abc":
        world.lose(one)
    world.restore(saved / "trackers.backup")
    a, b, c = world.open("abc")
    assert a.status().lacking == 3
    assert a.load(saved, deadline_s=LIMIT_S) == 3
    assert c.status().lacking == b.load(saved) == 0
    world.lose("a")
    assert (b.read("n@t"), c.read("n"), c.read("folder", "file")) == (
        b"one",
        b"two",
        bytes(2 << 20),
    )


@pytest.mark.parametrize("is_running", [False, True])
def test_files_that_a_restore_has_forgotten_stay_until_the_user_deletes_them(world, is_running):
    if is_running:  # the restore revokes the tracker's own key
        world.join("publisher")
    a, _ = world.open("ab")
    a.put("old", b"old")
    a.put("removed", b"removed later")
    take_backup(world.node, world.top / "backup")
    newer = a.put("new", b"newer")
    if not is_running:
        world.kill("a")
        world.kill("b")
    world.restore(world.top / "backup")
    a, b = world.running.values() if is_running else world.open("ab")
    wait_until(lambda: live_ids(a) == {"a", "b"}, "the instances are back")
    a.wait_for_copies(deadline_s=LIMIT_S)
    world.sweep()
    a.remove("removed")
    wait_until(lambda: len(world.files("a")) == len(world.files("b")) == 2, "a removal frees")
    world.close("a")
    (a,) = world.open("a")
    world.sweep()
    assert (a.status().unknown, a.status().unknown_bytes, world.holders(newer)) == (1, 5, "ab")
    assert a.read(newer.content) == b"newer"
    assert (a.delete_unknown(), world.holders(newer), a.status().unknown) == (1, "b", 0)
    b.put("new", b"newer")
    assert (b.delete_unknown(), b.read("old"), world.holders(newer)) == (0, b"old", "ab")


def test_an_older_copy_of_the_trackers_directory_deletes_no_file(world):
    a, _ = world.open("ab")
    a.put("old", b"old")
    world.close("ab")
    world.trackers.stop("t")
    shutil.copytree(world.top / "t", world.top / "older")
    world.start_tracker()
    a, _ = world.open("ab")
    newer = a.put("new", b"newer")
    world.close("ab")
    world.trackers.lose_disk("t")
    (world.top / "older").rename(world.top / "t")
    world.start_tracker()
    a, _ = world.open("ab")
    world.sweep()
    assert (a.status().unknown, world.holders(newer)) == (1, "ab")


def test_a_version_that_goes_during_a_backup_is_still_saved(world, monkeypatch):
    a, _ = world.open("ab")
    a.put("n", b"one")
    a.wait_for_copies(deadline_s=LIMIT_S)
    (c,) = world.open("c")
    listed_in = backups._listed_in

    def replaced_meanwhile(*arguments):
        a.put("n", b"two", keep=1)
        world.sweep()
        return listed_in(*arguments)

    monkeypatch.setattr(backups, "_listed_in", replaced_meanwhile)
    assert c.backup(world.top / "saved") == 1
    assert [one.read_bytes() for one in world.top.glob("saved/files/files/*/*")] == [b"one"]


def test_a_failed_backup_keeps_the_last_and_a_load_names_what_it_lacks(world):
    (a,) = world.open("a", copies=1)
    a.put("n", b"saved")
    a.backup(saved := world.top / "saved")
    last = (saved / "trackers.backup").read_bytes()
    a.put("lost", b"lost")
    a.wait_for_copies(deadline_s=LIMIT_S)  # so the trackers go on listing it as a source
    world.lose("a")
    (a,) = world.open("a", copies=1)
    with pytest.raises(NoSource, match="lost@v1"):
        a.backup(saved, deadline_s=3)
    assert (saved / "trackers.backup").read_bytes() == last
    with pytest.raises(NotFound, match="such as lost@v1; the other 1 were loaded"):
        a.load(saved)
    assert a.read("n") == b"saved"
    with pytest.raises(LocalError, match="has no backup of a store"):
        a.load(world.top / "elsewhere")
    with pytest.raises(LocalError, match="the store's own directory"):
        a.backup(world.top / "a")


def test_a_new_founding_neither_overwrites_the_backup_nor_passes_for_restored(world):
    (a,) = world.open("a", copies=1)
    a.put("n", b"saved")
    a.backup(saved := world.top / "saved")
    last = (saved / "trackers.backup").read_bytes()
    world.lose("a")
    world.trackers.lose_disk("t")
    world.start_tracker()
    (a,) = world.open("a", copies=1)
    with pytest.raises(Conflict, match="the backup of another cluster"):
        a.backup(saved)
    with pytest.raises(Conflict, match=r"restore .*trackers\.backup first"):
        a.load(saved)
    assert (saved / "trackers.backup").read_bytes() == last
    world.lose("a")
    world.restore(saved / "trackers.backup")
    (a,) = world.open("a", copies=1)
    assert (a.load(saved), a.backup(saved), a.read("n")) == (1, 1, b"saved")


def test_a_load_does_not_call_a_version_lost_that_one_instance_has(world):
    a, _ = world.open("ab")
    a.backup(saved := world.top / "saved")
    a.put("later", b"later")
    a.wait_for_copies(deadline_s=LIMIT_S)
    world.lose("b")
    assert backups.load(a._instance, saved, a._instance.limit(LIMIT_S)) == 0
    assert a.status().lacking == 1

"""The seam to the disk, and the faulty disk that stands in for it."""

import errno
import itertools
from random import Random

import pytest
from fleet.faulty_disk import FaultyDisk, PowerCut

from peer.fleet.store.disk import DISK, Link

KINDS = pytest.mark.parametrize(("old", "new"), [(b"old", b"newer"), (Link("a"), Link("b"))])


def found(place):
    return Link(str(place.readlink())) if place.is_symlink() else DISK.read(place)


@KINDS
@pytest.mark.parametrize("sync", [True, False])
def test_replace_on_the_real_disk(tmp_path, old, new, sync):
    for one in (old, new):
        DISK.replace(tmp_path / "x", one, sync=sync)
        assert (found(tmp_path / "x"), DISK.names(tmp_path)) == (one, ["x"])


@KINDS
@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS, errno.EIO])
def test_a_failed_replace_raises_and_leaves_nothing_beside(tmp_path, old, new, number):
    disk = FaultyDisk(tmp_path)
    for at in itertools.count():
        disk.replace(tmp_path / "x", old, sync=True)
        fault = disk.fail(number, at=at, count=1)
        try:
            disk.replace(tmp_path / "x", new, sync=True, mtime_ns=1)
        except OSError:
            assert found(tmp_path / "x") in (old, new)
            assert DISK.names(tmp_path) == ["x"]
        else:
            assert at and fault.hit is None
            return


@KINDS
@pytest.mark.parametrize("keep", ["none", "names", "empty"])
def test_a_synced_replace_survives_a_power_cut_at_each_call(tmp_path, old, new, keep):
    disk = FaultyDisk(tmp_path)
    for at in itertools.count():
        disk.replace(tmp_path / "x", old, sync=True)
        disk.cut_at(at)
        try:
            disk.replace(tmp_path / "x", new, sync=True)
        except PowerCut:
            disk.power_cut(keep)
            assert found(tmp_path / "x") in (old, new)
        else:
            disk.power_cut(keep)
            assert (found(tmp_path / "x"), DISK.names(tmp_path)) == (new, ["x"])
            return


@pytest.mark.parametrize(("keep", "left"), [("none", b"old"), ("names", bytes(5)), ("empty", b"")])
def test_a_power_cut_drops_what_was_not_synced(tmp_path, keep, left):
    (tmp_path / "x").write_bytes(b"old")
    disk = FaultyDisk(tmp_path)
    before = disk.boot_id()
    disk.replace(tmp_path / "x", b"newer", sync=False)
    disk.power_cut(keep)
    assert (tmp_path / "x").read_bytes() == left
    assert disk.boot_id() != before


def test_a_power_cut_keeps_hard_links_and_never_halves_a_rename(tmp_path):
    disk, seen = FaultyDisk(tmp_path), set()
    for seed in range(8):
        disk.remove(tmp_path / "top")
        here, there = tmp_path / "top/a/d", tmp_path / "top/b/d"
        disk.make_directories(here, sync=False)
        disk.mkdir(there.parent)
        (here / "file").write_bytes(b"data")
        disk.link(here / "file", tmp_path / "top/link")
        disk.sync_all(tmp_path)
        disk.rename(here, there)
        disk.power_cut(Random(seed))
        (place,) = (one for one in (here, there) if one.exists())
        assert (place / "file").samefile(tmp_path / "top/link")
        assert (place / "file").read_bytes() == b"data"
        seen.add(place)
    assert len(seen) == 2


def test_directories_survive_only_if_they_are_synced(tmp_path):
    disk = FaultyDisk(tmp_path)
    disk.make_directories(tmp_path / "kept/below", sync=True)
    disk.make_directories(tmp_path / "lost", sync=False)
    disk.replace(tmp_path / "lost/x", b"x", sync=True)
    disk.power_cut("none")
    assert sorted(tmp_path.rglob("*")) == [tmp_path / "kept", tmp_path / "kept/below"]

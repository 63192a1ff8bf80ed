"""What another version or another user has left blocks no fetch, and is never trusted."""

import errno
import os
from contextlib import closing

import pytest
from destinations import (
    ANN,
    BOB,
    TEAM,
    as_user,
    copy,
    download,
    ids,
    interrupted,
    mode,
    mount,
    needs_root,
    open_directory,
    subscriber,
    version,
)
from store_driver import fill, listing, store_for

from peer.files.partials.leftovers import remove_leftovers
from peer.files.partials.partial import BeingFetched
from tracker_raft.errors import LocalError

both_kinds = pytest.mark.parametrize("paths", [(), ("f",)], ids=["file", "tree"])


@pytest.fixture
def top():
    with open_directory() as place:
        yield place


def full_with(left):
    return lambda _: 0 if left.exists() else 10**9


@both_kinds
@pytest.mark.parametrize("copies", [False, True])
def test_the_partial_of_another_version_gives_way(top, paths, copies, monkeypatch):
    old, new = version(top, "one", *paths), version(top, "two", *paths)
    left, unrelated = interrupted(old, top / "dest"), interrupted(old, top / "other")
    if copies:
        monkeypatch.setattr("peer.fleet.store.copying.free_bytes", full_with(left))
        copy(new, top / "dest")
    else:
        download(new, top / "dest", free=full_with(left))
    assert [*top.glob(".*")] == [unrelated]


def test_several_partials_give_way_to_one_fetch(top):
    with closing(store_for(running := version(top, "one"), top / "dest")) as store:
        fill(store, running)
        interrupted(version(top, "two"), top / "dest")
    first, second = top.glob(".*")

    def free(_):
        return 0 if first.exists() or second.exists() else 10**9

    download(version(top, "three"), top / "dest", free=free)
    assert (top / "dest").read_text() == "three"


@both_kinds
def test_the_partial_of_a_running_fetch_stays(top, paths):
    with closing(store_for(old := version(top, "one", *paths), top / "dest")) as running:
        fill(running, old)
        with pytest.raises(LocalError, match=running.part.name):
            download(version(top, "two", *paths), top / "dest", free=full_with(running.part))
        running.part.chmod(0o750)  # it is about to move
        with pytest.raises(BeingFetched):
            download(old, top / "dest")
        assert mode(running.part) == 0o750
        running.finish()


def test_nothing_is_removed_for_a_fetch_that_cannot_fit_or_has_room(top):
    left = interrupted(version(top, "one"), top / "dest")
    large = version(top, "two", *(f"{n:0200}" for n in range(400)))
    with pytest.raises(LocalError, match="0 are free"):
        download(large, top / "dest", free=lambda _: 0)
    download(version(top, "three"), top / "dest")
    assert left.exists()


@pytest.mark.parametrize("number", [errno.EDQUOT, errno.EIO])
def test_only_a_full_quota_makes_room_for_the_next_attempt(top, monkeypatch, number):
    def fail(*_):
        raise OSError(number, "refused")

    left = interrupted(version(top, "one"), top / "dest")
    monkeypatch.setattr(os, "pwrite", fail)
    with pytest.raises(LocalError, match="refused"):
        download(version(top, "two"), top / "dest")
    assert left.exists() == (number == errno.EIO)


def test_a_volume_holds_only_the_version_afterwards(top, monkeypatch):
    mount(monkeypatch, top / "dest")
    interrupted(version(top, "one", "f"), top / "dest")
    download(version(top, "two", "f"), top / "dest")
    assert listing(top / "dest") == ["f"]


def test_an_old_tree_that_was_set_aside_stays_until_it_is_replaced(top):
    (aside := top / ".dest.00000000.part.old").mkdir()
    remove_leftovers(top / "dest")
    assert aside.exists()
    (top / "dest").mkdir()
    remove_leftovers(top / "dest")
    assert not aside.exists()


def test_the_tree_of_a_killed_switch_gives_way_except_for_the_users_files(top):
    owned = subscriber(dest := top / "dest")
    download(old := version(top, "one", "f"), dest, owned=owned)
    copy(old, spare := top / ".dest.switch")
    (spare / "own").touch()
    download(version(top, "two", "f"), dest, owned=owned, free=full_with(spare))
    assert listing(dest) == ["f", "own"]


@needs_root
def test_a_switch_that_a_stranger_has_planted_brings_no_files(top):
    owned = subscriber(dest := top / "dest")
    version(top, ".dest.switch", "planted")
    os.chown(top / ".dest.switch", BOB, BOB)
    for text in ("one", "two"):
        download(version(top, text, "f"), dest, owned=owned)
    assert listing(dest) == ["f"]


@needs_root
@both_kinds
@pytest.mark.parametrize("fetch", [download, copy])
def test_partials_of_another_user_are_left_alone(top, paths, fetch):
    scanned, planted = version(top, "one", *paths), []
    for _ in range(3):  # Ann takes each name that Bob tries
        with as_user(BOB):
            planted.append(interrupted(scanned, top / "dest"))
        os.chown(planted[-1], ANN, TEAM)
        planted[-1].chmod(0o777)
    with as_user(BOB):
        fetch(scanned, top / "dest")
    assert ids(top / "dest") == (BOB, BOB)
    assert sorted(top.glob(".*")) == sorted(planted)


@needs_root
@both_kinds
def test_each_user_resumes_their_own_partial(top, paths):
    scanned = version(top, "one", *paths)
    for user in (ANN, BOB):
        with as_user(user):
            interrupted(scanned, top / "dest")
    for user in (ANN, BOB):
        with as_user(user):
            assert download(scanned, top / "dest").bytes_at_start == scanned.manifest.size
        (top / "dest").rename(top / str(user))


@needs_root
def test_an_old_tree_that_cannot_be_removed_blocks_nothing(top):
    download(version(top, "one", "d/f", "e"), top / "dest")
    os.chown(top / "dest", BOB, BOB)
    two, three = (version(top, text, "d/f", "e") for text in ("two", "three"))
    with as_user(BOB):
        for scanned in (two, three, two):
            download(scanned, top / "dest")
    assert ids(top / "dest/d/f") == (BOB, BOB)


@needs_root
@pytest.mark.parametrize("final", [0o666, 0o444])
def test_a_file_that_had_its_final_mode_at_a_kill_is_fetched_again(top, final):
    scanned = version(top, "one")
    with as_user(ANN):
        interrupted(scanned, top / "dest").chmod(final)
        assert download(scanned, top / "dest").bytes_at_start == 0

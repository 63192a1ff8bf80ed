"""An entry that its destination cannot take holds up no other file of a live version."""

import errno
import os
import unicodedata
from pathlib import Path

import pytest
from destinations import ANN, BOB, as_user, download, needs_root, open_directory
from edited_trees import LARGE, described, edited, inodes, published
from live_folders import lab_in

from peer.files import names, volume
from peer.files.deliveries import refusals
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.ownership import Ownership
from peer.files.destination import NoSpace, part_path
from peer.files.live_fetch import LiveFetch, Room
from peer.files.partials.partial import Partial
from peer.transfer.download.errors import NoSource
from tracker_raft.errors import LocalError

WORK = {"notes": "one", "figures/a": "a"}


@pytest.fixture
def lab(tmp_path):
    with lab_in(tmp_path) as made:
        yield made


@pytest.fixture
def no_colons(monkeypatch):
    """A volume that answers as exFAT does under FUSE."""

    def refusing(call, number):
        def guarded(*arguments, **named):
            place = os.fspath(arguments[number]) if len(arguments) > number else ""
            if isinstance(place, str) and "/box/" in place and ":" in Path(place).name:
                raise OSError(errno.ENOENT, os.strerror(errno.ENOENT), place)
            return call(*arguments, **named)

        return guarded

    monkeypatch.setattr(refusals, "TAKE_ALL_NAMES", ())
    for name, number in ("open", 0), ("mkdir", 0), ("link", 1):
        monkeypatch.setattr(os, name, refusing(getattr(os, name), number))


@pytest.mark.parametrize("is_first", [False, True], ids=["update", "first copy"])
@pytest.mark.parametrize("new", ["figures/10:15", "10:15/deep/shot"])
def test_a_refused_name_is_named_and_arrives_once_it_is_renamed(lab, no_colons, new, is_first):
    if not is_first:
        lab.publish(WORK)
        lab.follow()
    lab.publish(second := WORK | {"notes": "two", new: "shot"})
    (refused,) = lab.follow().refused
    assert refused == (
        new.removesuffix("/deep/shot"),
        "has a name that the volume refuses (invalid name)",
    )
    assert described(lab.copy) == edited(second, {new: ...})
    with pytest.raises(LocalError, match=r"10:15' has a name that .* All other files are in"):
        lab.update()
    lab.publish(third := edited(second, {new: ..., "shot": "shot"}))
    assert (lab.follow().missing, described(lab.copy)) == ((), third)


def test_a_file_that_is_renamed_to_a_refused_name_holds_up_no_other(lab, no_colons):
    lab.publish(WORK)
    lab.follow()
    lab.publish({"notes": "two", "figures/a:b": "a"})
    assert lab.follow().missing == ("figures/a:b",)
    assert described(lab.copy) == {"notes": "two", "figures": None}


def test_any_other_version_fails_with_the_true_cause(lab, no_colons):
    lab.publish(WORK | {"10:15": "shot"}, is_live=False)
    with pytest.raises(LocalError, match=r"'10:15' has a name that the volume .* --exclude"):
        lab.update()
    lab.update(exclude="10:15")
    assert described(lab.copy) == WORK


def test_a_volume_without_symlinks_gets_the_files(lab, monkeypatch):
    lab.publish(WORK | {"to": "->notes"})

    def refuse(*_, **__):
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))

    with monkeypatch.context() as patch:
        patch.setattr(os, "symlink", refuse)
        assert [(x, "is a symlink" in why) for x, why in lab.follow().refused] == [("to", True)]
    assert described(lab.copy) == WORK
    assert (lab.follow().missing, described(lab.copy)) == ((), WORK | {"to": "->notes"})


def test_a_name_that_is_too_long_is_left_out(lab, monkeypatch):
    monkeypatch.setattr(os, "pathconf", lambda *_: 20)
    lab.publish(WORK | {f"{'n' * 21}/file": "f"})
    assert [x for x, _ in lab.follow().refused] == ["n" * 21]
    assert described(lab.copy) == WORK


@pytest.mark.parametrize("twin", ["CAF\xc9", "cafe\u0301"])
def test_of_two_names_that_are_one_the_older_keeps_its_bytes(lab, monkeypatch, twin):
    monkeypatch.setattr(names, "is_one_name", lambda *_: True)
    lab.publish(first := WORK | {unicodedata.normalize("NFC", "café"): "first"})
    lab.follow()
    lab.publish(first | {"notes": "two", twin: "second"})
    for _ in range(2):
        assert [(x, "same name" in why) for x, why in lab.follow().refused] == [(twin, True)]
        assert described(lab.copy) == first | {"notes": "two"}


@needs_root
def test_a_directory_that_cannot_be_written_gets_its_changes_later(monkeypatch):
    def bring(entries):
        scanned, live = published(top / "source", entries), LiveFetch()
        with as_user(BOB):
            (written := WrittenVersions(copy)).load()
            download(scanned, copy, owned=Ownership(written, follows=True), live=live)
        return live.refused

    with open_directory() as top:
        monkeypatch.setenv("P2P_STATE_DIR", str(top / "state"))
        copy, first = top / "copy", WORK | {"figures/old": "old"}
        bring(first)
        os.chown(copy / "figures", ANN, ANN)
        second = {"notes": "two", "figures/a": "new", "figures/deep/b": "b"}
        for _ in range(2):
            refused = bring(second)
            assert refused.keys() == {"figures/a", "figures/deep", "figures/old"}
            assert all("Permission denied" in why for why in refused.values())
            assert described(copy) == first | {"notes": "two"}
        os.chown(copy / "figures", BOB, BOB)
        assert (bring(second), described(copy)) == ({}, second)


def small_disk(lab, monkeypatch, files, *, tells=True):
    """Give the copy room for this many large files. A quota does not tell how much is left."""

    def free(_directory=None):
        found = (one.stat() for one in lab.copy.parent.rglob("*") if one.is_file())
        return int((files + 0.5) * len(LARGE)) - sum({x.st_ino: x.st_size for x in found}.values())

    def create(partial, entry, flags):
        if not os.path.lexists(partial.path_of(entry.path)):
            if free() < entry.size:
                raise OSError(errno.EDQUOT, os.strerror(errno.EDQUOT))
            os.ftruncate(fd := plain(partial, entry, flags), entry.size)
            return fd
        return plain(partial, entry, flags)

    plain = Partial.create
    monkeypatch.setattr(Partial, "create", create)
    if tells:
        monkeypatch.setattr("peer.transfer.download.downloader.free_bytes", free)


def large(*names, text=""):
    return {name: f"{name}{text}".ljust(8) * (len(LARGE) // 8) for name in names}


each_disk = pytest.mark.parametrize("tells", [True, False], ids=["disk", "quota"])


@each_disk
@pytest.mark.parametrize("follows", [False, True], ids=["get", "follow"])
def test_old_files_go_first_if_the_new_ones_need_their_room(lab, monkeypatch, follows, tells):
    update = lab.follow if follows else lab.update
    lab.publish(WORK | large("a", "b", "c"))
    update()
    (lab.copy / "mine").write_text("m")
    before = inodes(lab.copy)["c"]
    small_disk(lab, monkeypatch, 3, tells=tells)
    lab.publish(second := WORK | large("x", "y") | {"renamed": large("c")["c"]})
    assert update().deleted == ("a", "b", "c")
    assert (described(lab.copy), inodes(lab.copy)["renamed"]) == (second | {"mine": "m"}, before)


@each_disk
def test_the_files_that_fit_arrive_and_the_others_are_named(lab, monkeypatch, tells):
    small_disk(lab, monkeypatch, 1, tells=tells)
    lab.publish(entries := WORK | large("a") | {"huge": 3 * LARGE})
    ((path, cause),) = lab.follow().refused
    assert (path, cause.startswith("has no room")) == ("huge", True)
    assert described(lab.copy) == edited(entries, {"huge": ...})
    with pytest.raises(NoSpace, match="'huge' has no room"):
        lab.update()


@each_disk
def test_changed_files_that_fit_only_one_by_one_all_arrive(lab, monkeypatch, tells):
    lab.publish(large("a", "b", "c"))
    lab.update()
    small_disk(lab, monkeypatch, 4, tells=tells)
    lab.publish(second := large("a", "b", "c", text="2"))
    lab.update()
    assert described(lab.copy) == second


def test_a_version_that_is_not_live_deletes_nothing_for_room(lab, monkeypatch):
    lab.publish(first := large("a", "b"), is_live=False)
    lab.update()
    small_disk(lab, monkeypatch, 2)
    lab.publish(large("x", "y"), is_live=False)
    with pytest.raises(NoSpace):
        lab.update()
    assert described(lab.copy) == first


def test_nothing_arrives_that_the_full_disk_cannot_record(lab, monkeypatch):
    def full(*_, **__):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setenv("P2P_STATE_DIR", str(lab.top / "state"))
    lab.publish(WORK)
    lab.update()
    lab.publish(WORK | {"notes": "two"})
    with monkeypatch.context() as patch, pytest.raises(LocalError, match="No space left"):
        patch.setattr("peer.files.deliveries.delivered_versions.write_whole", full)
        lab.update()
    lab.publish(third := WORK | {"notes": "three"})
    lab.update()
    assert described(lab.copy) == third


def test_a_rotated_log_arrives_although_nobody_serves_its_successor(lab, caplog):
    lab.publish(first := WORK | large("log"))
    lab.follow()
    before = inodes(lab.copy)
    lab.publish(first | {"log.1": first["log"], "log": "new"}, withheld=["log"])
    assert lab.follow().missing == ("log",)
    assert inodes(lab.copy) == before | {"log.1": before["log"]} and not caplog.messages
    lab.publish(last := first | {"log.1": first["log"], "log": "newer"})
    lab.follow()
    assert described(lab.copy) == last


def test_an_unknown_limit_takes_few_attempts():
    room, sizes, attempts = Room(), {str(size): size for size in range(10_000)}, 0
    while sum(sizes.values()) > 1_000:
        room.plan(sizes, can_delete=False)
        assert room.make_do("Disk quota exceeded")
        sizes = {x: size for x, size in sizes.items() if x not in room.crowded_out}
        attempts += 1
    assert attempts < 30 and len(sizes) > 20


# -- litter ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("follows", [False, True], ids=["get", "follow"])
def test_the_partials_of_forgotten_versions_do_not_pile_up(lab, follows):
    lab.publish(WORK)
    lab.update()
    for day in range(3):
        (part_path(lab.copy, bytes([day]) * 32)).mkdir(0o700)
    lab.publish(WORK | large("busy") | {"notes": "two"}, withheld=["busy"])
    if follows:
        assert lab.follow().missing == ("busy",)
    else:
        with pytest.raises(NoSource, match="no peer has 'busy'"):
            lab.update()
    assert len([*lab.copy.parent.glob(".*.part")]) <= 1


def test_the_probe_of_a_killed_fetch_goes_and_that_of_a_running_one_stays(lab):
    lab.publish(WORK)
    lab.copy.parent.mkdir()
    old, young = (volume._probe_in(lab.copy.parent) for _ in range(2))
    old.mkdir()
    young.touch()
    os.utime(old, (0, 0))
    lab.update()
    assert {*lab.copy.parent.iterdir()} == {lab.copy, young}

"""Destinations on real bindfs and rclone mounts: where ``cp -r`` works, a fetch works."""

from __future__ import annotations

import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from threading import Event
from types import SimpleNamespace

import pytest
from destinations import (
    ANN,
    BOB,
    TEAM,
    as_user,
    copy,
    download,
    mode,
    open_directory,
    subscriber,
    version,
)
from odd_volumes import mounted
from peer_world import world_in
from store_driver import PIECE, fill, listing, make_tree, store_for
from waiting import LIMIT_S, wait_until

from peer.content.manifest import content_id
from peer.fetching.left_partials import clear_left_partials
from peer.files import failpoints
from peer.files.deliveries.delivery import whole_file
from peer.files.deliveries.keep_user_edits import finish_killed_merge
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.destination import part_path
from peer.files.final_name import give_name
from peer.files.live_fetch import LiveFetch
from peer.files.partials.leftovers import remove_leftovers
from peer.files.partials.partial import BeingFetched, is_held
from peer.files.source.scan import scan
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError
from tracker_raft.support.system.own_files import write_whole
from tracker_raft.support.system.stopping import Stopper

KINDS = ["share", "quiet share", "squashed", "no chmod", "rclone", "rclone without a cache"]
each_way = pytest.mark.parametrize("bring", [download, copy])
each_shape = pytest.mark.parametrize("shape", ["tree", "file"])


def on(*kinds):
    return pytest.mark.parametrize("mount", kinds, indirect=True, scope="module")


@pytest.fixture(scope="module")
def mount(request):
    with open_directory() as top, mounted(request.param, top) as volume:
        yield volume


@pytest.fixture
def folder(mount, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (made := mount / os.urandom(4).hex()).mkdir()
    return made


def on_disk(path):
    """The real file behind a path on a bindfs mount."""
    return Path(str(path).replace("/volume/", "/disk/", 1))


def release(top, number, shape):
    """A version with a large file. A tree also has a program, a hole, and a file of its own."""
    source = top / f"v{number}"
    if shape == "file":
        source.write_bytes(os.urandom(3 * PIECE + 1))
        return source, scan(source, piece_bytes=PIECE)
    make_tree(source)
    (source / "link").unlink()
    (source / f"only{number}").mkdir()
    (source / f"only{number}/note").write_text(str(number))
    (source / "holes").write_bytes(bytes(2 * PIECE) + b"end")
    return source, scan(source, piece_bytes=PIECE)


def held(top):
    paths = [top] if top.is_file() else top.rglob("*")
    return {str(one.relative_to(top)): one.is_dir() or one.read_bytes() for one in paths}


def is_there(scanned, path):
    content = content_id(scanned.manifest.encode())
    local = LocalCopy(path, content, None, lambda: False, None, lambda: scanned.manifest)
    return local.find() is not None


@on(*KINDS)
@each_way
@each_shape
@pytest.mark.parametrize("follows", [False, True])
def test_a_version_arrives_and_the_next_one_replaces_it(
    folder, tmp_path, bring, shape, follows, caplog
):
    owned = subscriber(folder / "copy") if follows else None
    for number in (1, 2):
        source, scanned = release(tmp_path, number, shape)
        bring(scanned, folder / "copy", owned=owned)
        assert held(folder / "copy") == held(source)
        assert os.listdir(folder) == ["copy"]  # noqa: PTH208
    assert not [one for one in caplog.messages if not one.startswith("deleted")]


@on(*KINDS, "ignores case")
@pytest.mark.parametrize("follows", [False, True])
def test_a_live_version_arrives_without_the_file_that_nobody_serves(folder, tmp_path, follows):
    owned = subscriber(folder / "copy") if follows else None
    download(version(tmp_path, "one", "a/x", "a/y", "b/z"), folder / "copy", owned=owned)
    second = version(tmp_path, "two", "a/x", "a/y", "c/z")
    options = {"update": True, "owned": owned, "live": (live := LiveFetch())}
    with closing(store_for(second, folder / "copy", **options)) as store:
        for span in second.manifest.pieces.spans(1, 2):
            store.put([span], memoryview(Path(second.sources[span.file].path).read_bytes()))
        store.finish()
    assert live.missing == {"a/x"}
    assert held(folder / "copy") == held(tmp_path / "two") | {"a/x": b"onea/x"}
    download(second, folder / "copy", owned=owned, live=LiveFetch())
    assert held(folder / "copy") == held(tmp_path / "two")
    assert os.listdir(folder) == ["copy"]  # noqa: PTH208


@on(*KINDS)
@each_way
def test_an_update_of_some_files_leaves_the_others(folder, tmp_path, bring):
    bring(version(tmp_path, "one", "a/x", "b/y"), folder / "copy")
    bring(version(tmp_path, "two", "a/z", "b/y"), folder / "copy", include=["a"])
    assert held(folder / "copy") == {"a": True, "a/z": b"twoa/z", "b": True, "b/y": b"oneb/y"}


@on("ignores case")
@each_way
@pytest.mark.parametrize("how", ["whole", "follows", "some files"])
def test_a_name_that_changes_only_its_case_keeps_its_files(folder, tmp_path, bring, how):
    options = {"owned": subscriber(folder / "copy")} if how == "follows" else {}
    for text, paths in (("one", ["Data/x", "README"]), ("two", ["data/x", "readme"])):
        version(tmp_path, text, "other", *paths)
        for path in paths:
            (tmp_path / text / path).write_text("same")
        bring(scan(tmp_path / text), folder / "copy", **options)
        if how == "some files":
            options = {"include": ["Data", "data", "README", "readme"]}
    found = {path.lower(): data for path, data in held(folder / "copy").items()}
    assert found.pop("other")
    assert found == {"data": True, "data/x": b"same", "readme": b"same"}


@on("ignores case")
@each_way
@pytest.mark.parametrize("own", [{}, {"data/notes": b"mine"}], ids=["alone", "beside a file"])
def test_follow_leaves_no_old_file_in_a_directory_that_changes_its_case(
    folder, tmp_path, bring, own
):
    owned = subscriber(top := folder / "copy")
    bring(version(tmp_path, "one", "Data/x", "Data/old", "README"), top, owned=owned)
    for data in own.values():
        (top / "Data/notes").write_bytes(data)
    bring(version(tmp_path, "two", "data/x", "readme"), top, owned=owned)
    found = {path.lower(): data for path, data in held(top).items()}
    assert found == {"data": True, "data/x": b"twodata/x", "readme": b"tworeadme", **own}


@on("ignores case", "plain")
@pytest.mark.parametrize("last", ["Data/x", "data/y", "other"])
def test_follow_knows_its_files_long_after_a_change_of_case(folder, tmp_path, last, caplog):
    owned = subscriber(top := folder / "copy")
    download(version(tmp_path, "one", "Data/x"), top, owned=owned)
    (top / "Data/notes").write_text("mine")
    download(version(tmp_path, "two", "data/x", "data/new", "data/1/2"), top, owned=owned)
    download(version(tmp_path, "end", last), top, owned=owned)
    found = {path.lower(): data for path, data in held(on_disk(top)).items()}
    assert found == {"data": True, "data/notes": b"mine", last.lower(): f"end{last}".encode()}
    assert "needs the path" not in caplog.text


@on("ignores case")
def test_a_directory_that_changes_its_case_has_its_files_at_each_step(
    folder, tmp_path, monkeypatch
):
    owned, seen = subscriber(top := folder / "copy"), set()
    download(version(tmp_path, "one", "Data/a", "Data/b", "Data/c"), top, owned=owned)
    monkeypatch.setattr(
        "peer.files.failpoints.reach", lambda *_: seen.add(tuple(listing(on_disk(top) / "Data")))
    )
    download(version(tmp_path, "two", "data/a", "data/b", "data/c"), top, owned=owned)
    assert seen == {("a", "b", "c")}


@on("ignores case")
@each_way
def test_names_that_differ_only_in_case_are_refused_at_the_start(folder, tmp_path, bring):
    with pytest.raises(LocalError, match="case"):
        bring(version(tmp_path, "one", "README", "readme"), folder / "copy")
    assert listing(folder) == listing(on_disk(folder)) == []


@on("ignores case")
@each_way
@pytest.mark.parametrize("include", [[], ["LICENSE", "license"]], ids=["whole", "some files"])
@pytest.mark.parametrize(("old", "new"), [("LICENSE", "license/mit"), ("license/mit", "LICENSE")])
def test_an_entry_changes_its_case_and_its_kind(folder, tmp_path, bring, include, old, new):
    bring(version(tmp_path, "one", old, "w"), top := folder / "copy")
    bring(version(tmp_path, "two", new, "w"), top, include=include)
    found = {path: data for path, data in held(on_disk(top)).items() if data is not True}
    assert found == {new: f"two{new}".encode(), "w": b"onew" if include else b"twow"}


@on(*KINDS)
@each_way
def test_a_fetch_with_enough_room_leaves_the_partial_of_another_host(folder, tmp_path, bring):
    (other := part_path(folder / "copy", b"else")).mkdir()  # its lock does not reach this host
    bring(version(tmp_path, "one", "a"), folder / "copy")
    assert other.exists()


@on("rclone without a cache")
def test_a_full_cache_names_its_own_remedy(folder, tmp_path):
    def free(directory):
        return PIECE if directory == folder else 0

    with pytest.raises(LocalError, match=r"free in .*staged.* XDG_CACHE_HOME"):
        store_for(version(tmp_path, "one"), folder / "copy", free=free)


@on("ignores case")
def test_follow_knows_a_file_with_a_letter_that_has_no_capital(folder, tmp_path):
    owned = subscriber(top := folder / "copy")
    for text, path in ("one", "Data/Größe"), ("two", "data/Größe"):
        download(version(tmp_path, text, path), top, owned=owned)
    assert held(on_disk(top)) == {"Data": True, "Data/Größe": "twodata/Größe".encode()}


@on("ignores case")
def test_follow_keeps_an_edited_file_whose_name_changes_its_case(folder, tmp_path):
    owned = subscriber(top := folder / "copy")
    download(version(tmp_path, "one", "README"), top, owned=owned)
    (top / "README").write_text("mine")
    download(version(tmp_path, "two", "readme"), top, owned=owned)
    assert held(on_disk(top)) == {"readme": b"tworeadme", "readme.kept": b"mine"}


@on("plain")
def test_an_equal_copy_in_another_case_is_foreign_where_case_matters(folder, tmp_path):
    owned = subscriber(top := folder / "copy")
    download(version(tmp_path, "one", "readme"), top, owned=owned)
    (top / "README").write_text("onereadme")
    download(version(tmp_path, "two", "other"), top, owned=owned)
    assert held(top) == {"README": b"onereadme", "other": b"twoother"}


@on("ignores case", "plain")
def test_follow_keeps_files_that_are_already_there_in_another_case(folder, tmp_path):
    owned = subscriber(top := folder / "copy")
    download(version(tmp_path, "one", "Data/X", "Data/old"), top, owned=owned)
    for tree in tmp_path / "two", top:
        if not (file := tree / "data/x").exists():
            file.parent.mkdir(parents=True)
            file.write_text("oneData/X")
    owned.written.add(manifest := scan(tmp_path / "two").manifest)
    finish_killed_merge(owned, manifest)
    found = sorted((path.lower(), data) for path, data in held(top).items())
    assert found == [("data", True), ("data/x", b"oneData/X")]


@on(*KINDS)
def test_equal_files_are_already_there_whatever_modes_they_show(folder, tmp_path):
    source, _ = release(tmp_path, 1, "tree")
    download(scanned := scan(source), folder / "copy")
    assert is_there(scanned, folder / "copy")
    (folder / "copy/run").write_bytes(b"!#")
    assert not is_there(scanned, folder / "copy")


@on(*KINDS)
@each_shape
def test_a_running_fetch_keeps_others_out_and_an_ended_one_is_resumed(folder, tmp_path, shape):
    source, scanned = release(tmp_path, 1, shape)
    with closing(store_for(scanned, folder / "copy")) as first:
        fill(first, scanned)
        remove_leftovers(folder / "copy")
        assert [is_held(one) for one in folder.iterdir()] == [True]
        with pytest.raises(BeingFetched):
            store_for(scanned, folder / "copy")
    with closing(store_for(scanned, folder / "copy")) as second:
        assert second.verified.count == scanned.manifest.pieces.count
        second.finish()
    assert held(folder / "copy") == held(source)
    assert not first.part.exists()


@on(*KINDS)
def test_bytes_without_a_manifest_replace_a_file(folder):
    for text in (b"one", b"two"):
        with whole_file(folder / "file") as file:
            file.write(text)
    assert held(folder) == {"file": b"two"}


@on("share")
def test_a_peer_that_stalls_does_not_delay_the_delivery(folder, tmp_path, monkeypatch):
    """A version that is undone during such a delay would be delivered all the same."""
    (source := tmp_path / "tree").mkdir()
    (source / "large").write_bytes(os.urandom(32 * PIECE))
    scanned, stalled, resumed = scan(source, piece_bytes=8 * PIECE), Event(), Event()

    def wait(size, _pause):
        if size > PIECE:
            stalled.set()
            resumed.wait()

    monkeypatch.setattr("peer.files.partials.read_gate.WAIT_S", 2 * LIMIT_S)
    with (
        closing(store_for(scanned, folder / "copy")) as store,
        world_in(tmp_path) as world,
        ThreadPoolExecutor() as pool,
    ):
        fill(store, scanned)
        content = world.seed(source, wrap=lambda _: store)
        monkeypatch.setattr(world.seeders["seeder"].up, "wait", wait)
        fetch = pool.submit(world.fetch, content)
        try:
            assert stalled.wait(LIMIT_S)
            pool.submit(store.finish).result(LIMIT_S)
        finally:
            resumed.set()
        assert held(fetch.result().path) == held(folder / "copy") == held(source)


@on("share")
@each_shape
def test_no_user_takes_over_a_partial_although_all_show_one_owner(folder, shape, monkeypatch):
    with open_directory() as top:
        source, scanned = release(top, 1, shape)
        usual = part_path(folder / "copy", content_id(scanned.manifest.encode()))
        usual.mkdir() if shape == "tree" else usual.touch()
        on_disk(folder).chmod(0o777)
        parts = [usual]
        for user in (ANN, BOB):
            monkeypatch.setenv("P2P_STATE_DIR", str(top / str(user)))
            with as_user(user), closing(store_for(scanned, folder / "copy")) as store:
                assert store.part not in parts
                assert store.bytes_at_start == 0
                fill(store, scanned)
                if user == BOB:
                    store.finish()
            parts.append(store.part)
        assert held(folder / "copy") == held(source)
        assert [one.exists() for one in parts] == [True, True, False]


@on("quiet share")
def test_a_partial_that_is_not_resumed_is_named(folder, tmp_path, caplog):
    content = content_id((scanned := version(tmp_path, "one")).manifest.encode())
    (usual := part_path(folder / "copy", content)).write_text("on")
    download(scanned, folder / "copy")
    fetched = SimpleNamespace(
        path=folder / "copy", content=content, record=None, binding_age_s=None
    )
    clear_left_partials(None, SimpleNamespace(offline=True), fetched)
    assert f"{usual}: left by an interrupted fetch" in caplog.text


@on("share", "plain")
def test_a_replaced_version_with_an_open_file_goes_with_a_later_fetch(folder, tmp_path, caplog):
    def update(text):
        download(scanned := version(tmp_path, text, "x"), folder / "copy")
        content = content_id(scanned.manifest.encode())
        fetched = SimpleNamespace(
            path=folder / "copy", content=content, record=None, binding_age_s=None
        )
        clear_left_partials(None, SimpleNamespace(offline=True), fetched)

    update("one")
    with (folder / "copy/x").open("rb") as old:
        update("two")
        update("three")
        assert old.read() == b"onex"
    wait_until(lambda: not [*folder.rglob(".fuse_hidden*")], "the volume has seen the close")
    update("four")
    assert held(folder) == {"copy": True, "copy/x": b"fourx"}
    assert "interrupted" not in caplog.text


@on("rclone", "rclone without a cache", "plain")
@each_way
def test_a_stopped_command_leaves_no_mix_of_two_versions(folder, tmp_path, bring, monkeypatch):
    def reach(name, arrivals=1):
        if name == "merge.moved":
            signal.raise_signal(signal.SIGTERM)

    owned = subscriber(top := folder / "copy")
    bring(version(tmp_path, "one", "a", "b"), top, owned=owned)
    (top / "own").write_text("mine")
    monkeypatch.setattr(failpoints, "reach", reach)
    before = signal.signal(signal.SIGTERM, Stopper(clock=lambda: 0.0))
    try:
        with pytest.raises(KeyboardInterrupt):
            bring(version(tmp_path, "two", "a", "c"), top, owned=owned)
    finally:
        signal.signal(signal.SIGTERM, before)
    assert held(top) == {"a": b"twoa", "c": b"twoc", "own": b"mine"}
    assert not [*folder.glob("*.part"), *(tmp_path / "cache").rglob("*.part")]


@on("rclone")
@pytest.mark.parametrize("follows", [False, True])
def test_a_file_that_takes_the_name_of_a_directory_arrives(folder, tmp_path, follows):
    """rclone 1.60 loses that file if its write cache still has the directory."""
    owned = subscriber(folder / "copy") if follows else None
    download(version(tmp_path, "one", "x/y"), top := folder / "copy", owned=owned)
    download(version(tmp_path, "two", "x"), top, owned=owned)
    assert held(top) == {"x": b"twox"} and [*folder.iterdir()] == [top]


@on("rclone")
def test_a_file_that_the_write_cache_has_lost_is_an_error(folder):
    (folder / "x").mkdir()
    (folder / "x" / "y").write_text("old")
    (folder / "new").write_text("new")
    shutil.rmtree(folder / "x")
    try:
        give_name(folder / "new", folder / "x", by_file=True)
    except LocalError as error:
        assert "fetch again" in str(error)
    else:  # a later rclone may have mended it
        assert (folder / "x").read_text() == "new"


@on("squashed")
def test_a_sticky_directory_in_which_nothing_can_be_renamed_is_refused_at_the_start(
    folder, monkeypatch
):
    on_disk(folder).chmod(0o1777)
    with open_directory() as top:
        scanned = version(top, "one")
        monkeypatch.setenv("XDG_CACHE_HOME", str(top / "cache"))
        with as_user(ANN), pytest.raises(LocalError, match=r"sticky .* a directory below it"):
            store_for(scanned, folder / "file")


@on("squashed", "no chmod")
@each_way
def test_new_files_get_the_modes_of_cp_and_private_ones_stay_private(folder, tmp_path, bring):
    bring(version(tmp_path, "one", "open", "secret", "closed/x"), top := folder / "copy")
    bring(version(tmp_path, "1"), file := folder / "file")
    paths = [top, top / "open", top / "secret", top / "closed", file]
    assert [*map(mode, paths)] == [0o755, 0o644, 0o644, 0o755, 0o644]
    for path in paths[2:]:
        on_disk(path).chmod(mode(path) & 0o700)
    bring(version(tmp_path, "two", "open", "secret", "closed/x"), top)
    bring(version(tmp_path, "2"), file)
    assert [mode(on_disk(one)) for one in paths] == [0o755, 0o644, 0o600, 0o700, 0o600]


@on("plain")
def test_each_file_of_a_large_update_is_synced_on_any_fuse_mount(folder, tmp_path, monkeypatch):
    copy(version(tmp_path, "one", "a"), folder / "copy")
    synced = []
    monkeypatch.setattr("peer.files.deliveries.syncing.SYNCED_ENTRIES_MAX", 1)
    monkeypatch.setattr(os, "fsync", lambda fd: synced.append(Path(f"/dev/fd/{fd}").resolve().name))
    copy(version(tmp_path, "two", "a", "b", "c"), folder / "copy")
    assert {"a", "b", "c"} <= set(synced)


@on("no chgrp")
@each_way
def test_a_group_that_the_volume_silently_drops_admits_nobody_new(folder, tmp_path, bring, caplog):
    on_disk(folder / "file").write_text("old")
    os.chown(on_disk(folder / "file"), 0, TEAM)
    on_disk(folder / "file").chmod(0o640)
    bring(version(tmp_path, "new"), folder / "file")
    assert mode(folder / "file") == 0o600
    assert "lost access" in caplog.text


@on("rclone")
@each_way
def test_symlinks_that_the_volume_cannot_hold_are_refused_at_the_start(folder, tmp_path, bring):
    scanned = make_tree(tmp_path / "source")
    with pytest.raises(LocalError, match=r"'link' is a symlink.*nothing was fetched.*--exclude"):
        bring(scanned, folder / "copy")
    assert listing(folder) == []


@on("rclone")
def test_hard_links_out_of_a_store_name_their_remedy(folder, tmp_path):
    copy(version(tmp_path, "one"), folder / "file")
    with pytest.raises(LocalError, match="omit --link"):
        copy(version(tmp_path, "two"), folder / "file", link=True)
    assert held(folder) == {"file": b"one"}


@on("share", "squashed")
def test_stores_and_keys_are_refused_with_the_cause_and_the_remedy(folder):
    with pytest.raises(LocalError, match=r"belongs to user .* one owner .* on a local disk"):
        ContentStore(folder)
    with pytest.raises(LocalError, match=r"belongs to user .* one owner .* on a local disk"):
        write_whole(folder / "key", b"secret")
    assert listing(folder) == []

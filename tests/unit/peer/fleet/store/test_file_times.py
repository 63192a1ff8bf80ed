"""A changed file looks newer, and a write to a stored file is still noticed."""

import os
from pathlib import Path

import pytest
from fleet.content_store_driver import put, stored_files
from fleet.store_copies import copy_to
from store_driver import PIECE

from peer.files.source.scan import scan
from peer.fleet.store.disk import Disk
from peer.fleet.store.file_times import SECOND_NS, STORED_NS, date_after
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.store import ContentStore
from peer.reading.checked_file import PublishedFile

NOW_S = 1_700_000_000


class StoppedClock(Disk):
    def now_ns(self):
        return NOW_S * SECOND_NS


class WholeSeconds(Disk):
    def set_time(self, place, mtime_ns=None):
        super().set_time(place, mtime_ns and mtime_ns - mtime_ns % SECOND_NS)


def version(store, number):
    top = store.directory.parent / f"v{number}"
    top.mkdir()
    (top / "weights").write_text(f"weights {number}")
    (top / "config").write_text("the same")
    return put(store, scan(top, piece_bytes=PIECE))


def seconds(path):
    return path.stat().st_mtime_ns // SECOND_NS


@pytest.fixture
def store(tmp_path):
    return ContentStore(tmp_path / "store", disk=StoppedClock())


@pytest.mark.parametrize("is_old_store", [False, True])
@pytest.mark.parametrize("way", ["path", "link"])
def test_each_change_is_later_and_nothing_is_hashed(
    store, tmp_path, monkeypatch, way, is_old_store
):
    one, two = version(store, 1), version(store, 2)
    if is_old_store:
        for path in stored_files(store):
            os.utime(path, ns=(STORED_NS, STORED_NS))
    served = store.find(one).sources
    monkeypatch.setattr(PublishedFile, "read_all", lambda *_: pytest.fail("a file was hashed"))
    paths, before, weights, config = VersionPaths(store), None, [], set()
    for content in (one, two, one, two):
        if way == "path":
            place = paths.use(content)
            paths.date_after(content, before or content)
        else:
            copy_to(store, content, place := tmp_path / "out", link=True, update=True)
        before = content
        weights.append(seconds(place / "weights"))
        config.add(seconds(place / "config"))
    assert weights == sorted(set(weights))
    assert config == {STORED_NS // SECOND_NS if is_old_store else NOW_S}
    assert ContentStore(store.directory).find(one) is not None
    for source in served:
        source.check(Path(source.path).stat())


@pytest.mark.parametrize("step", [1, -1])
def test_renumbered_files_look_newer_but_are_not_dated_far_ahead(store, tmp_path, step):
    names, contents = [f"{number:02}" for number in range(20)], []
    for shift in (0, step):
        (top := tmp_path / f"shifted by {shift}").mkdir()
        for number, name in enumerate(names):
            (top / name).write_text(f"sample {number + shift:03}")
        contents.append(put(store, scan(top, piece_bytes=PIECE)))
    paths = VersionPaths(store)
    _, new = map(paths.use, contents)
    paths.date_after(contents[1], contents[0])
    assert {seconds(new / name) for name in names} <= {NOW_S + 1, NOW_S + 2}


def test_a_write_is_noticed_after_a_restart_although_the_file_was_to_be_dated(store):
    one, two, paths = version(store, 1), version(store, 2), VersionPaths(store)
    old, new = paths.use(one) / "weights", paths.use(two) / "weights"
    new.chmod(0o600)
    new.write_text("weights X")
    os.utime(new, (NOW_S, NOW_S))
    assert not date_after([(str(old), str(new))], store.disk)
    assert ContentStore(store.directory).find(two) is None


def test_a_file_system_with_whole_seconds_gets_the_fixed_time(tmp_path):
    store = ContentStore(tmp_path / "store", disk=WholeSeconds())
    version(store, 1)
    assert {path.stat().st_mtime_ns for path in stored_files(store)} == {STORED_NS}

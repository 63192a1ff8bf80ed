"""A put's bytes enter a store whole or not at all, whatever the disk or a kill does."""

import errno
import itertools
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.files.source.scan import scan
from peer.fleet.embedded.parcels import of_bytes, of_files
from peer.fleet.store.disk import Disk
from peer.fleet.store.refusal import NoRoom
from peer.fleet.store.store import ContentStore
from tracker_raft import Damaged, LocalError


class Stepping(Disk):
    """A disk that calls ``before`` ahead of each write or sync."""

    before = staticmethod(lambda: None)

    def __getattribute__(self, name):
        if name in ("create", "open_new", "write", "mkdir", "rename", "sync", "chmod", "set_time"):
            super().__getattribute__("before")()
        return super().__getattribute__(name)


def opened(directory, **options):
    store = ContentStore(directory, reserve=0, **options)
    store.intake.recover()
    return store


def take(store, parcel):
    return store.intake.take(parcel.manifest, parcel.encoded, ["n"], parcel.pieces)


def files_in(store):
    places = (store.directory / part for part in ("files", "@intake", "contents"))
    return [path for place in places for path in place.rglob("*") if path.is_file()]


@pytest.fixture
def folder(tmp_path):
    (top := tmp_path / "folder").mkdir()
    for name, text in {"a": "one", "b": "two", "twin": "two", "empty": ""}.items():
        (top / name).write_text(text)
    return of_files(scan(top))


def test_a_disk_that_fails_at_any_step_leaves_all_or_nothing(tmp_path, folder):
    for failing in itertools.count():
        store, steps = opened(tmp_path / str(failing), disk=Stepping()), itertools.count()

        def fail(steps=steps, failing=failing):
            if next(steps) == failing:
                raise OSError(errno.ENOSPC, "No space left on device")

        store.disk.before = fail
        try:
            take(store, folder).close()
        except NoRoom:
            assert store.find(folder.content) is not None or files_in(store) == []
            assert store.intake.claimed_bytes == 0
        else:
            break
        take(store, folder).close()
        assert store.synced() == {folder.content: True}
    assert failing > 15


def test_a_kill_at_any_step_leaves_all_or_nothing_after_the_next_start(tmp_path, folder):
    store, steps = opened(tmp_path / "store", disk=Stepping()), itertools.count()
    store.disk.before = lambda: shutil.copytree(store.directory, tmp_path / f"kill{next(steps)}")
    take(store, folder).close()
    whole = set()
    for left in map(opened, tmp_path.glob("kill*")):
        whole.add(is_whole := left.find(folder.content) is not None)
        assert left.verify(folder.content) == [] if is_whole else files_in(left) == []
    assert whole == {True, False}


def test_wrong_bytes_are_refused_and_a_damaged_file_is_not_relied_on(tmp_path):
    store, parcel = opened(tmp_path), of_bytes(b"right")
    with pytest.raises(Damaged):
        store.intake.take(parcel.manifest, parcel.encoded, [], of_bytes(b"wrong").pieces)
    assert files_in(store) == []
    take(store, parcel).close()
    (file,) = (tmp_path / "files").glob("*/*")
    shutil.copystat(file, rotten := _written(tmp_path / "rotten", b"wrong"))
    rotten.replace(file)
    take(store, parcel).close()
    store.intake.drop_twins()
    assert (file.read_bytes(), store.unfinished(), store.used_bytes()) == (b"right", [], 5)
    assert [*tmp_path.glob("damaged/*"), *tmp_path.glob("incoming/*")] == []


def _written(path, data):
    path.write_bytes(data)
    return path


def test_puts_at_once_keep_the_limit_and_a_held_content_stays(tmp_path):
    store = opened(tmp_path, limit_bytes=1000)

    def taken(number):
        try:
            return take(store, of_bytes(bytes([number % 15]) * 100))
        except NoRoom:
            return None

    with ThreadPoolExecutor(8) as pool:
        holds = [*filter(None, pool.map(taken, range(45)))]
    contents = [one.content for one in store.contents()]
    assert 0 < store.used_bytes() == 100 * len(contents) <= 1000
    assert store.discard(contents) == []
    with pytest.raises(LocalError, match="in use"):
        store.remove(contents[0])
    for hold in holds:
        hold.close()
    assert sorted(store.discard(contents)) == sorted(contents)

"""The destination of a program that loads gets its version, even if the first copy fails."""

import errno
from pathlib import Path
from threading import Event

import pytest
from services import Program
from waiting import LIMIT_S, bytes_at, wait_until

import peer
from peer.fleet.following import loaded_copy, shelf

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]


@pytest.fixture
def without_room(monkeypatch):
    """The texts of the versions whose copy to a destination fails."""
    texts, copy_out = set(), loaded_copy.copy_out

    def copy(files, *others, **options):
        if any(Path(one.path).read_text() in texts for one in files.sources):
            raise OSError(errno.ENOSPC, "No space left on device")
        copy_out(files, *others, **options)

    monkeypatch.setattr(loaded_copy, "copy_out", copy)
    for pause in "RETRY_S", "RETRY_MAX_S":
        monkeypatch.setattr(loaded_copy, pause, 0.01)
    return texts


def test_a_destination_catches_up_once_it_has_room(publisher, tmp_path, without_room, caplog):
    without_room.update(["one", "two", "three"])
    with peer.follow("m", tmp_path / "d", load=str) as versions:
        for text in "one", "two":
            publisher.share(text)
            next(versions)
        without_room.difference_update(["one", "two"])
        wait_until(lambda: bytes_at(tmp_path / "d/weights") == b"two", "the copy")
        publisher.share("three")
        next(versions)
    assert caplog.text.count("lacks it") == 3
    assert (tmp_path / "d/weights").read_text() == "two"


@pytest.mark.parametrize("last", ["one", "three"], ids=["earlier content", "new content"])
def test_the_version_that_was_loaded_last_wins(
    publisher, tmp_path, without_room, monkeypatch, last
):
    def start(program):
        return peer.follow("m", tmp_path / "d", load=program.load)

    def retry(copy, now_s, real=loaded_copy.LoadedCopy._retry):
        pauses.append(pause_s := real(copy, now_s))
        return pause_s

    pauses, stuck = [], Program()
    monkeypatch.setattr(loaded_copy.LoadedCopy, "_retry", retry)
    without_room.update(["two", "three"])
    with start(stuck) as behind:
        for text in "one", "two":
            publisher.share(text)
            next(behind)
        stuck.refused.add(last)
        with publisher.share(last), start(Program()) as ahead:
            assert next(ahead).version == 3
            without_room.remove("two")
            wait_until(lambda: None in pauses, "the attempts of the stuck worker end")
            assert (tmp_path / "d/weights").read_text() == "one"
            without_room.clear()
            wait_until(lambda: bytes_at(tmp_path / "d/weights") == last.encode(), "the copy")


def test_a_slow_copy_holds_up_no_worker_and_ends_with_the_next_version(
    publisher, tmp_path, monkeypatch, caplog
):
    def copy(files, *others, progress, real=loaded_copy.copy_out, **options):
        def crawl(*counts):
            is_copying.set()
            wait_until(lambda: progress(*counts), "the copy is given up")

        is_slow = Path(files.sources[0].path).read_text() == "two"
        real(files, *others, progress=crawl if is_slow else progress, **options)

    is_copying = Event()
    monkeypatch.setattr(loaded_copy, "copy_out", copy)
    publisher.share("two")
    with peer.follow("m", tmp_path / "d", load=Program("three").load) as slow:
        assert is_copying.wait(LIMIT_S)
        publisher.share("three")
        with peer.follow("m", tmp_path / "d", load=str) as other:
            assert (next(other).version, next(slow).version) == (2, 1)
    assert (tmp_path / "d/weights").read_text() == "three"
    assert "lacks it" not in caplog.text


def test_a_destination_catches_up_after_its_disk_was_read_only(
    publisher, tmp_path, without_room, monkeypatch, caplog
):
    def load(fetched):
        if fetched.version == 2:
            is_read_only.set()

    def open_own(*arguments, real=shelf.open_own):
        if is_read_only.is_set():
            raise OSError(errno.EROFS, "Read-only file system")
        return real(*arguments)

    is_read_only = Event()
    monkeypatch.setattr(shelf, "open_own", open_own)
    with peer.follow("m", tmp_path / "d", load=load) as versions:
        for text in "one", "two":
            publisher.share(text)
            next(versions)
        assert "lacks it" in caplog.text
        is_read_only.clear()
        wait_until(lambda: bytes_at(tmp_path / "d/weights") == b"two", "the copy")

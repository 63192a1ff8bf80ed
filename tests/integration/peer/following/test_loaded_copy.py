"""The destination of a program that loads gets its version, even if the first copy fails."""

import errno
from pathlib import Path

import pytest
from services import Program
from waiting import bytes_at, wait_until

import peer
from peer.following import loaded_copy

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

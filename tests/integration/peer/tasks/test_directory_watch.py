"""A directory watch names the changed entries, and watches everything or nothing."""

import os
import sys

import pytest
from reports import all_reported

from peer.tasks import directory_watch, path_events
from peer.tasks.directory_watch import DirectoryWatch
from tracker_raft.support.system import inotify

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")


@pytest.fixture
def top(tmp_path):
    (tmp_path / "top/sub").mkdir(parents=True)
    (tmp_path / "top/sub/file").write_text("1")
    return tmp_path / "top"


@pytest.fixture
def watch(top, monkeypatch):
    # Other tests mount volumes, and each mount on this machine counts as a change of everything.
    monkeypatch.setattr(path_events, "MOUNTS", os.devnull)
    one = DirectoryWatch(lambda: None)
    one.add("", str(top))
    one.add("sub", str(top / "sub"))
    yield one
    one.close()


def test_it_names_the_entries_and_tells_mere_attributes_apart(watch, top):
    (top / "sub/file").rename(top / "moved")
    (top / "moved").chmod(0o600)
    (top / "sub").chmod(0o700)
    all_reported()
    assert watch.take() == {"sub/file": False, "moved": False, "sub": True}
    watch.drop(["sub"])
    (top / "sub/file").touch()
    all_reported()
    assert watch.take() == {}


def test_it_knows_the_files_that_are_still_being_written(watch, top):
    with (top / "sub/file").open("wb", buffering=0) as writer:
        writer.write(b"half")
        all_reported()
        (top / "sub/file").chmod(0o600)
        all_reported()
        assert watch.being_written() == {"sub/file"}
        watch.forget_writes()
        assert not watch.being_written()
        writer.write(b"more")
        all_reported()
        watch.forget_writes()
        assert watch.being_written() == {"sub/file"}
    all_reported()
    assert not watch.being_written()


def test_an_overflow_ends_what_it_knows(watch, top, monkeypatch):
    with (top / "sub/file").open("wb", buffering=0) as writer:
        writer.write(b"half")
        all_reported()
        assert watch.being_written()
        events, lost = inotify.Inotify.events, [(-1, inotify.OVERFLOW, b"")]
        monkeypatch.setattr(inotify.Inotify, "events", lambda queue: [*events(queue), *lost])
        all_reported()
        assert not watch.being_written() and watch.take() is None


def test_a_directory_that_has_gone_leaves_the_others_watched(watch, top):
    watch.add("gone", str(top / "gone"))
    assert watch.sees_all and watch.keys() == {"", "sub"}


def test_a_network_volume_below_the_top_is_watched_but_not_trusted(watch, top, monkeypatch):
    monkeypatch.setattr(inotify.Inotify, "sees_all", lambda _, path: not path.endswith(b"/sub"))
    watch.add("sub", str(top / "sub"))
    assert not watch.sees_all and "sub" in watch


def test_a_refusal_gives_all_watches_back_until_the_next_try(watch, top, monkeypatch):
    other = DirectoryWatch(lambda: None)  # it keeps the queue open
    other.add("", str(top.parent))
    try:
        with monkeypatch.context() as patch:
            patch.setattr(inotify.Inotify, "add", lambda *_: -1)
            patch.setattr(directory_watch, "RETRY_S", 0.0)
            watch.add("file", str(top / "sub/file"))
        watch.add("", str(top))
        with open(f"/proc/self/fdinfo/{path_events._shared.queue.fd}") as listed:
            assert f"ino:{top.stat().st_ino:x} " not in listed.read()
        assert watch.was_refused and not watch.sees_all and not watch.keys()
        watch.begin()
        watch.add("", str(top))
        assert watch.sees_all
    finally:
        other.close()

"""A watch reports each way in which a path can change, and nothing else."""

import os
import shutil
import sys
import threading

import pytest

from peer.tasks import Scope, path_events, path_watch
from peer.tasks.path_watch import PathWatch
from tracker_raft.support.system import inotify

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
PATIENCE_S = 60


class Watched:
    def __init__(self, top):
        self.woken, self._marked = threading.Event(), threading.Event()
        self.watch = PathWatch(self.woken.set)
        self._marks, self._top, self._count = PathWatch(self._marked.set), top, 0

    def changes(self):
        """Return what was reported. Events keep their order, so two later ones show that all
        earlier ones were passed on."""
        for _ in range(2):
            self._count += 1
            self._marks.cover(places=[mark := self._top / f"mark{self._count}"])
            self._marked.clear()
            mark.mkdir()
            assert self._marked.wait(PATIENCE_S)
        return self.watch.take()

    def close(self):
        self.watch.close()
        self._marks.close()


@pytest.fixture
def watched(tmp_path, monkeypatch):
    # Other tests mount volumes, and each mount on this machine counts as a change of every path.
    monkeypatch.setattr(path_events, "MOUNTS", os.devnull)
    (tmp_path / "marks").mkdir()
    one = Watched(tmp_path / "marks")
    yield one
    one.close()


@pytest.fixture
def file(tmp_path):
    (tmp_path / "a/b").mkdir(parents=True)
    (tmp_path / "a/b/file").write_text("1")
    return tmp_path / "a/b/file"


def replace(file):
    file.with_name("new").write_text("2")
    file.with_name("new").replace(file)


def replace_above(file):
    above = file.parent.parent
    above.rename(above.with_name("old"))
    file.parent.mkdir(parents=True)


def write_through_another_name(file):
    os.link(file, other := file.parent.parent / "other")
    other.write_text("2")


@pytest.mark.parametrize(
    "change",
    [
        lambda file: file.write_text("2"),
        lambda file: file.chmod(0o600),
        lambda file: file.unlink(),
        lambda file: shutil.rmtree(file.parent.parent),
        replace,
        replace_above,
        write_through_another_name,
    ],
)
def test_each_change_is_reported_and_so_is_the_next(watched, file, change):
    assert watched.watch.cover([file])
    with file.open():
        change(file)
        assert watched.changes() == {file}
    assert watched.woken.is_set()
    assert watched.watch.cover([file])
    watched.changes()
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("3")
    assert watched.changes() == {file}


def test_reads_and_neighbours_wake_nobody(watched, file):
    watched.watch.cover([file], places=[file.parent])
    file.read_text()
    for directory in file.parents[:3]:
        (directory / "neighbour").write_text("1")
        (directory / "neighbour").unlink()
    assert watched.changes() == set()
    assert not watched.woken.is_set()


def test_a_directory_reports_its_entries(watched, file):
    watched.watch.cover([file.parent, file.parent.parent])
    file.write_text("2")
    assert watched.changes() == {file.parent}


def test_the_removal_of_a_directory_in_use_is_reported(watched, tmp_path):
    (place := tmp_path / "place").mkdir()
    watched.watch.cover(places=[place])
    fd = os.open(place, os.O_RDONLY)
    place.rmdir()
    assert watched.changes() == {place}
    os.close(fd)


def test_a_swap_of_links_as_in_kubernetes_is_reported(watched, tmp_path):
    (file := tmp_path / "labels").symlink_to("..data/labels")
    for version in "123":
        (tmp_path / version).mkdir()
        (tmp_path / version / "labels").write_text(version)
        (tmp_path / "..new").symlink_to(f"../{tmp_path.name}/{version}")
        assert watched.watch.cover([file])
        watched.changes()
        (tmp_path / "..new").replace(tmp_path / "..data")
        assert watched.changes() == {file}


def test_a_path_that_is_no_longer_covered_wakes_nobody(watched, file):
    with PathWatch(lambda: None) as other:
        other.cover([file])
        watched.watch.cover([file])
        watched.watch.cover([])
        file.write_text("2")
        watched.changes()
        assert not watched.woken.is_set()
        assert other.take() == {file}


def test_lost_events_count_as_a_change_of_everything(watched, file, tmp_path, monkeypatch):
    watched.watch.cover([file, quiet := tmp_path / "a/quiet"])
    monkeypatch.setattr(path_events, "EVENTS_MAX", 1)
    file.write_text("2")
    assert watched.woken.wait(PATIENCE_S)
    assert watched.watch.take() == {file, quiet}


@pytest.mark.parametrize(("call", "result"), [("open", False), ("add", -1), ("sees_all", False)])
def test_a_blind_watch_lets_its_loop_poll_until_it_sees(watched, file, monkeypatch, call, result):
    monkeypatch.setattr(path_watch, "RETRY_S", 0.0)
    with monkeypatch.context() as patch:
        patch.setattr(inotify.Inotify, call, lambda *_: result)
        assert not watched.watch.cover([file])
        assert watched.watch.pause_s(2.0) == 2.0
    assert watched.watch.cover([file])
    assert watched.watch.pause_s(2.0) == path_watch.SAFETY_S


def test_a_circle_of_links_and_an_unknown_file_system_are_blind(watched, tmp_path):
    (tmp_path / "circle").symlink_to("circle")
    assert not watched.watch.cover([tmp_path / "circle"])
    assert not watched.watch.cover(["/proc/self/status"])


def test_all_watches_share_one_thread_that_ends_with_their_scope(file):
    def threads():
        return sum(one.name == "path-events" for one in threading.enumerate())

    before = threads()
    with Scope() as scope:
        watches = [scope.watch_paths(lambda: None) for _ in range(200)]
        assert all(one.cover([file]) for one in watches)
        assert threads() == 1
    assert threads() == before
    assert not watches[0].cover([file.parent])


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_watches_by_itself(watched, file):
    watched.watch.cover([file])
    if (child := os.fork()) == 0:
        is_right = False
        try:
            is_right = not watched.watch.sees and watched.watch.cover([file])
            file.write_text("2")
            is_right = is_right and watched.woken.wait(PATIENCE_S)
            watched.watch.close()
        finally:
            os._exit(0 if is_right else 1)
    assert os.waitpid(child, 0)[1] == 0
    assert watched.changes() == {file}


def test_a_failed_read_counts_as_a_change_of_everything_and_watching_goes_on(
    watched, file, monkeypatch
):
    faults = []
    monkeypatch.setattr(path_events.BOUNDARY, "met", lambda what, error: faults.append(error))
    watched.watch.cover(places=[file])
    watched.changes()
    events = inotify.Inotify.events

    def fails_once(queue):
        monkeypatch.setattr(inotify.Inotify, "events", events)
        raise OSError("the queue cannot be read")

    monkeypatch.setattr(inotify.Inotify, "events", fails_once)
    assert watched.changes()
    assert len(faults) == 1
    watched.watch.cover(places=[file])
    watched.changes()
    replace(file)
    assert watched.changes()


def test_the_queue_is_read_less_often_while_it_has_no_news(watched, file):
    hear, other = watched.watch._hear, lambda keys: None
    quiet_s = path_events.QUIET_GAPS * path_events.GAP_S
    watched.watch.cover([file.parent])
    assert path_events._tell({hear: {file.parent}}) == path_events.GAP_S
    assert path_events._tell({hear: {file.parent}}) == quiet_s
    assert path_events._tell({hear: {file.parent}, other: {None}}) == path_events.GAP_S
    for act in (watched.watch.take, lambda: watched.watch.cover([file.parent])):
        act()
        assert path_events._tell({hear: {file.parent}}) == path_events.GAP_S

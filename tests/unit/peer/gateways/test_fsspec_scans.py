"""Which version a process and its forked children read, on a virtual clock."""

import copy
from concurrent.futures import ThreadPoolExecutor
from copy import replace
from types import SimpleNamespace

import pytest

from peer.fleet import own_changes
from peer.gateways.holds import BEHIND_S, PAUSE_S, VersionGone
from peer.gateways.polls import OUTDATED_S, Ask
from peer.transfer.download.request import Resolved

scans = pytest.importorskip("peer.gateways.fsspec.scans")


def resolved(version):
    return Resolved("d@t", bytes([version]), SimpleNamespace(version=version))


class Process:
    def __init__(self, clock=None):
        self.clock = clock or SimpleNamespace(now_s=1000.0)
        self.scans = scans.Scans(lambda: self.clock.now_s)

    def reads(self, tagged, after_s=0, **how):
        self.clock.now_s += after_s
        found = self.scans.version(resolved(tagged), own_changes.moment(), resolved, **how)
        return found.record.version

    def fork(self):
        self.scans.before_fork()
        child = Process(self.clock)
        child.scans._scans = {
            key: replace(one, hold=copy.deepcopy(one.hold), threads=one.threads.copy())
            for key, one in self.scans._scans.items()
        }
        child.scans.in_child()
        return child


@pytest.fixture
def parent():
    (parent := Process()).reads(1)
    return parent


def test_the_workers_of_a_long_epoch_keep_the_version_for_the_next_ones(parent):
    worker = parent.fork()
    for _ in range(30):
        worker.scans.reading("d@t")(0)
        assert worker.reads(2, PAUSE_S - 1) == 1
    assert parent.fork().reads(2) == parent.reads(2) == 1


@pytest.mark.parametrize("is_forked_first", [False, True])
def test_after_a_pause_the_first_worker_chooses_for_all(parent, is_forked_first):
    parent.clock.now_s += PAUSE_S * (not is_forked_first)
    one, other = parent.fork(), parent.fork()
    assert (one.reads(2, PAUSE_S), other.reads(3), parent.reads(4)) == (2, 2, 2)


def test_workers_agree_after_their_parent_has_asked_for_the_new_version(parent):
    own_changes.outdate()
    one, other = parent.fork(), parent.fork()
    assert (one.reads(2), other.reads(3)) == (2, 2)


@pytest.mark.parametrize(
    ("path", "version"), [("", 2), ("d", 2), ("d@t", 2), ("d@t/a/b", 2), ("d@u", 1), ("d/e", 1)]
)
def test_a_request_ends_only_the_scans_of_its_path(parent, path, version):
    own_changes.outdate(path)
    assert parent.reads(2) == version


def test_a_switch_moves_only_its_own_process(parent):
    worker = parent.fork()
    assert (worker.reads(2, is_switch=True), parent.reads(2), worker.reads(3)) == (2, 1, 2)


def test_a_push_ends_only_the_scans_of_what_it_has_moved(parent):
    own_changes.note_push(["d@other"], 2, own_changes.moment())
    assert parent.reads(2) == 1
    late = own_changes.moment()
    own_changes.note_push(["d@t"], 2, late)
    parent.scans.version(resolved(1), late, resolved)  # another thread had looked it up before
    assert parent.reads(2) == 2


@pytest.mark.parametrize(("is_in_use", "version"), [(True, 1), (False, 2)])
def test_the_push_of_another_thread_spares_a_scan_that_is_under_way(parent, is_in_use, version):
    began = own_changes.moment()
    if is_in_use:
        parent.reads(1)
    with ThreadPoolExecutor(1) as pusher:
        pusher.submit(own_changes.note_push, ["d@t"], 2, began).result()
        assert parent.reads(2) == parent.reads(2) == version
        assert pusher.submit(parent.reads, 2).result() == 2


def test_a_reader_that_stays_behind_is_warned_once(parent, caplog):
    for tagged in (1, 1, 1, 2, 2):
        parent.reads(tagged, BEHIND_S / 2)
    assert not caplog.records
    for _ in range(5):
        parent.reads(2, BEHIND_S / 2)
    (said,) = caplog.messages
    assert "p2p://d@t" in said and "invalidate_cache('d@t')" in said


def test_each_worker_fails_once_on_a_dropped_version_and_all_agree_afterwards(parent):
    for tagged, process in enumerate([parent.fork(), parent.fork(), parent], 2):
        with pytest.raises(VersionGone):
            process.reads(tagged, is_gone=b"\1".__eq__)
        assert process.reads(tagged, is_gone=b"\1".__eq__) == 2


@pytest.mark.parametrize(("path", "version"), [("a", 2), ("b", 1)])
def test_a_process_polls_only_while_its_workers_read_no_other_file(path, version):
    (parent := Process()).reads(1, path="a", ask=Ask.WHOLE)
    parent.fork().reads(1, path=path, ask=Ask.WHOLE)
    polled = [parent.reads(2, OUTDATED_S / 2, path="a", ask=Ask.WHOLE) for _ in range(2)]
    assert polled == [1, version]

"""The helper that spreads hashing over cores."""

import itertools
import threading

import pytest

from peer.tasks.parallel import in_parallel
from peer.tasks.runner import Threads
from tracker_raft.errors import Busy


def test_results_come_in_order_although_work_overlaps():
    second_done, taken = threading.Event(), []

    def work(item):
        assert item or second_done.wait(60)
        second_done.set()
        return item

    in_parallel("test", work, range(50), taken.append, threads=2)
    assert taken == list(range(50))


def test_an_error_ends_endless_work_and_its_threads():
    with pytest.raises(ZeroDivisionError):
        in_parallel("ending", lambda item: 1 / (item - 5), itertools.count(), threads=2)
    assert "ending" not in {thread.name for thread in threading.enumerate()}


def test_the_caller_works_if_no_thread_is_left(monkeypatch):
    def refuse(*_):
        raise Busy("no thread")

    monkeypatch.setattr(Threads, "once", refuse)
    taken = []
    in_parallel("test", str, range(3), taken.append, threads=2)
    assert taken == ["0", "1", "2"]

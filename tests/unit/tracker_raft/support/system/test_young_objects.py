"""Young objects do not pile up, even if the interpreter starts no collection."""

import asyncio
import gc
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tracker_raft.cli.node import WholeProcess
from tracker_raft.node import loop
from tracker_raft.support.system import young_objects
from tracker_raft.support.system.young_objects import (
    WORK_S,
    YOUNG_GENERATIONS,
    YOUNG_MAX,
    YoungObjects,
)


@pytest.fixture
def clock(monkeypatch):
    """The CPU clock of the thread."""
    clock = Mock(return_value=0.0)
    monkeypatch.setattr(young_objects, "time", SimpleNamespace(thread_time=clock))
    return clock


@pytest.fixture
def collector(monkeypatch):
    collector = Mock(spec=gc, **{"get_objects.return_value": []})
    monkeypatch.setattr(young_objects, "gc", collector)
    return collector


@pytest.fixture
def no_automatic_collections():
    gc.disable()
    yield
    gc.enable()


def is_in(age, wanted):
    return any(one is wanted for one in gc.get_objects(age))


@pytest.mark.usefixtures("no_automatic_collections")
def test_this_python_has_the_generations_that_we_expect():
    """Broken: a new release has another collector, and each look walks the whole state."""
    kept = []
    if is_in(2, kept):  # there are no generations
        assert YOUNG_GENERATIONS == 0
    else:
        gc.collect(0)
        assert (1 if is_in(2, kept) else 2) == YOUNG_GENERATIONS


@pytest.mark.skipif(not YOUNG_GENERATIONS, reason="a free-threaded Python has no young objects")
@pytest.mark.usefixtures("no_automatic_collections")
@pytest.mark.parametrize(("count", "stays_young"), [(10, True), (2 * YOUNG_MAX, False)])
def test_many_young_objects_are_collected_and_a_few_are_left(clock, count, stays_young):
    young = YoungObjects()
    gc.collect(YOUNG_GENERATIONS - 1)
    kept = [[] for _ in range(count)]
    clock.return_value = WORK_S
    young.look()
    assert (is_in(0, kept) or is_in(1, kept)) == stays_young


def test_objects_are_counted_only_after_work(clock, collector, monkeypatch):
    monkeypatch.setattr(young_objects, "YOUNG_GENERATIONS", 2)
    young, counts = YoungObjects(), []
    for share in (0, 0.6, 1.2, 1.8, 2.4):
        clock.return_value = share * WORK_S
        young.look()
        counts.append(collector.get_objects.call_count)
    assert counts == [0, 0, 2, 2, 4]


def test_a_python_without_generations_never_has_its_heap_walked(clock, collector, monkeypatch):
    monkeypatch.setattr(young_objects, "YOUNG_GENERATIONS", 0)
    young = YoungObjects()
    clock.return_value = 100 * WORK_S
    young.look()
    assert not collector.mock_calls


def test_the_loop_of_the_command_looks_without_a_timer(collector, monkeypatch):
    async def serve():
        WholeProcess._loaded(Mock())
        await asyncio.sleep(0)

    monkeypatch.setattr(YoungObjects, "look", look := Mock())
    monkeypatch.setattr(loop.TrackerLoop, "call_at", call_at := Mock())
    loop.run(serve)
    assert collector.freeze.called and look.called and not call_at.called

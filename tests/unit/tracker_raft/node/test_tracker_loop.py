"""The end of a turn of a tracker's event loop."""

import asyncio
from contextlib import closing

import pytest

from tracker_raft.node.loop import TrackerLoop


@pytest.fixture
def loop(monkeypatch):
    """A loop whose ``seen`` lists each time that it asks the system for events."""
    with closing(TrackerLoop()) as loop:
        loop.seen, select = [], loop.events.select

        def noted(timeout=None):
            loop.seen.append("no wait" if timeout == 0 else "wait")
            return select(0)

        monkeypatch.setattr(loop.events, "select", noted)
        yield loop


def test_the_last_callbacks_follow_all_others_without_another_turn(loop):
    """Broken: each write pays for two more turns, or its step misses requests of the same turn."""

    def first():
        loop.call_last(lambda: loop.seen.append("last"))
        loop.stop()

    loop.call_soon(first)
    loop.call_soon(loop.seen.append, "second")
    loop.run_forever()
    assert loop.seen == ["no wait", "second", "last"]


def test_what_a_last_callback_asks_for_begins_the_next_turn(loop):
    """Broken: a long replay keeps a tracker from its sockets, or stops until a message comes; or
    the replies of a step wait behind a whole round of new requests."""

    def step():
        loop.seen.append("step")
        if loop.seen.count("step") < 3:
            loop.call_last(step)
        else:
            loop.stop()

    def begin():
        loop.call_last(step)
        loop.call_at(0, loop.seen.append, "arrival")  # due timers run with the arrivals

    loop.call_soon(begin)
    loop.run_forever()
    assert loop.seen == ["no wait", "step", "no wait", "step", "arrival", "step"]


def test_a_last_callback_that_fails_ends_neither_the_loop_nor_the_others(loop):
    loop.set_exception_handler(lambda _, context: loop.seen.append(type(context["exception"])))

    async def story():
        loop.call_last(lambda: 1 / 0)
        loop.call_last(lambda: loop.seen.append("next"))
        await asyncio.sleep(0)

    loop.run_until_complete(story())
    assert loop.seen[:4] == ["no wait", ZeroDivisionError, "next", "no wait"]

"""Blocking calls under asyncio: their results, their threads, and what a cancelled task leaves."""

import asyncio
import contextvars
import threading
from functools import partial

import pytest

from tracker_raft.errors import Busy, LocalError
from tracker_raft.support import awaiting
from tracker_raft.support.async_wrappers import Wrapper
from tracker_raft.support.awaiting import LANE_CALLS_MAX, awaited, completed, polled
from tracker_raft.support.system.cancel import interrupting

LONG_S = 60


async def reached(event):
    assert await awaited(lambda: event.wait(LONG_S))


async def cancel(task):
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


class Resource:
    closed_in = None

    def close(self):
        self.closed_in = threading.current_thread()


def test_a_call_returns_and_raises_with_the_context_of_its_caller():
    variable = contextvars.ContextVar("variable")

    async def main():
        variable.set("request 7")
        assert await awaited(variable.get) == "request 7"
        with pytest.raises(ZeroDivisionError):
            await awaited(lambda: 1 / 0)

    asyncio.run(main())


def test_more_calls_wait_at_once_than_an_executor_has_threads():
    together = threading.Barrier(50)

    async def main():
        return await asyncio.gather(*(awaited(lambda: together.wait(LONG_S)) for _ in range(50)))

    assert sorted(asyncio.run(main())) == list(range(50))


def test_a_task_that_is_cancelled_again_and_again_waits_for_the_end_of_its_call():
    started, stopping, may_end = (threading.Event() for _ in range(3))
    threads = []

    def call():
        threads.append(threading.current_thread())
        started.set()
        interrupting().wait(LONG_S)
        stopping.set()
        may_end.wait(LONG_S)
        raise LocalError("interrupted")

    async def main():
        task = asyncio.create_task(awaited(call))
        await reached(started)
        for _ in range(20):
            task.cancel()
            await asyncio.sleep(0)
        await reached(stopping)
        assert not task.done()
        may_end.set()
        await cancel(task)
        assert not threads[0].is_alive()

    asyncio.run(main())


@pytest.mark.parametrize("shape", [lambda one: one, lambda one: [Resource(), one]])
def test_a_result_that_nobody_gets_is_closed_outside_the_loop(shape):
    resource = Resource()

    async def main():
        task = asyncio.create_task(awaited(lambda: interrupting().wait(LONG_S) and shape(resource)))
        await asyncio.sleep(0)
        await cancel(task)

    asyncio.run(main())
    assert resource.closed_in not in (None, threading.current_thread())


def test_nothing_interrupts_a_call_that_must_complete():
    tokens = []

    async def main():
        task = asyncio.create_task(completed(lambda: tokens.append(interrupting())))
        await asyncio.sleep(0)
        await cancel(task)

    asyncio.run(main())
    assert tokens == [None]


class Gated(Resource):
    def __init__(self):
        self.gate, self.begun = threading.Event(), []

    def long(self, deadline_s=None):
        self.begun.append(deadline_s)
        return self.gate.wait(LONG_S)

    def short(self):
        return "short"


class AwaitingGated(Wrapper):
    async def long(self, deadline_s=None):
        return await self._awaited(partial(self.blocking.long, deadline_s=deadline_s))

    async def short(self):
        return await self._awaited(partial(self.blocking.short))


def test_long_calls_share_few_threads_and_starve_no_other_kind():
    async def main():
        one, threads = AwaitingGated.around(Gated()), threading.active_count()
        calls = asyncio.gather(*(one.long(deadline_s="1h") for _ in range(300)))
        assert await one.short() == "short"
        with pytest.raises(Busy, match="did not begin"):
            await one.long(deadline_s=0.01)
        assert threading.active_count() <= threads + LANE_CALLS_MAX
        one.blocking.gate.set()
        assert await calls == [True] * 300
        late = [limit for limit in one.blocking.begun if limit != "1h"]
        assert len(late) == 300 - LANE_CALLS_MAX
        assert max(late) < 3600

    asyncio.run(main())
    assert not awaiting._lanes


def test_endless_waits_do_not_hold_up_one_that_can_end():
    def wait(pause_s):
        yield pause_s
        return "ended"

    async def main():
        tasks = [asyncio.create_task(polled(wait(s), str)) for s in [3600] * 100 + [0]]
        assert await tasks.pop() == "ended"
        await asyncio.gather(*map(cancel, tasks))

    asyncio.run(main())


def test_a_close_that_is_cancelled_in_its_queue_still_happens():
    async def main():
        gate, last = threading.Event(), Resource()
        others = asyncio.gather(*(completed(gate.wait) for _ in range(LANE_CALLS_MAX)))
        task = asyncio.create_task(completed(last.close))
        await asyncio.sleep(0)
        asyncio.get_running_loop().call_soon(gate.set)
        await cancel(task)
        assert last.closed_in is not None
        await others

    asyncio.run(main())

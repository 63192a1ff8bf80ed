"""Blocking calls under asyncio: their results, their threads, and what a cancelled task leaves."""

import asyncio
import contextvars
import inspect
import threading

import pytest

from tracker_raft.errors import LocalError
from tracker_raft.support.async_wrappers import awaitable
from tracker_raft.support.awaiting import AsyncIteration, awaited, completed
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


def test_an_awaitable_method_keeps_its_signature_and_docstring():
    class Blocking:
        def add(self, one: int, *, other: int = 2) -> int:
            """Add them."""
            return one + other

    class Awaiting:
        blocking = Blocking()
        add = awaitable(Blocking.add)

    assert asyncio.run(Awaiting().add(1, other=5)) == 6
    assert inspect.iscoroutinefunction(Awaiting.add)
    assert inspect.signature(Awaiting.add) == inspect.signature(Blocking.add)
    assert Awaiting.add.__doc__ == "Add them."


class Steps(Resource, AsyncIteration):
    def __init__(self, *steps):
        self._steps = iter(steps)

    def __next__(self):
        return next(self._steps)()


def interrupted():
    interrupting().wait(LONG_S)
    raise LocalError("interrupted")


def test_a_cancelled_step_loses_no_item_and_the_iteration_goes_on():
    def late():
        interrupting().wait(LONG_S)
        return "late"

    async def main():
        async with Steps(interrupted, late, lambda: "last") as steps:
            for _ in range(2):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(anext(steps), 0.01)
            assert [one async for one in steps] == ["late", "last"]
        assert steps.closed_in is not None

    asyncio.run(main())


def test_a_cancelled_step_keeps_an_error_that_came_first():
    threads, failing = [], threading.Event()

    def fail():
        threads.append(threading.current_thread())
        failing.set()
        raise LocalError("the disk is full")

    async def main():
        steps = Steps(fail)
        task = asyncio.create_task(anext(steps))
        await asyncio.sleep(0)
        failing.wait(LONG_S)
        threads[0].join()  # the loop stands still, so the task does not learn of the error
        await cancel(task)
        with pytest.raises(LocalError, match="disk is full"):
            await anext(steps)

    asyncio.run(main())


def test_two_tasks_cannot_wait_for_the_same_item():
    async def main():
        steps = Steps(interrupted)
        task = asyncio.create_task(anext(steps))
        await asyncio.sleep(0)
        with pytest.raises(RuntimeError, match="another task already waits"):
            await anext(steps)
        await cancel(task)

    asyncio.run(main())

"""Lets asyncio await the blocking calls of this library, and stop them by cancelling a task.

Calls of one kind share a *lane*, which lets a bounded number of them run. So long calls hold up
neither other kinds of calls nor the loop's executor. A call that can only wait gives its place to
the next (:func:`step_aside`). A running call has a thread of its own. The
thread runs under :func:`~tracker_raft.support.system.cancel.interrupted_by`, and a cancelled task
sets that token. Only a running coroutine imports asyncio, so blocking programs do not pay for it.
"""

from __future__ import annotations

import contextvars
import threading
from collections.abc import AsyncIterator, Callable, Generator, Hashable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Final, Self, TypeAlias, TypeVar

from tracker_raft.errors import Busy
from tracker_raft.support.system import forks
from tracker_raft.support.system.cancel import Cancel, interrupted_by

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop, Event, Semaphore

T = TypeVar("T")
Polls: TypeAlias = Generator[float, None, T]
"""A wait that asks again and again. It yields each pause in seconds, and returns its result."""

LANE_CALLS_MAX: Final = 32
ASIDE_MAX: Final = 512
"""The most calls of a lane that wait without a place. Each still has its threads."""


class _Lane:
    """The places of one kind of calls. Only the thread of its event loop uses it."""

    def __init__(self, places: Semaphore) -> None:
        self.places = places
        self.calls: set[object] = set()
        """All its calls, also those that wait for a place."""
        self.running: set[object] = set()
        self.aside: set[object] = set()

    def put_aside(self, call: object) -> None:
        if call in self.running and len(self.aside) < ASIDE_MAX:
            self.leave(call)
            self.aside.add(call)

    def leave(self, call: object) -> None:
        self.aside.discard(call)
        if call in self.running:
            self.running.remove(call)
            self.places.release()


_lanes: dict[Hashable, _Lane] = {}
"""The lanes that are in use, by event loop and name."""
_asides = contextvars.ContextVar[list[Callable[[], object]]]("asides")


def step_aside() -> None:
    """Give this thread's place in its lane to the next call, because this one waits for something
    that may never come. This does nothing outside an awaited call, and nothing the second time."""
    with suppress(LookupError, RuntimeError):  # the latter: the loop is closed
        _asides.get().pop()()


@asynccontextmanager
async def in_lane(name: Hashable, limit_s: float | None = None) -> AsyncIterator[float]:
    """Hold a place in a lane during the block, and give the seconds that it took to get one. Raises
    :class:`Busy` after ``limit_s``."""
    import asyncio

    loop, call = asyncio.get_running_loop(), object()
    lane = _lanes.setdefault((loop, name), _Lane(asyncio.Semaphore(LANE_CALLS_MAX)))
    lane.calls.add(call)
    try:
        began_s, waits = loop.time(), lane.places.locked()
        try:
            async with asyncio.timeout(limit_s if waits else None):
                await lane.places.acquire()
        except TimeoutError:
            raise Busy(
                f"this call waited {limit_s:g} s for {LANE_CALLS_MAX} others of its kind, and did "
                f"not begin. Check the trackers, or give it a longer deadline_s"
            ) from None
        lane.running.add(call)
        asides: list[Callable[[], object]] = [
            partial(loop.call_soon_threadsafe, lane.put_aside, call)
        ]
        _asides.set(asides)
        try:
            yield loop.time() - began_s if waits else 0.0
        finally:
            asides.clear()
            lane.leave(call)
    finally:
        lane.calls.remove(call)
        if not lane.calls:
            del _lanes[loop, name]


class _Work[T]:
    """One blocking call in its thread. Afterwards it has a ``result`` or an ``error``."""

    result: T

    def __init__(self, call: Callable[[], T], *, is_stoppable: bool = True) -> None:
        self._call = call
        self._cancel = Cancel() if is_stoppable else None
        self.has_result = False
        self.error: BaseException | None = None

    async def run(self) -> T:
        """Run the call in a new thread, and return or raise as it does. A cancelled task also waits
        for the end of the call."""
        import asyncio

        loop, ended = asyncio.get_running_loop(), asyncio.Event()

        def work() -> None:
            forks.watch_thread()
            self._run_here()
            _set_soon(loop, ended)

        context = contextvars.copy_context()
        thread = threading.Thread(target=context.run, args=(work,), name="awaited", daemon=True)
        thread.start()
        cancelled: asyncio.CancelledError | None = None
        while not ended.is_set():
            try:
                await ended.wait()
            except asyncio.CancelledError as error:  # anyio repeats it at each turn of the loop
                cancelled = cancelled or error
                self._stop()
            except BaseException:  # the coroutine is destroyed, so it cannot wait
                self._stop()
                raise
        thread.join()  # it has only to return
        if cancelled is not None:
            raise cancelled
        if self.error is not None:
            try:
                raise self.error
            finally:
                self.error = None  # its traceback refers to this object
        return self.result

    def _run_here(self) -> None:
        try:
            with interrupted_by(self._cancel):
                self.result = self._call()
            self.has_result = True
        except BaseException as error:  # noqa: BLE001 the task raises it
            self.error = error

    def _stop(self) -> None:
        if self._cancel is not None:
            self._cancel.set()


async def awaited[T](call: Callable[[], T]) -> T:
    """Run ``call`` in a thread, with the context variables of the caller, and return its result.

    Cancelling the task interrupts the call, waits for its end and raises ``CancelledError``. If the
    call has succeeded meanwhile, its result is closed, or each item if the result is a list.
    """
    import asyncio

    work = _Work(call)
    try:
        return await work.run()
    except asyncio.CancelledError:
        if work.has_result:
            results = work.result if isinstance(work.result, list) else [work.result]
            if closers := [one.close for one in results if hasattr(one, "close")]:
                await completed(lambda: [close() for close in closers])
        raise


async def completed[T](call: Callable[[], T]) -> T:
    """Run ``call`` as :func:`awaited` does, but never interrupt it. This suits a ``close``."""
    import asyncio

    cancelled: asyncio.CancelledError | None = None
    work, has_begun = _Work(call, is_stoppable=False), False
    while not has_begun:
        try:
            async with in_lane(completed):
                has_begun = True
                await work.run()
        except asyncio.CancelledError as error:
            cancelled = cancelled or error
    if cancelled is not None:
        raise cancelled
    return work.result


def run_polls[T](polls: Polls[T], pause: Callable[[float], object]) -> T:
    """Run a wait in this thread, and return its result."""
    while not isinstance(step := _advance(polls), tuple):
        pause(step)
    return step[0]


async def polled[T](
    polls: Polls[T], lane: Callable[[], Hashable], bell: Callable[[], Cancel] = Cancel
) -> T:
    """Run a wait, and return its result. It has no thread and no place in its lane while it
    pauses, so any number of waits make progress. ``bell`` gives a token that ends a pause early."""
    import asyncio

    while True:
        async with in_lane(lane()):
            step = await awaited(lambda: _advance(polls))
        if isinstance(step, tuple):
            return step[0]
        loop, rung = asyncio.get_running_loop(), asyncio.Event()
        with bell().waking(partial(_set_soon, loop, rung)), suppress(TimeoutError):
            async with asyncio.timeout(step):
                await rung.wait()


def _set_soon(loop: AbstractEventLoop, event: Event) -> None:
    with suppress(RuntimeError):  # the loop is closed
        loop.call_soon_threadsafe(event.set)


def _advance[T](polls: Polls[T]) -> float | tuple[T]:
    try:
        return next(polls)
    except StopIteration as end:
        return (end.value,)


class AsyncClosing:
    """Gives ``aclose`` and ``async with`` to a class that has a blocking ``close``."""

    __slots__ = ()

    def close(self) -> None:
        raise NotImplementedError

    async def aclose(self) -> None:
        """Close without blocking the event loop. A cancelled task still closes completely."""
        await completed(self.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.aclose()

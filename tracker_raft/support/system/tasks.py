"""Background tasks of the event loop whose exceptions are logged.

An exception in a task that nobody awaits would otherwise go unnoticed, and members would not be
connected to or leases not renewed. Tasks that must keep running are restarted.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from time import perf_counter
from typing import Any, Final

from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.boundary import Boundary

RESTART_MIN_S: Final = 0.1
RESTART_MAX_S: Final = 5.0
"""The first and the longest delay before a restart."""
LASTED_S: Final = 60.0
"""A task that ran for this long restarts with the first delay."""
BUSY_S: Final = 0.01
"""The interval at which paused work checks whether the more urgent work is done."""


class Slices:
    """Divides the work of one task into slices of ``slice_s``, so that the event loop has time for
    others. While ``is_busy()``, no further slice begins."""

    def __init__(self, slice_s: float, is_busy: Callable[[], bool] = lambda: False) -> None:
        self._slice_s = slice_s
        self._is_busy = is_busy
        self._ends_s = perf_counter() + slice_s

    async def pause(self) -> None:
        """Let others run if the slice is over."""
        if perf_counter() >= self._ends_s:
            await asyncio.sleep(0)
            while self._is_busy():  # noqa: ASYNC110 nothing tells when it is over
                await asyncio.sleep(BUSY_S)
            self._ends_s = perf_counter() + self._slice_s


def until_tick_s(period_s: float) -> float:
    """Return the time until the running loop's clock shows a multiple of ``period_s``. Tasks that
    rest for so long share one wake-up, which costs more than most of their work."""
    left_s = -asyncio.get_running_loop().time() % period_s if period_s else 0.0
    return left_s if left_s > period_s / 10 else left_s + period_s


def lasting(
    loop: asyncio.AbstractEventLoop,
    boundary: Boundary,
    where: str,
    work: Callable[[], Coroutine[Any, Any, None]],
) -> asyncio.Task[None]:
    """Run ``work()`` until it returns or the task is cancelled; restart it when it raises.

    ``where``: its name in the log and the counts of ``boundary``.
    """

    async def restarting() -> None:
        retries = 0
        while True:
            began_s = loop.time()
            try:
                await work()
            except Exception as error:  # noqa: BLE001 the boundary
                boundary.met(where, error)
            else:
                return
            if loop.time() - began_s >= LASTED_S:
                retries = 0
            await asyncio.sleep(backoff_s(retries, RESTART_MIN_S, RESTART_MAX_S))
            retries += 1

    return loop.create_task(restarting())


def once(
    loop: asyncio.AbstractEventLoop,
    boundary: Boundary,
    where: str,
    work: Coroutine[Any, Any, None],
) -> asyncio.Task[None]:
    """Run ``work`` once; an exception is logged."""

    async def run() -> None:
        try:
            await work
        except Exception as error:  # noqa: BLE001 nobody waits for it
            boundary.met(where, error)

    task = loop.create_task(run())
    task.add_done_callback(lambda _: work.close())  # it may be cancelled before it has begun
    return task

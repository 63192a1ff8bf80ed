"""The event loop of a tracker's thread, which leaves no socket and no thread behind."""

from __future__ import annotations

import asyncio
import threading
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor, Future
from typing import Any, TypeVar, TypeVarTuple

from tracker_raft.support.system import forks, real_time
from tracker_raft.support.system.few_events import FewEvents

_T = TypeVar("_T")
_Ts = TypeVarTuple("_Ts")


class OwnThreads(Executor):
    """Runs each job in a new daemon thread. Python's pool refuses jobs once the main thread has
    returned, although the program may run on in other threads for months."""

    def __init__(self) -> None:
        self._threads: list[threading.Thread] = []

    def submit(self, work: Callable[..., _T], /, *arguments: Any, **named: Any) -> Future[_T]:
        future: Future[_T] = Future()

        def run() -> None:
            forks.watch_thread()
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(work(*arguments, **named))
                except BaseException as error:  # noqa: BLE001 the task that waits raises it
                    future.set_exception(error)

        thread = threading.Thread(target=run, name="tracker job", daemon=True)
        thread.start()
        self._threads = [*filter(threading.Thread.is_alive, self._threads), thread]
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        for thread in self._threads if wait else ():
            thread.join()


class TrackerLoop(asyncio.SelectorEventLoop):
    """An event loop that handles a limited number of events per turn. Its clock is a built-in
    function for speed, because it is read about 24 times per write."""

    time = staticmethod(real_time.quick_monotonic)

    def __init__(self) -> None:
        self.events = FewEvents()
        super().__init__(self.events)
        self._jobs = OwnThreads()
        self._opened: weakref.WeakSet[asyncio.Transport] = weakref.WeakSet()

    def run_in_executor(
        self, executor: Executor | None, func: Callable[[*_Ts], _T], *args: *_Ts
    ) -> asyncio.Future[_T]:
        return super().run_in_executor(executor or self._jobs, func, *args)

    async def create_connection(self, *arguments: Any, **named: Any) -> Any:
        return self._remember(await super().create_connection(*arguments, **named))

    async def connect_accepted_socket(self, *arguments: Any, **named: Any) -> Any:
        return self._remember(await super().connect_accepted_socket(*arguments, **named))

    def _remember(self, opened: tuple[asyncio.Transport, Any]) -> tuple[asyncio.Transport, Any]:
        self._opened.add(opened[0])
        return opened

    async def cut_connections(self) -> None:
        """Close the connections that still wait to send, because the other side reads nothing."""
        for transport in list(self._opened):
            transport.abort()
        await asyncio.sleep(0)

    def close(self) -> None:
        self._jobs.shutdown()  # a job may write to the data directory, whose lock ends next
        super().close()


def call_while_awake(period_s: float, chore: Callable[[], None]) -> None:
    """Give this thread's loop its one chore. See :meth:`FewEvents.call_while_awake`."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, TrackerLoop)
    loop.events.call_while_awake(period_s, chore)


def run(work: Callable[[], Coroutine[Any, Any, None]]) -> None:
    """Run ``work`` on a new loop in this thread, and then free all that it has left open."""
    loop = TrackerLoop()

    async def main() -> None:
        try:
            await work()
        finally:
            await loop.cut_connections()

    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(main())

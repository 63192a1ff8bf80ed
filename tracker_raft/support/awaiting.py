"""Lets asyncio await the blocking calls of this library, and stop them by cancelling a task.

Each call gets a thread of its own, so a long fetch or watch never occupies the loop's executor. The
thread runs under :func:`~tracker_raft.support.system.cancel.interrupted_by`, and a cancelled task
sets that token. Only a running coroutine imports asyncio, so blocking programs do not pay for it.
"""

from __future__ import annotations

import contextvars
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Generic, Self, TypeVar

from tracker_raft.support.system import forks
from tracker_raft.support.system.cancel import Cancel, interrupted_by

_T = TypeVar("_T")


class _Work(Generic[_T]):
    """One blocking call in its thread. Afterwards it has a ``result`` or an ``error``."""

    result: _T

    def __init__(self, call: Callable[[], _T], *, is_stoppable: bool = True) -> None:
        self._call = call
        self._cancel = Cancel() if is_stoppable else None
        self.has_result = False
        self.error: BaseException | None = None
        self.was_stopped = False
        """Whether the call had been cancelled when it failed, which then probably caused the
        error."""

    async def run(self) -> _T:
        """Run the call in a new thread, and return or raise as it does. A cancelled task also waits
        for the end of the call."""
        import asyncio

        loop, ended = asyncio.get_running_loop(), asyncio.Event()

        def work() -> None:
            forks.watch_thread()
            self._run_here()
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(ended.set)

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
            self.was_stopped = self._cancel is not None and self._cancel.is_set()

    def _stop(self) -> None:
        if self._cancel is not None:
            self._cancel.set()


async def awaited(call: Callable[[], _T]) -> _T:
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


async def completed(call: Callable[[], _T]) -> _T:
    """Run ``call`` as :func:`awaited` does, but never interrupt it. This suits a ``close``."""
    return await _Work(call, is_stoppable=False).run()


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


class AsyncIteration(AsyncClosing, Generic[_T]):
    """Gives ``async for`` to a class that has a blocking ``__next__`` and ``close``.

    ``__next__`` must end when the ambient token is set, with any error, and must work again
    afterwards. A cancelled step then loses nothing: the next step gets what it found.
    """

    _is_awaited = False
    _unclaimed: tuple[_T] | BaseException | None = None

    def __next__(self) -> _T:
        raise NotImplementedError

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> _T:
        import asyncio

        if self._is_awaited:
            raise RuntimeError(f"another task already waits for the next item of {self!r}")
        unclaimed, self._unclaimed = self._unclaimed, None
        if isinstance(unclaimed, BaseException):
            raise unclaimed
        if unclaimed is not None:
            return unclaimed[0]
        work, self._is_awaited = _Work(self._step), True
        try:
            return await work.run()
        except asyncio.CancelledError:
            if work.has_result:
                self._put_back(work.result)
            elif not work.was_stopped:
                self._unclaimed = work.error
            raise
        finally:
            self._is_awaited = False

    def _step(self) -> _T:
        try:
            return next(self)
        except StopIteration:
            raise StopAsyncIteration from None

    def _put_back(self, item: _T) -> None:
        """Keep the item that a cancelled step has taken. A class with a queue may use that."""
        self._unclaimed = (item,)

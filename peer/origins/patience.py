"""Time limits for the calls of other packages, which show no progress until they return."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from typing import Any, Final, TypeVar

from peer.origins.files import TIMEOUT_S, Interrupted
from peer.tasks import Cancel, Scope, wait_for
from tracker_raft.support.system.cancel import interrupting

T = TypeVar("T")

GROWTH: Final = 4
LONGEST_S: Final = 600.0


class Overdue(TimeoutError):
    """A call was given up because it exceeded its time limit."""

    @classmethod
    def after(cls, limit_s: float) -> Overdue:
        return cls(f"no complete answer within {limit_s:g} s")


class Patience:
    """The time limit for a call whose answer has an unknown size, such as a listing. It grows with
    each call that was given up, so a later attempt gets through a slow link."""

    def __init__(self) -> None:
        self._limit_s = TIMEOUT_S

    def call(self, limited: Callable[[float], T]) -> T:
        """Call ``limited`` with the current time limit, and raise that limit if it raises
        :class:`Overdue`."""
        try:
            return limited(self._limit_s)
        except Overdue:
            self._limit_s = min(GROWTH * self._limit_s, LONGEST_S)
            raise


def in_loop(
    limit_s: float, files: Any, call: Callable[..., Any], /, *given: Any, **more: Any
) -> Any:
    """Run a coroutine function in the loop of an fsspec file system, and return its result. After
    ``limit_s`` it is cancelled, which closes its connection, and this raises :class:`Overdue`.
    Raises :class:`Interrupted` if the caller is cancelled."""
    import asyncio

    from fsspec.asyn import sync
    from fsspec.exceptions import FSTimeoutError

    cancel = interrupting() or Cancel()

    async def run() -> Any:
        task = asyncio.ensure_future(call(*given, **more))
        with cancel.waking(partial(files.loop.call_soon_threadsafe, task.cancel)):
            try:
                return await task
            except asyncio.CancelledError:
                if cancel.is_set():
                    raise Interrupted("this peer stops reading") from None
                raise

    try:
        return sync(files.loop, run, timeout=limit_s)
    except FSTimeoutError:
        raise Overdue.after(limit_s) from None


def in_thread[T](limit_s: float, call: Callable[[], T]) -> T:
    """Run a blocking call in another thread, and return its result. After ``limit_s`` it is
    abandoned, and this raises :class:`Overdue`. Raises :class:`Interrupted` if the caller is
    cancelled."""
    outcome: Future[T] = Future()

    def run() -> None:
        try:
            outcome.set_result(call())
        except Exception as error:  # noqa: BLE001  # the caller raises it
            outcome.set_exception(error)

    cancel = interrupting() or Cancel()
    with Scope() as scope:
        if wait_for([scope.spawn("origin-call", run, abandon=True)], cancel, limit_s):
            return outcome.result()
    if cancel.is_set():
        raise Interrupted("this peer stops reading")
    raise Overdue.after(limit_s)

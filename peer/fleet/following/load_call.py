"""Calls a program's ``load`` function once, so that a hanging call cannot keep the program alive.

No second call begins beside a slow one, because two models may not fit into memory, and the older
call could swap last.
"""

from __future__ import annotations

import contextvars
import inspect
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Final

from peer.progress import Fetched
from peer.tasks import Cancel
from peer.tasks.runner import THREADS
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.transport.outages import Trouble
from tracker_raft.support.system.cancel import interrupted_by

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

SLOW_S: Final = 60.0
"""How long a call may take before a warning is logged."""
CLOSE_S: Final = 3.0
"""How long a subscriber that closes waits for a running call."""


def call_load(
    load: Callable[[Fetched], object],
    fetched: Fetched,
    loop: AbstractEventLoop | None,
    stop: Cancel,
    trouble: Trouble,
    advice: str,
) -> None:
    """Call ``load`` in a thread, and raise as it does. Raises :class:`Cancelled` after ``stop``.
    ``advice`` ends the warning about a slow call."""
    errors: list[BaseException] = []
    ended = Cancel()

    def work() -> None:
        try:
            with interrupted_by(None):
                if inspect.isawaitable(result := load(fetched)):
                    _await(result, loop, stop)
        except BaseException as error:  # noqa: BLE001 the subscriber's thread raises it
            errors.append(error)
        ended.set()

    thread = THREADS.once("subscriber-load", partial(contextvars.copy_context().run, work))
    if not Cancel(ended, stop).wait(SLOW_S):
        trouble.began(
            f"v{fetched.version} is still in load() after {SLOW_S:g} s, and later versions wait "
            f"for it. If it hangs, restart this process{advice}",
            "slow",
        )
        Cancel(ended, stop).wait()
    if not ended.wait(CLOSE_S):
        raise Cancelled("the subscriber was closed during load()")
    thread.join()
    if errors:
        raise errors.pop()


def _await(result: Awaitable[object], loop: AbstractEventLoop | None, stop: Cancel) -> None:
    """Await ``result`` in the program's event loop, or in a new one if it has none."""
    import asyncio

    async def load() -> None:
        await result

    if loop is None or loop.is_closed():
        asyncio.run(load())
        return
    loading = asyncio.run_coroutine_threadsafe(load(), loop)
    with stop.waking(loading.cancel):
        loading.result()

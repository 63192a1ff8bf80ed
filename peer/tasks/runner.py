"""Runs tasks in threads, and reads the monotonic clock. A test can replace both."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Protocol

from tracker_raft.errors import Busy
from tracker_raft.support.system import forks
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from peer.tasks.scope import Loop


class Running(Protocol):
    """A task that was started. :class:`threading.Thread` implements it."""

    def is_alive(self) -> bool: ...
    def join(self, timeout: float | None = None) -> None: ...


class Runner(Protocol):
    def now_s(self) -> float:
        """Return the time of a monotonic clock, in seconds."""

    def once(self, name: str, work: Callable[[], None]) -> Running:
        """Run ``work`` soon, not within this call. Raises :class:`Busy`."""

    def repeat(self, loop: Loop) -> Running:
        """Call :meth:`Loop.run_once` whenever it is due, until it is cancelled. Raises
        :class:`Busy`."""


class Threads:
    """One thread for each task. They are daemons, so an unclosed peer keeps no program running."""

    def now_s(self) -> float:
        return time.monotonic()

    def once(self, name: str, work: Callable[[], None]) -> Running:
        def run() -> None:
            forks.watch_thread()
            work()

        thread = threading.Thread(target=run, name=name, daemon=True)
        try:
            thread.start()
        except RuntimeError as error:
            raise Busy("this machine has no thread left") from error
        return thread

    def repeat(self, loop: Loop) -> Running:
        return self.once(loop.name, loop.run)


THREADS: Final[Runner] = Threads()

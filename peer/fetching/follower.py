"""The iterator that ``follow`` returns: :class:`Following`."""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import AbstractContextManager, closing, nullcontext
from typing import Any, Self, TypeVar

from peer.progress import Fetched
from peer.tasks import Cancel, interrupted_by
from peer.tasks.foreign import cancelled_by
from peer.transfer.download.downloader import Cancelled
from tracker_raft.errors import P2PError
from tracker_raft.support.awaiting import AsyncIteration
from tracker_raft.support.system.cancel import interrupting
from tracker_raft.support.unused import Reminder

_Owner = TypeVar("_Owner")

Versions = Callable[[_Owner, Cancel, Fetched | None], Generator[Fetched, None, None]]
"""A generator function that yields each version of a name after the given one, until the
cancellation token is set."""


class Following(AsyncIteration[Fetched], Generator[Fetched, None, None]):
    """Gives each version of a name once it has arrived, in a ``for`` or ``async for`` loop.

    It changes the files only when the loop asks for the next version, so give each follower its
    own destination. A step that is cancelled or times out under asyncio loses no version.
    ``close()``, from any thread, ends the loop, and so does the end of a ``with`` block.
    """

    def __init__(
        self,
        name: str,
        owner: Callable[[], AbstractContextManager[_Owner]],
        versions: Versions[_Owner],
        cancel: threading.Event | None,
    ) -> None:
        self._name = name
        self._control = _Control()
        self._steps = _steps(owner, versions, cancel, self._control)
        self._lock = threading.RLock()
        self._is_stepping = False
        self._reminder = Reminder(
            "follow() does nothing until it is iterated; write 'for ... in follow(...):'", 3
        )

    def __next__(self) -> Fetched:
        self._reminder.cancel()
        waiter = interrupting()
        with self._lock, waiter.waking(self._control.pause) if waiter else nullcontext():
            self._is_stepping = True
            try:
                for fetched in self._steps:
                    if fetched is not None:
                        return fetched
                    if waiter is not None and waiter.is_set():
                        raise Cancelled(f"the wait for a version of {self._name} was cancelled")
                    self._control.resume()
                    if waiter is not None and waiter.is_set():  # it has paused the former run
                        self._control.pause()
            finally:
                self._is_stepping = False
        raise StopIteration

    def send(self, value: None, /) -> Fetched:
        return next(self)

    def throw(self, *error: Any) -> Fetched:
        """Raise an error inside the iterator, which ends it."""
        self._reminder.cancel()
        with self._lock:
            return self._steps.throw(*error) or next(self)

    def close(self) -> None:
        """Stop following. The files stay. Calling it again does nothing."""
        self._reminder.cancel()
        self._control.closed.set()
        with self._lock:
            if not self._is_stepping:  # a callback or a signal handler may call this during a step
                self._steps.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Following {self._name}>"


class _Control:
    """Holds the tokens that stop the steps. The steps do not refer to their :class:`Following`, so
    dropping it ends them at once."""

    def __init__(self) -> None:
        self.closed = Cancel()
        self.paused = Cancel()

    def pause(self) -> None:
        self.paused.set()

    def resume(self) -> None:
        self.paused = Cancel()


def _steps(
    owner: Callable[[], AbstractContextManager[_Owner]],
    versions: Versions[_Owner],
    cancel: threading.Event | None,
    control: _Control,
) -> Generator[Fetched | None, None, None]:
    """Yield each fetched version, and None when ``control`` pauses the follower. After a pause, a
    new run of ``versions`` continues from the last version."""
    last: Fetched | None = None
    with owner() as peer, cancelled_by(cancel, control.closed) as ended:

        def is_ended() -> bool:
            return ended.is_set() or (cancel is not None and cancel.is_set())

        while not is_ended():
            stop = Cancel(ended, control.paused)
            with closing(versions(peer, stop, last)) as run:
                while not is_ended() and (fetched := _next(run, stop)) is not None:
                    last = fetched
                    yield fetched
            if is_ended() or not stop.is_set():
                return
            yield None


def _next(run: Iterator[Fetched], stop: Cancel) -> Fetched | None:
    try:
        with interrupted_by(stop):
            return next(run, None)
    except P2PError:
        if stop.is_set():
            return None
        raise

"""Keeps track of the running calls and the open files of a peer, and ends them when it closes.

Rules
-----
* Closing cancels the calls, and waits for them. Only then do the peer's parts close, because a push
  needs the trackers to clean up.
* A thread cannot wait for a call that waits for it. So if a callback or a signal handler closes the
  peer from within a call, another thread does the closing.
* An open file has a ``close`` of its own, and programs read it after their peer has closed. So it
  only stops fetching ahead, and a later read fetches what it needs. A running read ends, and its
  file with it.
* A call takes no lock here, because a signal handler or a finalizer may close at any moment.
"""

from __future__ import annotations

import logging
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from functools import partial
from typing import Final, ParamSpec, Protocol, TypeVar
from weakref import WeakKeyDictionary

from peer.support.collector import THREAD_NAME
from peer.tasks import Cancel
from peer.tasks.runner import THREADS
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.interruption import acquire
from tracker_raft.errors import Busy, LocalError
from tracker_raft.support.awaiting import Polls
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import interrupted_by, interrupting

P = ParamSpec("P")
T = TypeVar("T")

CLOSED: Final = "this peer is closed"
WAIT_S: Final = 30.0
"""How long a close waits for the calls. One may hang in a disk, or in a callback that waits for the
closing thread."""
INSIDE_S: Final = 3.0
"""How long a close from within a call waits until the peer has left its swarms."""
POLL_S: Final = 0.005
PAUSE_S: Final = 0.5
"""The longest pause of a wait before it notices the close, because nothing wakes a paused task."""

_log = logging.getLogger(__name__)


class PeerClosed(Cancelled, LocalError):
    """The peer was closed during the call. A repeat needs a new peer."""


class OpenFile(Protocol):
    """A file of ``Peer.open``. :class:`peer.reading.file_object.SeekableFile` implements and
    documents these members."""

    @property
    def closed(self) -> bool: ...
    def guard(self, reading: Callable[[], AbstractContextManager[None]]) -> None: ...
    def rest(self) -> None: ...


class RunningCalls:
    """The calls and files of one peer in one process. Any thread may use it."""

    def __init__(self) -> None:
        self.closing = Cancel()
        self._is_closed = False
        self._calls: dict[object, int] = {}
        """The thread of each running call."""
        self._callbacks: dict[object, int] = {}
        """The thread of each running callback."""
        self._files = WeakKeyDictionary[OpenFile, None]()
        self._have_files_rested = False
        self._turn = threading.Lock()
        self._closer: int | None = None

    # -- calls ------------------------------------------------------------------------------------

    def require_open(self) -> None:
        if self._is_closed:
            raise LocalError(CLOSED)

    @contextmanager
    def call(self) -> Iterator[None]:
        """Count the block as a call, which must end soon after :attr:`closing` is set. Raises
        :class:`LocalError` if the peer is closed, and :class:`PeerClosed` if that ends it."""
        key = object()
        try:
            self._calls[key] = threading.get_ident()
            self.require_open()  # after it counts, so that a close misses no call
            try:
                yield
            except (Cancelled, LocalError) as error:
                if not self._is_closed or isinstance(error, PeerClosed):
                    raise
                text = error.message
                raise PeerClosed(text if CLOSED in text else f"{CLOSED}: {text}") from error
        finally:
            self._calls.pop(key, None)

    @contextmanager
    def interruptible_call(self) -> Iterator[None]:
        """Count the block as a :meth:`call`, and let the close interrupt it, as the present token
        does."""
        present = interrupting()
        is_own = present is None or present is self.closing
        cancel = self.closing if is_own else Cancel(self.closing, *filter(None, [present]))
        with self.call(), interrupted_by(cancel):
            yield

    def polls(self, polls: Polls[T]) -> Polls[T]:
        """Make a call of each step of a wait."""
        while True:
            with self.interruptible_call():
                try:
                    pause_s = next(polls)
                except StopIteration as end:
                    result: T = end.value
                    return result
            while pause_s > PAUSE_S and not self._is_closed:
                yield PAUSE_S
                pause_s -= PAUSE_S
            yield 0.0 if self._is_closed else pause_s
            if self._is_closed:
                raise PeerClosed(CLOSED)

    def callback(self, function: Callable[P, T]) -> Callable[P, T]:
        """Wrap a function of the program for which a call waits, in whichever thread it runs."""

        def call(*arguments: P.args, **named: P.kwargs) -> T:
            key = object()
            try:
                self._callbacks[key] = threading.get_ident()
                return function(*arguments, **named)
            finally:
                self._callbacks.pop(key, None)

        return call

    def adopt(self, file: OpenFile) -> None:
        """Let the close end the running reads of ``file``, and what it fetches ahead."""
        self._files[file] = None
        file.guard(partial(self._reading, threading.Event()))

    @contextmanager
    def _reading(self, was_cut: threading.Event) -> Iterator[None]:
        """Guard one read of a file. A buffered read that fails drops the bytes which it has
        collected, so a file whose read was cut must not go on behind that gap."""
        if not was_cut.is_set():
            is_after_close = self._have_files_rested
            try:
                with nullcontext() if is_after_close else self.interruptible_call():
                    yield
                return
            except Cancelled, LocalError:
                if not self._is_closed or is_after_close:
                    raise
                was_cut.set()
        raise PeerClosed(f"{CLOSED}, which has ended a read of this file; open it with another")

    # -- closing ----------------------------------------------------------------------------------

    def close(self, stop_serving: Callable[[], None], close_parts: Callable[[], None]) -> None:
        """End the calls and files, and then call ``close_parts``. From within a call, return after
        ``stop_serving``, and let the rest follow. Both must be idempotent."""
        was_closed, self._is_closed = self._is_closed, True
        me = threading.get_ident()
        if me == self._closer:
            return
        if me not in (*self._calls.values(), *self._callbacks.values()):
            self._close(close_parts)
        elif not was_closed:
            self._close_aside(stop_serving, close_parts)

    def _close_aside(
        self, stop_serving: Callable[[], None], close_parts: Callable[[], None]
    ) -> None:
        has_left = threading.Event()

        def leave() -> None:
            try:
                stop_serving()
            finally:
                has_left.set()

        try:
            THREADS.once(THREAD_NAME, partial(self._close, close_parts, leave))
        except Busy:  # no more threads
            self._close(close_parts, wait_s=0.0)
        else:
            has_left.wait(INSIDE_S)

    def _close(
        self,
        close_parts: Callable[[], None],
        first: Callable[[], None] = lambda: None,
        *,
        wait_s: float | None = None,
    ) -> None:
        if sys.is_finalizing():  # no other thread runs any more
            close_parts()
            return
        self.closing.set()
        # The closer before may wait for this thread's task, and has then set the task's token.
        if not acquire(self._turn, Deadline(2 * WAIT_S)):
            return
        with ExitStack() as ends:
            ends.callback(self._turn.release)
            ends.callback(setattr, self, "_closer", None)
            self._closer = threading.get_ident()
            ends.callback(close_parts)
            ends.callback(self._rest_files)
            first()
            self._await_calls(WAIT_S if wait_s is None else wait_s)

    def _await_calls(self, wait_s: float) -> None:
        until_s = time.monotonic() + wait_s
        while self._calls and time.monotonic() < until_s:
            time.sleep(POLL_S)
        if count := len(self._calls):
            _log.warning(
                "the peer closes, although %d of its calls have not ended after %g s. Check that "
                "no callback waits for the thread that closes it",
                count,
                wait_s,
            )

    def _rest_files(self) -> None:
        if not self._have_files_rested:
            for reference in self._files.keyrefs():
                if (file := reference()) is not None and not file.closed:
                    file.rest()
            self._have_files_rested = True

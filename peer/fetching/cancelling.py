"""Turns the ``cancel=`` argument of the public functions into the token that all steps of a fetch
use."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from peer.progress import Progress
from peer.support.collector import close_outside_collector
from peer.tasks import Cancel, interrupted_by
from peer.tasks.foreign import cancelled_by
from peer.transfer.download.downloader import Cancelled
from tracker_raft.errors import LocalError
from tracker_raft.support.system.cancel import interrupting

OnProgress = Callable[[Progress], object]


@contextmanager
def cancellable(
    event: threading.Event | None,
    progress: Callable[[Progress], object] | None = None,
    *parents: Cancel,
) -> Iterator[tuple[Cancel | None, OnProgress | None]]:
    """Yield a cancellation token that follows ``event`` and ``parents``, and a wrapper for
    ``progress``. If ``progress`` sets the event, the token is set by the time the wrapper returns.
    A generator may be suspended in the block."""
    stack, is_needed = ExitStack(), event is not None or parents
    cancel = stack.enter_context(cancelled_by(event, *parents)) if is_needed else None

    def report(moment: Progress) -> None:
        if progress is not None:
            progress(moment)
        if event is not None and cancel is not None and event.is_set():
            cancel.set()

    try:
        yield cancel, None if progress is None else report
    finally:
        close_outside_collector(stack.close)


class _Either(threading.Event):
    """An event that is set as soon as ``event`` or ``cancel`` is. Only the latter ends a wait."""

    def __init__(self, event: threading.Event, cancel: Cancel) -> None:
        super().__init__()
        self._event, self._cancel = event, cancel

    def is_set(self) -> bool:
        return self._event.is_set() or self._cancel.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        return self._event.is_set() or self._cancel.wait(timeout) or self._event.is_set()


@contextmanager
def either(event: threading.Event | None, closing: Cancel) -> Iterator[threading.Event]:
    """Yield an event that is set with ``event`` or ``closing``. Unlike a token, it shows a caller's
    event without delay, which a push needs just before it commits."""
    with cancelled_by(event, closing) as cancel:
        yield cancel if event is None or isinstance(event, Cancel) else _Either(event, cancel)


@contextmanager
def reading_until(cancel: Cancel | None, outcome: str) -> Iterator[None]:
    """``cancel`` interrupts the reads from the trackers in this block, which then raises
    :class:`Cancelled` with the text ``outcome``. The present token still interrupts them too."""
    if cancel is None:
        yield
        return
    try:
        with interrupted_by(Cancel(cancel, *filter(None, [interrupting()]))):
            yield
    except LocalError as error:
        if cancel.is_set():
            raise Cancelled(outcome) from error
        raise

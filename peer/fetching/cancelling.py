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
from peer.transfer.download.errors import Cancelled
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

"""Makes cancellation work with two things that a token cannot wake: a caller's event, and a call
into foreign code."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from contextlib import contextmanager
from typing import Final

from peer.tasks.scope import Closing, Scope
from tracker_raft.support.system.cancel import Cancel, interrupted_by, interrupting

LOOK_S: Final = 0.05
"""The interval at which a caller's cancel event is polled. A blocking wait could be ended only by
setting that event."""
GRACE_S: Final = 0.1
"""A cancelled call gets this long to end before it is abandoned."""


@contextmanager
def cancelled_by(event: threading.Event | None, *parents: Cancel) -> Iterator[Cancel]:
    """Yield a cancellation token that is set when ``event`` or one of ``parents`` is set during the
    block. ``event`` is the ``cancel=`` argument of a public function, and setting the token leaves
    it as it is."""
    if isinstance(event, Cancel):
        yield Cancel(event, *parents)
        return
    cancel = Cancel(*parents)
    if event is None:
        yield cancel
        return

    def look(_now_s: float) -> float | None:
        if not event.is_set():
            return LOOK_S
        cancel.set()
        return None

    with Scope() as scope:
        if look(scope.now_s()) is not None:
            scope.every("cancel-event", look, first_s=LOOK_S)
        yield cancel


@contextmanager
def cancelled_after(seconds: float | None, *parents: Cancel) -> Iterator[Cancel]:
    """Yield a cancellation token that is set with any of ``parents``, or once the block has lasted
    ``seconds``. None sets no time limit."""
    cancel = Cancel(*parents)
    if seconds is None:
        yield cancel
        return
    with Scope() as scope:
        scope.every("cancel-timer", lambda _now_s: cancel.set(), first_s=max(seconds, 0.0))
        yield cancel


@contextmanager
def interrupted_after(seconds: float | None) -> Iterator[Cancel]:
    """Let the token of :func:`cancelled_after` interrupt the block, as the present one does."""
    present = filter(None, [interrupting()])
    with cancelled_after(seconds, *present) as late, interrupted_by(late):
        yield late


def call_aside[T](scope: Scope, name: str, call: Callable[[], T], *, grace_s: float = GRACE_S) -> T:
    """Run ``call`` in another thread, and return its result. It may block in code that no token
    wakes: a caller's function, a name server, an HTTP library. It must hold nothing that the end of
    ``scope`` needs.

    Cancelling ``scope`` interrupts its calls to the trackers. If it still runs ``grace_s`` later,
    it is abandoned, and this raises :class:`Closing`. Also raises what :meth:`Scope.spawn` raises.
    """

    def run() -> T:
        with interrupted_by(scope.cancel):
            return call()

    over = Cancel(scope.cancel)
    future = scope.spawn(name, run, abandon=True)
    future.add_done_callback(lambda _: over.set())
    over.wait()
    if not wait([future], grace_s).done:
        raise Closing(f"this peer is stopping, and waits no longer for {name}")
    return future.result()

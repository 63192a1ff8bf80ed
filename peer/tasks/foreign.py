"""Fits two things into the task model that cannot be woken: a caller's event, and a foreign
call."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from contextlib import contextmanager
from typing import Final, TypeVar

from peer.tasks.scope import Closing, Scope
from tracker_raft.support.system.cancel import Cancel, interrupted_by

T = TypeVar("T")

LOOK_S: Final = 0.05
"""Between two looks at an event. Only setting it would end a wait for it."""
GRACE_S: Final = 0.1
"""A cancelled call gets this long to end before it is abandoned."""


@contextmanager
def cancelled_by(event: threading.Event | None, *parents: Cancel) -> Iterator[Cancel]:
    """A token that follows the ``cancel=`` argument of a public function during the block, and
    ``parents``. Setting the token leaves ``event`` as it is."""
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
    """A token that follows ``parents``, and is set if the block lasts ``seconds``; None: never."""
    cancel = Cancel(*parents)
    if seconds is None:
        yield cancel
        return
    with Scope() as scope:
        scope.every("cancel-timer", lambda _now_s: cancel.set(), first_s=max(seconds, 0.0))
        yield cancel


def call_aside(scope: Scope, name: str, call: Callable[[], T], *, grace_s: float = GRACE_S) -> T:
    """The result of ``call``, which may block in code that no token wakes: a caller's function, a
    name server, an HTTP library. It must hold nothing that the end of ``scope`` needs.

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

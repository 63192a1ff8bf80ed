"""The waits of a call, which end early inside
:func:`~tracker_raft.support.system.cancel.interrupted_by`.

An interrupted call raises :class:`~tracker_raft.errors.OutcomeUnknown` for a write that may have
run, else :class:`~tracker_raft.errors.LocalError`. The connection stays open and the tracker is not
blamed, so other threads of the client notice nothing.
"""

from __future__ import annotations

import threading
from typing import Final

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import LocalError
from tracker_raft.support.system.cancel import Cancel, interrupting

LOCK_POLL_S: Final = 0.02
"""How often a thread that waits for a lock checks for an interruption. Nothing can wake such a
thread."""


def is_interrupted() -> bool:
    return (cancel := interrupting()) is not None and cancel.is_set()


def require_uninterrupted() -> None:
    if is_interrupted():
        raise LocalError("the call was cancelled; nothing was sent")


def sleep(seconds: float, closed: Cancel) -> None:
    """Sleep for ``seconds``, or until the call is interrupted or ``closed`` is set."""
    cancel = interrupting()
    (closed if cancel is None else Cancel(closed, cancel)).wait(seconds)


def acquire(
    lock: threading.Lock | threading.RLock | threading.Semaphore, deadline: Deadline
) -> bool:
    """Acquire ``lock``, or return False if the deadline or an interruption comes first."""
    if interrupting() is None:
        return lock.acquire(timeout=deadline.left_s())
    while not lock.acquire(timeout=min(LOCK_POLL_S, deadline.left_s())):
        if deadline.over or is_interrupted():
            return False
    return True

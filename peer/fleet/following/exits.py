"""Notices how a process ends, so that a worker can tell its agent whether that is a failure.

Python shows the exit status to no exit handler, and some normal ends run no such handler at all. So
this module wraps the three calls with which a process ends itself. They work as before.

* ``sys.exit`` only shows the status. The subscribers close in an exit handler.
* ``os._exit`` ends the forked workers of pools, and most other forked children.
* ``signal.raise_signal`` ends uvicorn: after a graceful shutdown, it restores the default action of
  SIGTERM and raises that signal again.

:mod:`.family` judges the end, and :mod:`.orders` reports it.
"""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, wraps
from types import ModuleType
from typing import Any, Final, NoReturn

from peer.fleet.following import under_pools

STOP_SIGNALS: Final = (signal.SIGINT, signal.SIGTERM)

_ends: dict[int, SystemExit] = {}
"""The key is the id of a process, because a forked child inherits this."""
_leaving: dict[Callable[[], None], int] = {}
"""The calls of :func:`at_sudden_end`, each with the id of its process."""


def is_failure(status: object) -> bool:
    """Whether an exit status is a failure. A signal's handler exits with 128 plus its number."""
    return status not in (None, 0, *(128 + one for one in STOP_SIGNALS))


def ending() -> SystemExit | None:
    """Return the exit of a process whose main thread has ended, if it is known."""
    if (status := under_pools.exit_status()) is not None:
        return SystemExit(status)
    return _ends.get(os.getpid())


@contextmanager
def at_sudden_end(leave: Callable[[], None]) -> Iterator[None]:
    """Call ``leave`` if this process ends normally during the block, but without exit handlers. It
    runs in any thread, also in a signal handler, and must not wait for the program."""
    _leaving[leave] = os.getpid()
    try:
        yield
    finally:
        del _leaving[leave]


def leave_all() -> None:
    """Say that this process ends normally now."""
    with ExitStack() as calls:
        for leave, process in _leaving.copy().items():
            if process == os.getpid():
                calls.callback(leave)


@cache
def watch_status() -> None:
    """Wrap ``sys.exit``. A subscriber in a ``with`` block sees the status without that."""
    plain_exit = sys.exit

    def exit(status: str | int | None = None, /) -> NoReturn:
        if threading.current_thread() is threading.main_thread():
            _ends[os.getpid()] = SystemExit(status)  # the raised one would keep its frames alive
        plain_exit(status)

    _replace(sys, "exit", exit)


@cache
def watch_sudden_ends(close: Callable[[], None]) -> None:
    """Wrap the other two calls. ``close`` closes the subscribers of this process."""
    plain_end, plain_raise = os._exit, signal.raise_signal

    def end(status: int) -> NoReturn:
        try:
            if isinstance(status, int) and not is_failure(status):
                _ends.pop(os.getpid(), None)
                leave_all()
        finally:
            plain_end(status)

    def raise_signal(number: int, /) -> None:
        try:
            if number in STOP_SIGNALS and signal.getsignal(number) == signal.SIG_DFL:
                close()
        finally:
            plain_raise(number)

    _replace(os, "_exit", end)
    _replace(signal, "raise_signal", raise_signal)


def _replace(module: ModuleType, name: str, wrapper: Callable[..., Any]) -> None:
    wraps(getattr(module, name))(wrapper)
    wrapper.__module__, wrapper.__qualname__ = module.__name__, name  # pickle looks for it there
    setattr(module, name, wrapper)

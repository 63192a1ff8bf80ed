"""Knows how :mod:`multiprocessing` and billiard, which is Celery's pool, end their workers.

``multiprocessing`` stops a worker with SIGTERM and sets no handler, as at the end of a pool's
``with`` block. A handler in Python would make that pool hang: it runs only in the main thread,
which may be in a long call, or may just have begun to wait for a lock that the pool keeps. So two
handlers in C take the signal. That of :mod:`faulthandler` writes to a socket, and so wakes a thread
that says goodbye. It then calls ``alarm``, which ends the process if that thread cannot run.
"""

from __future__ import annotations

import faulthandler
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from traceback import walk_tb
from types import FrameType
from typing import Any, Final

from peer.tasks.runner import THREADS
from tracker_raft.errors import Busy
from tracker_raft.support.system import forks

BILLIARD_RECYCLED: Final = 155
BILLIARD_STOPPED: Final = signal.SIGTERM - 256
"""A worker of billiard exits with this status after SIGTERM. If it has exceeded a hard time limit,
its pool kills it before it gets that far."""
_STATUS_IN: Final = {
    "multiprocessing.process": "exitcode",
    "multiprocessing.popen_fork": "code",
    "multiprocessing.forkserver": "code",
}

_own: list[tuple[socket.socket, int | None]] = []
"""While SIGTERM is watched: the socket that hears of it, and the address of its handler."""


def exit_status() -> int | None:
    """Return the status of a worker of ``multiprocessing`` whose target has ended. Newer Pythons
    run the exit handlers of a forked worker before they pass that status to ``os._exit``."""
    if not _is_worker():
        return None
    frame = sys._current_frames().get(threading.main_thread().ident or 0)
    while frame is not None:
        if (name := _STATUS_IN.get(_module(frame))) and name in frame.f_locals:
            return status if isinstance(status := frame.f_locals[name], int) else None
        frame = frame.f_back
    return None


def _module(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def watch(leave: Callable[[], None]) -> None:
    """Call ``leave`` before a pool ends this process, if it is the worker of one."""
    if hasattr(worker := getattr(sys.modules.get("billiard.pool"), "Worker", None), "_do_exit"):
        _watch_billiard(worker, leave)
    if _is_worker() and not _own:
        _watch_signal(leave)


@cache
def _watch_billiard(worker: Any, leave: Callable[[], None]) -> None:
    """Its worker reports its end to the pool, and then waits for a signal that may kill it."""
    plain = worker._do_exit

    def do_exit(self: object, pid: int, status: object, exc: object = None) -> None:
        try:
            frames = walk_tb(getattr(sys.exception(), "__traceback__", None))
            is_idle = ("billiard.pool", "receive") in (
                (_module(one), one.f_code.co_name) for one, _ in frames
            )
            is_dismissed = is_idle and status == BILLIARD_STOPPED
            if exc is None and (is_dismissed or status in (None, 0, BILLIARD_RECYCLED)):
                leave()
        finally:
            plain(self, pid, status, exc)

    worker._do_exit = do_exit


def _watch_signal(leave: Callable[[], None]) -> None:
    """Take SIGTERM unless it has a handler. One that the program sets later replaces this one."""
    with suppress(ImportError, AttributeError, OSError, Busy):  # the signal then counts as a death
        import ctypes

        if _handler() is not None:
            return
        alarm = ctypes.cast(ctypes.CDLL(None).alarm, ctypes.c_void_p).value
        heard, told = socket.socketpair()
        number = forks.register(told.detach())  # it stays open, because a handler may still write
        THREADS.once("follower-stop", partial(_await_stop, heard, leave))
        faulthandler.unregister(signal.SIGTERM)  # else it would keep the handler of a parent
        _set_handler(alarm)  # its argument is the signal's number, so it allows 15 s
        faulthandler.register(signal.SIGTERM, number, all_threads=False, chain=True)
        _own.append((heard, _handler()))


def unwatch() -> None:
    """Give SIGTERM its default action again, unless the program has chosen another."""
    with suppress(IndexError):
        heard, handler = _own.pop()
        if _handler() == handler:
            faulthandler.unregister(signal.SIGTERM)
            _set_handler(None)
        heard.close()


def _await_stop(heard: socket.socket, leave: Callable[[], None]) -> None:
    process = os.getpid()
    with suppress(OSError):
        if heard.recv(1) and process == os.getpid():  # gevent's threads survive a fork
            try:
                leave()
            finally:
                while True:  # a handler that is still running sets itself again
                    _set_handler(None)
                    os.kill(process, signal.SIGTERM)


def _is_worker() -> bool:
    process: Any = sys.modules.get("multiprocessing.process")
    if process is None:
        return False
    is_importing = getattr(process.current_process(), "_inheriting", False)
    return is_importing or process.parent_process() is not None


def _handler() -> int | None:
    """Return the address of SIGTERM's handler, or None. :mod:`signal` knows no handler in C."""
    from ctypes import PYFUNCTYPE, c_int, c_void_p, pythonapi

    found: int | None = PYFUNCTYPE(c_void_p, c_int)(("PyOS_getsig", pythonapi))(signal.SIGTERM)
    return found


def _set_handler(address: int | None) -> None:
    from ctypes import PYFUNCTYPE, c_int, c_void_p, pythonapi

    PYFUNCTYPE(c_void_p, c_int, c_void_p)(("PyOS_setsig", pythonapi))(signal.SIGTERM, address)


os.register_at_fork(after_in_child=unwatch)

"""Knows how :mod:`multiprocessing` and billiard, which is Celery's pool, end their workers.

A worker that ``multiprocessing`` stops with SIGTERM says nothing, like any process that a signal
kills. A handler could make ``terminate`` hang, and would excuse workers that a watchdog ends.
"""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Callable
from functools import cache
from traceback import walk_tb
from types import FrameType
from typing import Any, Final

BILLIARD_RECYCLED: Final = 155
BILLIARD_STOPPED: Final = signal.SIGTERM - 256
"""A worker of billiard exits with this status after SIGTERM, also at a hard time limit."""
_STATUS_IN: Final = {
    "multiprocessing.process": "exitcode",
    "multiprocessing.popen_fork": "code",
    "multiprocessing.forkserver": "code",
}


def exit_status() -> int | None:
    """Return the status of a worker of ``multiprocessing`` whose target has ended. Newer Pythons
    run the exit handlers of a forked worker before they pass that status to ``os._exit``."""
    process: Any = sys.modules.get("multiprocessing.process")
    if process is None or process.parent_process() is None:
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
    """Call ``leave`` before billiard ends this process normally, if it is a worker of that."""
    if hasattr(worker := getattr(sys.modules.get("billiard.pool"), "Worker", None), "_do_exit"):
        _watch_billiard(worker, leave)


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

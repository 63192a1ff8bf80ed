"""Notices that gunicorn ends this worker as a failure.

A worker that exceeds ``--timeout``, or that raises outside a request, still exits in order, and
closes its subscribers like a recycled one. Only the hooks of gunicorn's settings tell the two
apart.
"""

from __future__ import annotations

import os
import sys
import threading
from types import FrameType
from typing import Any

_ends: dict[int, BaseException | None] = {}
"""The key is the id of a watched process, because a forked child inherits this."""


def ending() -> BaseException | None:
    """Return the exception with which gunicorn ends this process, if it does."""
    return _ends.get(os.getpid())


def watch() -> None:
    """Extend the hooks of this process, if it is a worker of gunicorn."""
    if (process := os.getpid()) in _ends or (worker := _worker()) is None:
        return
    _ends[process] = None
    on_abort, on_exit = worker.cfg.worker_abort, worker.cfg.worker_exit

    def aborts(worker: object) -> None:
        _ends[process] = SystemExit(1)  # the request's error handler may swallow the real one
        on_abort(worker)

    def exits(server: object, worker: object) -> None:
        _ends[process] = _ends[process] or sys.exception()
        on_exit(server, worker)

    worker.cfg.set("worker_abort", aborts)
    worker.cfg.set("worker_exit", exits)


def _worker() -> Any:
    if "gunicorn.arbiter" not in sys.modules:
        return None
    frame: FrameType | None = sys._current_frames().get(threading.main_thread().ident or 0)
    frame = frame or sys._getframe()  # gevent gives the main thread another id
    while frame is not None:
        if frame.f_globals.get("__name__") == "gunicorn.arbiter":
            return frame.f_locals.get("worker")
        frame = frame.f_back
    return None

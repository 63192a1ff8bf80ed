"""Tells from the caller of a fork whether the child is a server's worker, and when it is ready."""

from __future__ import annotations

import sys
from collections.abc import Callable
from types import FrameType
from typing import Any, Final

from peer.fleet.following import under_uwsgi

PREFORK: Final = ("gunicorn",)
"""The packages whose children are a server's workers, and close their subscribers unless they
crash. Other children may be helpers, which their parent kills or which run another program."""


def is_server(caller: FrameType | None) -> bool:
    """Whether ``caller`` forks a server's worker. A fork in C has no caller."""
    if caller is None:
        return under_uwsgi.is_present()
    return _package(_outside_gevent(caller)) in PREFORK


def when_ready(caller: FrameType | None, start: Callable[[], None]) -> None:
    """Call ``start`` in a new child: at once, unless gunicorn may still let gevent patch it.
    Threads and locks from before that patch cannot wake those from after it."""
    worker: Any = None
    if caller is not None and "gevent" in sys.modules and is_server(caller):
        worker = _outside_gevent(caller).f_locals.get("worker")
    if (load_application := getattr(worker, "load_wsgi", None)) is None:
        start()
        return

    def both() -> None:
        start()
        load_application()

    worker.load_wsgi = both


def _outside_gevent(frame: FrameType) -> FrameType:
    while _package(frame) == "gevent" and frame.f_back is not None:
        frame = frame.f_back
    return frame


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]

"""Notices the status with which a program calls ``sys.exit``.

Python shows that status to no exit handler. So a follower outside a ``with`` block could not tell a
server that gives up on its model from one that is stopped.
"""

from __future__ import annotations

import os
import sys
import threading
from functools import cache, wraps
from typing import NoReturn

_ends: dict[int, SystemExit] = {}
"""The key is the id of a process, because a forked child inherits this."""


def ending() -> SystemExit | None:
    """Return the last exit that the main thread has asked for since :func:`watch`."""
    return _ends.get(os.getpid())


@cache
def watch() -> None:
    """Wrap ``sys.exit``, which goes on working as before."""

    @wraps(before := sys.exit)
    def exit(status: str | int | None = None, /) -> NoReturn:
        if threading.current_thread() is threading.main_thread():
            _ends[os.getpid()] = SystemExit(status)  # the raised one would keep its frames alive
        before(status)

    sys.exit = exit

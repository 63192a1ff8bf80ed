"""Closes what a program has left open when it ends, as Python does for files."""

from __future__ import annotations

import atexit
import os
from contextlib import ExitStack
from typing import Protocol
from weakref import WeakKeyDictionary


class Closable(Protocol):
    def close(self) -> None:
        """Idempotent."""


_owners: WeakKeyDictionary[Closable, int] = WeakKeyDictionary()
"""The process that made each one: a forked child must not close what its parent uses."""


def close_at_exit(one: Closable) -> None:
    """The newest is closed first. Its threads must be daemons: Python waits for the others before
    it calls exit handlers."""
    _owners[one] = os.getpid()


@atexit.register
def _close_all() -> None:
    with ExitStack() as closing:
        for reference in _owners.keyrefs():
            if (one := reference()) is not None and _owners[one] == os.getpid():
                closing.callback(one.close)

"""Closes what a program has left open when it ends, as Python does for files."""

from __future__ import annotations

import atexit
import os
from contextlib import ExitStack
from typing import Protocol
from weakref import WeakKeyDictionary


class Closable(Protocol):
    def close(self) -> None:
        """Release the object's resources. A second call must do nothing."""


_owners: WeakKeyDictionary[Closable, int] = WeakKeyDictionary()
"""The objects to close at exit, each with the id of the process that made it. A forked child must
not close what its parent uses."""


def close_at_exit(one: Closable) -> None:
    """Close ``one`` when the program ends, before the objects that were registered earlier. Its
    threads must be daemons, because Python waits for other threads before it calls exit
    handlers."""
    _owners[one] = os.getpid()


@atexit.register
def _close_all() -> None:
    with ExitStack() as closing:
        for reference in _owners.keyrefs():
            if (one := reference()) is not None and _owners[one] == os.getpid():
                closing.callback(one.close)

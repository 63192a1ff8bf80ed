"""Pauses the reads of a directory while it is renamed.

A Windows share refuses to rename a directory that has an open file.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

WAIT_S = 10.0
"""How long a rename waits for running reads. They wait for the volume, never for a peer."""


class ReadGate:
    """Each read runs inside ``with gate``. Any thread may use it."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._reads = 0
        self._is_open = True

    def __enter__(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._is_open)
            self._reads += 1

    def __exit__(self, *_: object) -> None:
        with self._changed:
            self._reads -= 1
            self._changed.notify_all()

    @contextmanager
    def closed(self) -> Iterator[None]:
        """Wait for the running reads, and hold new ones back until the block ends."""
        try:
            with self._changed:
                self._is_open = False
                self._changed.wait_for(lambda: not self._reads, WAIT_S)
            yield
        finally:
            with self._changed:
                self._is_open = True
                self._changed.notify_all()

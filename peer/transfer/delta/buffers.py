"""Memory that is reused from piece to piece, because new memory costs a fault for each page."""

from __future__ import annotations

import threading
import weakref
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager

from peer.support.file_buffer import file_buffer


class Buffers:
    """Lends up to ``count`` buffers at a time, and makes further callers wait. Any thread may use
    it.

    Only the threads that have borrowed one keep the unused buffers alive. So a seeder frees them
    once its connections and workers have ended.
    """

    def __init__(self, count: int) -> None:
        self._permits = threading.Semaphore(count)
        self._lock = threading.Lock()
        self._unused = weakref.ref(deque[memoryview]())
        self._thread = threading.local()

    @contextmanager
    def lend(self, size: int) -> Iterator[memoryview]:
        """Lend ``size`` bytes, which hold whatever their last user left."""
        with self._permits:
            with self._lock:
                if (unused := self._unused()) is None:
                    unused = deque()
                    self._unused = weakref.ref(unused)
                self._thread.unused = unused
                buffer = unused.pop() if unused else None
            if buffer is None or len(buffer) < size:
                buffer = file_buffer(size)
            try:
                yield buffer[:size]
            finally:
                unused.append(buffer)

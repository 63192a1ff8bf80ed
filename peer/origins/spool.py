"""Sets the pieces of an origin aside while they are hashed, so that no download reads them
again."""

from __future__ import annotations

import math
import os
import shutil
import tempfile
import threading
import weakref
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.content.pieces import Span
from tracker_raft.support.system import forks
from tracker_raft.support.system import real_time as time

SPOOL_FACTOR: Final = 4
"""Pieces are set aside only if the disk has this many times their size free."""


class Spool:
    """A file without a name in ``place``, or else in the temporary directory, for ``size`` bytes.
    It only saves traffic, so it raises nothing. It takes up to ``bytes_max``. Any thread may use
    it."""

    def __init__(self, place: Path | None, size: int, bytes_max: float = math.inf) -> None:
        self._bytes_max = bytes_max
        self.offsets: dict[int, int] = {}
        """Where each piece lies that has not been taken."""
        self._fd, self._end, self._lock = -1, 0, threading.Lock()
        self._used_s = time.monotonic()
        with suppress(OSError):
            if shutil.disk_usage(place or tempfile.gettempdir()).free > SPOOL_FACTOR * size:
                with tempfile.TemporaryFile(dir=place) as file:
                    self._fd = forks.register(os.dup(file.fileno()))
                weakref.finalize(self, forks.close, self._fd)

    @property
    def idle_s(self) -> float:
        return time.monotonic() - self._used_s

    def put(self, span: Span, piece: bytes, _digest: bytes) -> None:
        self._used_s = time.monotonic()
        with self._lock, suppress(OSError):
            fits = self._end + len(piece) <= self._bytes_max
            if fits and os.pwrite(self._fd, piece, self._end) == len(piece):
                self.offsets[span.piece], self._end = self._end, self._end + len(piece)

    def take(self, span: Span) -> bytes:
        """Return a piece once, unverified, or else no bytes."""
        piece = self.get(span)
        self.offsets.pop(span.piece, None)
        return piece

    def get(self, span: Span) -> bytes:
        """Return a piece, unverified, or else no bytes."""
        self._used_s = time.monotonic()
        with suppress(KeyError, OSError):
            return os.pread(self._fd, span.length, self.offsets[span.piece])
        return b""

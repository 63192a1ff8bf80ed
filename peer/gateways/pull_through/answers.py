"""Caches the JSON answers of upstream servers on disk, for use during an outage.

An answer belongs to everybody, or to one ``Authorization`` header. That is hashed into the name of
the file, and is not stored.
"""

from __future__ import annotations

import hashlib
import json
import logging
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from peer.fleet.store.disk import Disk
from tracker_raft.config import MIB

BYTES_MAX: Final = 1024 * MIB
"""The size limit of the cache on disk. Above it, the least recently confirmed answers are
deleted."""
BLOCK_BYTES: Final = 4096
UNWRITTEN_BYTES_MAX: Final = 32 * MIB
"""The most bytes of answers that wait in memory while the disk fails. Above that, the oldest are
dropped."""

_log = logging.getLogger(__name__)


class Answers:
    """A disk cache of upstream JSON answers, by key and ``Authorization`` header. Any thread may
    use it.

    No method raises for a failing disk. A change that cannot be written is served from memory, and
    is written after the next write that works.
    """

    def __init__(self, directory: Path, disk: Disk) -> None:
        self._directory, self._disk = directory, disk
        self._lock = threading.Lock()
        self._written = BYTES_MAX
        """The bytes written since the size of the cache was last checked."""
        self._unwritten: dict[Path, bytes] = {}
        """The changes that are not on disk yet, by file, oldest first. Empty bytes mean a
        deletion."""

    def recall(self, key: str, authorization: str = "") -> Any:
        """Return the cached answer for this ``authorization``, else the public one, else None."""
        for scope in dict.fromkeys((authorization, "")):
            data = self._unwritten.get(place := self._place(key, scope))
            with suppress(OSError, ValueError):
                return json.loads((self._disk.read(place) or b"") if data is None else data)
        return None

    def has(self, key: str) -> bool:
        """Return whether a public answer seems to be cached under ``key``, without reading it."""
        if (data := self._unwritten.get(place := self._place(key, ""))) is not None:
            return bool(data)
        with suppress(OSError):
            return self._disk.exists(place)
        return False

    def keep(self, key: str, value: Any, authorization: str = "") -> None:
        self._change(self._place(key, authorization), json.dumps(value).encode())

    def forget(self, key: str, authorization: str = "") -> None:
        self._change(self._place(key, authorization), b"")

    def _change(self, place: Path, data: bytes) -> None:
        with self._lock:
            unwritten, was_failing = self._unwritten, bool(self._unwritten)
            unwritten[place] = data
            try:
                for one in dict.fromkeys((place, *unwritten)):
                    self._write(one, unwritten[one])
                    del unwritten[one]
            except OSError as error:
                if not was_failing:
                    _log.warning("cannot write into %s: %s", self._directory, error.strerror)
                excess = sum(len(one) + BLOCK_BYTES for one in unwritten.values())
                while excess > UNWRITTEN_BYTES_MAX:
                    excess -= len(unwritten.pop(next(iter(unwritten)))) + BLOCK_BYTES

    def _write(self, place: Path, data: bytes) -> None:
        if not data:
            self._disk.unlink(place, missing_ok=True)
        elif self._disk.read(place) == data:
            with suppress(OSError):  # the time only orders the pruning
                self._disk.set_time(place)
        else:
            self._disk.replace(place, data, sync=False)  # what a power cut leaves is no JSON
            self._written += len(data) + BLOCK_BYTES
            if self._written > BYTES_MAX // 16:
                self._written = 0
                self._prune()

    def _place(self, key: str, authorization: str) -> Path:
        name = hashlib.sha256(json.dumps([key, authorization]).encode()).hexdigest()
        return self._directory / f"{name}.json"

    def _prune(self) -> None:
        found = []
        for place in map(self._directory.joinpath, self._disk.names(self._directory)):
            with suppress(FileNotFoundError):
                status = self._disk.stat(place)
                found.append((status.st_mtime, status.st_size, place))
        total = 0
        for _, size, place in sorted(found, reverse=True):
            total += size + BLOCK_BYTES
            if total > BYTES_MAX:
                self._disk.unlink(place, missing_ok=True)

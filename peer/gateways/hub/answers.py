"""Keeps JSON answers on disk, for when they cannot be asked for.

An answer belongs to everybody, or to one ``Authorization`` header. That is hashed into the name of
the file, and is not stored.
"""

from __future__ import annotations

import hashlib
import json
import logging
import os
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from peer.store.layout import read, write
from tracker_raft.config import MIB

BYTES_MAX: Final = 1024 * MIB
"""Beyond that, the least recently confirmed answers go."""
BLOCK_BYTES: Final = 4096

_log = logging.getLogger(__name__)


class Answers:
    """Any thread. A failing disk loses answers, and raises nothing."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._lock = threading.Lock()
        self._written = BYTES_MAX
        """Since the last look at the sum."""

    def recall(self, key: str, authorization: str = "") -> Any:
        """The answer for this caller, else that for everybody, else None."""
        for scope in dict.fromkeys((authorization, "")):
            with suppress(OSError, ValueError):
                return json.loads(read(self._place(key, scope)) or b"")
        return None

    def keep(self, key: str, value: Any, authorization: str = "") -> None:
        place, data = self._place(key, authorization), json.dumps(value).encode()
        try:
            if read(place) == data:
                os.utime(place)
                return
            write(place, data)
            with self._lock:
                self._written += len(data) + BLOCK_BYTES
                if self._written > BYTES_MAX // 16:
                    self._written = 0
                    self._prune()
        except OSError as error:
            _log.warning("cannot write into %s: %s", self._directory, error.strerror)

    def forget(self, key: str, authorization: str = "") -> None:
        with suppress(OSError):
            self._place(key, authorization).unlink()

    def _place(self, key: str, authorization: str) -> Path:
        name = hashlib.sha256(json.dumps([key, authorization]).encode()).hexdigest()
        return self._directory / f"{name}.json"

    def _prune(self) -> None:
        found = []
        for place in self._directory.glob("*.json"):
            with suppress(FileNotFoundError):
                status = place.stat()
                found.append((status.st_mtime, status.st_size, place))
        total = 0
        for _, size, place in sorted(found, reverse=True):
            total += size + BLOCK_BYTES
            if total > BYTES_MAX:
                place.unlink(missing_ok=True)

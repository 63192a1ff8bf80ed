"""The files that hold bindings: in the store, or in a spare place while that cannot be written.

A job on a full or read-only store may learn that a name has moved, or is refused. It then writes
the name's new file to the user's state or runtime directory, so that the next job knows it too.

Rules
-----
* A file is replaced in one step, and synced.
* A spare file names the digest of the store's file that it replaces. It ends when that changes.
"""

from __future__ import annotations

import hashlib
import logging
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

from peer.fleet.store.disk import Disk
from tracker_raft.errors import LocalError
from tracker_raft.support.system import forks, locks
from tracker_raft.support.system.own_files import require_own_directory
from tracker_raft.support.system.user_dirs import user_runtime, user_state

_KEY: Final = re.compile("[0-9a-f]{64}")
_DIGEST_BYTES, _SERIAL_BYTES = 32, 8

_log = logging.getLogger(__name__)


class BindingFile(NamedTuple):
    serial: int
    """The number that orders the copies of a binding file. It is 0 in the store, and each spare
    copy has a higher one than the file that it replaces."""
    data: bytes

    @property
    def is_spare(self) -> bool:
        return self.serial > 0


class BindingFiles:
    """Reads and writes the files in which ``store`` records the version of each name. The methods
    raise :class:`OSError`."""

    def __init__(self, store: Path, disk: Disk) -> None:
        self._store, self._directory, self._disk = store, store / "bindings", disk

    def keys(self) -> list[str]:
        if not self._disk.exists(self._directory):
            return []
        return sorted(filter(_KEY.fullmatch, self._disk.names(self._directory)))

    def read(self, key: str) -> BindingFile:
        """Return the newest binding file for ``key``, from the store or a spare place. Its data is
        empty if there is none."""
        if not (stored := self.read_stored(key)):
            return BindingFile(0, b"")
        found, digest = [BindingFile(0, stored)], hashlib.sha256(stored).digest()
        for place in self._spares(key):
            if (spare := self._read_own(place)).startswith(digest):
                rest = spare[_DIGEST_BYTES:]
                found.append(
                    BindingFile(int.from_bytes(rest[:_SERIAL_BYTES]), rest[_SERIAL_BYTES:])
                )
        return max(found)

    def read_stored(self, key: str) -> bytes:
        """Return the store's own binding file for ``key``, even if a spare file has replaced it."""
        return self._disk.read(f"{self._directory}/{key}") or b""

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the binding files against other writers during the block. Once their directory
        exists, this needs no write."""
        self._disk.make_directories(self._directory, sync=True)
        fd = forks.uninherited(
            lambda: self._disk.open(self._directory, os.O_RDONLY | os.O_DIRECTORY)
        )
        with locks.locked(fd):
            yield

    def write(self, key: str, data: bytes) -> None:
        """Write a binding file into the store, and remove its spare copies. Empty ``data`` removes
        the file, which needs no room."""
        if data:
            self._disk.replace(f"{self._directory}/{key}", data, sync=True, mode=0o600)
        else:
            self._disk.unlink(f"{self._directory}/{key}", missing_ok=True)
            self._disk.sync(self._directory)
        for place in self._spares(key):
            if self._read_own(place):
                try:
                    self._disk.unlink(place, missing_ok=True)
                except OSError as error:  # it has ended with the write
                    _log.info("%s is not removed: %s", place, error)

    def sync(self) -> None:
        """Sync the directories of the binding files, because another process may have been killed
        before it did."""
        self._disk.sync(self._directory)
        self._disk.sync(self._store)

    def write_spare(self, key: str, data: bytes) -> bool:
        """Write a binding file outside the store, to override the one that the store has. Return
        whether any spare place took it."""
        if not (stored := self.read_stored(key)):
            return False
        head = hashlib.sha256(stored).digest() + (self.read(key).serial + 1).to_bytes(_SERIAL_BYTES)
        for place in map(Path, self._spares(key)):
            try:
                self._disk.make_directories(place.parent.parent, sync=True)
                require_own_directory(place.parent.parent)
                self._disk.make_directories(place.parent, sync=True)
                self._disk.replace(place, head + data, sync=True, mode=0o600)
            except (OSError, LocalError) as error:
                _log.info("a cached resolution is not written to %s: %s", place.parent, error)
            else:
                return True
        return False

    @cached_property
    def _spare_prefixes(self) -> list[str]:
        store = hashlib.sha256(bytes(self._store.resolve())).hexdigest()[:32]
        return [f"{one}/bindings/{store}-" for one in (user_state(), *user_runtime()) if one]

    def _spares(self, key: str) -> list[str]:
        return [prefix + key for prefix in self._spare_prefixes]

    def _read_own(self, place: str) -> bytes:
        """Return the bytes of a file, or empty bytes if it is missing, unreadable or another
        user's."""
        try:
            is_own = self._disk.stat(place).st_uid == os.geteuid()
            return (self._disk.read(place) or b"") if is_own else b""
        except FileNotFoundError, NotADirectoryError, PermissionError:
            return b""
        except OSError as error:  # a failing home directory must not take the store with it
            _log.warning(
                "%s may have a newer cached resolution, and cannot be read: %s", place, error
            )
            return b""

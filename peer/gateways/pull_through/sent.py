"""Records the bytes of a file that were sent before its hash could be checked.

A response with wrong bytes breaks off. But clients then resume where it ended, also days later, and
check no hash themselves. So the record stays on disk until the file proves it right, and while it
exists, a caller that resumes gets the whole file.
"""

from __future__ import annotations

import hashlib
import os
import struct
import threading
from pathlib import Path
from typing import Final, NamedTuple

from peer.files.destination import explained
from peer.files.source.scan import Scanned
from peer.fleet.store.disk import Disk

_ROW: Final = struct.Struct(">QI32s")


class SentPart(NamedTuple):
    offset: int
    length: int
    sha256: bytes


class SentParts:
    """The record of which parts of one blob were sent unverified. It is kept in the file ``place``.
    Any thread may use it, and the methods raise :class:`~tracker_raft.errors.LocalError`."""

    def __init__(self, place: Path, disk: Disk) -> None:
        self.wrong: frozenset[SentPart] | None = None
        """The sent parts that differ from the verified file, or None until the file is verified."""
        self._place, self._disk = place, disk
        self._lock = threading.Lock()
        self._parts: set[SentPart] = set()

    def is_recorded(self) -> bool:
        """Return whether any parts were sent that are wrong or not verified yet."""
        with explained(f"read {self._place}"):
            return self._disk.exists(self._place)

    def add(self, offset: int, data: bytes) -> SentPart | None:
        """Record unverified bytes before they are sent. Return None if the file is verified by now;
        the caller must then read that instead."""
        part = SentPart(offset, len(data), hashlib.sha256(data).digest())
        with self._lock, explained(f"write {self._place}"):
            if self.wrong is not None:
                return None
            if part not in self._parts:
                self._disk.append(self._place, _ROW.pack(*part))
                self._parts.add(part)
        return part

    def spoil(self) -> None:
        """Record that unknown parts were wrong, as a part that matches no file."""
        with self._lock, explained(f"write {self._place}"):
            self._disk.append(self._place, _ROW.pack(0, 1, bytes(32)))

    def settle(self, checked: Scanned) -> None:
        """Compare all sent parts with the verified file, including those of earlier fetches. Delete
        the record if all match."""
        with self._lock, explained(f"read {self._place}"):
            rows = self._disk.read(self._place) or b""
            whole = rows[: len(rows) - len(rows) % _ROW.size]
            parts = self._parts.union(map(SentPart._make, _ROW.iter_unpack(whole)))
            self.wrong = frozenset(part for part in parts if part.sha256 != _hash(checked, part))
            if not self.wrong:
                self._disk.unlink(self._place, missing_ok=True)


def _hash(checked: Scanned, part: SentPart) -> bytes:
    manifest = checked.manifest
    if part.offset + part.length > manifest.size:
        return b""
    piece, inside = divmod(part.offset, manifest.piece_bytes)
    if not inside and part.length == min(manifest.piece_bytes, manifest.size - part.offset):
        return manifest.hash_of(0, piece)
    with open(checked.sources[0].path, "rb") as file:
        return hashlib.sha256(os.pread(file.fileno(), part.length, part.offset)).digest()

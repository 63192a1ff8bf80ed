"""Keeps the manifests of a share in the directory of its record, for the next live share.

A version is stored as its difference from an earlier one, so an edit writes little. A whole
manifest follows once the differences have cost as much. Each file has the id of its version in its
name, so a damaged or stale one is never taken for another.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.content.comparing import difference
from peer.content.difference import applied
from peer.content.manifest import LIMITS, Manifest, decode
from tracker_raft.errors import P2PError
from tracker_raft.support.system.own_files import open_own, write_whole

SUFFIX: Final = ".manifest"
"""It follows ``ID`` for a whole manifest, and ``ID.BASE`` for a difference."""


class Manifests:
    """The manifests in ``directory``, which one share writes."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._base: Manifest | None = None
        self._spent = 0
        """The bytes of the differences that were written since the base."""

    def add(self, manifest: Manifest) -> None:
        """Store ``manifest``. Raises :class:`OSError` and :class:`LocalError`."""
        base, name = self._base, manifest.id.hex()
        if base is not None:
            if base.id == manifest.id:
                return
            change = difference(base, manifest)
            self._spent += len(change)
            if self._spent < len(manifest.encode()):
                write_whole(self._directory / f"{name}.{base.id.hex()}{SUFFIX}", change)
                return
        write_whole(self._directory / f"{name}{SUFFIX}", manifest.encode())
        self._base, self._spent = manifest, 0

    def keep_only(self, content: bytes) -> None:
        """Remove all that the version ``content`` does not need, and what a kill has left."""
        with suppress(OSError):
            own = self._directory.glob(f"{content.hex()}*{SUFFIX}")
            needed = {part for file in own for part in file.stem.split(".")}
            if self._base is not None:
                needed.add(self._base.id.hex())
            for file in self._directory.glob(f"*{SUFFIX}*"):
                if file.name.partition(".")[0] not in needed:
                    file.unlink()


def stored_manifest(directory: Path, content: bytes) -> Manifest | None:
    """Return the manifest with the id ``content``, if ``directory`` has it intact."""
    for file in directory.glob(f"{content.hex()}*{SUFFIX}"):
        with suppress(OSError, P2PError):
            base = file.stem.partition(".")[2]
            found = decode(_read(file.with_stem(base) if base else file))
            if base:
                found = applied(found, _read(file), LIMITS.manifest_bytes_max)
            if found.id == content:
                return found
    return None


def _read(path: Path) -> bytes:
    with os.fdopen(open_own(path, os.O_RDONLY), "rb") as file:
        return file.read(LIMITS.manifest_bytes_max + 1)

"""Keeps the manifests of a folder's versions in a directory of the user's state.

A version is stored as its difference from an earlier one, so an edit writes little. A whole
manifest follows once the differences have cost as much. Each file has the id of its version in its
name, so a damaged or stale one is never taken for another.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from peer.content.comparing import difference
from peer.content.difference import applied
from peer.content.manifest import LIMITS, Manifest, decode
from peer.files.open_files import sync_path
from tracker_raft.errors import P2PError
from tracker_raft.support.system.own_files import open_own, write_whole


class Manifests:
    """The manifests in ``directory``. ``suffix`` follows ``ID`` in the name of a whole one, and
    ``ID.BASE`` in that of a difference."""

    def __init__(self, directory: Path, suffix: str = ".manifest") -> None:
        self._directory, self._suffix = directory, suffix
        self._base: Manifest | None = None
        self._is_synced = False
        """Whether the file of the base is known to be on the disk."""
        self._spent = 0
        """The bytes of the differences that were written since the base."""

    def _place(self, *contents: bytes) -> Path:
        return self._directory / (".".join(one.hex() for one in contents) + self._suffix)

    def add(self, manifest: Manifest, *, syncs: bool = True) -> None:
        """Store ``manifest``. Raises :class:`OSError` and :class:`LocalError`."""
        base = self._base
        if base is not None and base.kind is manifest.kind and self._place(base.id).exists():
            if syncs and not self._is_synced:
                sync_path(self._place(base.id))
                self._is_synced = True
            if base.id == manifest.id:
                return
            change = difference(base, manifest)
            self._spent += len(change)
            if self._spent < len(manifest.encode()):
                write_whole(self._place(manifest.id, base.id), change, syncs=syncs)
                return
        write_whole(self._place(manifest.id), manifest.encode(), syncs=syncs)
        self._base, self._spent, self._is_synced = manifest, 0, syncs

    def read(self, content: bytes) -> Manifest | None:
        """Return the manifest with the id ``content``, if the directory has it intact. The next
        ones are stored as differences from the same base."""
        for file in self._directory.glob(f"{content.hex()}*{self._suffix}"):
            with suppress(OSError, P2PError):
                stem, change = file.stem.partition(".")[2], b""
                found = base = decode(_read(file.with_stem(stem) if stem else file))
                if stem:
                    found = applied(base, change := _read(file), LIMITS.manifest_bytes_max)
                if found.id == content and base.id.hex() == (stem or file.stem):
                    self._base, self._spent, self._is_synced = base, len(change), False
                    return found
        return None

    def keep_only(self, contents: Iterable[bytes]) -> None:
        """Remove the files that the versions ``contents`` do not need."""
        with suppress(OSError):
            files = {x: x.stem.split(".") for x in self._directory.glob(f"*{self._suffix}")}
            kept = {content.hex() for content in contents}
            needed = {part for parts in files.values() if parts[0] in kept for part in parts}
            if self._base is not None and needed:
                needed.add(self._base.id.hex())
            for file, parts in files.items():
                if parts[0] not in needed:
                    file.unlink()


def _read(path: Path) -> bytes:
    with os.fdopen(open_own(path, os.O_RDONLY), "rb") as file:
        return file.read(LIMITS.manifest_bytes_max + 1)

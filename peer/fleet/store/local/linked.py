"""Tells whether a destination consists of hard links to the store. Reads no content."""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH115

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from peer.content.manifest import Kind, parents_of
from peer.files.removal import directories_below, files_below
from peer.files.source.scan import Scanned
from peer.fleet.store.file_times import is_marked
from peer.fleet.store.store import ContentStore
from peer.progress import Fetched
from tracker_raft.errors import LocalError, NotFound
from tracker_raft.protocol.fields import ContentId
from tracker_raft.support.system import real_time as time


def already_linked(
    store: ContentStore, content: bytes, destination: Path
) -> tuple[Scanned, Fetched] | None:
    """The stored content, if ``destination`` has links to all of its files, and nothing else."""
    started_s = time.monotonic()
    with suppress(OSError, LocalError, NotFound):
        destination.lstat()
        with store.hold(content) as stored:
            if _has_files(destination, stored) and _has_rest(destination, stored):
                size = stored.manifest.size
                return stored, Fetched(
                    destination,
                    ContentId(content),
                    size,
                    time.monotonic() - started_s,
                    peers=0,
                    bytes_resumed=size,
                    already_there=True,
                    verified_s=store.verified_s(content),
                )
    return None


def looks_linked(destination: Path) -> bool:
    """Guess whether ``destination`` is hard-linked to a store, from the modification time of its
    first non-empty file."""
    with suppress(OSError):
        files = files_below(str(destination)) if destination.is_dir() else [destination]
        for file in files:
            if stat.S_ISREG((found := os.lstat(file)).st_mode) and found.st_size:
                return is_marked(found.st_mtime_ns)
    return False


def _has_files(destination: Path, stored: Scanned) -> bool:
    for file, source in zip(stored.manifest.files, stored.sources, strict=True):
        found = os.lstat(f"{destination}/{file.path}" if file.path else destination)
        if file.size:
            same = os.path.samestat(found, os.lstat(source.path))
        else:  # these are created, not linked
            is_empty = stat.S_ISREG(found.st_mode) and not found.st_size
            same = is_empty and bool(found.st_mode & stat.S_IXUSR) == file.executable
        if not same:
            return False
    return True


def _has_rest(destination: Path, stored: Scanned) -> bool:
    manifest, top = stored.manifest, str(destination)
    if manifest.kind is Kind.FILE:
        return True
    paths = {one.path for one in manifest.files} | {one.path for one in manifest.links}
    directories = {"", *manifest.directories, *parents_of([*paths, *manifest.directories])}
    return (
        {one.path[len(top) + 1 :] for one in files_below(top)} == paths
        and {one[len(top) + 1 :] for one in directories_below(top)} == directories
        and all(os.readlink(f"{top}/{one.path}") == one.target for one in manifest.links)
    )

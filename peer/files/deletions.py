"""Finds the files that an update deletes, and tells the user about them."""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH112, PTH114

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from peer.files.destination import is_directory, is_filled, is_partial
from peer.files.final_name import KEPT
from tracker_raft.support.output.units import first_few

_log = logging.getLogger(__name__)


def deleted_by(part: Path, destination: Path, only: Collection[str] | None = None) -> list[str]:
    """Return the sorted paths in ``destination`` that ``part`` lacks. ``only`` limits the update to
    these entries. A directory is listed, with a final slash, only if it is empty or unreadable."""
    if not is_directory(destination):
        return []
    if only is None:
        only = _entries(str(destination))
        if is_filled(destination):
            only = [name for name in only if name not in KEPT and not is_partial(name)]
    return sorted(_lacking(part, destination, only))


def announce(destination: Path, deleted: Sequence[str]) -> None:
    """Log a warning with the number of the deleted files and their first names."""
    if deleted:
        count = "1 file" if len(deleted) == 1 else f"{len(deleted)} files"
        _log.warning(
            "deleted %s from %s that this version lacks: %s", count, destination, first_few(deleted)
        )


def _lacking(part: Path, destination: Path, paths: Collection[str]) -> Iterator[str]:
    pending = []
    for path in paths:
        if _is_directory(f"{destination}/{path}"):
            pending.append((path, _is_directory(f"{part}/{path}")))
        elif not os.path.lexists(f"{part}/{path}") or _is_directory(f"{part}/{path}"):
            yield path
    while pending:
        directory, stays = pending.pop()
        old = _entries(f"{destination}/{directory}")
        new = _entries(f"{part}/{directory}") if stays else {}
        if not old and not stays:
            yield f"{directory}/"
        for name, was_directory in old.items():
            if was_directory:
                pending.append((f"{directory}/{name}", new.get(name, False)))
            elif name not in new or new[name]:
                yield f"{directory}/{name}"


def _is_directory(place: str) -> bool:
    return os.path.isdir(place) and not os.path.islink(place)


def _entries(directory: str) -> dict[str, bool]:
    """Map each name in ``directory`` to whether it is a directory. An unreadable one gives no
    names."""
    try:
        with os.scandir(directory) as listed:
            return {entry.name: entry.is_dir(follow_symlinks=False) for entry in listed}
    except OSError:
        return {}

"""Says whether a data directory is empty. Commands ask that without loading a tracker's code."""

from __future__ import annotations

from pathlib import Path

LOCK_NAME = "lock"
LOST_AND_FOUND = "lost+found"
"""The directory that a new ext4 volume has at its top."""


def contents(directory: Path) -> list[str]:
    """Return the sorted names that keep a data directory from being empty. Raises ``OSError``.

    This is the rule of every command. ``lost+found``, dot files and the lock do not count, so a new
    volume and the home of a service user are empty. So is a directory that does not exist.
    """
    try:
        names = [entry.name for entry in directory.iterdir()]
    except FileNotFoundError:
        return []
    ignored = LOST_AND_FOUND, LOCK_NAME
    return sorted(name for name in names if name not in ignored and not name.startswith("."))

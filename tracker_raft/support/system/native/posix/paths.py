"""Paths on POSIX systems, where a name may have any character but ``/``."""

from __future__ import annotations

import sys

assert sys.platform != "win32"

import os
from contextlib import suppress
from typing import Final

from tracker_raft.support.system.native.path_limits import PathLimits

__all__ = [
    "HAS_NAME_RULES",
    "SEPARATORS",
    "confined",
    "is_local",
    "length",
    "limits_at",
    "quoted",
    "refusal_of_name",
    "with_slashes",
]

HAS_NAME_RULES: Final[bool] = False
"""Whether the system refuses names that are common elsewhere. Users must then be able to fetch a
version without those entries."""
SEPARATORS: Final[tuple[str, ...]] = ("/",)
"""What users write between the names of a path."""
_PATH_BYTES_MAX: Final = 4095 if sys.platform == "linux" else 1023


def refusal_of_name(name: str) -> str:
    """Return why no entry may be called ``name``, one segment of a path from another machine, or
    empty text. The words follow "a name that"."""
    return ""


def confined(path: str) -> str:
    """Return ``path``, a path of a manifest, for use below a directory. If the system would take it
    for another path, return one at which nothing is, and nothing can be made."""
    return path


def limits_at(directory: str | os.PathLike[str]) -> PathLimits:
    """Return the limits for paths below ``directory``. It raises nothing."""
    name = -1
    with suppress(OSError):  # the volume does not tell
        name = os.pathconf(directory, "PC_NAME_MAX")
    most = _PATH_BYTES_MAX
    return PathLimits(most, most, name if name > 0 else most, "bytes")


def length(path: str) -> int:
    """Return the length of a path, which is at most that of its UTF-8."""
    return len(os.fsencode(path))


def with_slashes(typed: str) -> str:
    """Return a path of this machine with ``/`` between its names."""
    return typed


def is_local(typed: str) -> bool:
    """Return whether a word begins as only a path of this machine does, and no published name."""
    return typed.startswith(("/", "./", "../"))


def quoted(path: os.PathLike[str]) -> str:
    """Return a local path for a message, in quotes and without control characters."""
    return repr(str(path))

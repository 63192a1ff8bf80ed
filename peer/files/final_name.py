"""Gives a complete content its final name, in one step where the file system can."""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH104, PTH105

from __future__ import annotations

import errno
import os
from pathlib import Path

from peer.files.destination import exists, is_directory, is_filled, is_partial, is_vacant, must_stay
from peer.files.removal import make_writable, remove
from tracker_raft.errors import LocalError
from tracker_raft.support.system import syscalls

RENAME_NOREPLACE = 1
RENAME_EXCHANGE = 2
_UNSUPPORTED = (errno.ENOSYS, errno.EINVAL, errno.EOPNOTSUPP)
KEPT = ("lost+found",)
"""The entries of a mounted volume that an update never removes."""


def give_name(part: Path, destination: Path, *, update: bool) -> bool:
    """Move ``part`` to ``destination`` in one step. Return True if the old content is now at
    ``part``.

    Raises :class:`LocalError` if the destination exists and must not be replaced, :class:`OSError`.
    """
    if is_directory(part) and is_vacant(destination) and (not update or must_stay(destination)):
        _move_into(part, destination)
        return False
    if not update:
        _move_to_new(part, destination)
        return False
    if not exists(destination) or not (is_directory(part) or is_directory(destination)):
        os.replace(part, destination)
        return False
    if is_filled(destination) or part.parent == destination:
        _fill(part, destination)
        return False
    try:
        _exchange(part, destination)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        if not remove(destination):
            raise
        os.rename(part, destination)
        return False
    return True


def _exchange(part: Path, destination: Path) -> None:
    try:
        syscalls.rename_with_flags(part, destination, RENAME_EXCHANGE)
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise
        # This file system cannot exchange two names, so for a moment neither exists.
        aside = part.with_name(part.name + ".old")
        remove(aside)
        os.rename(destination, aside)
        os.rename(part, destination)
        os.rename(aside, part)


def _move_into(part: Path, destination: Path) -> None:
    """Move the entries of ``part`` into an empty directory. That keeps its mode, and processes that
    work in it see the files."""
    for name in sorted(os.listdir(part)):  # noqa: PTH208
        _move_to_new(part / name, destination / name)
    os.rmdir(part)  # noqa: PTH106


def _fill(part: Path, destination: Path) -> None:
    """Replace the entries of ``destination`` by those of ``part``, one by one."""
    new = os.listdir(part)  # noqa: PTH208
    for name in os.listdir(destination):  # noqa: PTH208
        place = destination / name
        if name in new or name in KEPT or is_partial(name):
            continue
        if not remove(place):
            raise OSError(errno.EBUSY, "cannot be removed", str(place))
    for name in sorted(new, reverse=True):  # replacing "a" may use the name "a.old" in the partial
        make_writable(destination / name)  # a directory that moves has its ".." rewritten
        if give_name(part / name, destination / name, update=True):
            remove(part / name)
    os.rmdir(part)  # noqa: PTH106


def _move_to_new(part: Path, destination: Path) -> None:
    """Rename ``part``, but never replace ``destination``, even if that appeared a moment ago."""
    taken = False
    try:
        syscalls.rename_with_flags(part, destination, RENAME_NOREPLACE)
    except FileExistsError:
        taken = True
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise
        taken = exists(destination)
        if not taken:
            os.rename(part, destination)
    if taken:
        raise LocalError(
            f"{destination} appeared during the fetch; it was left as it is. Move it away and "
            f"fetch again, or use --update"
        )

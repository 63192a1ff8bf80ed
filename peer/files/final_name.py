"""Gives a complete content its final name, in one step where the file system can."""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH104, PTH105

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from peer.files.destination import (
    exists,
    folded,
    is_directory,
    is_filled,
    is_partial,
    is_vacant,
    must_stay,
)
from peer.files.removal import make_writable, remove
from tracker_raft.errors import LocalError
from tracker_raft.support.system import syscalls
from tracker_raft.support.system.syscalls import RENAME_EXCHANGE, RENAME_NOREPLACE

_UNSUPPORTED = (errno.ENOSYS, errno.EINVAL, errno.EOPNOTSUPP)
KEPT = ("lost+found",)
"""The entries of a mounted volume that an update never removes."""


class Appeared(LocalError):
    """Another program has just taken the name that a fetched entry needs. A repeat helps once that
    name is free."""


def give_name(part: Path, destination: Path, *, update: bool, by_file: bool = False) -> bool:
    """Move ``part`` to ``destination`` in one step. Return True if the old content is now at
    ``part``. With ``by_file``, no directory is renamed, and each file moves in its own step.

    Raises :class:`LocalError` if the destination exists and must not be replaced, :class:`OSError`.
    """
    if by_file and is_directory(part):
        _move_files(part, destination, update=update)
        return False
    is_old_left = _move_whole(part, destination, update=update, by_file=by_file)
    if by_file:
        _check_arrived(destination)
    return is_old_left


def _check_arrived(file: Path) -> None:
    """rclone's write cache can report a rename that has failed, for example if a directory had the
    name a moment ago. The file then cannot be opened."""
    try:
        os.close(os.open(file, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC))
    except OSError as error:
        if error.errno == errno.EIO:
            raise LocalError(f"the volume has lost {file} in a rename; fetch again") from error


def _move_whole(part: Path, destination: Path, *, update: bool, by_file: bool) -> bool:
    if is_directory(part) and is_vacant(destination) and (not update or must_stay(destination)):
        _move_into(part, destination)
        return False
    if not update:
        move_to_new(part, destination)
        return False
    if by_file and is_directory(destination):
        _remove_or_raise(destination)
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
        try:
            os.rename(part, destination)
        except OSError:
            os.rename(aside, destination)
            raise
        os.rename(aside, part)


def _move_files(part: Path, destination: Path, *, update: bool) -> None:
    """Make ``destination`` equal to the directory ``part``. The entries that it lacks go last,
    unless one of them is a new entry in another spelling."""
    if exists(destination) and not is_vacant(destination):
        if not update:
            raise _appeared(destination)
        if not is_directory(destination):
            destination.unlink()
    destination.mkdir(stat.S_IMODE(part.stat().st_mode), exist_ok=True)
    new = set(os.listdir(part))  # noqa: PTH208
    removes_first = update and clear_respelled(destination, new, os.listdir(destination))  # noqa: PTH208
    if removes_first:
        _remove_others(destination, new)
    for name in sorted(new):
        give_name(part / name, destination / name, update=update, by_file=True)
    if update and not removes_first:
        _remove_others(destination, new)
    try:
        os.rmdir(part)  # noqa: PTH106
    except OSError as error:  # a rename between two links of one file leaves both
        if error.errno != errno.ENOTEMPTY or not remove(part):
            raise


def clear_respelled(directory: Path, new: Collection[str], listed: Collection[str]) -> bool:
    """Return whether ``directory`` has one of the ``new`` paths, although that is not among the
    ``listed`` ones. A volume that ignores case does so for ``data`` if it lists ``Data``. The old
    entries must then go before the new ones arrive, or their removal would hit the new ones.

    This removes such an entry itself, under its new spelling. FUSE caches each spelling apart, and
    would go on showing the old entry there.
    """
    found = {folded(path): path for path in {*new}.difference(listed) if exists(directory / path)}
    for old in {*listed}.difference(new) if found else ():
        if path := found.get(folded(old)):
            with suppress(OSError):
                if os.path.samestat(os.lstat(directory / old), os.lstat(directory / path)):
                    remove(directory / path)
    return bool(found)


def _remove_others(directory: Path, needed: set[str]) -> None:
    for name in os.listdir(directory):  # noqa: PTH208
        if name not in needed and name not in KEPT and not is_partial(name):
            _remove_or_raise(directory / name)


def _remove_or_raise(path: Path) -> None:
    if not remove(path):
        raise OSError(errno.EBUSY, "cannot be removed", str(path))


def _move_into(part: Path, destination: Path) -> None:
    """Move the entries of ``part`` into an empty directory. That keeps its mode, and processes that
    work in it see the files."""
    for name in sorted(os.listdir(part)):  # noqa: PTH208
        move_to_new(part / name, destination / name)
    os.rmdir(part)  # noqa: PTH106


def _fill(part: Path, destination: Path) -> None:
    """Replace the entries of ``destination`` by those of ``part``, one by one."""
    new = os.listdir(part)  # noqa: PTH208
    _remove_others(destination, set(new))
    for name in sorted(new, reverse=True):  # replacing "a" may use the name "a.old" in the partial
        make_writable(destination / name)  # a directory that moves has its ".." rewritten
        if give_name(part / name, destination / name, update=True):
            remove(part / name)
    os.rmdir(part)  # noqa: PTH106


def move_to_new(part: Path, destination: Path) -> None:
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
        raise _appeared(destination)


def _appeared(destination: Path) -> Appeared:
    return Appeared(
        f"{destination} appeared during the fetch; it was left as it is. Move it away and fetch "
        f"again, or use --update"
    )

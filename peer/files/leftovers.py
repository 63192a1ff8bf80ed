"""Keeps the partials that earlier fetches have left at a destination from blocking a later one.

Rules
-----
* A fetch never uses or waits for another user's partial. It takes another name.
* Leftovers give way to a fetch that fits only without them.
* A partial is removed only under its lock, so that of a running fetch stays. So does one whose lock
  this user cannot test.
"""

from __future__ import annotations

import errno
import hashlib
import itertools
import os
from contextlib import suppress
from pathlib import Path

from peer.files.destination import FreeBytes, partials_at
from peer.files.final_name import RENAME_NOREPLACE
from peer.files.partial import allocated_bytes, if_abandoned, is_held, remove_left
from peer.files.removal import remove
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system import syscalls


def for_this_user(usual: Path) -> Path:
    """Return the path of this user's partial: ``usual``, unless another user has taken it. Other
    names have the same form, so that every release knows them as partials."""
    user = os.geteuid()

    def other(number: int) -> Path:
        stem, digits, _ = usual.name.rsplit(".", 2)
        digits = hashlib.sha256(f"{digits} {user} {number}".encode()).hexdigest()[:8]
        return usual.with_name(f"{stem}.{digits}.part")

    def is_usable(part: Path) -> bool:
        return {owner_of(part), owner_of(f"{part}.old")} <= {None, user}

    first = other(0)
    names = [first] if owner_of(first) == user else [usual, first]
    return next(filter(is_usable, itertools.chain(names, map(other, itertools.count(1)))))


def owner_of(place: str | Path) -> int | None:
    with suppress(OSError, ValueError):  # check_destination explains an impossible name
        return os.lstat(place).st_uid
    return None


def remove_leftovers(destination: Path) -> None:
    """Remove the abandoned partials of ``destination``. It raises nothing."""
    for left in _abandoned(destination):
        remove_left(left)


def pass_on(old: Path, new: Path) -> None:
    """Make the abandoned partial ``old`` the start of the partial ``new``, or else remove it. The
    fetch that resumes it uses only the pieces that match its own hashes. It raises nothing."""
    with if_abandoned(old) as is_abandoned:
        if not is_abandoned or old == new:
            return
        try:
            syscalls.rename_with_flags(old, new, RENAME_NOREPLACE)
        except OSError:
            remove(old)


def make_room(destination: Path, part: Path, size: int, entries: int, free: FreeBytes) -> int:
    """Remove leftovers as far as ``part`` needs their room for ``size`` more bytes in ``entries``
    files and directories. Return the free bytes. Raises :class:`OSError`."""
    directory = part.parent

    def is_tight() -> bool:
        disk = os.statvfs(directory)
        lacks_inodes = disk.f_files > 0 and disk.f_favail < entries
        return lacks_inodes or free(directory) < size + entries * disk.f_frsize

    if is_tight():
        sizes = {left: allocated_bytes(left) for left in _abandoned(destination) if left != part}
        if free(directory) + sum(sizes.values()) >= size:
            for left in sorted(sizes, key=sizes.__getitem__, reverse=True):
                remove_left(left)
                if is_tight():  # some file systems free blocks only with a sync
                    syscalls.sync_file_system(directory)
                if not is_tight():
                    break
    return free(directory)


def give_way_after(error: BaseException, destination: Path) -> None:
    """Make room for the next attempt if ``error`` is a full quota, which :func:`make_room` cannot
    foresee."""
    if isinstance(error, OSError) and error.errno == errno.EDQUOT:
        remove_leftovers(destination)


def room_taken(destination: Path, part: Path) -> str:
    """Return the end of an error about space, which names the partials other than ``part``."""
    names = [f"{one} (user {owner_of(one)})" for one in partials_at(destination) if one != part]
    if not names:
        return ""
    return f". Once their fetches have ended, their owners or root can delete {first_few(names)}"


def _abandoned(destination: Path) -> list[Path]:
    found = []
    for left in partials_at(destination):
        # A delivery uses such a name under the lock of its partial. If it was killed between two
        # renames, that name has the only copy of the destination.
        if left.suffix == ".old" and (
            is_held(left.with_suffix("")) or not os.path.lexists(destination)
        ):
            continue
        with if_abandoned(left) as is_abandoned:
            if is_abandoned:
                found.append(left)
    return found

"""Keeps the partials that earlier fetches have left at a destination from blocking a later one.

Rules
-----
* A fetch never uses or waits for another user's partial. It takes another name.
* Where all files show one owner or one mode, nothing shows whose a partial is. There, the name of a
  partial comes from a secret of its user. So nobody can prepare a partial for another user.
* Leftovers give way to a fetch that fits only without them.
* A partial is removed only under its lock, so that of a running fetch stays. So does one whose lock
  this user cannot test.
"""

from __future__ import annotations

import errno
import hashlib
import itertools
import logging
import os
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path
from typing import Final

from peer.files.destination import (
    FreeBytes,
    NoSpace,
    is_directory,
    part_path,
    partials_at,
    space_of,
)
from peer.files.final_name import move_to_new
from peer.files.partials.partial import allocated_bytes, if_abandoned, is_held, remove_left
from peer.files.removal import files_below, make_writable, remove
from peer.files.volume import NO_ROOM, PROBE, Volume, lacks_inodes, volume_at
from tracker_raft.errors import LocalError
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import privacy
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.own_files import make_directories, open_own
from tracker_raft.support.system.user_dirs import user_state

KEY_FILE: Final = "partials.key"
"""The file in the user's state with the secret from which the names of partials are derived."""
_KEY_BYTES: Final = 16
REPLACED_MAX: Final = 32
"""The most replaced versions of one destination that a later fetch recognises."""
READ_FACTOR: Final = 16
"""A fetch searches another partial, or files that it neither needs nor deletes, for equal pieces
only if they are at most this many times as large as what is missing."""
PROBE_S: Final = 60.0
"""The age from which the probe of a volume counts as left by a kill."""

_log = logging.getLogger(__name__)


def for_this_user(usual: Path, volume: Volume | None = None) -> Path:
    """Return the path of this user's partial: ``usual``, unless another user has taken it or could
    do so unnoticed. ``volume`` is that of ``usual``, if the caller knows it."""
    volume = volume or volume_at(usual.parent)

    def is_usable(part: Path) -> bool:
        return {owner_of(part), owner_of(f"{part}.old")} <= {None, volume.owner}

    user = str(volume.owner) if volume.is_plain else _secret()
    others = (_other_name(usual, user, number) for number in itertools.count())
    first = next(others)
    is_usual = volume.is_plain and owner_of(first) != volume.owner
    return next(filter(is_usable, itertools.chain([usual] * is_usual, [first], others)))


def existing_partial(usual: Path) -> Path | None:
    """Return this user's partial if it exists. It writes nothing where there is no partial."""
    users = filter(None, (str(privacy.user()), _secret(create=False)))
    names = [usual, *(_other_name(usual, user, 0) for user in users)]
    if all(owner_of(name) is None for name in names):
        return None
    part = for_this_user(usual)
    return None if owner_of(part) is None else part


def names_of_replaced(destination: Path, *, create: bool = False) -> list[Path]:
    """Return the names under which this user leaves replaced versions that cannot be removed yet.
    NFS and FUSE keep a directory while one of its deleted files is open."""
    usual, user = part_path(destination, bytes(4)), f"replaced {_secret(create=create)}"
    return [_other_name(usual, user, number) for number in range(REPLACED_MAX)]


def name_for_replaced(destination: Path) -> Path:
    """Return a free name for such a version."""
    free = (one for one in names_of_replaced(destination, create=True) if owner_of(one) is None)
    return next(free, part_path(destination, os.urandom(4)))


def leave_replaced(old: Path, destination: Path) -> None:
    """Leave a replaced version that cannot be removed to later fetches, and warn."""
    with suppress(OSError):  # the next fetch needs its present name
        old = old.rename(name_for_replaced(destination))
    _log.warning(
        "the replaced version, %s, cannot be removed; a program may have its files open, or they "
        "belong to another user. Later fetches try again, or their owner can delete it",
        old,
    )


def _other_name(usual: Path, user: str, number: int) -> Path:
    """Return a name of the same form as ``usual``, so that every release knows it as a partial."""
    stem, digits, _ = usual.name.rsplit(".", 2)
    digits = hashlib.sha256(f"{digits} {user} {number}".encode()).hexdigest()[:8]
    return usual.with_name(f"{stem}.{digits}.part")


def _secret(*, create: bool = True) -> str:
    """Return a text that only this user knows. If the user's state cannot keep it, it lasts only as
    long as this process. Without ``create``, a missing one gives that of this process too."""
    if (state := user_state()) is not None:
        with suppress(OSError, LocalError), ExitStack() as ends:
            if create:
                make_directories(state)
            fd = open_own(state / KEY_FILE, os.O_RDWR | os.O_CREAT | os.O_APPEND if create else 0)
            ends.callback(os.close, fd)
            if create and stats.status(fd).st_size < _KEY_BYTES:
                os.write(fd, os.urandom(_KEY_BYTES))  # of two writers, the first one counts
            return fs.read_at(fd, _KEY_BYTES, 0).hex()
    return _secret_of_process()


@cache
def _secret_of_process() -> str:
    return os.urandom(_KEY_BYTES).hex()


def owner_of(place: str | Path) -> int | None:
    with suppress(OSError, ValueError):  # check_destination explains an impossible name
        return stats.link_status(place).st_uid
    return None


def remove_leftovers(destination: Path) -> None:
    """Remove the abandoned partials of ``destination``. It raises nothing."""
    for left in _abandoned(destination):
        remove_left(left)
    remove_probes(destination)


def remove_probes(destination: Path) -> None:
    """Remove the probes that killed fetches have left where the partials of ``destination`` lie. It
    raises nothing."""
    with suppress(OSError), stats.entries(part_path(destination, b"").parent) as entries:
        for entry in (one for one in entries if PROBE.fullmatch(one.name)):
            with suppress(OSError):
                if abs(time.time() - entry.stat(follow_symlinks=False).st_mtime) > PROBE_S:
                    remove_left(Path(entry.path))


def drop_links(destination: Path) -> bool:
    """Remove the hard links from the abandoned partials of ``destination``, and return whether
    there were any. No fetch resumes such a file. It raises nothing."""
    has_dropped = False
    for left in filter(is_directory, _abandoned(destination)):
        with if_abandoned(left) as is_abandoned:
            for entry in files_below(str(left)) if is_abandoned else ():
                with suppress(OSError):
                    if entry.stat(follow_symlinks=False).st_nlink > 1:
                        make_writable(Path(entry.path).parent)
                        has_dropped |= remove(entry.path)
    return has_dropped


def pass_on(old: Path, new: Path) -> bool:
    """Make the abandoned partial ``old`` the start of the partial ``new``, or else remove it. The
    fetch that resumes it uses only the pieces that match its own hashes. Return whether it is at
    ``new`` now. It raises nothing."""
    with if_abandoned(old) as is_abandoned:
        if not is_abandoned or old == new:
            return is_abandoned
        try:
            move_to_new(old, new)
        except OSError, LocalError:
            remove(old)
            return False
    return True


def make_room(destination: Path, part: Path, size: int, entries: int, free: FreeBytes) -> int:
    """Remove leftovers as far as ``part`` needs their room for ``size`` more bytes in ``entries``
    files and directories. Return the free bytes. Raises :class:`OSError`."""
    directory = part.parent

    def is_tight() -> bool:
        if (disk := space_of(directory)) is None:
            return False
        lacks_bytes = free(directory) < size + entries * disk.block_bytes
        return lacks_bytes or lacks_inodes(directory, disk, entries)

    if is_tight():
        sizes = {left: allocated_bytes(left) for left in _abandoned(destination) if left != part}
        if free(directory) + sum(sizes.values()) >= size:
            for left in sorted(sizes, key=sizes.__getitem__, reverse=True):
                remove_left(left)
                if is_tight():  # some file systems free blocks only with a sync
                    with suppress(PermissionError):  # Windows allows it to no plain user
                        fs.sync_file_system(directory)
                if not is_tight():
                    break
    return free(directory)


def give_way_after(error: BaseException, destination: Path) -> None:
    """Make room for the next attempt if ``error`` is a full quota, which :func:`make_room` cannot
    foresee."""
    if isinstance(error, OSError) and error.errno == errno.EDQUOT:
        remove_leftovers(destination)


def lack_of_room(error: BaseException | None) -> str:
    """Return the words for the lack of room that has caused ``error``, or empty text."""
    while error is not None:
        if isinstance(error, NoSpace):
            return os.strerror(errno.ENOSPC)
        if isinstance(error, OSError) and error.errno in NO_ROOM:
            return os.strerror(error.errno)
        error = error.__cause__
    return ""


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

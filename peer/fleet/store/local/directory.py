"""The directory of a store's paths: ``paths`` in the store, or where a link of that name leads.

::

    @versions/ID        a version: hard links to the files of the store (:mod:`versions`)
    NAME@TAG            a placed name: a relative link to its version (:mod:`links`)
    @agent.sock         the socket for the server group, if there is one
    .@store             which store it belongs to

The mode and group of the directory decide who may read it. Nothing in it leads to the store.
"""

from __future__ import annotations

import errno
import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final, Self

from msgspec import Struct

from peer.files.destination import explained
from peer.fleet.store.disk import BESIDE, DISK, Disk, Link
from peer.fleet.store.local.links import VERSIONS, Links
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.support.system.late_imports import LATE_IMPORT
from tracker_raft.support.system.own_files import require_own_directory

PATHS: Final = "paths"
OWNER: Final = ".@store"
EVERYBODY: Final = "all"


class Readers(Struct, frozen=True):
    """The users who may read a store's paths, besides their owner."""

    everybody: bool = False
    group: int | None = None

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse ``all``, or the name or number of a Unix group. Raises :class:`BadRequest`."""
        if text == EVERYBODY:
            return cls(everybody=True)
        with LATE_IMPORT:
            import grp  # Windows lacks it, and imports this module for the help
        with suppress(KeyError, ValueError):
            return cls(group=grp.getgrnam(text).gr_gid)
        if text.isascii() and text.isdigit() and int(text) < 2**32 - 1:
            return cls(group=int(text))
        raise BadRequest(f"there is no group {text!a}; expected '{EVERYBODY}' or a Unix group")

    @classmethod
    def of(cls, top: Path, disk: Disk = DISK) -> Self:
        """Return the readers that the mode and group of the directory ``top`` admit. Raises
        :class:`OSError`."""
        found = disk.stat(top, follow=True)
        if found.st_mode & stat.S_IXOTH:
            return cls(everybody=True)
        return cls(group=found.st_gid if found.st_mode & stat.S_IXGRP else None)

    @property
    def any(self) -> bool:
        return self.everybody or self.group is not None

    def admit(self, file: str, mode: int, disk: Disk) -> None:
        """Let these readers read a file that a strict umask has closed. Raises :class:`OSError`."""
        if not self.any or mode & stat.S_IROTH:
            return
        if mode & stat.S_IRGRP and disk.stat(file).st_gid == self.group:
            return
        if self.group is not None:
            disk.set_group(file, self.group)
        bits = 0o555 if mode & stat.S_IXUSR else 0o444
        disk.chmod(file, bits if self.everybody else bits & 0o770)

    def barred_at(self, top: Path) -> Path | None:
        """Return a directory above ``top`` that these readers cannot enter, or None."""
        for above in top.resolve().parents if self.any else ():
            found = above.stat()
            as_group = found.st_gid == self.group
            if not found.st_mode & (stat.S_IXGRP if as_group else stat.S_IXOTH):
                return above
        return None


def with_servers(readers: Readers | None, group: int | None, paths: Path | None) -> Readers | None:
    """Return the readers of the directory ``paths``, which include the server ``group``. Raises
    :class:`BadRequest`."""
    if group is None:
        return readers
    if paths is None:
        raise BadRequest("--server-group needs --paths, because other users cannot enter the store")
    if readers is not None and not readers.everybody and readers.group != group:
        raise BadRequest("the --server-group must read the paths; give it to --readable-by, or all")
    return readers or Readers(group=group)


def top_of(store: Path, disk: Disk = DISK) -> Path:
    """The directory of the paths, which may not exist yet. Raises :class:`OSError`."""
    place = f"{store}/{PATHS}"
    with suppress(FileNotFoundError):
        if stat.S_ISLNK(disk.stat(place).st_mode):
            return Path(disk.read_link(place))
    return store / PATHS


def prepare(store: Path, directory: Path | None, readers: Readers, disk: Disk = DISK) -> Path:
    """Keep the paths of ``store`` in ``directory`` from now on, or in the store. Those in another
    place are removed: their hard links would take space for ever. If all is so already, nothing is
    written.

    Returns the directory. Raises :class:`LocalError`.
    """
    default = store / PATHS
    top = default if directory is None else directory.absolute()
    with explained(f"keep paths in {top}"):
        before = top_of(store, disk)
        if before == top and _is_prepared(store, top, readers, disk):
            return top
        if top != default:
            _claim(top, store, disk)
            _admit(top, readers, disk)  # it may fail, so before anything is removed
        if top != before and (top == default or top.resolve() != before.resolve()):
            _vacate(before, store, disk)
            disk.remove(default)
        if top == default:
            disk.mkdir(top, exist_ok=True)
            _admit(top, readers, disk)
        else:
            disk.replace(default, Link(os.fspath(top)), sync=True)
        disk.mkdir(top / VERSIONS, exist_ok=True)
        disk.chmod(top / VERSIONS, 0o755)
    return top


def _is_prepared(store: Path, top: Path, readers: Readers, disk: Disk) -> bool:
    """Return whether ``top`` is set up for the paths of ``store`` and for ``readers``. That ends
    when somebody deletes the directory or the store, or changes who may use it."""
    try:
        is_open = disk.stat(f"{top}/{VERSIONS}").st_mode & stat.S_IXOTH
        is_safe = not disk.stat(top, follow=True).st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    except FileNotFoundError, NotADirectoryError:
        return False
    is_marked = top == store / PATHS or _owner(top, disk) == store.resolve()
    return bool(is_open) and is_safe and is_marked and Readers.of(top, disk) == readers


def _admit(top: Path, readers: Readers, disk: Disk) -> None:
    if readers.group is not None:
        try:
            disk.set_group(top, readers.group)
        except PermissionError:
            raise LocalError(
                f"{top} cannot be given to group {readers.group}: the agent's user must be a "
                f"member of it. Nothing was started"
            ) from None
    disk.chmod(top, 0o755 if readers.everybody else 0o750 if readers.any else 0o700)


def _claim(top: Path, store: Path, disk: Disk) -> None:
    """Mark ``top`` as the directory for the paths of ``store``. Raises :class:`LocalError` unless
    this store can have it alone."""
    if store.resolve() in (top.resolve(), *top.resolve().parents):
        raise LocalError(f"{top} is in the store; name another directory with --paths")
    disk.make_directories(top, 0o777, sync=True)
    require_own_directory(top)
    owner, probe = _owner(top, disk), top / f"{BESIDE}probe"
    others = (one for one in disk.names(top) if one != VERSIONS and not one.startswith(BESIDE))
    if owner is None and any(others):
        raise LocalError(f"{top} is not empty; --paths needs a directory of its own")
    if owner is not None and _is_rival(owner, top, store):
        raise LocalError(f"{top} holds the paths of the store {owner}; name another directory")
    disk.unlink(probe, missing_ok=True)
    try:
        disk.link(store / "format", probe)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        raise LocalError(
            f"{top} is on another file system or mount than the store, {store}, and paths are hard "
            f"links; nothing was started. Put --paths and --store side by side"
        ) from None
    disk.unlink(probe)
    disk.replace(top / OWNER, bytes(store.resolve()), sync=True, mode=0o600)


def _owner(top: Path, disk: Disk) -> Path | None:
    text = disk.read(top / OWNER)
    return Path(os.fsdecode(text)) if text else None


def _is_rival(owner: Path, top: Path, store: Path) -> bool:
    """Return whether another store uses ``top``. Its ``owner`` may also be where ``store`` was
    before a move. An absent owner is not merely unmounted, since it shares a mount with ``top``."""
    return owner != store.resolve() and top_of(owner).resolve() == top.resolve()


def _vacate(top: Path, store: Path, disk: Disk) -> None:
    """Remove the links and versions that ``store`` has put into ``top``, and nothing else."""
    if top.is_dir() and (owner := _owner(top, disk)) and not _is_rival(owner, top, store):
        links = Links(top, disk)
        for link in links.all():
            links.remove(link)
        disk.remove(top / VERSIONS)
        disk.remove(top / OWNER)

"""The directory of a store's paths: ``paths`` in the store, or where a link of that name leads.

::

    @versions/ID        a version: hard links to the files of the store (:mod:`versions`)
    NAME@TAG            a placed name: a relative link to its version (:mod:`links`)
    .@store             which store it belongs to

The mode and group of the directory decide who may read it. Nothing in it leads to the store.
"""

from __future__ import annotations

import errno
import grp
import os
import stat
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from peer.files.destination import explained
from peer.files.removal import remove
from peer.store.layout import read
from peer.store.local.links import VERSIONS, read_links, set_link, write_links
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.identity import credentials
from tracker_raft.system.own_files import require_own_directory

PATHS: Final = "paths"
OWNER: Final = ".@store"
EVERYBODY: Final = "all"


@dataclass(frozen=True, slots=True)
class Readers:
    """Who may read the paths, besides their owner."""

    everybody: bool = False
    group: int | None = None

    @classmethod
    def parse(cls, text: str) -> Self:
        """``all``, or the name or number of a group. Raises :class:`BadRequest`."""
        if text == EVERYBODY:
            return cls(everybody=True)
        with suppress(KeyError, ValueError):
            return cls(group=grp.getgrnam(text).gr_gid)
        if text.isascii() and text.isdigit() and int(text) < 2**32 - 1:
            return cls(group=int(text))
        raise BadRequest(f"there is no group {text!a}; expected '{EVERYBODY}' or a Unix group")

    @classmethod
    def of(cls, top: Path) -> Self:
        """Those of an existing directory. Raises :class:`OSError`."""
        found = top.stat()
        if found.st_mode & stat.S_IXOTH:
            return cls(everybody=True)
        return cls(group=found.st_gid if found.st_mode & stat.S_IXGRP else None)

    @property
    def any(self) -> bool:
        return self.everybody or self.group is not None

    def admit(self, file: str) -> None:
        """Let them read a file that a strict umask has closed. Raises :class:`OSError`."""
        if not self.any or (mode := Path(file).lstat().st_mode) & stat.S_IROTH:
            return
        if self.group is not None:
            os.chown(file, -1, self.group)
        bits = 0o555 if mode & stat.S_IXUSR else 0o444
        Path(file).chmod(bits if self.everybody else bits & 0o770)

    def barred_at(self, top: Path) -> Path | None:
        """A directory above ``top`` that they cannot pass."""
        for above in top.resolve().parents if self.any else ():
            found = above.stat()
            as_group = found.st_gid == self.group
            if not found.st_mode & (stat.S_IXGRP if as_group else stat.S_IXOTH):
                return above
        return None


def top_of(store: Path) -> Path:
    """The directory of the paths, which may not exist yet."""
    place = store / PATHS
    return place.readlink() if place.is_symlink() else place


def is_prepared(store: Path, top: Path, readers: Readers) -> bool:
    """False after somebody has deleted the directory or the store, or changed who may read it."""
    try:
        is_open = (top / VERSIONS).stat().st_mode & stat.S_IXOTH
        is_marked = top == store / PATHS or (top / OWNER).exists()
        return bool(is_open) and is_marked and top_of(store) == top and Readers.of(top) == readers
    except OSError:
        return False


def prepare(store: Path, directory: Path | None, readers: Readers) -> Path:
    """Keep the paths of ``store`` in ``directory`` from now on, or in the store. Those in another
    place are removed: their hard links would take space for ever.

    Returns the directory. Raises :class:`LocalError`.
    """
    default, before = store / PATHS, top_of(store)
    top = default if directory is None else directory.absolute()
    with explained(f"keep paths in {top}"):
        if top != default:
            _claim(top, store)
            _admit(top, readers)  # it may fail, so before anything is removed
        if top != before and (top == default or top.resolve() != before.resolve()):
            _vacate(before, store)
            remove(default)
        if top == default:
            top.mkdir(exist_ok=True)
            _admit(top, readers)
        else:
            set_link(default, os.fspath(top))
        (top / VERSIONS).mkdir(exist_ok=True)
        (top / VERSIONS).chmod(0o755)
    return top


def _admit(top: Path, readers: Readers) -> None:
    if readers.group is not None:
        try:
            os.chown(top, -1, readers.group)
        except PermissionError:
            raise LocalError(
                f"{top} cannot be given to group {readers.group}: the agent's user must be a "
                f"member of it. Nothing was started"
            ) from None
    top.chmod(0o755 if readers.everybody else 0o750 if readers.any else 0o700)


def _claim(top: Path, store: Path) -> None:
    """Raises :class:`LocalError` unless ``top`` can be the directory of this store alone."""
    if store.resolve() in (top.resolve(), *top.resolve().parents):
        raise LocalError(f"{top} is in the store; name another directory with --paths")
    top.mkdir(parents=True, exist_ok=True)
    require_own_directory(top)
    owner = _owner(top)
    if owner is None and any(one.name != VERSIONS for one in top.iterdir()):
        raise LocalError(f"{top} is not empty; --paths needs a directory of its own")
    if owner is not None and owner != store.resolve() and top_of(owner).resolve() == top.resolve():
        raise LocalError(f"{top} has the paths of the store {owner}; name another directory")
    probe = top / ".@probe"
    probe.unlink(missing_ok=True)
    try:
        probe.hardlink_to(store / "format")
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        raise LocalError(
            f"{top} is on another file system or mount than the store, {store}, and paths are hard "
            f"links; nothing was started. Put --paths and --store side by side"
        ) from None
    probe.unlink()
    credentials.write(top / OWNER, bytes(store.resolve()))


def _owner(top: Path) -> Path | None:
    text = read(top / OWNER)
    return Path(os.fsdecode(text)) if text else None


def _vacate(top: Path, store: Path) -> None:
    """Remove what this store has put there, and nothing else."""
    if top.is_dir() and _owner(top) == store.resolve():
        write_links(top, read_links(top), {})
        remove(top / VERSIONS)
        remove(top / OWNER)

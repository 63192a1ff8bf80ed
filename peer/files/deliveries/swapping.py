"""Replaces an entry of a destination, with all that is below it, in one rename.

Rules
-----
* A check before a rename proves nothing, because a save may come between the two. So the old
  entries are judged afterwards, in the *spare*: a directory with a name that no fetch clears.
* What a fetch has written is removed there. All else returns to its path, or is set aside.
* After a kill, the next fetch empties the spare by the same rules.
* Where a volume cannot exchange two names, a directory is absent for a moment.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH208

from __future__ import annotations

import errno
import logging
import os
import stat
from contextlib import nullcontext, suppress
from pathlib import Path

from peer.content.manifest import path_in
from peer.files import failpoints
from peer.files.deliveries.displacing import Displacer
from peer.files.deliveries.known_files import KnownFiles
from peer.files.deliveries.moving_along import MovingAlong
from peer.files.descending import Descent, descend, make_directories
from peer.files.destination import exists, is_directory, is_no_content, is_partial, spare_of
from peer.files.final_name import NO_SUCH_RENAME, Appeared, move_to_new
from peer.files.partials.leftovers import leave_replaced, owner_of
from peer.files.partials.partial import is_held
from peer.files.removal import make_writable, remove, writable
from peer.files.volume import volume_at
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import privacy
from tracker_raft.support.system.native import stamps as stats

_log = always_heard(logging.getLogger(__name__))


def swap(holder: Path, destination: Path, path: str) -> bool:
    """Replace, add or remove the entry ``path`` as ``holder`` has it. The old entry is then at the
    same path in ``holder``. Return False if the volume has no such step, or if the entry has just
    come or gone. Raises :class:`OSError`."""
    new, old = holder / path, destination / path
    try:
        with writable(old.parent) if path else nullcontext():
            if path:
                make_writable(old)  # a directory that moves has its ".." rewritten
            if not exists(new):
                make_directories(new.parent)
                move_to_new(old, new)
            elif not exists(old):
                move_to_new(new, old)
            else:
                _exchange(new, old, is_top=not path)
    except Appeared, FileNotFoundError:
        return False
    except OSError as error:
        if error.errno not in (*NO_SUCH_RENAME, errno.EXDEV):  # that is a lower layer of an overlay
            raise
        return False
    failpoints.reach("merge.moved")
    return True


def _exchange(new: Path, old: Path, *, is_top: bool) -> None:
    try:
        fs.rename_with_flags(new, old, fs.RENAME_EXCHANGE)
    except OSError as error:
        if error.errno not in NO_SUCH_RENAME or not (is_directory(new) or is_directory(old)):
            raise
        aside = _aside(new)
        if is_top and is_partial(new.name):
            remove(aside)  # it has only what a fetch was to destroy
        while not is_top and exists(aside):
            aside = _aside(aside)
        move_to_new(old, aside)
        try:
            fs.rename(new, old)
        except OSError:
            fs.rename(aside, old)
            raise
        fs.rename(aside, new)


def _aside(place: Path) -> Path:
    return place.with_name(f"{place.name}.old")


def has_spare(destination: Path) -> bool:
    return any(map(os.path.lexists, (spare := spare_of(destination), _aside(spare))))


class Spare:
    """The spare of ``destination``. The methods raise :class:`OSError` and :class:`LocalError`."""

    def __init__(
        self,
        destination: Path,
        known: KnownFiles,
        files: Displacer,
        moved: MovingAlong | None = None,
    ) -> None:
        self.path, self._top = spare_of(destination), destination
        self._known, self._files, self._moved = known, files, moved or MovingAlong()
        self._brings_back = True
        self._is_removed = False
        """Windows may show a removed directory until the lock on it is closed."""

    def recover(self) -> None:
        """Clear what a killed delivery has left, unless a stranger may have put it there."""
        aside = _aside(self.path)
        if is_held(self.path) or is_held(aside):
            return
        if self._is_trusted(aside):  # it was killed between two renames
            with suppress(Appeared):
                move_to_new(aside, self.path if exists(self._top) else self._top)
        if self._is_trusted(self.path):
            # Where all files show one owner, any user may have made it.
            self._brings_back = volume_at(self.path.parent).is_plain
            self.clear()

    def _is_trusted(self, place: Path) -> bool:
        owners = privacy.user(), owner_of(self._top), volume_at(place.parent).owner
        return is_directory(place) and owner_of(place) in owners

    def clear(self) -> None:
        """Remove the old entries that a fetch has written, and bring the others back."""
        try:
            is_harmless = descend(self._clear(""))
            if not is_harmless and self._brings_back and not exists(self._top):
                move_to_new(self.path, self._top)
            elif not is_harmless:
                _log.warning("no fetch has written the files in %s; move them away", self.path)
            elif exists(self.path) and not self._is_removed:
                leave_replaced(self.path, self._top)
        except PermissionError:
            _log.warning("this user cannot remove the old files in %s; ask their owner", self.path)

    def _clear(self, path: str, *, has_parent: bool = True) -> Descent[bool]:
        """Clear one entry as far as possible, and return whether nothing of the user's is left.
        ``has_parent`` says that the destination has the directory above it, and no symlink."""
        place = f"{self.path}/{path}" if path else str(self.path)
        try:
            status = stats.link_status(place)
        except FileNotFoundError:
            return True
        if stat.S_ISDIR(status.st_mode):
            is_there = has_parent and is_directory(self._top / path)
            return (yield from self._clear_directory(path, is_there))
        if not self._may_go(path, status):
            return False
        with suppress(OSError):
            fs.unlink(place)
        return True

    def _may_go(self, path: str, status: os.stat_result) -> bool:
        if status.st_nlink > 1:
            with suppress(OSError):
                if os.path.samestat(status, stats.link_status(f"{self._top}/{path}")):
                    return True
        if is_no_content(path) and not is_partial(path.rpartition("/")[2]):
            return True
        return self._is_outdated(path, status) or self._known.has(path, self.path / path)

    def _is_outdated(self, path: str, status: os.stat_result) -> bool:
        """Whether this is the double of a file that its user has replaced or removed since."""
        return self._moved.has_restored(path) and self._moved.is_double(path, status)

    def _clear_directory(self, path: str, is_there: bool) -> Descent[bool]:
        place = self.path / path
        if path and not is_there and (is_partial(place.name) or not self._is_known(path)):
            return False
        is_harmless, seen = True, set[str]()
        with writable(place):
            while names := set(os.listdir(place)) - seen:  # a program may still be saving there
                seen |= names
                # A repeated edit replaces NAME.kept. Its old link must be gone by then, or that
                # would look like another edit.
                ordered = sorted(names, key=lambda name: (".kept" not in name, name))
                for inner in (path_in(path, name) for name in ordered):
                    if (yield self._clear(inner, has_parent=is_there)):
                        continue
                    if is_there and self._brings_back:
                        self._bring_back(inner)
                    else:
                        is_harmless = False
        with suppress(OSError):
            fs.remove_directory(place)
            self._is_removed = not path
        return is_harmless

    def _is_known(self, directory: str) -> bool:
        is_double = self._moved.has_restored(directory)
        return is_double or self._known.has_directory(directory, self.path / directory)

    def _bring_back(self, path: str) -> None:
        source, target = self.path / path, self._top / path
        with writable(target.parent):
            make_writable(source)
            with suppress(Appeared):
                if not exists(target):
                    move_to_new(source, target)
                    return
            self._files.keep_aside(source, path)

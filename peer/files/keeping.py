"""Delivers a follower's version, and destroys no file that the follower did not write.

Rules
-----
* A file is replaced or removed only if its bytes are those of a recorded version
  (:mod:`peer.files.written`). Everything else is foreign.
* A foreign entry stays where it is. If the version needs its path, it is renamed to ``NAME.kept``.
* In a directory without foreign entries, one step makes all changes (:mod:`peer.files.update`).
  Otherwise each file is replaced in its own step, and the files that the version lacks go last.
* An entry of the new version that the partial lacks is one that stays.
* The exchange uses a name that no fetch clears, because a foreign file may appear just before it.
  The next delivery empties what a kill has left there, by the same rules.
"""

from __future__ import annotations

import itertools
import logging
import os
import stat
from collections.abc import Container
from contextlib import nullcontext, suppress
from pathlib import Path

from peer.content.manifest import Manifest
from peer.files import failpoints
from peer.files.destination import (
    exists,
    folded,
    is_directory,
    is_partial,
    must_stay,
    shortened,
    spare_of,
)
from peer.files.final_name import give_name
from peer.files.inventory import Inventory
from peer.files.leftovers import owner_of
from peer.files.open_files import sync_name, sync_path
from peer.files.partial import is_held
from peer.files.removal import make_writable, writable
from peer.files.volume import volume_at
from peer.files.written import KnownFiles, WrittenVersions, is_listed, paths_of
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import syscalls
from tracker_raft.support.system.syscalls import RENAME_EXCHANGE, RENAME_NOREPLACE

_log = always_heard(logging.getLogger(__name__))


def deliver_keeping(
    part: Path,
    destination: Path,
    manifest: Manifest,
    written: WrittenVersions,
    *,
    durable: bool,
    by_file: bool = False,
    step: str | None = "",
    staying: Container[str] = (),
    inventory: Inventory | None = None,
) -> bool:
    """Move ``part`` to ``destination``, and return whether something is left at ``part``.
    Raises :class:`OSError` and :class:`LocalError`.

    ``by_file`` is that of :func:`give_name`. ``step`` is the entry that holds all changes, or None
    if each must be made by itself. The files ``staying`` have just been compared.
    """
    written.load()
    written.add(manifest)
    switch = _Switch(destination, written, manifest, staying, inventory)
    switch.recover()
    if not by_file and step is not None and switch.exchange(part, step):
        if durable:
            sync_name(destination / step)
        switch.clear_spare()
    else:
        switch.merge(part, "", by_file)
    if durable:
        sync_name(destination)
        for directory in filter(is_directory, switch.changed):
            sync_path(directory)
    written.keep_only(manifest)
    return exists(part)


def recover(destination: Path, manifest: Manifest, written: WrittenVersions) -> None:
    """Finish after a killed delivery, when all files of ``manifest`` are in place."""
    written.add(manifest)
    switch = _Switch(destination, written, manifest)
    switch.recover()
    if len(written.manifests) > 1:
        switch.prune_lacking()
    written.keep_only(manifest)


def clear_killed_switch(destination: Path, manifest: Manifest, written: WrittenVersions) -> None:
    """Free the room that a killed exchange still takes, before ``manifest`` is fetched."""
    if exists(spare_of(destination)):
        written.load()
        _Switch(destination, written, manifest).recover()


class _Switch:
    """One switch of a follower's destination to a new version. Paths are relative to the
    destination, which is ``""``."""

    def __init__(
        self,
        destination: Path,
        written: WrittenVersions,
        new: Manifest,
        staying: Container[str] = (),
        inventory: Inventory | None = None,
    ) -> None:
        self._top, self._new = destination, new
        self._staying, self._inventory = staying, inventory
        self._known = KnownFiles(written.manifests.values(), inventory)
        self._spare = spare_of(destination)
        self.changed: set[Path] = set()

    def recover(self) -> None:
        """Clear what a killed exchange has left, unless a stranger may have put it there."""
        is_trusted = owner_of(self._spare) in (os.geteuid(), owner_of(self._top))
        if is_directory(self._spare) and is_trusted and not is_held(self._spare):
            self.clear_spare(is_own=volume_at(self._spare.parent).is_plain)

    def clear_spare(self, *, is_own: bool = True) -> None:
        """Clear the old tree that an exchange of directories has left. Entries that the follower
        did not write move back to the destination, but only if the tree ``is_own``. Where all
        files show one owner, any user may have made it."""
        try:
            self._prune(self._spare, "")
            if exists(self._spare) and is_own:
                self._bring_back("")
            elif exists(self._spare):
                _log.warning("follow did not write the files in %s; move them away", self._spare)
        except PermissionError:
            _log.warning(
                "this user cannot remove the old files in %s; ask their owner", self._spare
            )

    def exchange(self, part: Path, path: str) -> bool:
        """Replace, add or remove the entry ``path`` in one step, and return whether that was
        possible. The old entry is then at the same path in the spare directory."""
        top, new, old = self._top, self._spare / path, self._top / path
        if not (is_directory(part) and is_directory(top)) or must_stay(top):
            return False
        if part.parent == top or exists(self._spare):
            return False
        if exists(old) and not self._is_all_known(path):
            return False
        part.rename(self._spare)
        try:
            with writable(old.parent) if path else nullcontext():
                if path:
                    make_writable(old)  # a directory that moves has its ".." rewritten
                if not exists(new):
                    syscalls.rename_with_flags(old, new, RENAME_NOREPLACE)
                else:
                    flags = RENAME_EXCHANGE if exists(old) else RENAME_NOREPLACE
                    syscalls.rename_with_flags(new, old, flags)
        except OSError:
            self._spare.rename(part)
            return False
        if self._inventory is not None:
            self._inventory.restamp(path, new)
        failpoints.reach("merge.moved")
        return True

    def merge(self, source: Path, path: str, by_file: bool) -> None:
        """Move ``source`` to ``path``, entry by entry."""
        target = self._top / path
        if is_directory(source) and is_directory(target):
            make_writable(target)
            names = sorted(one.name for one in source.iterdir())
            listed = {one.name for one in target.iterdir()}
            lacking = {one for one in listed - {*names} if not self._is_needed(_join(path, one))}
            spellings = {folded(name): name for name in lacking}
            for name in names:
                old = spellings.get(folded(name))
                if old and name not in listed and exists(target / name):  # the volume ignores case
                    lacking.discard(old)
                    if not (is_directory(source / name) and is_directory(target / name)):
                        self._displace(source / name, _join(path, name), _join(path, old), by_file)
                        continue
                self.merge(source / name, _join(path, name), by_file)
            for name in lacking:
                self._prune(target / name, _join(path, name))
            self.changed.add(target)
            return
        if _is_second_name(source, target):
            return
        if not is_directory(source) and self._known.has(path, target):
            source.replace(target)
            failpoints.reach("merge.moved")
        else:
            self._displace(source, path, path, by_file)

    def _displace(self, source: Path, path: str, as_listed: str, by_file: bool) -> None:
        """Free ``path``, and move ``source`` there. FUSE caches each spelling by itself, so a
        removal must use the new one. But rclone renames only the listed one properly."""
        self._prune(target := self._top / path, as_listed)
        if exists(target):
            self._keep_aside(self._top / as_listed, path)
        give_name(source, target, update=False, by_file=by_file)
        failpoints.reach("merge.moved")

    def prune_lacking(self) -> None:
        """Remove the entries that the follower wrote and that the new version lacks. A volume that
        ignores case may list a needed entry in the spelling of an earlier version."""
        names = {folded(path): path.rpartition("/")[2] for path in paths_of(self._new)}

        def visit(as_listed: str, as_needed: str) -> None:
            place = self._top / as_listed
            if not self._is_needed(as_needed):
                self._prune(place, as_listed)
            elif is_directory(place):
                listed = {one.name for one in place.iterdir()}
                for name in listed:
                    path = _join(as_needed, name)
                    other = names.get(folded(path), name)
                    if other not in listed and not self._is_needed(path):
                        path = _join(as_needed, other)
                    visit(_join(as_listed, name), path)

        visit("", "")

    def _is_needed(self, path: str) -> bool:
        return path in self._staying or is_listed(self._new, path)

    def _is_all_known(self, path: str) -> bool:
        place = self._top / path
        if not is_directory(place):
            return self._known.has(path, place)
        if not self._known.has_directory(path, place) or os.path.ismount(place):
            return False
        try:
            paths = (_join(path, name) for name in os.listdir(place))  # noqa: PTH208
            return all(one in self._staying or self._is_all_known(one) for one in paths)
        except OSError:
            return False

    def _prune(self, place: Path, path: str) -> None:
        """Remove the entries at and below ``place`` that the follower wrote."""
        if not is_directory(place):
            if self._known.has(path, place):
                place.unlink(missing_ok=True)
        elif self._known.has_directory(path, place) and not is_partial(place.name):
            with writable(place):
                top = self._top / path if place.is_relative_to(self._spare) else None
                for name in os.listdir(place):  # noqa: PTH208
                    if top is not None and _is_second_name(f"{place}/{name}", f"{top}/{name}"):
                        os.unlink(f"{place}/{name}")  # noqa: PTH108
                    else:
                        self._prune(place / name, _join(path, name))
            with suppress(OSError):  # it holds foreign entries
                place.rmdir()

    def _bring_back(self, path: str) -> None:
        source, target = self._spare / path, self._top / path
        if is_directory(source) and is_directory(target):
            for one in [*source.iterdir()]:
                self._bring_back(_join(path, one.name))
            with suppress(OSError):
                source.rmdir()
        elif exists(target):
            self._keep_aside(source, path)
        else:
            give_name(source, target, update=False)

    def _keep_aside(self, source: Path, path: str) -> None:
        target = self._top / path
        for number in itertools.count(1):
            name = f"{shortened(target.name)}.kept{f'-{number}' if number > 1 else ''}"
            aside = target.with_name(name)
            is_needed = path and self._is_needed(_join(path.rpartition("/")[0], name))
            if not exists(aside) and not is_needed:
                break
        give_name(source, aside, update=False)
        _log.warning(
            "%s",
            f"somebody has made or edited {str(target)!r}, and follow needs its path; it is now "
            f"{str(aside)!r}",
        )


def _is_second_name(one: str | Path, other: str | Path) -> bool:
    """Return whether two different entries are hard links to one file."""
    try:
        status = os.lstat(one)
        is_linked = status.st_nlink > 1 and stat.S_ISREG(status.st_mode)
        return is_linked and os.path.samestat(status, os.lstat(other))
    except OSError:
        return False


def _join(directory: str, name: str) -> str:
    return f"{directory}/{name}" if directory else name

"""Delivers a follower's version, and destroys no file that the follower did not write.

Rules
-----
* A file is replaced or removed only if its bytes are those of a recorded version
  (:mod:`peer.files.written`). Everything else is foreign.
* A foreign entry stays where it is. If the version needs its path, it is renamed to ``NAME.kept``.
* In a directory without foreign entries, one step makes all changes (:mod:`peer.files.update`).
  Otherwise, and for a live version, each file is replaced in its own step
  (:mod:`peer.files.displacing`), and the files that the version lacks go last.
* In a live version, an edited file stays until the owner changes it too.
* An entry of the new version that the partial lacks is one that stays.
* The exchange uses a name that no fetch clears, because a foreign file may appear just before it.
  The next delivery empties what a kill has left there, by the same rules.
"""

from __future__ import annotations

import logging
import os
import stat
from collections.abc import Container
from contextlib import nullcontext, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from peer.content.manifest import Kind, Manifest
from peer.files import failpoints
from peer.files.destination import (
    exists,
    folded,
    is_directory,
    is_partial,
    must_stay,
    part_path,
    spare_of,
)
from peer.files.displacing import Displacer, displaced_name
from peer.files.final_name import Appeared, give_name
from peer.files.inventory import Inventory
from peer.files.leftovers import owner_of
from peer.files.live import Live
from peer.files.open_files import sync_name, sync_path
from peer.files.partial import is_held
from peer.files.removal import make_writable, writable
from peer.files.volume import exchanges_names, volume_at
from peer.files.written import KnownFiles, WrittenVersions, is_listed, paths_of
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import syscalls
from tracker_raft.support.system.syscalls import RENAME_EXCHANGE, RENAME_NOREPLACE

ATTEMPTS: Final = 20
"""The most times that a version is merged while a user makes entries at the same paths."""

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
    live: Live | None = None,
) -> bool:
    """Move ``part`` to ``destination``, and return whether something is left at ``part``.
    Raises :class:`OSError` and :class:`LocalError`.

    ``by_file`` is that of :func:`give_name`. ``step`` is the entry that holds all changes, or None
    if each must be made by itself. The files ``staying`` have just been compared. ``live``
    is given for a live version, and learns which edits stay.
    """
    written.load()
    if live is not None:
        written.pin()
    written.add(manifest)
    switch = _Switch(destination, written, manifest, staying, inventory, live=live, by_file=by_file)
    switch.recover()
    if live is None and not by_file and step is not None and switch.exchange(part, step):
        if durable:
            sync_name(destination / step)
        switch.clear_spare()
    else:
        switch.merge_all(part)
    if durable:
        sync_name(destination)
        for directory in filter(is_directory, switch.changed):
            sync_path(directory)
    if live is None:
        written.keep_only(manifest)
    else:
        written.settle(manifest, live.missing)
    return exists(part)


def recover(destination: Path, manifest: Manifest, written: WrittenVersions) -> None:
    """Finish after a killed delivery, when all files of ``manifest`` are in place."""
    written.add(manifest)
    switch = _Switch(destination, written, manifest)
    switch.recover()
    if len(written.manifests) > 1 or written.settled.content != manifest.id:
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
        *,
        live: Live | None = None,
        by_file: bool = False,
    ) -> None:
        self._top, self._new, self._written = destination, new, written
        self._live, self._by_file = live, by_file
        self._staying, self._inventory = staying, inventory
        self._known = KnownFiles(written.manifests.values(), inventory)
        self._files = Displacer(destination, self._known, self._is_needed)
        self._spare = spare_of(destination)
        self.changed: set[Path] = set()

    def recover(self) -> None:
        """Clear what a killed exchange has left, unless a stranger may have put it there."""
        if self._new.kind is Kind.FILE:
            self._files.recover(self._top, "")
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

    def merge_all(self, part: Path) -> None:
        """Merge ``part``, although a user saves files at the same time. A live version also
        outlasts the removal of a directory, because its next fetch brings the files back."""
        removed = () if self._live is None else (FileNotFoundError, NotADirectoryError)
        for _ in range(ATTEMPTS - 1):
            with suppress(Appeared, *removed):
                return self.merge(part, "")
        return self.merge(part, "")

    def merge(self, source: Path, path: str) -> None:
        """Move ``source`` to ``path``, entry by entry."""
        target = self._top / path
        if is_directory(source) and is_directory(target):
            self._merge_entries(source, path)
            return
        if _is_second_name(source, target) or self._keeps_edit(path):
            return
        if self._by_file and not is_directory(source) and self._known.has(path, target):
            source.replace(target)
        elif self._by_file or is_directory(source) or is_directory(target) or not exists(target):
            self._displace(source, path, path)
        elif self._exchanges:
            self._files.exchange(source, path)
        elif self._live is None:
            self._files.replace(source, path)
        else:
            self._displace(source, path, path)
        failpoints.reach("merge.moved")

    def _merge_entries(self, source: Path, path: str) -> None:
        make_writable(target := self._top / path)
        names = sorted(one.name for one in source.iterdir())
        listed = self._names_in(path)
        lacking = {one for one in listed - {*names} if not self._is_needed(_join(path, one))}
        spellings = {folded(name): name for name in lacking}
        for name in names:
            old = spellings.get(folded(name))
            if old and name not in listed and exists(target / name):  # the volume ignores case
                lacking.discard(old)
                if not (is_directory(source / name) and is_directory(target / name)):
                    self._displace(source / name, _join(path, name), _join(path, old))
                    continue
            self.merge(source / name, _join(path, name))
        for name in sorted(lacking):
            self._prune(target / name, _join(path, name))
        self.changed.add(target)

    def _names_in(self, path: str) -> set[str]:
        """List a directory of the destination, after clearing what a kill has left in it."""
        names = set(os.listdir(place := self._top / path))  # noqa: PTH208
        hidden = {one: name for one in names if (name := displaced_name(one)) is not None}
        for one, name in hidden.items():
            if not self._written.lists(_join(path, one)):
                self._files.recover(place / name, _join(path, name))
        return set(os.listdir(place)) if hidden else names  # noqa: PTH208

    def _keeps_edit(self, path: str) -> bool:
        if self._live is None or not self._written.owner_has_left(path, self._new):
            return False
        if not exists(target := self._top / path) or self._known.has(path, target):
            return False
        self._live.edited.add(path)
        return True

    @cached_property
    def _exchanges(self) -> bool:
        return exchanges_names(part_path(self._top, b"").parent)

    def _displace(self, source: Path, path: str, as_listed: str) -> None:
        """Free ``path``, and move ``source`` there. FUSE caches each spelling by itself, so a
        removal must use the new one. But rclone renames only the listed one properly."""
        self._prune(target := self._top / path, as_listed)
        if exists(target) and self._keeps_edit(path):
            return
        if exists(target):
            self._files.keep_aside(self._top / as_listed, path)
        give_name(source, target, update=False, by_file=self._by_file)

    def prune_lacking(self) -> None:
        """Remove the entries that the follower wrote and that the new version lacks. A volume that
        ignores case may list a needed entry in the spelling of an earlier version."""
        names = {folded(path): path.rpartition("/")[2] for path in paths_of(self._new)}

        def visit(as_listed: str, as_needed: str) -> None:
            place = self._top / as_listed
            if not self._is_needed(as_needed):
                self._prune(place, as_listed)
            elif is_directory(place):
                listed = self._names_in(as_listed)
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
        is_spare = place.is_relative_to(self._spare)
        if not is_directory(place):
            if not (is_spare or self._by_file):
                self._files.remove(place, path)
            elif self._known.has(path, place):
                place.unlink(missing_ok=True)
        elif self._known.has_directory(path, place) and not is_partial(place.name):
            with writable(place):
                top = self._top / path if is_spare else None
                for name in os.listdir(place) if is_spare else self._names_in(path):  # noqa: PTH208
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
            self._files.keep_aside(source, path)
        else:
            give_name(source, target, update=False)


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

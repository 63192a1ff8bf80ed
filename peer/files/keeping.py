"""Moves the files of an update to their destination, and destroys none that no fetch has written.

Rules
-----
* A file is replaced or removed only if it is known (:mod:`peer.files.ownership`). In a store, and
  with ``delete``, every file is. Everything else is the user's.
* An entry of the user's stays where it is. If the version needs its path, it is renamed to
  ``NAME.kept``.
* Each step of the plan is one rename (:mod:`peer.files.swapping`). Where that is impossible, and
  for a live version, the entries are *merged*: each file is replaced in its own step
  (:mod:`peer.files.displacing`), and the files that the version lacks go last.
* In a live version, a subscriber leaves an edited file until the owner changes it too. An entry
  that cannot be moved or removed holds up no other.
* An entry of the new version that the partial lacks is one that stays.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from peer.content.manifest import Kind, Manifest, parents_of
from peer.content.paths import is_listed, is_within, paths_of
from peer.files import failpoints
from peer.files.destination import exists, is_directory, is_no_content, is_partial, part_path
from peer.files.displacing import Displacer, displaced_name
from peer.files.final_name import Appeared, check_arrived, give_name
from peer.files.inventory import Inventory
from peer.files.known_files import AllFiles, KnownFiles
from peer.files.live import Live
from peer.files.moving_along import MovingAlong
from peer.files.names import folded
from peer.files.open_files import sync_name, sync_path
from peer.files.ownership import Ownership
from peer.files.refusals import OF_ONE_ENTRY
from peer.files.removal import make_writable, remove, writable
from peer.files.steps import Plan
from peer.files.swapping import Spare, has_spare, swap
from peer.files.volume import exchanges_names

ATTEMPTS: Final = 20
"""The most times that a version is merged while a user makes entries at the same paths."""


def clear_killed_switch(owned: Ownership) -> None:
    """Bring back the user's files that a killed exchange has hidden, and free its room. Raises
    :class:`OSError` and :class:`LocalError`."""
    if has_spare(top := (written := owned.written).destination):
        written.load()
        manifests = [*written.manifests.values(), *(x for y in written.others.values() for x in y)]
        known = KnownFiles(manifests, unwritten=written.notes.unwritten, links=written.notes.links)
        Spare(top, known, Displacer(top, known, written.lists, owned.set_aside.append)).recover()


def finish_killed_merge(owned: Ownership, manifest: Manifest) -> None:
    """Remove what a killed merge has left, when all files of ``manifest`` are in place. Raises as
    :func:`clear_killed_switch`."""
    written = owned.written
    switch = Switch(written.destination, manifest, owned)
    switch.recover_file()
    if len(written.manifests) > 1 or written.settled.content != manifest.id:
        switch.prune_lacking()
    unwritten = written.notes.unwritten.intersection(one.path for one in manifest.files)
    written.notes = written.notes._replace(unwritten=unwritten)
    written.keep_only(manifest)


class Switch:
    """One switch of ``destination`` to the version ``new``. Paths are relative to the destination,
    which is ``""``. The methods raise :class:`OSError` and :class:`LocalError`.

    Without ``owned``, every file may be destroyed. ``by_file`` is that of :func:`give_name`.
    ``live`` is given for a live version, and learns which entries stay as they were.
    """

    def __init__(
        self,
        destination: Path,
        new: Manifest,
        owned: Ownership | None,
        inventory: Inventory | None = None,
        *,
        live: Live | None = None,
        by_file: bool = False,
    ) -> None:
        self._top, self._new, self._inventory = destination, new, inventory
        self._live, self._by_file = live, by_file
        self._owned = None if owned is None or owned.deletes else owned
        self._known = AllFiles() if self._owned is None else self._owned.known(inventory, new)
        on_aside = (owned.set_aside if owned else list[str]()).append
        self._files = Displacer(destination, self._known, self._is_needed, on_aside)
        self._scope: set[str] | None = None
        self._bin: Path | None = None
        self._changed: set[Path] = set()
        self._refused: dict[str, str] = {}

    def run(self, part: Path, plan: Plan, moved: MovingAlong, *, durable: bool) -> bool:
        """Move the entries of ``part``, and return whether something is left at that path."""
        self._scope = plan.scope
        self.recover_file()
        is_blocked = self._owned is not None and has_spare(self._top)
        if plan.merges or is_blocked or not exists(self._top):
            self._bin = part if is_directory(part) and is_directory(self._top) else None
            self._merge_all(part, "")
            self._sync(durable)
        elif self._owned is None:
            self._swap_all(part, plan.steps)
            self._sync(durable)
        else:
            self._swap_by_spare(part, plan.steps, moved, durable)
        self._report_refusals()
        return exists(part)

    def recover_file(self) -> None:
        """Clear what the killed replacement of a single file has left."""
        if self._new.kind is Kind.FILE and self._owned is not None:
            self._files.recover(self._top, "")

    def remove_early(self, paths: Iterable[str]) -> None:
        """Remove files that the version lacks, to make room for the others."""
        for path in paths:
            place = self._top / path
            with self._alone(path), suppress(FileNotFoundError), writable(place.parent):
                self._prune(place, path)

    def _sync(self, durable: bool) -> None:
        if durable:
            sync_name(self._top)
            for directory in filter(is_directory, self._changed):
                with suppress(PermissionError):
                    sync_path(directory)

    # -- in one step ------------------------------------------------------------------------------

    def _swap_by_spare(
        self, part: Path, steps: list[str], moved: MovingAlong, durable: bool
    ) -> None:
        spare, swapped = Spare(self._top, self._known, self._files, moved), list[str]()
        part.rename(spare.path)
        try:
            self._swap_all(spare.path, steps, swapped)
        except BaseException:
            with suppress(OSError):
                spare.clear() if swapped else spare.path.rename(part)
            raise
        moved.restore(spare.path, self._top, swapped)
        self._sync(durable)
        spare.clear()

    def _swap_all(self, holder: Path, steps: list[str], swapped: list[str] | None = None) -> None:
        for path in sorted(steps, key=lambda one: (not self._is_needed(one), one)):
            source, target = holder / path, self._top / path
            if self._swap(holder, path):
                if swapped is not None:
                    swapped.append(path)
                if self._inventory is not None and self._owned is not None:
                    self._inventory.restamp(path, source)
            else:
                with writable(target.parent) if path else nullcontext():
                    self._merge_all(source, path) if exists(source) else self._prune(target, path)
            if path:
                self._changed.add(target.parent)

    def _swap(self, holder: Path, path: str) -> bool:
        """A subscriber must go on, so it also merges where it may not rename a directory."""
        with suppress(PermissionError) if self._owned and self._owned.follows else nullcontext():
            return swap(holder, self._top, path)
        return False

    # -- entry by entry ---------------------------------------------------------------------------

    def _merge_all(self, source: Path, path: str) -> None:
        """Merge ``source``, although a user saves files at the same time. A live version also
        outlasts the removal of a directory, because its next fetch brings the files back."""
        removed = () if self._live is None else (FileNotFoundError, NotADirectoryError)
        for _ in range(ATTEMPTS - 1):
            with suppress(Appeared, *removed):
                return self._merge(source, path)
        return self._merge(source, path)

    def _merge(self, source: Path, path: str) -> None:
        """Move ``source`` to ``path``, entry by entry."""
        target = self._top / path
        if is_directory(source) and is_directory(target):
            self._merge_entries(source, path)
            return
        if _is_second_name(source, target) or self._keeps_edit(path):
            return
        are_files = not is_directory(source) and not is_directory(target) and exists(target)
        if are_files and (self._by_file or self._owned is None) and self._known.has(path, target):
            source.replace(target)
            if self._by_file:
                check_arrived(target)
        elif self._by_file or not are_files:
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
        names = [name for name in names if self._is_needed(_join(path, name))]
        listed = self._names_in(path)
        lacking = {one for one in listed - {*names} if not self._is_needed(_join(path, one))}
        spellings = {folded(name): name for name in lacking}
        for name in names:
            with self._alone(_join(path, name)):
                old = spellings.get(folded(name))
                if old and name not in listed and exists(target / name):  # they are one name here
                    lacking.discard(old)
                    self._respell(source / name, _join(path, name), _join(path, old))
                else:
                    self._merge(source / name, _join(path, name))
        for name in sorted(lacking):
            with self._alone(_join(path, name)):
                self._prune(target / name, _join(path, name))
        self._changed.add(target)

    def _respell(self, source: Path, path: str, as_listed: str) -> None:
        if not (is_directory(source) and is_directory(self._top / path)):
            self._displace(source, path, as_listed)
            return
        if not self._by_file and self._known.has_directory(as_listed, self._top / as_listed):
            with suppress(OSError):
                (self._top / as_listed).rename(self._top / path)
        self._merge(source, path)

    @contextmanager
    def _alone(self, path: str) -> Iterator[None]:
        """In a live version, let the failure of one entry hold up no other."""
        try:
            yield
        except OSError as error:
            if self._live is None or error.errno not in OF_ONE_ENTRY:
                raise
            verb = "written" if self._is_needed(path) else "removed"
            self._refused[path] = f"cannot be {verb} ({error.strerror})"

    def _report_refusals(self) -> None:
        if self._live is not None:
            self._live.refuse(self._new, self._refused)

    def _names_in(self, path: str) -> set[str]:
        """List a directory of the destination, after clearing what a kill has left in it."""
        names = set(os.listdir(place := self._top / path))  # noqa: PTH208
        if self._owned is None:
            return names
        hidden = {one: name for one in names if (name := displaced_name(one)) is not None}
        for one, name in hidden.items():
            if not self._is_needed(_join(path, one)) and not self._owned.written.lists(
                _join(path, one)
            ):
                self._files.recover(place / name, _join(path, name))
        return set(os.listdir(place)) if hidden else names  # noqa: PTH208

    def _keeps_edit(self, path: str) -> bool:
        if self._live is None or self._owned is None or not self._owned.follows:
            return False
        if not self._owned.written.owner_has_left(path, self._new):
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
        if exists(target := self._top / path):
            self._prune(target, as_listed)
        if exists(target) and self._keeps_edit(path):
            return
        if exists(target):
            self._files.keep_aside(self._top / as_listed, path)
        give_name(source, target, by_file=self._by_file)

    # -- what the version lacks -------------------------------------------------------------------

    def prune_lacking(self) -> None:
        """Remove the entries that a fetch wrote and that the new version lacks. A volume that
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
        return is_listed(self._new, path)

    def _prune(self, place: Path, path: str) -> None:
        """Remove the known entries at and below ``place``, as far as the patterns select them."""
        is_selected = self._scope is None or is_within(path, self._scope)
        if not is_selected and path not in self._above_scope:
            return
        if self._owned is None and is_selected:
            self._remove_whole(place, path)
        elif not is_directory(place):
            if not self._by_file:
                self._files.remove(place, path)
            elif self._known.has(path, place):
                place.unlink(missing_ok=True)
        elif self._known.has_directory(path, place) and not is_partial(place.name):
            with writable(place):
                for name in self._names_in(path):
                    with self._alone(_join(path, name)):
                        self._prune(place / name, _join(path, name))
            with suppress(OSError):  # it holds entries of the user's
                if is_selected:
                    place.rmdir()

    @cached_property
    def _above_scope(self) -> set[str]:
        return parents_of(self._scope or ())

    def _remove_whole(self, place: Path, path: str) -> None:
        if is_no_content(path) and not self._is_needed(path):
            return
        if self._bin is not None and not self._by_file:
            make_writable(place)
            with suppress(OSError):  # so a directory goes in one step, and NFS leaves no file here
                place.rename(self._bin / os.urandom(8).hex())
        if not remove(place):
            raise OSError(errno.EACCES, "it is not in this version, and cannot be removed", place)


def _is_second_name(one: Path, other: Path) -> bool:
    """Return whether two different entries are hard links to one file."""
    try:
        status = os.lstat(one)
        is_linked = status.st_nlink > 1 and stat.S_ISREG(status.st_mode)
        return is_linked and os.path.samestat(status, os.lstat(other))
    except OSError:
        return False


def _join(directory: str, name: str) -> str:
    return f"{directory}/{name}" if directory else name

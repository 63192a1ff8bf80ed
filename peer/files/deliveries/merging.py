"""Moves the entries of a version into a destination one by one, and removes those that it lacks.

Rules
-----
* Each file is replaced in its own step (:mod:`peer.files.deliveries.displacing`), and the files
  that the version lacks go last. :mod:`peer.files.deliveries.keep_user_edits` says which files may
  be destroyed.
* An entry of the version that the source lacks is one that stays.
* In a live version, a subscriber leaves an edited file until the owner changes it too. An entry
  that cannot be moved or removed holds up no other.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from peer.content.manifest import Kind, Manifest, parents_of, path_in
from peer.content.paths import is_listed, is_within, paths_of
from peer.files import failpoints
from peer.files.deliveries.displacing import Displacer, displaced_name, is_second_name
from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.known_files import AllFiles
from peer.files.deliveries.ownership import Ownership
from peer.files.deliveries.refusals import OF_ONE_ENTRY
from peer.files.deliveries.region import WHOLE
from peer.files.descending import Descent, descend
from peer.files.destination import exists, is_directory, is_no_content, is_partial, part_path
from peer.files.final_name import Appeared, check_arrived, forget_directory, give_name
from peer.files.live_fetch import LiveFetch
from peer.files.names import folded
from peer.files.removal import make_writable, remove, writable
from peer.files.volume import exchanges_names
from tracker_raft.support.system.native import files as fs

ATTEMPTS: Final = 20
"""The most times that a version is merged while a user makes entries at the same paths."""


class Merger:
    """Merges the version ``new`` into ``destination``. Paths are relative to the destination, which
    is ``""``. The arguments and errors are those of
    :class:`~peer.files.deliveries.keep_user_edits.Switch`."""

    def __init__(
        self,
        destination: Path,
        new: Manifest,
        owned: Ownership | None,
        inventory: Inventory | None = None,
        *,
        live: LiveFetch | None = None,
        by_file: bool = False,
    ) -> None:
        self._top, self._new, self._owned = destination, new, owned
        self._live, self._by_file = live, by_file
        self.known = AllFiles() if owned is None else owned.known(inventory, new)
        on_aside = (list[str]() if owned is None else owned.set_aside).append
        self.files = Displacer(destination, self.known, self.is_needed, on_aside)
        self.scope: set[str] | None = None
        """The entries that patterns select. Nothing else is removed. None means everything."""
        self.region = WHOLE
        """The part of the destination outside which nothing differs."""
        self.bin: Path | None = None
        """A directory that takes removed entries, so that each goes in one step."""
        self.changed: set[Path] = set()
        """The directories whose entries have changed."""
        self.refused: dict[str, str] = {}
        """The entries of a live version that stay as they were, each with the cause."""

    def recover_file(self) -> None:
        """Clear what the killed replacement of a single file has left."""
        if self._new.kind is Kind.FILE and self._owned is not None:
            self.files.recover(self._top, "")

    def remove(self, paths: Iterable[str]) -> None:
        """Remove some of the entries that the version lacks."""
        for path in paths:
            place = self._top / path
            with (
                self._alone(path),
                suppress(FileNotFoundError, NotADirectoryError),
                writable(place.parent),
            ):
                self.changed.add(place.parent)
                self.prune(place, path)

    def merge(self, source: Path, path: str) -> None:
        """Merge ``source``, although a user saves files at the same time. A live version also
        outlasts the removal of a directory, because its next fetch brings the files back."""
        removed = () if self._live is None else (FileNotFoundError, NotADirectoryError)
        for _ in range(ATTEMPTS - 1):
            with suppress(Appeared, *removed):
                return descend(self._merge(source, path))
        return descend(self._merge(source, path))

    def _merge(self, source: Path, path: str) -> Descent[None]:
        """Move ``source`` to ``path``, entry by entry."""
        target = self._top / path
        if is_directory(source) and is_directory(target):
            yield self._merge_entries(source, path)
            return
        if is_second_name(source, target) or self._keeps_edit(path):
            return
        are_files = not is_directory(source) and not is_directory(target) and exists(target)
        if are_files and (self._by_file or self._owned is None) and self.known.has(path, target):
            fs.replace(source, target)
            if self._by_file:
                check_arrived(target)
        elif self._by_file or not are_files:
            self._displace(source, path, path)
        elif self._exchanges:
            self.files.exchange(source, path)
        elif self._live is None:
            self.files.replace(source, path)
        else:
            self._displace(source, path, path)
        failpoints.reach("merge.moved")

    def _merge_entries(self, source: Path, path: str) -> Descent[None]:
        make_writable(target := self._top / path)
        names = sorted(one.name for one in source.iterdir())
        names = [name for name in names if self.is_needed(path_in(path, name))]
        listed = self._names_in(path)
        lacking = {one for one in listed - {*names} if not self.is_needed(path_in(path, one))}
        spellings = {folded(name): name for name in lacking}
        for name in names:
            with self._alone(path_in(path, name)):
                old = spellings.get(folded(name))
                if old and name not in listed and exists(target / name):  # they are one name here
                    lacking.discard(old)
                    yield self._respell(source / name, path_in(path, name), path_in(path, old))
                else:
                    yield self._merge(source / name, path_in(path, name))
        for name in sorted(lacking):
            with self._alone(path_in(path, name)):
                self.prune(target / name, path_in(path, name))
        self.changed.add(target)

    def _respell(self, source: Path, path: str, as_listed: str) -> Descent[None]:
        if not (is_directory(source) and is_directory(self._top / path)):
            self._displace(source, path, as_listed)
            return
        if not self._by_file and self.known.has_directory(as_listed, self._top / as_listed):
            with suppress(OSError):
                fs.rename(self._top / as_listed, self._top / path)
        yield self._merge(source, path)

    @contextmanager
    def _alone(self, path: str) -> Iterator[None]:
        """In a live version, let the failure of one entry hold up no other."""
        try:
            yield
        except OSError as error:
            if self._live is None or error.errno not in OF_ONE_ENTRY:
                raise
            verb = "written" if self.is_needed(path) else "removed"
            self.refused[path] = f"cannot be {verb} ({error.strerror})"

    def _names_in(self, path: str) -> set[str]:
        """List a directory of the destination, after clearing what a kill has left in it."""
        names, place = self._listed(path), self._top / path
        if self._owned is None:
            return names
        hidden = {one: name for one in names if (name := displaced_name(one)) is not None}
        for one, name in hidden.items():
            inside = path_in(path, one)
            if not self.is_needed(inside) and not self._owned.written.lists(inside):
                self.files.recover(place / name, path_in(path, name))
        return self._listed(path) if hidden else names

    def _listed(self, path: str) -> set[str]:
        if (names := self.region.names_in(path)) is None:
            return set(os.listdir(self._top / path))  # noqa: PTH208
        return {name for name in names if os.path.lexists(self._top / path / name)}

    def _keeps_edit(self, path: str) -> bool:
        if self._live is None or self._owned is None or not self._owned.follows:
            return False
        if not self._owned.written.owner_has_left(path, self._new):
            return False
        if not exists(target := self._top / path) or self.known.has(path, target):
            return False
        self._live.edited.add(path)
        return True

    @cached_property
    def _exchanges(self) -> bool:
        return exchanges_names(part_path(self._top, b"").parent)

    def _displace(self, source: Path, path: str, as_listed: str) -> None:
        """Free ``path``, and move ``source`` there. FUSE caches each spelling by itself, so a
        removal must use the new one. But rclone renames only the listed one properly."""
        refused = len(self.refused)
        if exists(target := self._top / path):
            via = source.parent if self._by_file and is_directory(target) else None
            descend(self._prune(target, as_listed, via))
            if via is not None:
                forget_directory(target, via)
        if len(self.refused) > refused:  # what is left there is not the user's
            self.refused[path] = "waits for the removal of the directory at its path"
            return
        if exists(target) and self._keeps_edit(path):
            return
        if exists(target):
            self.files.keep_aside(self._top / as_listed, path)
        give_name(source, target, by_file=self._by_file)

    # -- what the version lacks -------------------------------------------------------------------

    def prune_lacking(self) -> None:
        """Remove the entries that a fetch wrote and that the new version lacks. A volume that
        ignores case may list a needed entry in the spelling of an earlier version."""
        names = {folded(path): path.rpartition("/")[2] for path in paths_of(self._new)}

        def visit(as_listed: str, as_needed: str) -> Descent[None]:
            place = self._top / as_listed
            if not self.is_needed(as_needed):
                self.prune(place, as_listed)
            elif is_directory(place):
                listed = self._names_in(as_listed)
                for name in listed:
                    path = path_in(as_needed, name)
                    other = names.get(folded(path), name)
                    if other not in listed and not self.is_needed(path):
                        path = path_in(as_needed, other)
                    yield visit(path_in(as_listed, name), path)

        descend(visit("", ""))

    def is_needed(self, path: str) -> bool:
        return is_listed(self._new, path)

    def prune(self, place: Path, path: str) -> None:
        """Remove the known entries at and below ``place``, as far as the patterns select them."""
        descend(self._prune(place, path))

    def _prune(self, place: Path, path: str, via: Path | None = None) -> Descent[None]:
        """Files first move to the directory ``via``, if given. rclone may else keep a trace of one
        that was just read, which blocks the name of its directory."""
        is_selected = self.scope is None or is_within(path, self.scope)
        if not is_selected and path not in self._above_scope:
            return
        if self._owned is None and is_selected:
            self._remove_whole(place, path)
        elif not is_directory(place):
            if not self._by_file:
                self.files.remove(place, path)
            elif self.known.has(path, place):
                with suppress(FileNotFoundError):
                    (place if via is None else place.rename(via / os.urandom(8).hex())).unlink()
        elif self.known.has_directory(path, place) and not is_partial(place.name):
            with writable(place):
                for name in self._names_in(path):
                    with self._alone(path_in(path, name)):
                        yield self._prune(place / name, path_in(path, name), via)
            with suppress(OSError):  # it holds entries of the user's
                if is_selected:
                    place.rmdir()

    @cached_property
    def _above_scope(self) -> set[str]:
        return parents_of(self.scope or ())

    def _remove_whole(self, place: Path, path: str) -> None:
        if is_no_content(path) and not self.is_needed(path):
            return
        if self.bin is not None and not self._by_file:
            make_writable(place)
            with suppress(OSError):  # so a directory goes in one step, and NFS leaves no file here
                fs.rename(place, self.bin / os.urandom(8).hex())
        if not remove(place):
            raise OSError(errno.EACCES, "it is not in this version, and cannot be removed", place)

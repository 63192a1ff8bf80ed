"""Decides before an update whose the files at its destination are, or refuses the update.

The first of these that holds applies. With patterns, only the matching entries count.

1. The destination equals a version that the trackers list. It is taken for a copy, whatever the
   record says. Where this user has shared or pushed it, the files stay the user's.
2. It is a recorded copy of this name. The record counts as it is.
3. It is a recorded copy of another name. Those files count as this name's if the user has named the
   path, and no other subscriber uses it. Otherwise the update is refused.
4. It is any other folder, and all its files are the user's. Unless a subscriber fetches, the update
   is refused if the version lacks one of them, or has it otherwise.

A record counts for nothing once none of its files is left.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Final, Protocol

from peer.content.file_filter import FileSelection, select_files, selector_of
from peer.content.manifest import Kind, Manifest
from peer.content.paths import part_of
from peer.files.deliveries.inventory import Inventory, OnPiece
from peer.files.deliveries.known_files import KnownFiles
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.deliveries.ownership import Ownership, files
from peer.files.deliveries.records import was_shared
from peer.files.deliveries.survey import Survey
from peer.files.destination import Occupied, is_no_content, is_vacant
from peer.files.source.hash_cache import modification_time_in, size_in
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import privacy, shell
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.native.paths import confined

MANIFESTS_MAX: Final = 5
"""An update with patterns reads the file lists of at most this many other versions."""
ELSEWHERE: Final = "Choose another destination with -o (dest)"

_log = always_heard(logging.getLogger(__name__))


class Versions(Protocol):
    """The versions of the name that is fetched. The methods raise :class:`P2PError`."""

    def wanted(self) -> Manifest:
        """Return the version that is fetched."""

    def listed(self, *, is_needed: bool) -> Sequence[FileRecord]:
        """Return those that the trackers list, the newest first. Unless the answer ``is_needed``,
        silent trackers list none."""

    def manifest(self, version: FileRecord) -> Manifest | None:
        """Return a listed version's manifest, or None if nobody serves it."""


class FolderRule:
    """The rule for one update. ``copy`` describes its destination and its version, and has the
    inventory that learns what is hashed here. ``include`` has its patterns."""

    def __init__(
        self, owned: Ownership, copy: LocalCopy, versions: Versions, include: Sequence[str] = ()
    ) -> None:
        self._owned, self._written, self._top = owned, owned.written, copy.path
        self._copy, self._versions, self._include = copy, versions, include
        self._inventory = copy.inventory or Inventory(copy.path)
        self._selects = selector_of(include) if include else lambda _: True
        self._on_piece: OnPiece = copy.check_stop

    @cached_property
    def found(self) -> Survey:
        """The entries of the destination, without those of other fetches and of the volume."""
        found = Survey(self._top, privacy.user(), lambda path: not is_no_content(path))
        found.drop(filter(is_no_content, [*found.files, *found.others]))
        return found

    def apply(self) -> bool:
        """Make the record fit the destination. Return whether that has taken a look at it, which a
        running subscriber can mostly do without. Raises :class:`Occupied`, :class:`OSError`, and
        what ``versions`` raises."""
        written = self._written
        is_replaceable = not stats.is_link(self._top) and (
            self._top.is_dir() or self._top.is_file()
        )
        if not is_replaceable or is_vacant(self._top) or self._owned.is_as_left(self._inventory):
            return False
        self._take_up_cached_record()
        is_copy = self._has_any(written.manifests.values())
        if (is_copy and self._is_untouched()) or self._take_for_copy(is_copy) or is_copy:
            return True
        others = written.others
        if names := [name for name in others if self._has_left(others[name], self._selects)]:
            self._take_over(names, others)
            return True
        if not self._owned.follows:
            self._refuse_differing_files()
        elif here := self._matching() - {""}:
            _log.warning(
                "%s is not a recorded copy of %s, so all that is there counts as yours: %s. Each "
                "such file stays, or is set aside once a version needs its path. For a clean copy, "
                "follow into a new folder",
                self._top,
                written.name,
                _named(here, ""),
            )
        if not (written.is_same_folder or any(map(self._has_any, others.values()))):
            written.forget()
        return True

    def _take_up_cached_record(self) -> None:
        """The hash cache knows what a ``get`` has written if release 0.10.0 ran it."""
        written, inventory = self._written, self._inventory
        is_of_name = bool(inventory.name) and inventory.name == written.name
        is_wanted = is_of_name and not (written.manifests or written.others)
        if is_wanted and inventory.version is not None and not was_shared(self._top):
            written.pin()  # it may not have been synced, so it has no edits that stay
            written.add(inventory.version)

    def _has_any(self, manifests: Iterable[Manifest]) -> bool:
        return self._has_left(manifests, lambda _: True)

    def _has_left(self, manifests: Iterable[Manifest], selects: Callable[[str], bool]) -> bool:
        """Return whether a recorded file is left. An edited one counts too, unless the folder has
        been replaced since."""
        manifests, found, notes = [*manifests], self.found, self._written.notes
        listed = (one.path for each in manifests for one in each.files)
        paths = (x for x in listed if x in found.files and x not in notes.unwritten and selects(x))
        if self._written.is_same_folder:
            return any(True for _ in paths)
        known = KnownFiles(manifests, self._inventory, links=notes.links)
        by_size = sorted((size_in(found.files[path]), path) for path in paths)
        return any(
            size and known.seems_to_have(path, self._top / path, found.files[path])
            for size, path in by_size
        )

    # -- row 1 ------------------------------------------------------------------------------------

    def _is_untouched(self) -> bool:
        """Return whether the stamps show that each file is as a recorded fetch has left it."""
        written, inventory, links = self._written, self._inventory, self._written.notes.links
        if written.notes.unwritten:
            return False
        if links:
            return all(
                not size_in(stamps)
                or links.get(path, ())[1:] == (size_in(stamps), modification_time_in(stamps))
                for path, stamps in self.found.files.items()
            )
        is_recorded = inventory.version is not None and inventory.version.id in written.manifests
        return is_recorded and inventory.is_untouched(self.found)

    def _take_for_copy(self, is_copy: bool) -> bool:
        """Record the listed version that the destination equals, and return whether that has made
        it a copy."""
        written, size = self._written, sum(map(size_in, self.found.files.values()))
        listed = self._versions.listed(is_needed=not is_copy)
        is_plain = is_copy and len(written.manifests) == 1 and not written.notes.unwritten
        # The update itself finds out whether the folder equals its record.
        candidates = [x for x in listed if not (is_plain and x.content in written.manifests)]
        same_size = [one for one in candidates if one.size == size]
        if (here := self._copy.among(same_size, self._versions.manifest)) is not None:
            self._owned.found(here, self._inventory)
            return not written.notes.unwritten
        if not self._include or was_shared(self._top) or not self._has_unknown_files():
            return False
        for manifest in map(self._versions.manifest, candidates[: MANIFESTS_MAX + 1]):
            part = None if manifest is None else part_of(manifest, self._selects)
            if part is not None and self._equals(part):
                written.take_over(self._selects)
                self._owned.end(part, self._selects, set(), {})
                return True
        return False

    def _has_unknown_files(self) -> bool:
        known = self._owned.known(self._inventory)
        matching = (one for one in self.found.files.items() if self._selects(one[0]))
        return not all(known.seems_to_have(x, self._top / x, stamps) for x, stamps in matching)

    def _equals(self, part: Manifest) -> bool:
        paths = {one.path for one in part.files} | {one.path for one in part.links}
        return self._matching() == paths and not self._different(part, select_files(part))

    # -- the refusals -----------------------------------------------------------------------------

    def _take_over(self, names: list[str], others: dict[str, list[Manifest]]) -> None:
        other = " and ".join(sorted(name or "another version" for name in names))
        found = f"{self._top} is a copy of {other}"
        if self._written.has_other_subscriber():
            raise Occupied(
                f"{found}, and a running 'follow' uses it; nothing was changed. {ELSEWHERE}, or "
                f"stop that subscriber first"
            )
        if not self._owned.is_named:
            listed = {one.path for name in names for each in others[name] for one in each.files}
            paths = sorted(listed & self._matching() - {""})
            named = f" ({first_few(paths)})" if paths else ""
            raise Occupied(
                f"{found}; nothing was changed. {ELSEWHERE}. To replace that copy{named}, name its "
                f"path: -o {shell.quote(str(self._top))}"
            )
        self._written.take_over(self._selects)
        self._owned.taken_from = other

    def _refuse_differing_files(self) -> None:
        if not (here := self._matching()):
            return
        manifest = self._versions.wanted()
        if manifest.kind is Kind.FILE:
            return
        selected = select_files(manifest, self._include)
        wanted = {manifest.files[number].path for number in selected.files}
        wanted.update(one.path for one in selected.links)
        lost = {"delete": here - wanted, "overwrite": here & self._different(manifest, selected)}
        harms = [f"{verb} {_named(paths, self._top.name)}" for verb, paths in lost.items() if paths]
        if harms:
            name = self._written.name or "this version"
            what = f"is not a copy of {name} that you have fetched to this path"
            if was_shared(self._top):
                what = "is a folder from which you have shared"
            inside = shell.quote(f"{self._top}/")
            below = f", such as -o {inside} for a new folder inside it"
            raise Occupied(
                f"{self._top} {what}, and has other files; nothing was changed. "
                f"{ELSEWHERE}{below * (self._owned.is_named and self._top.is_dir())}. Or add "
                f"--delete (delete=True), which would {' and '.join(harms)}"
            )

    def _matching(self) -> set[str]:
        """Return the selected entries of the destination that are no directories."""
        found = self.found
        others = (x for x in found.others if x not in found.entered)
        return set(filter(self._selects, (*found.files, *others)))

    def _different(self, manifest: Manifest, selected: FileSelection) -> set[str]:
        """Return the selected files and symlinks that the destination lacks, or has otherwise."""
        entries = [manifest.files[number] for number in selected.files]
        terms = self.found.files, manifest.piece_bytes, self._on_piece
        same = self._inventory.equal(entries, *terms, surely=False, by_mode=False)
        for link in selected.links:
            with suppress(OSError):
                if fs.read_link(self._top / confined(link.path)) == link.target:
                    same.add(link.path)
        return ({one.path for one in entries} | {one.path for one in selected.links}) - same


def _named(paths: set[str], top: str) -> str:
    """The user knows the visible files near the top best."""
    ordered = sorted(paths, key=lambda path: (path[:1] == ".", path.count("/"), path))
    return f"{files(len(paths))} ({first_few([path or top for path in ordered])})"

"""Says which files at a destination one fetch may destroy, and keeps its record true.

Rules
-----
* A file is the fetch's own if the record has its bytes at its path
  (:mod:`peer.files.deliveries.delivered_versions`). Any other is the user's. With ``deletes``,
  every file counts as the fetch's own.
* A file of the user's that equals the version stays the user's, because no fetch has written it.
* :mod:`peer.files.deliveries.folder_rule` decides before an update which record counts.
* A single file at a path to which no fetch has written one is replaced, as by ``cp``, unless a
  subscriber fetches.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from peer.content.manifest import FileEntry, Kind, Manifest
from peer.content.paths import entry_at, is_within, numbers_of, part_of
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.known_files import KnownFiles
from peer.files.deliveries.records import was_shared
from peer.progress import Fetched
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system.native import stamps as stats

if TYPE_CHECKING:
    from peer.files.deliveries.inventory import Inventory

Selects = Callable[[str], bool]
"""Says whether the patterns of a fetch match a path."""

_log = logging.getLogger(__name__)
_loud_log = always_heard(_log.getChild("takeovers"))


class Ownership:
    """The terms of one fetch to the destination of ``written``, and what it has done there.

    ``follows`` says that a subscriber fetches. ``is_named`` says that the user has given that very
    path, and not only its parent.
    """

    def __init__(
        self,
        written: WrittenVersions,
        *,
        follows: bool = False,
        deletes: bool = False,
        is_named: bool = True,
    ) -> None:
        self.written, self.follows = written, follows
        self.deletes, self.is_named = deletes, is_named
        self.taken_from = ""
        """Describes the other name whose copy this fetch replaces, if it does."""
        self.own_files: Collection[str] = ()
        """The user's entries that the version lacks. Those in such a directory are left out."""
        self.set_aside: list[str] = []
        """The new paths of the user's entries that were in the way."""
        self.deleted: list[str] = []

    @property
    def is_copy(self) -> bool:
        """Whether an earlier fetch of the name has written the destination."""
        return bool(self.written.manifests)

    def take_over_file(self) -> bool:
        """Count a single file that a fetch of any name has written to the destination as this
        name's. Return whether one is recorded, so that other bytes there are an edit."""
        self.written.take_over(lambda _: True)
        return any(one.kind is Kind.FILE for one in self.written.manifests.values())

    def known(self, inventory: Inventory | None = None, new: Manifest | None = None) -> KnownFiles:
        """Return the files that may be destroyed. A file of the user's is among them only if the
        ``new`` version puts the same bytes in its place."""
        manifests, notes = [*self.written.manifests.values()], self.written.notes

        def keeps_bytes(path: str) -> bool:
            wanted = None if new is None else _hashes_at(new, path)
            return bool(wanted) and {_hashes_at(one, path) for one in manifests} <= {wanted, None}

        unwritten = {path for path in notes.unwritten if not keeps_bytes(path)}
        return KnownFiles(manifests, inventory, unwritten=unwritten, links=notes.links)

    def unwritten_among(self, equal: Iterable[FileEntry], inventory: Inventory | None) -> set[str]:
        """Return those of the files that the destination has already, and no fetch has written.
        With ``deletes``, only the owner of a shared folder has any."""
        written = self.written
        if self.deletes and not was_shared(written.destination):
            return set()
        known, new = self.known(inventory), {one.path: one.hashes for one in equal if one.size}
        marked = new.keys() & written.notes.unwritten
        for manifest in [*written.manifests.values()]:
            for entry in map(manifest.files.__getitem__, numbers_of(manifest, new)):
                if new.get(entry.path) == entry.hashes:
                    del new[entry.path]
        return marked.union(x for x in new if not known.has(x, written.destination / x))

    # -- the record -------------------------------------------------------------------------------

    def found(
        self,
        manifest: Manifest,
        inventory: Inventory | None,
        links: dict[str, tuple[int, ...]] | None = None,
    ) -> None:
        """Take a destination that equals ``manifest`` for a copy of it. Where this user has shared
        or pushed it, its files stay the user's. ``links`` is that of :meth:`end`."""
        written, unwritten = self.written, set[str]()
        if was_shared(written.destination):
            unwritten = self.unwritten_among(manifest.files, inventory)
        if links is None:
            links = written.notes.links if manifest.id in written.manifests else {}
        written.forget()
        written.notes = written.notes._replace(unwritten=frozenset(unwritten), links=links)
        written.keep_only(manifest)

    def begin(
        self, manifest: Manifest, selects: Selects | None, unwritten: set[str], *, is_live: bool
    ) -> None:
        """Record what a delivery may write, before its first file moves."""
        written = self.written
        if is_live or selects is not None:
            written.pin()
        if self.deletes:
            written.take_over(selects or (lambda _: True))
        written.notes = written.notes._replace(unwritten=written.notes.unwritten | unwritten)
        if (part := manifest if selects is None else part_of(manifest, selects)) is not None:
            written.add(part)

    def end(
        self,
        manifest: Manifest,
        selects: Selects | None,
        unwritten: set[str],
        links: Mapping[str, tuple[int, ...]],
        *,
        missing: Collection[str] | None = None,
        edited: Collection[str] = (),
    ) -> None:
        """Record a finished delivery. ``links`` has the stamps of its hard links to a store. Only a
        live version has ``missing`` and ``edited`` entries."""
        written, left = self.written, {*(missing or ()), *edited}

        def is_replaced(path: str) -> bool:
            return (selects is None or selects(path)) and not (left and is_within(path, left))

        notes = written.notes
        written.notes = notes._replace(
            unwritten=frozenset(unwritten.union(x for x in notes.unwritten if not is_replaced(x))),
            links={x: one for x, one in notes.links.items() if not is_replaced(x)} | {**links},
        )
        if selects is not None:
            if (part := part_of(manifest, is_replaced)) is not None:
                written.keep_part(part, is_replaced, missing or ())
        elif missing is not None:
            written.settle(manifest, missing)
        else:
            written.keep_only(manifest)
        written.syncs = True

    def note_unchanged(self) -> None:
        """Remember the directory as this fetch leaves it, so that a subscriber's next one sees
        whether it is still the same."""
        self.written.left_as = self._folder_now()

    def is_as_left(self, inventory: Inventory) -> bool:
        """Return whether the last fetch has left the destination as a copy of its name, and it is
        unchanged. For a running subscriber it is enough that no entry at its top has come or
        gone."""
        written = self.written
        if not written.manifests or written.others or written.notes.unwritten:
            return False
        is_same_top = written.left_as is not None and written.left_as == self._folder_now()
        return is_same_top or inventory.is_as_recorded()

    def _folder_now(self) -> tuple[int, int] | None:
        with suppress(OSError):
            status = stats.link_status(self.written.destination)
            return status.st_ino, status.st_ctime_ns
        return None

    # -- telling the user -------------------------------------------------------------------------

    def added_to(self, fetched: Fetched) -> Fetched:
        """Return the result with what has become of the user's files and the old ones."""
        return replace(
            fetched,
            own_files=(*sorted(self.own_files),),
            set_aside=(*sorted(self.set_aside),),
            deleted=(*sorted(self.deleted),),
        )

    def report(self, deleted: list[str], replaced: list[str]) -> None:
        """Warn of the files that have gone. A subscriber does so only for those of another name."""
        self.deleted += deleted
        place = self.written.destination
        if self.taken_from and (gone := sorted({*deleted, *replaced})):
            text = "%s was a copy of %s, of which this update has deleted or replaced %s: %s"
            _loud_log.warning(text, place, self.taken_from, files(len(gone)), first_few(gone))
        elif deleted and not self.follows:
            text = "deleted %s from %s that this version lacks: %s"
            _log.warning(text, files(len(deleted)), place, first_few(deleted))


def files(count: int) -> str:
    return "1 file" if count == 1 else f"{count} files"


def _hashes_at(manifest: Manifest, path: str) -> bytes | None:
    entry = entry_at(manifest, path)
    return entry.hashes if isinstance(entry, FileEntry) else None

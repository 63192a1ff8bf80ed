"""Keeps what this machine has pushed, so that the next push can send deltas against it.

Rules
-----
* A base is an incoming content that has all of its files and is never adopted. So no agent of any
  release serves it, reports it as a copy, or asks the trackers before evicting it.
* It is a reflink or a copy, and hashed. It shares no inode with the files of the user.
* It takes only spare room, or that of other bases. It is the first to be evicted.
* It is marked before any of its data is written, so what a kill leaves goes like any other base.
* A fetch of the same content takes over its files, and ends it as a base. It must wait while the
  base :meth:`~Bases.is_being_added`, because both use one place. An earlier fetch prevents a base.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final

from peer.content.manifest import content_id
from peer.files.destination import explained
from peer.files.source.scan import Scanned
from peer.fleet.store.arrivals import Arrivals
from peer.fleet.store.catalog import Catalog, Known
from peer.fleet.store.changes import Changes
from peer.fleet.store.copying import copy_out
from peer.fleet.store.integrity import Integrity
from peer.fleet.store.inventory import Inventory
from peer.fleet.store.layout import StoreLayout
from peer.reading.checked_file import PublishedFile

BASES_MAX: Final = 8
"""The most pushed versions that a store keeps as bases for deltas, for all names together. So a
trainer that gives each step a new name does not fill the store."""


class Bases:
    """Keeps pushed versions in a store as bases for later deltas. Any thread may call the methods.
    They raise :class:`~tracker_raft.errors.LocalError` if the disk fails."""

    def __init__(
        self,
        layout: StoreLayout,
        inventory: Inventory,
        catalog: Catalog,
        changes: Changes,
        integrity: Integrity,
        arrivals: Arrivals,
        limit_bytes: Callable[[], int | None],
    ) -> None:
        self._layout, self._inventory, self._catalog = layout, inventory, catalog
        self._changes, self._integrity, self._arrivals = changes, integrity, arrivals
        self._limit_bytes = limit_bytes

    def find(self, content: bytes) -> Scanned | None:
        """The files of a base or of a stored content; None if one is missing. A base is hashed
        first if the machine has restarted since it was written."""
        with explained(f"read the store {self._layout.top}"):
            entry = self._layout.incoming(content)
            if not entry.is_base() or (found := self._inventory.find(entry)) is None:
                return self._integrity.find(content)
            if not entry.is_trusted():
                manifest = found.manifest
                files = (PublishedFile(one, manifest.piece_bytes) for one in manifest.files)
                if not self._integrity.check(files):
                    return None
                with self._changes.of(content):
                    if entry.is_base():
                        entry.set_verified(synced=False)
            return found

    def add(
        self,
        scanned: Scanned,
        name: str,
        *,
        evict_bases: bool = False,
        progress: Callable[[int], object] = lambda count: None,
    ) -> bool:
        """Keep ``scanned`` as a base for deltas, by copying the files that the store lacks. Return
        False if there is no spare room for them.

        With ``evict_bases``, other bases may be evicted to make room. ``progress`` may raise to
        stop. Also raises :class:`~tracker_raft.errors.Damaged` if a file has changed since it was
        hashed.
        """
        manifest = scanned.manifest
        content = content_id(scanned.encoded or manifest.encode())
        entry = self._layout.incoming(content)

        def copied(_done: int, _total: int) -> None:
            progress(0)

        with explained(f"keep a base in the store {self._layout.top}"):
            if self._arrivals.is_taken(content):
                return True
            try:
                lacking = self._arrivals.reserve_base(
                    content, manifest, name, progress, self._limit_bytes(), evict_bases=evict_bases
                )
                if lacking:
                    copy_out(scanned, entry.arrived, only=lacking, progress=copied)
                    self._arrivals.take_base(content)
            except BaseException:
                self._arrivals.give_up(content)
                self._drop(lambda one: one.entry == entry)
                raise
            self._arrivals.unlock(content)
            return lacking is not None

    def is_being_added(self, content: bytes) -> bool:
        """Whether a push, in any process, is in :meth:`add` for this content."""
        with explained(f"read the store {self._layout.top}"):
            entry = self._layout.incoming(content)
            return entry.is_base() and entry.exists() and entry.is_used()

    def prune(self, name: str, keep: Container[bytes]) -> None:
        """Remove the bases of ``name`` except ``keep``, and the oldest above :data:`BASES_MAX`."""
        with explained(f"change the store {self._layout.top}"):
            self._drop(lambda one: name in one.described.names and one.entry.content not in keep)
            surplus = {one.entry for one in self._all()[BASES_MAX:]}
            self._drop(lambda one: one.entry in surplus and one.entry.content not in keep)

    def _all(self) -> list[Known]:
        """Return the bases that are neither pinned nor placed, the newest first."""
        bases = (one for one in self._catalog.unfinished() if one.base)
        free = (one for one in bases if not one.described.pinned and not one.described.placed)
        return sorted(free, key=lambda one: one.described.used_s, reverse=True)

    def _drop(self, is_meant: Callable[[Known], bool]) -> None:
        """Remove the bases that ``is_meant`` selects, unless they are in use."""
        if any(map(is_meant, self._all())):
            with self._changes.of():
                self._changes.remove([one.entry for one in self._all() if is_meant(one)])

"""Changes a store under its lock: removes contents, and sets damaged files aside."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

from peer.files import failpoints
from peer.files.destination import explained
from peer.fleet.store.catalog import Catalog
from peer.fleet.store.inventory import Inventory, StoredFile
from peer.fleet.store.layout import ContentDirectory, StoreLayout
from tracker_raft.errors import LocalError

_log = logging.getLogger(__name__)


class Changes:
    """Removes contents and damaged files under the store's lock. Call the methods inside
    :meth:`of`, except :meth:`take_out`. They raise :class:`OSError`."""

    def __init__(self, layout: StoreLayout, inventory: Inventory, catalog: Catalog) -> None:
        self._layout, self._inventory, self._catalog = layout, inventory, catalog
        self._disk = layout.disk
        self._has_changed = False
        self.watchers: list[Callable[[bytes], object]] = []
        """The callbacks that receive the id of each stored content that is removed or found
        damaged."""
        self.freed_bytes = 0
        """The disk space that all removals have freed so far."""

    @contextmanager
    def of(self, *contents: bytes) -> Iterator[None]:
        """Hold the store's lock for a block that changes ``contents``, and update the catalog
        afterwards. Raises :class:`LocalError`."""
        what = f"change the store {self._layout.top}"
        with explained(what), self._layout.locked(), self._catalog.changing():
            self._has_changed = False
            try:
                self._layout.complete()
                self._clear()
                yield
            finally:
                self.note(*contents)
                if self._has_changed:
                    self._layout.stamp()

    def note(self, *contents: bytes) -> None:
        """Record that ``contents`` have changed, for the catalog and for other processes."""
        self._catalog.note(contents)
        self._has_changed = self._has_changed or bool(contents)

    def remove(self, entries: Iterable[ContentDirectory]) -> bool:
        """Remove these contents; False if one stays because somebody uses it."""
        moved = [self._move_out(entry) for entry in entries]
        self._clear()
        return all(moved)

    def _move_out(self, entry: ContentDirectory) -> bool:
        lock = entry.lock(exclusive=True)
        if lock is None:
            return False
        try:
            self._layout.move_to_removed(entry)
            if entry == self._layout.stored(entry.content):
                self._notify(entry.content)
        finally:
            os.close(lock)
            self.note(entry.content)
        failpoints.reach("store.removed")
        return True

    def _clear(self) -> None:
        """Delete the files that only removed contents used, and then the directories of those
        contents."""
        if not (removed := self._layout.all_removed()):
            return
        self._layout.sync_stored()  # else a power cut brings back a content without its files
        self._catalog.compare_names()
        set_aside = self._layout.all_damaged()
        for entry in removed:
            self._disk.remove(self._layout.version_path(entry.content))
            for key in sorted(self._catalog.unused(self._inventory.files(entry).by_key)):
                self._unlink(self._layout.file(key))
                if key in set_aside:
                    self._unlink(self._layout.damaged_file(key))
                failpoints.reach("store.unlinked")
            self.freed_bytes += entry.allocated()
            self._disk.remove(entry.path)
            self._inventory.forget(entry.content)

    def remove_strays(self, awaited: Collection[bytes] = ()) -> None:
        """Remove files that belong to no content, for example after a manifest was damaged. Reads
        the whole directory. The files in ``awaited`` stay."""
        self._catalog.compare_names()
        stored, incoming = map(sorted, self._layout.ids())
        for entry in (*map(self._layout.stored, stored), *map(self._layout.incoming, incoming)):
            # An empty one may belong to a fetch that waits for its manifest.
            if not entry.exists() and (allocated := entry.allocated()):
                self._disk.remove(entry.path)
                self.freed_bytes += allocated
        for key in sorted({*self._catalog.unused(self._layout.all_files())}.difference(awaited)):
            self._unlink(self._layout.file(key))
        set_aside = self._layout.all_damaged()
        wanted = {k for one in self._catalog.unfinished() for k in one.files.by_key}
        for key in sorted(set_aside - wanted.union(awaited)):
            self._unlink(self._layout.damaged_file(key))

    def _unlink(self, path: str) -> None:
        with suppress(FileNotFoundError):
            found = self._disk.stat(path)
            self._disk.unlink(path)
            if found.st_nlink == 1:
                self.freed_bytes += found.st_blocks * 512

    # -- damage -----------------------------------------------------------------------------------

    def take_out(self, damaged: Mapping[bytes, StoredFile | None], *unreadable: bytes) -> None:
        """Set the ``damaged`` files aside; a key that maps to None is a missing file. A content
        that lacks one of them counts as incoming from now on, and so does one whose manifest is
        ``unreadable``.

        If the disk refuses that, this process still uses none of them, and a warning says why.
        """
        having = self._catalog.having(damaged)
        users = [one.entry.content for one in having]
        stored = [content for content in users if self._layout.stored(content).exists()]
        if not stored and not unreadable and not any(damaged.values()):
            return
        try:
            with self.of(*users, *unreadable):
                self._take_out(damaged, unreadable)
        except LocalError as error:
            _log.warning("damaged files are not used, but stay in the store: %s", error)
            self._inventory.refuse(damaged)
            self._catalog.note(stored)
            # Only once: whoever is told looks at the content, and so finds the damage again.
            for one in having:
                if one.whole:
                    self._notify(one.entry.content)

    def _notify(self, content: bytes) -> None:
        for watcher in self.watchers:
            watcher(content)

    def _take_out(
        self, damaged: Mapping[bytes, StoredFile | None], unreadable: Iterable[bytes]
    ) -> None:
        present = {key for key, source in damaged.items() if source and self._is_there(source)}
        lacking = [
            one.entry
            for one in self._catalog.having(damaged)
            if any(
                key in present or not self._inventory.has(key, one.files.by_key[key])
                for key in damaged.keys() & one.files.by_key.keys()
            )
        ]
        suspects = map(self._layout.stored, unreadable)
        lacking += [entry for entry in suspects if self._inventory.manifest(entry) is None]
        # The contents first: none is stored without its files, wherever this ends.
        self.demote(entry for entry in lacking if entry == self._layout.stored(entry.content))
        for key in sorted(present):
            self._layout.set_aside(key)
        self._inventory.accept(damaged)

    def _is_there(self, source: StoredFile) -> bool:
        """Return whether ``source`` is still at its path, and no other file has replaced it."""
        try:
            source.check(self._disk.stat(source.path))
        except FileNotFoundError, LocalError:
            return False
        return True

    def demote(self, entries: Iterable[ContentDirectory]) -> None:
        """Mark these stored contents as damaged, and move them back among the incoming ones."""
        stored = [entry for entry in entries if entry.exists()]
        for entry in stored:
            try:
                entry.set_damaged()
                self._layout.move_to_incoming(entry)
            finally:
                self.note(entry.content)
            self._notify(entry.content)
        if stored:
            self._layout.sync_stored()

"""Moves the synced files of puts into a store. Those that wait together share the store's lock and
the syncs of its directories."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import suppress

from msgspec import Struct, field

from peer.files import failpoints
from peer.fleet.store.catalog import Catalog
from peer.fleet.store.changes import Changes
from peer.fleet.store.inventory import Inventory
from peer.fleet.store.layout import StoreLayout
from tracker_raft.errors import Busy, LocalError


class Arrival(Struct):
    """A content whose directory ``place`` has its records, and those of its files that are
    ``new``."""

    content: bytes
    place: str
    sizes: Mapping[bytes, int]
    """The size of each of its files, by key."""
    new: Mapping[bytes, str]
    moved: list[str] = field(default_factory=list)
    """The paths that it has added to the store."""
    outcome: bool | Exception | None = None


class Entrance:
    """Any thread may use it."""

    def __init__(
        self, layout: StoreLayout, inventory: Inventory, catalog: Catalog, changes: Changes
    ) -> None:
        self._layout, self._inventory, self._disk = layout, inventory, layout.disk
        self._catalog, self._changes = catalog, changes
        self._waiting, self._turn = deque[Arrival](), threading.Lock()
        self._shards = set[str]()
        """The directories in ``files`` whose own names this object has synced."""

    def enter(self, arrival: Arrival) -> bool:
        """Store a content durably, or return False if it is stored already. Raises
        :class:`OSError`, :class:`LocalError` and :class:`Busy`; nothing of it stays then."""
        self._waiting.append(arrival)
        with self._turn:
            if arrival.outcome is None:
                self._enter_all([self._waiting.popleft() for _ in range(len(self._waiting))])
        if not isinstance(arrival.outcome, bool):
            raise arrival.outcome or Busy("another put was interrupted")
        return arrival.outcome

    def _enter_all(self, batch: Sequence[Arrival]) -> None:
        try:
            with self._changes.of(*(one.content for one in batch)):
                unlisted = self._catalog.unused(key for one in batch for key in one.sizes)
                entered = [one for one in batch if self._move(one, unlisted)]
                try:
                    self._sync(entered)
                except BaseException:
                    for one in entered:
                        self._undo(one)
                    raise
        except LocalError as error:
            for one in batch:
                one.outcome = error
        else:
            for one in entered:
                one.outcome = True

    def _move(self, arrival: Arrival, unlisted: set[bytes]) -> bool:
        """Make the renames of one content, and return whether it has entered."""
        disk, layout, stored = self._disk, self._layout, self._layout.stored(arrival.content)
        added = set[bytes]()
        try:
            if disk.exists(stored.place):
                if stored.exists():
                    arrival.outcome = False
                    return False
                disk.remove(stored.place)
            for key, size in arrival.sizes.items():
                source = arrival.new.get(key)
                if key not in unlisted and self._inventory.has(key, size):  # it may be served
                    if source is not None:  # another content has brought it meanwhile
                        disk.sync(layout.file(key))
                        disk.unlink(source)
                    continue
                if source is None:
                    raise Busy(f"a file has just left {layout.top}")
                layout.move_file(source, key)
                self._inventory.accept([key])
                if key in unlisted:
                    arrival.moved.append(layout.file(key))
                    added.add(key)
                else:
                    disk.unlink(layout.damaged_file(key), missing_ok=True)
                failpoints.reach("store.file")
            disk.rename(arrival.place, stored.place)
        except (OSError, Busy) as error:
            arrival.outcome = error
            self._undo(arrival)
            return False
        arrival.moved.insert(0, str(stored.place))
        unlisted -= added
        failpoints.reach("store.stored")
        return True

    def _sync(self, entered: Sequence[Arrival]) -> None:
        if not entered:
            return
        files = (self._layout.file(key) for one in entered for key in one.sizes)
        shards = {file.rpartition("/")[0] for file in files}
        parents = {shard.rpartition("/")[0] for shard in shards - self._shards}
        contents = self._layout.stored(entered[0].content).path.parent
        for place in (*sorted(shards), *parents, str(contents)):
            self._disk.sync(place)
        self._shards |= shards

    def _undo(self, arrival: Arrival) -> None:
        for path in arrival.moved:
            with suppress(OSError):
                self._disk.remove(path)

"""Keeps the list of a store's contents in memory, so that neither a fetch nor an idle pass reads
them all from disk.

Rules
-----
* The disk stays the only record. The catalog reads a content again after this process changed it.
* It reads all contents again when :meth:`StoreLayout.stamps` show a change by another process.
* Uses by other processes, and pins by release 0.3.0, leave no stamp. So whoever removes something
  checks it on disk first, and :mod:`peer.fleet.store.upkeep` has everything read now and then.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from copy import replace
from typing import Final

from msgspec import Struct

from peer.fleet.store.eviction import Total
from peer.fleet.store.files import ContentFiles
from peer.fleet.store.inventory import Inventory, StoredContent
from peer.fleet.store.layout import ContentDirectory, StoreLayout
from tracker_raft.support.system import real_time as time

HISTORY_MAX: Final = 4096
"""The number of changes that :meth:`Catalog.changed_since` remembers."""


class Known(Struct, frozen=True):
    """The catalog's entry for one stored or incoming content."""

    entry: ContentDirectory
    files: ContentFiles
    described: StoredContent
    whole: bool
    durable: bool
    damaged: bool
    base: bool = False


class Snapshot(Struct, frozen=True):
    """The contents that a store held at one
    :meth:`~peer.fleet.store.store.ContentStore.revision`."""

    revision: int
    stored: Mapping[bytes, StoredContent]
    unfinished: Mapping[bytes, StoredContent]
    durable: frozenset[bytes]
    """The stored contents that survive a power cut."""
    damaged: frozenset[bytes]
    """The unfinished contents that were whole once. A fetch repairs them."""
    bases: frozenset[bytes] = frozenset()
    """The pushed versions that are kept only as bases for deltas (:mod:`peer.fleet.store.bases`).
    They count as unfinished."""
    placed: frozenset[bytes] = frozenset()
    """The stored contents that are placed on this host."""


class Catalog:
    """An index in memory of a store's contents. Any thread may call the methods, which raise
    :class:`OSError`."""

    def __init__(self, layout: StoreLayout, inventory: Inventory, trust_s: float = 0.0) -> None:
        """A change by another process may go unnoticed for ``trust_s``."""
        self._trust_s, self._compared_s = trust_s, -math.inf
        self._layout, self._inventory = layout, inventory
        self._lock = threading.RLock()
        self._known: dict[bytes, Known] = {}
        self._stored: dict[bytes, StoredContent] = {}
        self._durable: set[bytes] = set()
        self._special: dict[bytes, Known] = {}
        self._total = Total()
        self._placed: frozenset[bytes] = frozenset()
        self._stamps: object = None
        self._is_stale = True
        self._is_changing = False
        self._to_read: set[bytes] = set()
        self._revision = 0
        self._history: list[bytes] = []
        """The content that each of the last revisions changed."""
        self._snapshot: Snapshot | None = None
        self._unwritten: frozenset[bytes] = frozenset()
        self.is_placed_written = True
        """Whether the last write of the list of placed contents succeeded. After a failure it is
        false even if the list can be read."""
        self.watchers: tuple[Callable[[], object], ...] = ()
        """These are called under the lock when the revision has grown, or is about to."""

    # -- what makes it read the disk --------------------------------------------------------------

    def note(self, contents: Iterable[bytes]) -> None:
        """Mark ``contents`` to be read from disk again. Call it after changing them."""
        with self._lock:
            self._to_read.update(contents)

    def compare(self, content: bytes, *, whole: bool) -> None:
        """Mark ``content`` to be read again if the catalog disagrees with ``whole``, which the
        caller has seen on disk."""
        with self._lock:
            known = self._known.get(content)
            if whole != (known is not None and known.whole):
                self._to_read.add(content)
                self._tell()

    def _tell(self) -> None:
        for watcher in self.watchers:
            watcher()

    def forget(self) -> None:
        """Read everything again at the next use."""
        with self._lock:
            self._is_stale = True

    @contextmanager
    def changing(self) -> Iterator[None]:
        """Keep the block's own changes from causing a reload of the whole catalog. The block must
        hold the store's lock, and :meth:`note` what it changes."""
        with self._lock:
            self._compare_stamps()
            self._is_changing = True
        try:
            yield
        finally:
            with self._lock:
                self._is_changing = False
                try:
                    self._stamps = self._layout.stamps()
                except OSError:  # the next use reads them again, and raises
                    self._stamps = None

    def place(self, contents: frozenset[bytes], *, written: bool) -> None:
        """Record ``contents`` as placed on this host. If the list was not ``written``, the contents
        that are listed on disk stay placed too."""
        with self._lock:
            self.is_placed_written = written
            self._unwritten = frozenset() if written else contents
            self._set_placed(contents if written else self._placed | contents)

    def compare_names(self) -> None:
        """List the store's directories and correct the catalog, even if no time stamp shows a
        change."""
        with self._lock:
            self._refresh()
            stored, incoming = self._layout.ids()
            whole = {*self._stored}
            self._to_read |= (stored ^ whole) | (incoming ^ (self._known.keys() - whole))
            self._refresh()

    def _compare_stamps(self) -> None:
        if (stamps := self._layout.stamps()) != self._stamps:
            self._stamps, self._is_stale = stamps, True

    def _refresh(self) -> None:
        if (
            not self._is_changing
            and (now_s := time.monotonic()) >= self._compared_s + self._trust_s
        ):
            self._compared_s = now_s if self._trust_s else -math.inf
            self._compare_stamps()
        if self._is_stale:
            self._to_read.update(self._known, *self._layout.ids())
            self._set_placed(self._layout.placed() | self._unwritten)
            self._is_stale = False
        for content in sorted(self._to_read):
            self._put(content, self._read(content))
            self._to_read.remove(content)

    def _set_placed(self, placed: frozenset[bytes]) -> None:
        self._to_read |= placed ^ self._placed
        self._placed = placed

    def _read(self, content: bytes) -> Known | None:
        stored = self._layout.stored(content)
        # The first one again: a content may move between the two while it is read.
        for entry in (stored, self._layout.incoming(content), stored):
            try:
                described = self._inventory.describe(entry, self._placed)
            except FileNotFoundError, NotADirectoryError:
                continue
            files = self._inventory.files(entry)
            if entry is stored and not self._inventory.refuses(files):
                return Known(entry, files, described, True, entry.is_synced(), damaged=False)
            damaged = entry.is_damaged() or self._inventory.refuses(files)
            base = not damaged and entry.is_base()
            return Known(
                entry, files, described, whole=False, durable=False, damaged=damaged, base=base
            )
        return None

    def _put(self, content: bytes, new: Known | None) -> None:
        old = self._known.get(content)
        if new == old:
            return
        if old is None or new is None or old.files is not new.files:
            self._total.remove(old.files.by_key if old else {})
            self._total.add(new.files.by_key if new else {})
        if new is None:
            del self._known[content]
        else:
            self._known[content] = new
        self._index(content, new)
        if old is None or new is None or _with_use(old, new.described.used_s) != new:
            self._revision += 1
            self._tell()
            self._history.append(content)
            if len(self._history) > 2 * HISTORY_MAX:
                del self._history[:HISTORY_MAX]

    def _index(self, content: bytes, new: Known | None) -> None:
        self._snapshot = None
        self._stored.pop(content, None)
        self._special.pop(content, None)
        self._durable.discard(content)
        if new is None:
            return
        if new.whole:
            self._stored[content] = new.described
        if new.durable:
            self._durable.add(content)
        if not new.whole or new.described.pinned or new.described.placed:
            self._special[content] = new

    # -- what it knows ----------------------------------------------------------------------------

    def all(self) -> list[Known]:
        with self._lock:
            self._refresh()
            return [*self._known.values()]

    def special(self) -> list[Known]:
        """Return the contents that are unfinished, pinned or placed, and read no others."""
        with self._lock:
            self._refresh()
            return [*self._special.values()]

    def unfinished(self) -> list[Known]:
        return [one for one in self.special() if not one.whole]

    def get(self, content: bytes) -> Known | None:
        with self._lock:
            self._refresh()
            return self._known.get(content)

    def used_bytes(self) -> int:
        """Return the total size of all distinct files, including those that have yet to arrive."""
        with self._lock:
            self._refresh()
            return self._total.bytes

    def unused(self, keys: Iterable[bytes]) -> set[bytes]:
        """The files among ``keys`` that belong to no content."""
        with self._lock:
            self._refresh()
            return {key for key in keys if key not in self._total}

    def having(self, keys: Collection[bytes]) -> list[Known]:
        """The contents that have one of these files."""
        if not keys or not (used := set(keys) - self.unused(keys)):
            return []
        return [one for one in self.all() if not one.files.by_key.keys().isdisjoint(used)]

    def revision(self) -> int:
        with self._lock:
            self._refresh()
            return self._revision

    def changed_since(self, revision: int) -> set[bytes] | None:
        with self._lock:
            self._refresh()
            first = len(self._history) - (self._revision - revision)
            return None if first < 0 else set(self._history[first:])

    def snapshot(self) -> Snapshot:
        with self._lock:
            self._refresh()
            if self._snapshot is None:
                known = self._special.items()
                self._snapshot = Snapshot(
                    self._revision,
                    self._stored.copy(),
                    {content: one.described for content, one in known if not one.whole},
                    frozenset(self._durable),
                    frozenset(content for content, one in known if one.damaged),
                    frozenset(content for content, one in known if one.base),
                    frozenset(c for c, one in known if one.whole and one.described.placed),
                )
            return self._snapshot


def _with_use(known: Known, used_s: float) -> Known:
    if known.described.used_s == used_s:
        return known
    return replace(known, described=replace(known.described, used_s=used_s))

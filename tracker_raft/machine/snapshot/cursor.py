"""Reads a snapshot in slices while the state keeps changing. Pure.

Rules
-----
* The bytes are those of the state at the time the cursor was made.
* The duration of a step does not depend on the size of the state, including the first, the last and
  closing.

How it works
------------
The rows of a snapshot are the items of the digest
(:mod:`~machine.snapshot.digest`), so the digest notifies the cursor of every row added or
removed. Each table is written in the order of its keys; the last key written is the cursor's
*position*. A change at or before the position is ignored, because that row is written. At the first
change of a row after the position, the cursor keeps the original row, or that there was none. Each
slice merges the kept rows with those of the table, starting from the position: an iterator kept
between slices would break under changes.

The table of names has nearly all rows, and most changes add names. So rows are read many at once,
and one by one only where kept rows belong between them.

What to re-check when you change it: the digest must be notified of a removed row before its
replacement. ``key`` and ``after`` of each table must have the same order, which is that of the
format. Skipped rows must count as work, or one slice could skip thousands.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import heappop, heappush
from typing import Final

from tracker_raft.machine.snapshot import blocks as snapshot_format
from tracker_raft.machine.snapshot.digest import Digest, Item, Value
from tracker_raft.machine.snapshot.table import Key, Row, Table

SLICE_ROWS: Final = 2_000
"""Default number of rows in a slice, which takes a few milliseconds."""


class SnapshotCursor:
    """Reads the state at the time the cursor was made, block by block.

    If ``tracked`` is False, the caller guarantees that the state does not change until the end.
    """

    def __init__(
        self,
        head: dict[str, int],
        state_hash: str,
        tables: Sequence[Table],
        digest: Digest,
        *,
        tracked: bool = True,
    ) -> None:
        self.applied = head["applied"]
        """The index of the last log entry that the snapshot includes."""
        self.time_ms = head["time_ms"]
        self.state_hash = state_hash
        self._writer = snapshot_format.Writer()
        self._next_block: bytes | None = self._writer.head(head)
        """The snapshot's header block, until it has been returned."""
        # Reversed: the table being written is the last one and can be popped.
        self._tables = [(table, _Memory(table.key)) for table in reversed(tables)]
        self._ended = self._closed = False
        self._digest = digest
        self._tracked = tracked
        self._watching: dict[Value, _Memory] = {
            table.item: memory for table, memory in self._tables
        }
        """The digest's watchers while this is the newest cursor. Tables are removed once written,
        and all of them by :meth:`close`."""
        if tracked:
            digest.watchers = self._watching  # replaces those of an earlier cursor

    def next(self, rows_max: int = SLICE_ROWS) -> bytes | None:
        """The next bytes of the snapshot; None after the end.

        Reads at most ``rows_max`` rows and returns at most one block, which may be empty. Raises
        RuntimeError if the cursor was closed, or another one started, before the end.
        """
        if rows_max < 1:
            raise ValueError(f"rows_max is {rows_max}, expected at least 1")
        if self._ended:
            return None
        abandoned = self._tracked and self._digest.watchers is not self._watching
        if self._closed or abandoned:
            raise RuntimeError("snapshot cursor was closed, or another one started, before its end")
        if self._next_block is not None:
            block, self._next_block = self._next_block, None
            return block
        if self._tracked:
            self._digest.settle()  # changes so far are relative to the present position
        return self._slice(rows_max)

    def close(self) -> None:
        """Stop tracking changes. :meth:`next` must not be called afterwards. Idempotent."""
        self._closed = True
        self._tables.clear()
        self._watching.clear()

    def _slice(self, rows_max: int) -> bytes:
        left = rows_max
        while self._tables:
            table, memory = self._tables[-1]
            passed = self._pass(table, memory, min(left, self._writer.room))
            if self._writer.full:
                return self._writer.block(table.kind)
            left -= passed
            if not left:
                return b""
            if not passed:
                self._tables.pop()
                del self._watching[table.item]
                if not self._writer.empty:
                    return self._writer.block(table.kind)
        self._ended = True
        return self._writer.end(self.state_hash)

    def _pass(self, table: Table, memory: _Memory, most: int) -> int:
        """Read at most ``most`` rows; returns the number read, 0 at the end of the table."""
        if table.many is None:
            return self._merge(memory, table.after(memory.position), most)
        keys, rows = table.many(memory.position, most)
        last = len(keys) < most
        if memory.gone and (last or memory.gone[0] <= keys[-1]):
            return self._merge(memory, zip(keys, rows, strict=True), most, last=last)
        self._add(memory, keys, rows)
        return len(keys)

    def _merge(
        self,
        memory: _Memory,
        found: Iterable[tuple[Key, Row | None]],
        most: int,
        *,
        last: bool = True,
    ) -> int:
        """Write the rows in ``found`` one by one, merged with the saved originals of changed rows.
        With ``last``, also write the saved rows that follow them."""
        passed = 0
        for row in _merged(memory, found, last):
            passed += 1
            if row is not None:
                self._writer.add(row)
            if passed == most or self._writer.full:
                break
        return passed

    def _add(self, memory: _Memory, keys: Sequence[Key], rows: Sequence[Row]) -> None:
        """Write these rows at once, as far as the block has room. No saved original row may belong
        between them."""
        before = memory.before
        later = [key for key in keys if key in before] if before else []
        if later:
            pairs = zip(keys, rows, strict=True)
            rows = [row for key, row in pairs if key not in before]
        taken = self._writer.add_many(rows)
        if taken < len(rows):
            there = [key for key in keys if key not in before]
            memory.position = there[taken - 1]
            later = [key for key in later if key < memory.position]
        elif keys:
            memory.position = keys[-1]
        for key in later:
            del before[key]

    @property
    def kept(self) -> int:
        """The number of changed rows that the cursor keeps in memory."""
        self._digest.settle()
        return sum(len(memory.before) for memory in self._watching.values())

    def __repr__(self) -> str:
        left = "+".join(table.kind for table, _ in reversed(self._tables))
        return f"<SnapshotCursor applied={self.applied} left={left} kept={self.kept}>"


class _Memory:
    """Saves the original rows of one table that change before the snapshot has written them."""

    __slots__ = ("before", "gone", "key", "position")

    def __init__(self, key: Callable[[Item], Key]) -> None:
        self.key = key
        self.position: Key | None = None
        """The last key written; None before the first."""
        self.before: dict[Key, Item | None] = {}
        """The original item of each changed key, or None if the key is new. Rows that were added
        and removed again are left out."""
        self.gone: list[Key] = []
        """A heap of the keys with an original item, for the merge."""

    def removed(self, item: Item) -> None:
        key = self.key(item)
        if self.position is not None and key <= self.position:
            return
        if key not in self.before:
            self.before[key] = item
            heappush(self.gone, key)
        elif self.before[key] is None:
            del self.before[key]

    def added(self, items: Iterable[Item]) -> None:
        keys: Iterable[Key] = map(self.key, items)
        if self.position is not None:
            position = self.position
            keys = [key for key in keys if key > position]
        deque(map(self.before.setdefault, keys), maxlen=0)


def _merged(
    memory: _Memory, found: Iterable[tuple[Key, Row | None]], last: bool
) -> Iterator[Row | None]:
    """Yield the rows in ``found``, merged with the saved originals of changed rows, and None for
    each skipped row. With ``last``, also yield the saved rows that follow them.

    The position is that of the row just yielded, so the iteration can stop at any row.
    """
    before, gone = memory.before, memory.gone
    for key, row in found:
        while gone and gone[0] < key:
            yield _kept(memory)
        if gone and gone[0] == key:
            yield _kept(memory)
        else:
            memory.position = key
            if key in before:  # None: the row was added later
                del before[key]
                yield None
            else:
                yield row
    while last and gone:
        yield _kept(memory)


def _kept(memory: _Memory) -> Row:
    memory.position = heappop(memory.gone)
    item = memory.before.pop(memory.position)
    assert item is not None  # the heap has only keys with an original item
    return item[1:]

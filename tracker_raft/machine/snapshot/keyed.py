"""A small replicated table from keys to one value. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sized
from typing import Any

from sortedcontainers import SortedDict

from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table


class KeyedRows[V: (int, str, bytes)]:
    """A small replicated table from a tuple key to one value. A row is the fields of a key, then
    its value. A restored cluster begins without rows."""

    def __init__(self, kind: str, digest: Digest) -> None:
        self._kind = kind
        self._digest = digest
        self._values: SortedDict[Row, V] = SortedDict()
        self.rows: Sized = self._values
        """The rows, to ask without a call whether there are any."""

    def __len__(self) -> int:
        return len(self._values)

    def get(self, *key: object) -> V | None:
        value: V | None = self._values.get(key)
        return value

    def put(self, key: Row, value: V | None) -> None:
        """Set the value of ``key``. None removes the row."""
        if (before := self._values.get(key)) == value:
            return
        if before is not None:
            self._digest.remove(self._kind, *key, before)
        if value is None:
            del self._values[key]
        else:
            self._values[key] = value
            self._digest.add(self._kind, *key, value)

    def after(self, key: Row | None) -> Iterator[tuple[Row, Row]]:
        """The keys after ``key`` in order, each with its row."""
        return map(self._with_row, self._values.irange(key, inclusive=(False, True)))

    def _with_row(self, key: Row) -> tuple[Row, Row]:
        return key, (*key, self._values[key])

    def table(self, check: Callable[..., None], put: Callable[..., None] | None = None) -> Table:
        """Describe this table for snapshots. ``check`` validates the fields of a row. ``put`` loads
        them in place of the default, for an owner that keeps an index."""

        def load(rows: Iterable[Any]) -> None:
            for row in rows:
                if put is None:
                    self.put(tuple(row[:-1]), row[-1])
                else:
                    put(*row)

        kind, checks = self._kind, row_checks.each(check)
        return Table(kind, kind, lambda item: item[1:-1], self.after, checks, load, None)

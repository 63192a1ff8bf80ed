"""How one table of the state is written to a snapshot, checked and loaded. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from tracker_raft.machine.snapshot.digest import Item
from tracker_raft.support.structs import dataclass

Row = tuple[Any, ...]
Key = Any
"""Text, bytes or a tuple of numbers: comparable within one table."""


@dataclass(frozen=True, slots=True)
class Table:
    """One table of the state in a snapshot."""

    kind: str
    """The kind of its blocks in the snapshot."""
    item: str
    """The kind of its items in the digest. An item is this kind and the row."""
    key: Callable[[Item], Key]
    """The sort key of an item."""
    after: Callable[[Key | None], Iterable[tuple[Key, Row | None]]]
    """Pairs of key and row after a key, from the first for None. None in place of a row is a
    placeholder that counts as work."""
    check: Callable[[Sequence[Any]], None]
    """Checks the rows of a block (:mod:`~tracker_raft.machine.snapshot.row_checks`)."""
    load: Callable[[Iterable[Any]], None]
    """Loads rows in order, after those of earlier tables."""
    carried: Callable[[Iterable[Row]], Iterable[Row]] | None
    """Those of its rows that a cluster restored from a backup begins with; None: no row."""
    many: Callable[[Key | None, int], tuple[Sequence[Key], Sequence[Row]]] | None = None
    """Keys and rows of up to so many next rows, without placeholders; for a table with many rows
    that rarely change."""


def all_rows(rows: Iterable[Row]) -> Iterable[Row]:
    """For :attr:`Table.carried`."""
    return rows

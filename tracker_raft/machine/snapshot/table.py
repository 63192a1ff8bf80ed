"""How one table of the state is written to a snapshot, checked and loaded. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from msgspec import Struct

from tracker_raft.machine.snapshot.digest import Item

Row = tuple[Any, ...]
Key = Any
"""The sort key of a row: text, bytes or a tuple of numbers, comparable within one table."""


class Table(Struct, frozen=True):
    """Describes how one table of the state is written to a snapshot, checked and loaded."""

    kind: str
    """The name that this table's blocks have in a snapshot."""
    item: str
    """The name that this table's rows have in the state hash. A hashed item is this name followed
    by the row."""
    key: Callable[[Item], Key]
    """The sort key of an item."""
    after: Callable[[Key | None], Iterable[tuple[Key, Row | None]]]
    """A function that yields (key, row) for the rows after a key, or for all rows if the key is
    None. A row of None is a placeholder that counts as work."""
    check: Callable[[Sequence[Any]], None]
    """Checks the rows of a block (:mod:`~tracker_raft.machine.snapshot.row_checks`)."""
    load: Callable[[Iterable[Any]], None]
    """Loads rows in order, after those of earlier tables."""
    carried: Callable[[Iterable[Row]], Iterable[Row]] | None
    """A function that selects the rows that a cluster restored from a backup begins with. None
    means no rows."""
    many: Callable[[Key | None, int], tuple[Sequence[Key], Sequence[Row]]] | None = None
    """A function that returns the keys and rows of up to N rows after a key, without placeholders.
    It suits a large table that rarely changes."""


def all_rows(rows: Iterable[Row]) -> Iterable[Row]:
    """Return ``rows`` unchanged. As :attr:`Table.carried`, this makes a restored cluster inherit
    the whole table."""
    return rows

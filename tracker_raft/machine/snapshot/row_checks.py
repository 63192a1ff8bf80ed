"""Provides the helpers with which each table validates its snapshot rows. Pure.

A valid seal proves that a block is unchanged, not that a tracker wrote it: a backup may be forged,
and a leader may have a defect. So the type, range and length of each field are checked before rows
are loaded. An invalid row raises ``ValueError``, which makes the snapshot
:class:`~tracker_raft.errors.Damaged`.

The checks accept every state that an earlier release could write, including names that can no
longer be published.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from tracker_raft.errors import BadRequest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.fields import CONTENT_ID_BYTES

NUMBER_MAX: Final = 2**64 - 1
"""The highest number that a snapshot row may hold, apart from indexes. Clients choose the numbers
of their writes, up to 2**63 - 1."""


def check(table: Table, rows: Sequence[Any]) -> None:
    """Raise ``ValueError`` unless all rows of a block of this table are valid."""
    try:
        table.check(rows)
    except (BadRequest, TypeError) as error:
        raise ValueError(f"a row of {table.kind!r}: {error}") from None


def each(check_row: Callable[..., None]) -> Callable[[Sequence[Any]], None]:
    """Turn a function that validates the fields of one row into one that validates a block of
    rows."""

    def check_rows(rows: Sequence[Any]) -> None:
        for row in rows:
            check_row(*row)

    return check_rows


def numbers(*values: object) -> None:
    for value in values:
        if type(value) is not int or not 0 <= value <= NUMBER_MAX:
            raise ValueError(f"{value!r:.80} is not a valid number")


def indices(*values: int) -> None:
    if max(values) > INDEX_MAX:
        raise ValueError(f"index {max(values)}, limit {INDEX_MAX}")


def content(value: object) -> None:
    if type(value) is not bytes or len(value) != CONTENT_ID_BYTES:
        raise ValueError("an invalid content id")

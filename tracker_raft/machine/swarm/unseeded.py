"""Published contents that no peer serves, and since when. Pure.

:mod:`tracker_raft.machine.swarm.sweep` adds a content that it finds without a peer. The content is
removed when a peer joins it, when it is published again, and with its last name. A plain dict of
bytes and numbers is one object to the garbage collector; a sorted list beside it gives the order
for snapshots.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Final

from sortedcontainers import SortedList

from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table

ITEM: Final = "mark"


class UnseededContents(StatePart):
    """The contents that no peer serves, each with the logical time at which that was first
    noticed."""

    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self._since: dict[bytes, int] = {}
        self._order: SortedList[bytes] = SortedList()

    def __len__(self) -> int:
        return len(self._since)

    def put(self, content: bytes, now_ms: int) -> int:
        """Add ``content``; returns the time since when it has had no peer."""
        since_ms = self._since.get(content)
        if since_ms is None:
            since_ms = self._since[content] = now_ms
            self._order.add(content)
            self._digest.add(ITEM, content, now_ms)
        return since_ms

    def get(self, content: bytes) -> int | None:
        return self._since.get(content)

    def forget(self, content: bytes) -> None:
        """Remove ``content``, if it is here: a peer serves it, or will soon."""
        since_ms = self._since.pop(content, None)
        if since_ms is not None:
            self._order.remove(content)
            self._digest.remove(ITEM, content, since_ms)

    def forget_some(self, count: int) -> None:
        for content in list(self._order.islice(0, count)):
            self.forget(content)

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``marks``: (content, logical time), sorted by content."""
        check = row_checks.each(_check_mark)
        return (Table("marks", ITEM, itemgetter(1), self._rows_after, check, self.load, None),)

    def _rows_after(self, content: bytes | None) -> Iterator[tuple[bytes, Row]]:
        for found in self._order.irange(content, inclusive=(False, True)):
            yield found, (found, self._since[found])

    def load(self, rows: Iterable[tuple[bytes, int]]) -> None:
        for content, since_ms in rows:
            self.put(content, since_ms)


def _check_mark(content: bytes, since_ms: int) -> None:
    row_checks.content(content)
    row_checks.numbers(since_ms)

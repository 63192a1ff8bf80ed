"""Remembers where the numbers of removed names have ended, from cluster version 12 on. Pure.

A name that is published again continues there, so ``NAME@vN`` never comes to mean other files. Its
first signature must be later than its last one before, or hosts would take it for a rollback.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Final

from sortedcontainers import SortedDict

from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.fields import VERSION_MAX, check_int, check_name
from tracker_raft.protocol.signatures import AHEAD_MS_MAX

REMOVED_MAX: Final = 100_000
"""The number of removed names that are remembered. An older one begins again at version 1."""

RemovedRow = tuple[int, str, int, int]
"""(the number that orders the removals, name, highest version, time of the last signature)."""


class RemovedNames:
    """The names that have lost their last version most recently, and have none now."""

    def __init__(self, digest: Digest) -> None:
        self.rows: dict[str, RemovedRow] = {}
        """The row of each name. Callers only read it."""
        self._in_order: SortedDict[int, RemovedRow] = SortedDict()
        self._digest = digest

    def history(self, name: str) -> VersionHistory:
        """Return what is known of ``name``, which has no version."""
        if (row := self.rows.get(name)) is None:
            return VersionHistory()
        return VersionHistory(row[2], former_signed_ms=row[3])

    def add(self, name: str, last: VersionHistory, wall_ms: int) -> None:
        """Remember the ``last`` history of ``name``. A signature that is far ahead of the Unix time
        ``wall_ms`` is forgotten, because nobody could sign after it."""
        signed_ms = last.signed_ms if last.signed_ms <= wall_ms + AHEAD_MS_MAX else 0
        number = self._in_order.peekitem()[0] + 1 if self._in_order else 1
        self._load([(number, name, last.highest, signed_ms)])
        if len(self.rows) > REMOVED_MAX:
            self.forget(self._in_order.peekitem(0)[1][1])

    def forget(self, name: str) -> None:
        if (row := self.rows.pop(name, None)) is not None:
            del self._in_order[row[0]]
            self._digest.remove("removed", *row)

    def table(self) -> Table:
        """Describe the snapshot table ``removed``, of :data:`RemovedRow`. A restore keeps it."""
        rows = "removed", "removed", itemgetter(1), self._after
        return Table(*rows, row_checks.each(_check_row), self._load, all_rows)

    def _after(self, key: int | None) -> Iterator[tuple[int, Row]]:
        for number in self._in_order.irange(key, inclusive=(False, True)):
            yield number, self._in_order[number]

    def _load(self, rows: Iterable[RemovedRow]) -> None:
        for number, name, highest, signed_ms in rows:
            if name in self.rows or number in self._in_order:
                raise ValueError("a removed name that is repeated")
            row = self.rows[name] = self._in_order[number] = number, name, highest, signed_ms
            self._digest.add("removed", *row)


def _check_row(number: int, name: str, highest: int, signed_ms: int) -> None:
    row_checks.numbers(number, signed_ms)
    row_checks.indices(number, signed_ms)
    check_name(name)
    check_int("the highest version", highest, 1, VERSION_MAX)

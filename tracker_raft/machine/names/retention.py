"""Lists the reasons why a version stays, and remembers the contents that retention has dropped,
from cluster version 8 on. Pure.

:mod:`tracker_raft.protocol.deletion_rules` says what overrides each reason.

A store frees a version only on the proof in :class:`DroppedContents`. That the trackers do not know
a version proves nothing, because they may be new, or restored from an old backup.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Final

from sortedcontainers import SortedDict

from tracker_raft.machine.names.record import Version, VersionHistory, without
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.deletion_rules import Reason
from tracker_raft.protocol.fields import check_name

DROPPED_MAX: Final = 16_384
"""The number of dropped contents that are remembered. Stores evict older ones for room."""

Uses = Iterable[tuple[int, Reason]]
"""The numbers of the versions that rollouts and pushes use, each with how."""


def version_reasons(history: VersionHistory, newest: int, uses: Uses) -> dict[int, set[Reason]]:
    """Return the reasons of each version of a name that retains its ``newest`` ones."""
    first = len(history.kept) - newest
    found = {
        one.version: {Reason.RETAINED} if at >= first else set()
        for at, one in enumerate(history.kept)
    }
    for version, reason in (*((at, Reason.TAGGED) for _, at in history.tags), *uses):
        if version in found:
            found[version].add(reason)
    return found


def unretained(history: VersionHistory, newest: int) -> list[Version]:
    """Return the versions that have no reason to stay unless they are in use."""
    if (first := len(history.kept) - newest) <= 0:
        return []
    old, tagged = history.kept[:first], set(map(itemgetter(1), history.tags))
    return [] if tagged.issuperset(map(itemgetter(0), old)) else without(old, tagged)


class DroppedContents:
    """The contents whose last version retention has dropped most recently."""

    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self._contents: SortedDict[int, bytes] = SortedDict()
        self._numbers: dict[bytes, int] = {}
        self._names = KeyedRows[str]("dropped_names", digest)

    def __contains__(self, content: bytes) -> bool:
        return content in self._numbers

    @property
    def newest(self) -> tuple[int, bytes]:
        """The number and the content of the last drop."""
        found: tuple[int, bytes] = self._contents.peekitem() if self._contents else (0, b"")
        return found

    def add(self, content: bytes) -> None:
        self.forget(content)
        self._load([(self._contents.peekitem()[0] + 1 if self._contents else 1, content)])
        if len(self._contents) > DROPPED_MAX:
            self.forget(self._contents.peekitem(0)[1])

    def forget(self, content: bytes) -> None:
        if (number := self._numbers.pop(content, None)) is not None:
            self._digest.remove("dropped", number, self._contents.pop(number))
            self._names.put((content,), None)

    def note_name(self, content: bytes, name: str) -> None:
        self._names.put((content,), name)

    def name_of(self, content: bytes) -> str:
        return self._names.get(content) or ""

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``dropped``: (number, content), and ``dropped_names``:
        (content, name). A restore leaves them out."""
        check = row_checks.each(_check_row)
        drops = Table("dropped", "dropped", itemgetter(1), self._after, check, self._load, None)
        return drops, self._names.table(_check_name)

    def _after(self, key: int | None) -> Iterator[tuple[int, Row]]:
        for number in self._contents.irange(key, inclusive=(False, True)):
            yield number, (number, self._contents[number])

    def _load(self, rows: Iterable[tuple[int, bytes]]) -> None:
        for number, content in rows:
            if content in self._numbers or number in self._contents:
                raise ValueError("a dropped content that is repeated")
            self._contents[number], self._numbers[content] = content, number
            self._digest.add("dropped", number, content)


def _check_row(number: int, content: bytes) -> None:
    row_checks.numbers(number)
    row_checks.indices(number)
    row_checks.content(content)


def _check_name(content: bytes, name: str) -> None:
    row_checks.content(content)
    check_name(name)

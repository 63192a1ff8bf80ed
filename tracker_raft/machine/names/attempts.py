"""The pushes that run, and the unfinished ones that are remembered. Pure.

This module stores them. :mod:`~machine.pushes` has the rules.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from operator import itemgetter
from typing import Final, NamedTuple

import msgpack
from sortedcontainers import SortedDict, SortedList

from tracker_raft.machine.names.about import about_of
from tracker_raft.machine.names.record import Version
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.commands import (
    INTEGER_MAX,
    VERSION_MAX,
    FileRecord,
    KeepVersion,
    Stage,
    check_int,
    check_tag,
)
from tracker_raft.protocol.signatures import version_of

NEWEST: Final = ""
"""Stands for the bare name among tags."""

AttemptKey = tuple[str, bytes]
Kept = tuple[str, int, int, str]
"""What is asked for a kept version: on, copies, least, apart."""


class Step(IntEnum):
    OPEN = 0
    COMMITTED = 1
    FINISHED = 2
    """A publisher has seen the commit. The next push of this content is a new one."""


class Attempt(NamedTuple):
    """All tries to push one content under one name."""

    name: str
    content: bytes
    version: int
    size: int
    manifest_bytes: int
    piece_bytes: int
    signature: bytes
    key: str
    """Of the publisher who staged it last; empty: the cluster has no identity."""
    order: int
    """Higher than that of the pushes of this name that began before. Near the logical time."""
    step: int
    lease_ms: int
    until_ms: int
    """The end of the lease. Without :attr:`pushes`, when it is forgotten."""
    pushes: tuple[int, ...]
    """The processes that share the lease."""
    lost: tuple[str, ...]
    """The tags, and :data:`NEWEST`, that later pushes have taken."""
    won: tuple[str, ...]
    """Those that the last commit of this content has taken."""
    won_order: int
    """The :attr:`order` of that commit; 0: there was none."""
    kept: Kept | None
    """What was asked for this version before the lease."""
    meta: str = ""
    """That of the push that staged it last, which :attr:`signature` covers."""

    @property
    def versioned(self) -> str:
        return f"{self.name}@v{self.version}"

    @property
    def is_running(self) -> bool:
        """Whether it has a lease, and is not committed."""
        return bool(self.pushes) and self.step == Step.OPEN

    def as_version(self) -> Version:
        numbers = self.size, self.manifest_bytes, self.piece_bytes
        about = about_of(0, "", self.meta)
        return Version(self.version, self.content, *numbers, "", "", self.signature, b"", about)

    def record(self) -> FileRecord:
        return self.as_version().record(self.name, ())

    @property
    def row(self) -> Row:
        return self.name, self.content, msgpack.packb(self[2:] if self.meta else self[2:-1])


class Attempts:
    """The rows and their indexes."""

    def __init__(self, digest: Digest) -> None:
        self.leases: SortedList[tuple[int, str, bytes]] = SortedList()
        """``until_ms`` and key of those with a lease."""
        self.remembered: SortedList[tuple[int, str, bytes]] = SortedList()
        """The same of the others."""
        self._digest = digest
        self._rows: SortedDict[AttemptKey, Attempt] = SortedDict()
        self._by_name: dict[str, dict[bytes, Attempt]] = {}
        self._running: dict[bytes, dict[str, None]] = {}
        """Names by content."""

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def __contains__(self, name: str) -> bool:
        return name in self._by_name

    def get(self, name: str, content: bytes) -> Attempt | None:
        return self._by_name.get(name, {}).get(content)

    def of_name(self, name: str) -> list[Attempt]:
        """In the order of their contents."""
        return sorted(self._by_name.get(name, {}).values())

    def highest(self, name: str) -> int:
        """The highest version number that is reserved; 0: none."""
        if not (found := self._by_name.get(name)):
            return 0
        return max((one.version for one in found.values() if one.step != Step.FINISHED), default=0)

    def running(self, name: str, version: object) -> Attempt | None:
        found = (one for one in self.of_name(name) if one.version == version and one.is_running)
        return next(found, None)

    def running_with(self, content: bytes) -> list[Attempt]:
        """In the order of their names."""
        return [self._rows[name, content] for name in sorted(self._running.get(content, ()))]

    def put(self, one: Attempt) -> None:
        self.drop(one.name, one.content)
        self._rows[one.name, one.content] = one
        self._by_name.setdefault(one.name, {})[one.content] = one
        (self.leases if one.pushes else self.remembered).add((one.until_ms, one.name, one.content))
        if one.is_running:
            self._running.setdefault(one.content, {})[one.name] = None
        self._digest.add("push", *one.row)

    def drop(self, name: str, content: bytes) -> None:
        if (one := self._rows.pop((name, content), None)) is None:
            return
        del self._by_name[name][content]
        if not self._by_name[name]:
            del self._by_name[name]
        (self.leases if one.pushes else self.remembered).remove((one.until_ms, name, content))
        if one.is_running:
            del self._running[content][name]
            if not self._running[content]:
                del self._running[content]
        self._digest.remove("push", *one.row)

    def table(self) -> Table:
        """``pushes``: (name, content, the other fields of :class:`Attempt` packed)."""
        key, check = itemgetter(1, 2), row_checks.each(_check_attempt)
        return Table("pushes", "push", key, self._rows_after, check, self._load, all_rows)

    def _rows_after(self, key: AttemptKey | None) -> Iterator[tuple[AttemptKey, Row]]:
        for found in self._rows.irange(key, inclusive=(False, True)):
            yield found, self._rows[found].row

    def _load(self, rows: Iterable[tuple[str, bytes, bytes]]) -> None:
        for row in rows:
            self.put(_unpack(*row))


def _unpack(name: str, content: bytes, packed: bytes) -> Attempt:
    return Attempt(name, content, *msgpack.unpackb(packed, use_list=False))


def _check_attempt(name: str, content: bytes, packed: bytes) -> None:
    one = _unpack(name, content, packed)
    numbers = one.size, one.manifest_bytes, one.piece_bytes
    Stage(name, content, 1, *numbers, lease_ms=one.lease_ms, signature=one.signature, meta=one.meta)
    check_int("version", one.version, 1, VERSION_MAX)
    check_int("step", one.step, min(Step), max(Step))
    row_checks.numbers(one.order, one.won_order, one.until_ms)
    if one.signature and version_of(one.signature) != one.version:
        raise ValueError("a signature of another version")
    if one.key != "":
        check_key(one.key)
    if {*map(type, (one.pushes, one.lost, one.won))} != {tuple}:
        raise ValueError("a push with invalid lists")
    for push in one.pushes:
        check_int("push", push, 1, INTEGER_MAX)
    for tag in (*one.lost, *one.won):
        if tag != NEWEST:
            check_tag(tag)
    if one.kept is not None:
        on, copies, least, apart = one.kept
        KeepVersion(name, copies, on, apart)
        check_int("least", least, 1, copies)

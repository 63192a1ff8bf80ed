"""The pushes that run, and the unfinished ones that are remembered. Pure.

This module stores them. :mod:`~machine.pushes` has the rules.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from enum import IntEnum
from operator import itemgetter
from typing import Final, NamedTuple

import msgpack
from sortedcontainers import SortedDict, SortedList

from tracker_raft.fleet.protocol.copies import KeepVersion
from tracker_raft.fleet.protocol.staging import Stage
from tracker_raft.machine.names.record import Version
from tracker_raft.machine.names.version_info import about_of
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.fields import VERSION_MAX, check_bool, check_int, check_tag
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import version_of
from tracker_raft.support.checks import INTEGER_MAX

NEWEST: Final = ""
"""The entry that stands for the bare name, and so for the newest version, in a list of tags."""

BASE_NAMES_MAX: Final = 16
"""This many names of a base are searched for one under which an agent may fetch it."""
AttemptKey = tuple[str, bytes]
Kept = tuple[str, int, int, str]
"""The copies that are requested for a kept version: (on, copies, least, apart)."""


class Step(IntEnum):
    OPEN = 0
    COMMITTED = 1
    FINISHED = 2
    """The publisher has seen the commit, so the next push of this content is a new one and no
    retry."""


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
    """The key id of the publisher who last staged this content. It is empty in a cluster without
    identity."""
    order: int
    """A number that orders the pushes of a name: one that began later has a higher number. It is
    close to the logical time."""
    step: int
    lease_ms: int
    until_ms: int
    """The time at which the lease ends or, if :attr:`pushes` is empty, at which the attempt is
    forgotten."""
    pushes: tuple[int, ...]
    """The ids of the pushing processes that share the lease."""
    lost: tuple[str, ...]
    """The tags, and :data:`NEWEST`, that later pushes have taken."""
    won: tuple[str, ...]
    """The tags, and :data:`NEWEST`, that commits of this content have taken."""
    won_order: int
    """The :attr:`order` of the last commit that made a version of this content, or 0."""
    kept: Kept | None
    """The copies that were requested for this version before the push took its lease."""
    meta: str = ""
    """The metadata of the push that last staged this content. :attr:`signature` covers it."""
    keep: int | None = None
    """The retention that the push will give its name, if any."""
    base: bytes = b""
    """The content on which the push builds, from cluster version 9 on."""
    won_orders: tuple[int, ...] = ()
    """The :attr:`order` at which each of :attr:`won` was taken, from cluster version 10 on."""
    has_rolled_out: bool = False
    """Whether its rollout stood complete at the last commit of its name."""

    @property
    def wins(self) -> dict[str, int]:
        orders = self.won_orders or [self.won_order] * len(self.won)
        return dict(zip(self.won, orders, strict=True))

    @property
    def versioned(self) -> str:
        return f"{self.name}@v{self.version}"

    @property
    def is_running(self) -> bool:
        """Whether the push holds a lease and is not yet committed."""
        return bool(self.pushes) and self.step == Step.OPEN

    def as_version(self) -> Version:
        numbers = self.size, self.manifest_bytes, self.piece_bytes
        about = about_of(0, "", self.meta)
        return Version(self.version, self.content, *numbers, "", "", self.signature, b"", about)

    def record(self) -> FileRecord:
        return self.as_version().record(self.name, ())

    @property
    def row(self) -> Row:
        unused = 2 if self.keep is not None or self.base else 4 if self.meta else 5
        if self.won_orders or self.has_rolled_out:
            unused = 0
        return self.name, self.content, msgpack.packb(self[2 : len(self) - unused])


class Attempts:
    """The table of running and remembered pushes, indexed by name, content and expiry."""

    def __init__(self, digest: Digest) -> None:
        self.leases: SortedList[tuple[int, str, bytes]] = SortedList()
        """(until_ms, name, content) of each attempt that holds a lease, in order of expiry."""
        self.remembered: SortedList[tuple[int, str, bytes]] = SortedList()
        """(until_ms, name, content) of each attempt without a lease, in the order in which they are
        forgotten."""
        self._digest = digest
        self._rows: SortedDict[AttemptKey, Attempt] = SortedDict()
        self._by_name: dict[str, dict[bytes, Attempt]] = {}
        self.names: Collection[str] = self._by_name
        self._running: dict[bytes, dict[str, None]] = {}
        """The names under which each content is being pushed."""
        self.bases: dict[bytes, set[AttemptKey]] = {}
        """The running pushes that build on each content. Callers only read it."""

    def get(self, name: str, content: bytes) -> Attempt | None:
        return self._by_name.get(name, {}).get(content)

    def of_name(self, name: str) -> list[Attempt]:
        """Return the attempts to push ``name``, sorted by content id."""
        return sorted(self._by_name.get(name, {}).values())

    def highest(self, name: str) -> int:
        """Return the highest version number that a push of ``name`` has reserved, or 0."""
        if not (found := self._by_name.get(name)):
            return 0
        return max((one.version for one in found.values() if one.step != Step.FINISHED), default=0)

    def running(self, name: str, version: object) -> Attempt | None:
        found = (one for one in self.of_name(name) if one.version == version and one.is_running)
        return next(found, None)

    def running_with(self, content: bytes) -> list[Attempt]:
        """Return the running pushes of ``content``, sorted by name."""
        return [self._rows[name, content] for name in sorted(self._running.get(content, ()))]

    def building_on(self, base: bytes) -> list[Attempt]:
        return [self._rows[key] for key in sorted(self.bases.get(base, ()))]

    def put(self, one: Attempt) -> None:
        self.drop(one.name, one.content)
        self._rows[one.name, one.content] = one
        self._by_name.setdefault(one.name, {})[one.content] = one
        (self.leases if one.pushes else self.remembered).add((one.until_ms, one.name, one.content))
        if one.is_running:
            self._running.setdefault(one.content, {})[one.name] = None
            if one.base:
                self.bases.setdefault(one.base, set()).add((one.name, one.content))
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
            if one.base:
                self.bases[one.base].remove((name, content))
                if not self.bases[one.base]:
                    del self.bases[one.base]
        self._digest.remove("push", *one.row)

    def table(self) -> Table:
        """Describe the snapshot table ``pushes``: (name, content, the other fields of
        :class:`Attempt`, packed)."""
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
    Stage(name, content, 1, base=one.base, keep=one.keep)
    check_int("version", one.version, 1, VERSION_MAX)
    check_int("step", one.step, min(Step), max(Step))
    row_checks.numbers(one.order, one.won_order, one.until_ms, *one.wins.values())
    check_bool("has_rolled_out", one.has_rolled_out)
    if one.signature and version_of(one.signature) != one.version:
        raise ValueError("a signature of another version")
    if one.key != "":
        check_key(one.key)
    if {*map(type, (one.pushes, one.lost, one.won, one.won_orders))} != {tuple}:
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

"""Lets the bare name go back when its undone newest version gives way to a push. Pure.

Rules
-----
* Readers refuse a name that goes back without a signature. So whoever moves a tag back from the
  newest version also signs pointers for the bare name. They wait here until that version goes.
* A *retreat* is nobody's change. A push that has seen the version that gave way counts as having
  seen the one that is now the newest.
* Any other change of the newest version ends both.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import msgpack

from tracker_raft.fleet.protocol.jobs import TagContents
from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import check_name
from tracker_raft.protocol.retention import RETREATS_MAX
from tracker_raft.protocol.signatures import check_signature, time_of, version_of


class Retreat(NamedTuple):
    pointers: tuple[bytes, ...] = ()
    versions: tuple[int, ...] = ()
    """The versions that have given way while they were the newest."""
    contents: tuple[bytes, ...] = ()
    """The contents of those versions."""

    def pointer_to(self, version: int) -> bytes:
        return next((one for one in self.pointers if version_of(one) == version), b"")

    def as_seen(self, seen: TagContents, history: VersionHistory) -> TagContents:
        """Return what a job counts as having seen under each reference."""
        return tuple(
            (tag, history.kept[-1].content if not tag and content in self.contents else content)
            for tag, content in seen
        )

    def after(self, version: int, content: bytes) -> Retreat:
        versions, contents = (*self.versions, version), (*self.contents, content)
        return Retreat(self.pointers, versions[:RETREATS_MAX], contents[:RETREATS_MAX])


class Retreats:
    def __init__(self, digest: Digest) -> None:
        self._rows = KeyedRows[bytes]("retreats", digest)
        self.rows = self._rows.rows

    def of(self, name: str) -> Retreat:
        return _unpack(packed) if (packed := self._rows.get(name)) else Retreat()

    def put(self, name: str, retreat: Retreat) -> None:
        self._rows.put((name,), msgpack.packb(retreat) if any(retreat) else None)

    def forget(self, name: str) -> None:
        self._rows.put((name,), None)

    def allow(self, name: str, history: VersionHistory, pointers: Iterable[bytes]) -> None:
        """Keep the pointers that are signed to stand in for the present newest version."""
        was = self.of(name)
        current = (one for one in (*was.pointers, *pointers) if time_of(one) == history.signed_ms)
        found = {version_of(one): one for one in current if history.has(version_of(one))}
        newest = tuple(found[version] for version in sorted(found)[-RETREATS_MAX:])
        self.put(name, was._replace(pointers=newest))

    def table(self) -> Table:
        """Describe the snapshot table ``retreats``: (name, packed :class:`Retreat`)."""
        return self._rows.table(_check_row)


def _unpack(packed: bytes) -> Retreat:
    return Retreat(*msgpack.unpackb(packed, use_list=False))


def _check_row(name: str, packed: bytes) -> None:
    check_name(name)
    if {*map(type, one := _unpack(packed))} != {tuple}:
        raise ValueError("a retreat with invalid lists")
    for pointer in one.pointers:
        check_signature("pointer", pointer)
    for version, content in zip(one.versions, one.contents, strict=True):
        row_checks.numbers(version)
        row_checks.content(content)

"""Which swarms are busy, and who lacks which version: reads for people who watch a cluster. Pure.

A state may have millions of swarms, so nothing here looks at all of them. The caller goes through
them in slices (:meth:`Overview.sizes_after`), and asks for the rows that it wants to show.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any, Final

from msgspec import Struct

from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.swarm.swarm_table import Lease, SwarmSize, SwarmTable
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.swarm import Peers

PEERS_MAX: Final = 100
"""The most peers that are examined for one name, over all its versions. That takes about 0.3 ms."""
NAMES_MAX: Final = 4
"""The most names that are shown for one content."""


@dataclass(frozen=True, slots=True)
class VersionHolder:
    """A peer that joined a swarm of some version of a name."""

    peer: str
    address: str
    zone: str
    has: int | None
    """The newest version that the peer has completely, or None."""
    fetches: bool
    """Whether the peer has at least a part of the newest version."""


class NamedSwarm(Struct, frozen=True):
    """The newest version of a name, and its peers."""

    name: str
    version: int
    content: bytes
    size: int
    seeders: int
    leechers: int
    seeding: tuple[VersionHolder, ...]
    """Peers that have the newest version whole."""
    lacking: tuple[VersionHolder, ...]
    """The peers that do not have the whole newest version."""
    is_partial: bool
    """Whether only some of the peers were examined for :attr:`seeding` and :attr:`lacking`."""
    record: FileRecord


class Overview:
    """A read-only view of names and swarms for monitoring. The state may change between calls."""

    def __init__(self, registry: Registry, swarms: SwarmTable) -> None:
        self._registry = registry
        self._swarms = swarms

    def sizes_after(self, content: bytes, limit: int) -> list[SwarmSize]:
        """The next swarms after that of ``content``, in the order of contents."""
        return self._swarms.sizes_after(content, limit)

    def size_of(self, content: bytes) -> SwarmSize:
        return self._swarms.size_of(content)

    def lease_of(self, peer: str) -> Lease | None:
        """Return the lease of ``peer``, if it has one. The caller must not change it."""
        return self._swarms.lease_of(peer)

    def hosts(self) -> Collection[str]:
        """The hosts in the addresses of all leases."""
        return self._swarms.hosts.keys()

    def names_of(self, content: bytes) -> list[str]:
        """Return a few names that have ``content`` as their newest or an older version."""
        return self._registry.names_of(content, NAMES_MAX)

    def names_after(self, name: str, limit: int) -> list[str]:
        """The next names after ``name`` in order; the first ones if it is empty."""
        return self._registry.names_after(name, limit)

    def is_seeded(self, name: str) -> bool:
        """Whether a peer has all of the newest version of ``name``."""
        versions = self._registry.versions_of(name)
        return bool(versions and self._swarms.is_seeded(versions[-1].content))

    def swarm(self, name: str) -> NamedSwarm | None:
        """Return the swarm of the newest version of ``name``, or None if there is no such name."""
        versions = self._registry.versions_of(name)
        if not versions:
            return None
        newest = versions[-1]
        left = PEERS_MAX
        rows: dict[str, dict[str, Any]] = {}
        has: dict[str, int] = {}
        for version in reversed(versions):
            found = self._swarms.peers(Peers(version.content, limit=max(left, 1)))
            left -= len(found["peers"])
            for row in found["peers"]:
                rows.setdefault(row["peer"], {**row, "version": version.version})
                if row["complete"]:
                    has.setdefault(row["peer"], version.version)
            if left <= 0:
                break
        size = self._swarms.size_of(newest.content)
        holders = [
            VersionHolder(
                peer,
                row["address"],
                row.get("zone", ""),
                has.get(peer),
                fetches=row["version"] == newest.version,
            )
            for peer, row in rows.items()
        ]
        return NamedSwarm(
            name,
            newest.version,
            newest.content,
            newest.size,
            size.seeders,
            size.leechers,
            tuple(one for one in holders if one.has == newest.version),
            tuple(one for one in holders if one.has != newest.version),
            is_partial=left <= 0,
            record=newest.record(name, ()),
        )

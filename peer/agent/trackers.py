"""What an agent needs of the trackers for placements and copies."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Protocol

from peer.transfer.announce.trackers import PeerLookup
from tracker_raft.client import AgentRecord, Assignments, Placement
from tracker_raft.client.calls.copies import HeldCopies
from tracker_raft.protocol.commands import AgentReport, FileRecord


class AgentTrackers(PeerLookup, Protocol):
    """:class:`~tracker_raft.client.TrackerClient` implements it."""

    def report_agent(
        self,
        peer: str,
        *,
        host: str,
        labels: Mapping[str, str] | None = None,
        store_bytes: int = 0,
        store_limit_bytes: int | None = None,
        lease_s: float = 60.0,
        reports: Sequence[AgentReport] = (),
        run: int = 0,
        deadline_s: float | None = None,
    ) -> float: ...

    def assignments(
        self, peer: str, seen: str | None = None, wait_s: float = 30.0
    ) -> Assignments: ...

    def held_copies(self, peer: str, *, deadline_s: float | None = None) -> HeldCopies: ...

    def report_copies(
        self,
        peer: str,
        revision: int,
        held: Sequence[bytes],
        lost: Sequence[bytes],
        room_bytes: int,
        ready: bytes,
        *,
        deadline_s: float | None = None,
    ) -> tuple[int, frozenset[bytes]]: ...

    def release_copies(
        self, peer: str, contents: Collection[bytes], *, deadline_s: float | None = None
    ) -> frozenset[bytes]: ...

    # Before cluster version 4, an agent finds out by itself what it may evict.

    def lookup_all(
        self, content: bytes, *, deadline_s: float | None = None
    ) -> Sequence[FileRecord]: ...

    def versions(self, name: str, *, deadline_s: float | None = None) -> Sequence[FileRecord]: ...

    def placements(
        self, prefix: str = "", *, deadline_s: float | None = None
    ) -> Iterator[Placement]: ...

    def agents(self, *, deadline_s: float | None = None) -> Iterator[AgentRecord]: ...

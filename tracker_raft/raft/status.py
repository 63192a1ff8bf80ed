"""The status of a replica."""

from __future__ import annotations

from msgspec import Struct

from tracker_raft.raft.election.status import ElectionStatus


class ReplicaStatus(Struct, frozen=True):
    role: str
    leader: str | None
    term: int
    commit: int
    applied: int
    state_hash: str
    log_entries: int
    journal_syncs: int
    disk_full: bool
    lacks_descriptors: bool
    snapshot: int
    """Index of the newest durable snapshot, 0 for none."""
    elections: ElectionStatus
    disk_hangs_s: float = 0.0
    """How long the running sync has taken if the disk hangs, and otherwise 0."""

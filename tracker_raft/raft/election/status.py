"""Elections and the log as one node sees them, for ``status``."""

from __future__ import annotations

from typing import Any

from tracker_raft.raft.election.leader_changes import Changes
from tracker_raft.support.structs import dataclass


@dataclass(frozen=True, slots=True)
class Election:
    """An election that was won."""

    term: int
    leader: str
    reason: str
    """For people; empty when this node noticed nothing before."""
    at_s: float
    """Time of the replica's loop."""


@dataclass(frozen=True, slots=True)
class ElectionStatus:
    """The log of this node and its leadership now."""

    election_timeout_s: float
    """In force now: the setting, or more while the loop, the leader or the disk is slow."""
    election_timeout_set_s: float
    late_s: float
    """How late the loop or the leader typically was in the last seconds."""
    sync_s: float
    """How long a sync of the disk may take at the moment."""
    changes: Changes
    election: Election | None
    """The last election that this process knows of."""
    election_ago_s: float | None
    leader_silent_s: float | None
    """Since when the leader sent nothing; 0 for the leader itself, None without one."""
    behind: dict[str, int] | None
    """As the leader: how many entries each other member is not known to have. None on followers."""
    log_bytes: int
    """Space of the log on the disk."""

    def last_election(self) -> dict[str, Any] | None:
        """The last election as ``status`` and ``/stats`` have it; None: none is known."""
        if self.election is None:
            return None
        ago_s = self.election_ago_s
        return {
            "term": self.election.term,
            "leader": self.election.leader,
            "reason": self.election.reason or None,
            "ago_ms": None if ago_s is None else round(ago_s * 1000),
        }

"""Elections and the log as one node sees them, for ``status``."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from tracker_raft.raft.election.leader_changes import Changes


class Election(Struct, frozen=True):
    """An election that was won."""

    term: int
    leader: str
    reason: str
    """Why the election was held, as text for people. It is empty if this node noticed no cause."""
    at_s: float
    """When this node learned of the result, on the clock of the replica's loop."""


class ElectionStatus(Struct, frozen=True):
    """What ``status`` reports about this node's time-outs, leader and log."""

    election_timeout_s: float
    """The election time-out in force: the setting, or more while the loop, the leader or the disk
    is slow."""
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
    """How long the leader has sent nothing. It is 0 on the leader itself, and None without a
    leader."""
    behind: dict[str, int] | None
    """The number of the leader's entries that each other member is not known to have. It is None on
    followers."""
    log_bytes: int
    """The disk space that the log takes."""

    def last_election(self) -> dict[str, Any] | None:
        """Return the last election in the form of ``status`` and ``/stats``, or None if none is
        known."""
        if self.election is None:
            return None
        ago_s = self.election_ago_s
        return {
            "term": self.election.term,
            "leader": self.election.leader,
            "reason": self.election.reason or None,
            "ago_ms": None if ago_s is None else round(ago_s * 1000),
        }

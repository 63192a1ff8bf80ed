"""What the trackers' replies tell an agent beyond the public results. Pure."""

from __future__ import annotations

from typing import Any, Self

from tracker_raft.client.decoding import (
    Seconds,
    decode_key,
)


class AgentLease(float):
    """The seconds that an agent's lease lasts, with the other keys of the reply to its report.
    Trackers before release 0.9.0 send none of those."""

    progress_s: float = 0.0
    """The least time until the next report of mere progress."""
    swarm_lease_s: float | None = None
    """The time that the peer's lease in the swarms had left, if the report has renewed it."""
    drops: bytes | None = None
    """A mark that changes when retention drops a version, or a backup lets one go."""

    @classmethod
    def of(cls, body: dict[str, Any]) -> Self:
        lease = cls(decode_key(body, "lease_ms", Seconds))
        if "progress_ms" in body:
            lease.progress_s = decode_key(body, "progress_ms", Seconds)
        if "swarm_lease_ms" in body:
            lease.swarm_lease_s = decode_key(body, "swarm_lease_ms", Seconds)
        if isinstance(drops := body.get("drops"), bytes):
            lease.drops = drops
        return lease

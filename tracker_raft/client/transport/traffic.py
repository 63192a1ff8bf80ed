"""The kinds of requests that share a connection, and what each may do to the others. Pure.

Replies travel one after the other, and a tracker reads the requests of a connection in order. So a
large message or a slow read *clogs* its connection. Small requests then take a second one.
"""

from __future__ import annotations

from enum import Enum
from typing import Final

from tracker_raft.protocol.operation import Kind, Operation, kind_of

CLOGGED_S: Final = 0.25
"""A connection is clogged once a frame has been arriving, or a bulky request has been unanswered,
for this long. Anything quicker is not worth a handshake."""
BULKY_BYTES: Final = 16 * 1024
"""A request of this size is bulky, whatever its operation."""

_LEASES: Final = frozenset({"report_agent", "renew", "renew_stage"})
_STEADY: Final = frozenset({"assignments", "invitations"})
_OF_AGENTS: Final = _STEADY | {
    "register_agent",
    "held_copies",
    "report_copies",
    "report_failures",
    "turn",
    "report_switch",
    "report_running",
}
_SMALL_READS: Final = frozenset(
    {"lookup", "peers", "next_versions", "check_push", "quota", "dropped", "held_copies"}
)
_BULKY: Final = frozenset({"watch", "assignments", "log", "stats", "snapshot_part"})
"""The operations that are bulky, besides the reads that are not small."""


class Traffic(Enum):
    """How a request uses its connection."""

    SMALL = "small"
    """It avoids a clogged connection."""
    LEASE = "lease"
    """It renews a lease, so it also leaves a connection that clogs while it waits."""
    BULKY = "bulky"
    """It may take the tracker long, or have a large reply."""
    POLL = "poll"
    """It waits at the tracker for news, and follows the client to another tracker."""
    STEADY = "steady"
    """It is a poll that every host of a fleet keeps open all the time, so it pings rarely."""

    @property
    def is_poll(self) -> bool:
        return self is Traffic.POLL or self is Traffic.STEADY

    @property
    def is_small(self) -> bool:
        return self is Traffic.SMALL or self is Traffic.LEASE


def is_routine(operation: Operation) -> bool:
    """Return whether only the background loops of hosts send ``operation``."""
    return operation.op in _OF_AGENTS


def is_of_swarm(operation: Operation) -> bool:
    """Return whether ``operation`` is one that each download sends."""
    return operation.op in ("peers", "join", "join_many", "complete", "leave")


def traffic_of(operation: Operation, *, may_wait: bool) -> Traffic:
    """Classify ``operation``. ``may_wait`` says that its caller expects a long silence."""
    op = operation.op
    if may_wait and getattr(operation, "wait_ms", 0) > 0:
        return Traffic.STEADY if op in _STEADY else Traffic.POLL
    if op in _LEASES:
        return Traffic.LEASE
    is_large_read = op not in _SMALL_READS and kind_of(operation) is Kind.READ
    return Traffic.BULKY if is_large_read or op in _BULKY else Traffic.SMALL

"""Estimates how long a tracker works on an operation, so that no entry holds it up. Pure.

The bytes of an operation say little about that: a host's report is as short as a publish, and costs
forty times as much. Work is counted in bytes of publishes. A host's operation counts for more than
it takes, because a step also handles requests and handshakes, and a fleet's arrive together.
The estimate only decides which operations share an entry. No replicated rule uses it.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from tracker_raft.protocol import commands

NAMES_MAX: Final = 40
"""The number of placed references at which a host's report fills an entry."""


class Cost(NamedTuple):
    """The work of applying one kind of operation, and of answering it."""

    each: int
    per_byte: int = 1
    """The work for each byte, which is high for a list of contents, names or peers."""
    per_name: int = 0
    """The work for each placed reference. An operation of a host may concern all that it has."""


_SMALL: Final = Cost(1_000)
_OF_A_SWARM: Final = Cost(2_500, 20)
_OF_A_TURN: Final = Cost(5_000)
_OF_A_HOST: Final = Cost(4_000, 4, 1_500)
_OF_A_FLEET: Final = Cost(32_000)
COSTS: Final = {
    "": Cost(0),
    commands.Publish.op: Cost(0),
    commands.PublishMany.op: Cost(0, 2),
    commands.RENEW_MANY: Cost(0, 36),
    commands.ReportAgent.op: Cost(3_000, 2),
    **dict.fromkeys(("join", "join_many", "complete", "leave"), _OF_A_SWARM),
    **dict.fromkeys(("turn", "report_switch", "report_running"), _OF_A_TURN),
    **dict.fromkeys(
        ("register_agent", "report_copies", "report_failures", "release_copies"), _OF_A_HOST
    ),
    **dict.fromkeys(
        ("place", "preheat", "unplace", "keep", "drain", "retry_rollout", "skip_host"), _OF_A_FLEET
    ),
}
"""The kinds of operation that are not small. The empty name stands for a tracker's own."""


def work_of(op: str, size: int, names: int) -> int:
    """Return the work of an operation of ``size`` bytes, while ``names`` references are placed."""
    each, per_byte, per_name = COSTS.get(op, _SMALL)
    return each + per_byte * size + (per_name and per_name * min(names, NAMES_MAX))

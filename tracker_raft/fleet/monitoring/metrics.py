"""The metrics of agents, placements and rollouts in a tracker's ``/metrics``.

``docs/fleet/monitoring.md`` has the same table, which a test compares.
"""

from __future__ import annotations

from collections.abc import Callable

from tracker_raft.fleet.monitoring.hosts import HostCounts
from tracker_raft.support.http.metrics import Metric, Reading


def fleet_metrics(hosts: HostCounts | None, missing_copies: int) -> tuple[Metric[object], ...]:
    """Return the metrics with these values. ``hosts`` is None until the first scan of all hosts has
    ended, and so are the metrics that count them."""

    def of_hosts(read: Callable[[HostCounts], Reading]) -> Callable[[object], Reading]:
        return lambda _: None if hosts is None else read(hosts)

    return (
        Metric(
            "p2p_tracker_agents",
            "`live`, `gone` within the last hour, or `left` (drained or revoked)",
            of_hosts(lambda found: {"live": found.live, "gone": found.gone, "left": found.left}),
            "state",
        ),
        Metric(
            "p2p_tracker_agents_failing",
            "live agents that failed to fetch or switch",
            of_hosts(lambda found: found.failing),
        ),
        Metric(
            "p2p_tracker_agents_down",
            "out of service after a failed switch, unless skipped",
            of_hosts(lambda found: found.down),
        ),
        Metric(
            "p2p_tracker_placements",
            "placed references: `complete` (all hosts have the current version), `incomplete`",
            of_hosts(lambda found: {"complete": found.complete, "incomplete": found.incomplete}),
            "state",
        ),
        Metric(
            "p2p_tracker_placement_incomplete_seconds",
            "longest time incomplete, at most the uptime; else 0",
            of_hosts(lambda found: found.incomplete_ms / 1000),
        ),
        Metric(
            "p2p_tracker_rollouts",
            "`running`, `halted`, `blocked`, or `failed` on some hosts",
            of_hosts(lambda found: found.rollouts),
            "state",
        ),
        Metric(
            "p2p_tracker_switches",
            "switches on hosts: `queued`, `switching`, `failed`, `retrying`",
            of_hosts(lambda found: found.switches),
            "state",
        ),
        Metric(
            "p2p_tracker_versions_missing_copies",
            "pushed versions with too few copies",
            lambda _: missing_copies,
        ),
    )

"""``/metrics`` of a tracker: the table of its metrics.

``docs/metrics.md`` has the same table, which a test compares.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from msgspec import Struct

from tracker_raft.admin.monitoring.members import MemberReport, MemberReports
from tracker_raft.admin.monitoring.source import TrackerParts
from tracker_raft.admin.monitoring.unseeded import UnseededNames
from tracker_raft.raft.election.leader_changes import Reason
from tracker_raft.raft.status import ReplicaStatus
from tracker_raft.support.histogram import Histogram
from tracker_raft.support.http.metrics import Metric, Reading
from tracker_raft.support.net.budgets import BudgetUse
from tracker_raft.versions import SOFTWARE


class TrackerReadings(Struct, frozen=True):
    """The state of one tracker, read once for all metrics."""

    source: TrackerParts
    status: ReplicaStatus
    own: MemberReport
    lags: Mapping[str, int]
    """The number of committed entries that each other member has not applied, for those that sent a
    report."""
    round_trips_s: Mapping[str, float]
    counts: Mapping[str, int]
    budgets: tuple[BudgetUse, ...]
    identity: Mapping[str, Any]
    unseeded: UnseededNames
    loop_delays: Histogram


def read(
    source: TrackerParts,
    reports: MemberReports,
    unseeded: UnseededNames,
    loop_delays: Histogram,
) -> TrackerReadings:
    """Read the tracker's state for all metrics. The work does not grow with the number of names and
    clients."""
    own = source.config.node
    members = [one for one in source.view().members if one != own]
    lags = {node: lag for node in members if (lag := reports.lag(node)) is not None}
    round_trips = {node: reports.round_trip_s(node) for node in members}
    return TrackerReadings(
        source,
        source.replica.status(),
        source.report(),
        lags,
        {node: seconds for node, seconds in round_trips.items() if seconds is not None},
        source.replica.machine.counts(),
        tuple(source.server.budgets()),
        source.identity.status(),
        unseeded,
        loop_delays,
    )


def _cluster_version(now: TrackerReadings) -> Reading:
    return now.source.replica.machine.version


def _last_backup(now: TrackerReadings) -> Reading:
    return now.source.replica.machine.settings.backup_made_s or None


def _limits(field: str) -> Callable[[TrackerReadings], Reading]:
    return lambda now: {use.name: getattr(use, field) for use in now.budgets}


def _count(name: str) -> Callable[[TrackerReadings], Reading]:
    return lambda now: now.counts[name]


def _links(now: TrackerReadings) -> Reading:
    links, own = now.source.links, now.source.config.node
    return {node: node in links.connected for node in now.source.view().members if node != own}


def _apply_lag(now: TrackerReadings) -> Reading:
    return {now.source.config.node: max(0, now.status.commit - now.own.applied), **now.lags}


def _leader_changes(now: TrackerReadings) -> Reading:
    found = now.status.elections.changes.reasons
    return {reason.value: found.get(reason.value, 0) for reason in Reason}


def _operations(now: TrackerReadings) -> Reading:
    admission = now.source.replica.admission
    return {
        "answered": admission.logged,
        "unanswered": admission.unanswered,
        "refused": admission.refused,
    }


def _ends(text: str | None) -> Reading:
    return None if text is None else datetime.fromisoformat(text).timestamp()


def table(of_fleet: Sequence[Metric[object]]) -> tuple[Metric[TrackerReadings], ...]:
    """Return all metrics of a tracker in their order, with those of the fleet among them."""
    return (*OF_TRACKER, *of_fleet, *OF_IDENTITY)


OF_TRACKER: Final[tuple[Metric[TrackerReadings], ...]] = (
    Metric("p2p_tracker_build_info", "1, with the release", lambda now: {SOFTWARE: 1}, "version"),
    Metric("p2p_tracker_cluster_version", "the cluster version", _cluster_version),
    # -- consensus
    Metric(
        "p2p_tracker_has_leader",
        "1 if it knows a leader",
        lambda now: now.status.leader is not None,
    ),
    Metric("p2p_tracker_is_leader", "1 if it leads", lambda now: now.status.role == "leader"),
    Metric(
        "p2p_tracker_is_voter",
        "0 while it joins",
        lambda now: now.source.replica.membership.votes,
    ),
    Metric("p2p_tracker_term", "its Raft term", lambda now: now.status.term),
    Metric(
        "p2p_tracker_leader_changes_total",
        "leader changes seen",
        _leader_changes,
        "reason",
    ),
    Metric(
        "p2p_tracker_commit_index",
        "newest committed entry",
        lambda now: now.status.commit,
    ),
    Metric(
        "p2p_tracker_member_apply_lag_entries",
        "committed entries not applied, as last reported",
        _apply_lag,
        "member",
    ),
    Metric(
        "p2p_tracker_member_log_lag_entries",
        "unacknowledged entries; leader only",
        lambda now: now.status.elections.behind,
        "member",
    ),
    Metric(
        "p2p_tracker_operations_total",
        "writes, on the leader also forwarded ones: `answered`, `unanswered` (no leader, or "
        "outcome unknown), `refused` (overload)",
        _operations,
        "outcome",
    ),
    Metric(
        "p2p_tracker_commit_duration_seconds",
        "from proposal to apply; leader only",
        lambda now: now.source.replica.commits,
        is_histogram=True,
    ),
    Metric(
        "p2p_tracker_loop_delay_seconds",
        "event loop lag, sampled at least twice a second",
        lambda now: now.loop_delays,
        is_histogram=True,
    ),
    # -- links
    Metric(
        "p2p_tracker_member_linked",
        "1 if connected",
        _links,
        "member",
    ),
    Metric(
        "p2p_tracker_members_refused",
        "refused members; `status` says why",
        lambda now: len(now.source.links.refused),
    ),
    Metric(
        "p2p_tracker_member_round_trip_seconds",
        "last round trip, including both event loops",
        lambda now: now.round_trips_s,
        "member",
    ),
    # -- the disk
    Metric(
        "p2p_tracker_sync_duration_seconds",
        "log syncs",
        lambda now: now.source.syncs,
        is_histogram=True,
    ),
    Metric(
        "p2p_tracker_log_bytes",
        "log size on disk",
        lambda now: now.own.log_bytes,
    ),
    Metric("p2p_tracker_log_entries", "entries kept", lambda now: now.status.log_entries),
    Metric(
        "p2p_tracker_free_bytes",
        "free space for the data directory",
        lambda now: now.own.free_bytes,
    ),
    Metric(
        "p2p_tracker_disk_full",
        "1 while a full disk blocks writes",
        lambda now: now.status.disk_full,
    ),
    Metric(
        "p2p_tracker_disk_hang_seconds",
        "how long a sync of the log has hung; else 0",
        lambda now: now.status.disk_hangs_s,
    ),
    Metric(
        "p2p_tracker_snapshot_timestamp_seconds",
        "newest snapshot, if any",
        lambda now: now.source.disk().snapshot_s or None,
    ),
    Metric(
        "p2p_tracker_backup_timestamp_seconds",
        "last cluster backup, if any",
        _last_backup,
    ),
    # -- clients
    Metric("p2p_tracker_limit_used", "use by clients", _limits("used"), "limit"),
    Metric("p2p_tracker_limit_max", "the limit", _limits("limit"), "limit"),
    Metric(
        "p2p_tracker_limit_refusals_total",
        "refusals and closed connections",
        _limits("refused"),
        "limit",
    ),
    Metric(
        "p2p_tracker_failures_total",
        "internal exceptions, normally 0; see the log",
        lambda now: sum(now.source.replica.boundary.counts.values()),
    ),
    # -- what is replicated
    Metric("p2p_tracker_names", "names", _count("files")),
    Metric("p2p_tracker_versions", "versions of all names", _count("versions")),
    Metric(
        "p2p_tracker_names_unseeded",
        "names whose newest version has no seeder; absent until scanned, at 500 a second",
        lambda now: now.unseeded.count,
    ),
    Metric("p2p_tracker_contents", "content ids that peers serve", _count("contents")),
    Metric("p2p_tracker_peers", "peers with a lease", _count("leases")),
    Metric("p2p_tracker_memberships", "memberships of peers in swarms", _count("memberships")),
    Metric("p2p_tracker_sessions", "open request sessions", _count("sessions")),
)
OF_IDENTITY: Final[tuple[Metric[TrackerReadings], ...]] = (
    Metric(
        "p2p_tracker_certificate_expiry_timestamp_seconds",
        "its certificate, if any; renewed automatically",
        lambda now: _ends(now.identity["certificate_ends"]),
    ),
    Metric(
        "p2p_tracker_authority_expiry_timestamp_seconds",
        "the trackers' authority, if any",
        lambda now: _ends((now.identity["authorities"] or {}).get("ends")),
    ),
)

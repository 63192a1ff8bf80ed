"""Finds in ``/stats`` what an operator should know before it becomes a failure. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any, Final, NamedTuple

from tracker_raft.admin.monitoring.words import counted
from tracker_raft.support.output.severity import Severity
from tracker_raft.support.output.units import size

FREE_BYTES_MIN: Final = 2_000_000_000
"""The free disk space below which a tracker gets a warning. A log grows by gigabytes before
snapshots shorten it."""
SYNC_MS_MAX: Final = 500
LATE_MS_MAX: Final = 1000
CERTIFICATE_DAYS_MIN: Final = 7
"""The remaining days of a tracker's certificate below which it gets a warning. Trackers renew
theirs long before."""


class ClusterWarning(NamedTuple):
    severity: Severity
    node: str
    """The tracker that the warning is about, or empty if it concerns the cluster."""
    text: str


def find(stats: Mapping[str, Any]) -> Iterator[ClusterWarning]:
    """Yield the warnings about the trackers in ``/stats``. A tracker that does not answer is left
    to the headline."""
    changes = stats["leader_changes"]
    if changes["flapping"]:
        text = f"The leader changed {changes['recent']} times in 15 minutes"
        yield ClusterWarning(Severity.PROBLEM, "", text)
    for member in stats["members"]:
        yield from _of(member)
    ends = stats["certificate_ends"]
    if ends is not None:
        left = datetime.fromisoformat(ends).timestamp() - stats["time_ms"] / 1000
        if (days := left / 86_400) < CERTIFICATE_DAYS_MIN:
            when = f"expires in {days:.0f} days" if days > 0 else "has expired"
            text = f"The certificate of {stats['node']} {when} and was not renewed; see its log"
            yield ClusterWarning(Severity.PROBLEM, stats["node"], text)
    if failures := sum(stats["failures"].values()):
        text = f"{stats['node']} had {counted(failures, 'internal error')}; see its log"
        yield ClusterWarning(Severity.WARNING, stats["node"], text)


def _of(member: Mapping[str, Any]) -> Iterator[ClusterWarning]:
    node = member["node"]
    if member["refused"]:
        text = f"The connection with {node} was refused: {member['refused']}"
        yield ClusterWarning(Severity.PROBLEM, node, text)
    if member["disk_full"]:
        text = f"The disk of {node} is full, so it accepts no writes"
        yield ClusterWarning(Severity.PROBLEM, node, text)
    elif member["free_bytes"] is not None and member["free_bytes"] < FREE_BYTES_MIN:
        free = size(member["free_bytes"])
        yield ClusterWarning(Severity.WARNING, node, f"The disk of {node} has {free} left")
    if hangs_ms := member.get("disk_hangs_ms"):
        text = f"The disk of {node} hangs: a sync has taken {hangs_ms / 1000:.0f} s so far"
        yield ClusterWarning(Severity.PROBLEM, node, text)
    elif (member["sync_ms"] or 0) > SYNC_MS_MAX:
        text = f"The disk of {node} takes {member['sync_ms']} ms to sync"
        yield ClusterWarning(Severity.WARNING, node, text)
    if (member["late_ms"] or 0) > LATE_MS_MAX:
        text = f"{node} is overloaded: its event loop lags by up to {member['late_ms']} ms"
        yield ClusterWarning(Severity.WARNING, node, text)

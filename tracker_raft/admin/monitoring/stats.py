"""``/stats``: one JSON document with all that the live page and ``top`` show.

``docs/internals/stats.md`` lists its fields.
"""

from __future__ import annotations

import json
import math
import time
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from msgspec import Struct, field

from tracker_raft.admin.monitoring import warnings
from tracker_raft.admin.monitoring.actions import described
from tracker_raft.admin.monitoring.fleet_view import FleetReport, FleetView
from tracker_raft.admin.monitoring.members import MemberReport, MemberReports
from tracker_raft.admin.monitoring.source import TrackerParts
from tracker_raft.admin.monitoring.swarms import SLICE_S, BusySwarms
from tracker_raft.admin.monitoring.unseeded import UnseededNames
from tracker_raft.admin.monitoring.verdict import judge
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.raft.status import ReplicaStatus
from tracker_raft.support.histogram import Histogram
from tracker_raft.support.output.elections import because
from tracker_raft.support.system.tasks import Slices
from tracker_raft.versions import SOFTWARE

CHANGES_SHOWN: Final = 20
FORMAT: Final = 1
"""The format version of ``/stats``. It grows when a field changes its meaning or is removed; new
fields do not change it."""


WATCHED_S: Final = 300.0
"""The time after the last read of ``/stats`` or ``/metrics`` for which the tracker keeps searching
for names without a seeder."""


class Measured(Struct):
    """The data that a tracker's monitoring collects itself: the others' reports, delays and
    scans."""

    reports: MemberReports
    loop_delays: Histogram = field(default_factory=Histogram)
    """How late the event loop was, in seconds."""
    unseeded: UnseededNames = field(default_factory=UnseededNames)
    read_s: float = -math.inf
    """The monotonic time at which ``/stats`` or ``/metrics`` was last made for a reader."""

    def is_watched(self) -> bool:
        return time.monotonic() < self.read_s + WATCHED_S


class Stats:
    """Makes the JSON document of ``/stats`` for operators."""

    def __init__(self, source: TrackerParts, measured: Measured, fleet: FleetView) -> None:
        self._source = source
        self._fleet = fleet
        self._measured = measured
        self._reports = measured.reports
        self._unseeded = measured.unseeded
        self._swarms = BusySwarms(lambda: source.replica.machine, source.is_electing)

    async def make(self) -> bytes:
        self._measured.read_s = time.monotonic()
        # One pass for the whole document: the next one may end while the tables are packed.
        scan = await self._fleet.scan()
        tables = [
            await self._packed("placements", scan.placements),
            await self._packed("agents", scan.agents),
            await self._packed("swarms", await self._swarms.rows()),
        ]
        fleet = self._fleet.report(scan)
        head = {**self._head(fleet), "hosts": scan.hosts}
        stats = _json({**_judged(head, fleet), **head})
        return f"{stats[:-1]},{','.join(tables)}}}".encode()

    async def _packed(self, name: str, rows: Sequence[dict[str, Any]]) -> str:
        """Encode ``rows`` as the JSON field ``name``, with pauses for the event loop."""
        slices, packed = Slices(SLICE_S, self._source.is_electing), []
        for row in rows:
            packed.append(_json(row))
            await slices.pause()
        return f'"{name}":[{",".join(packed)}]'

    def _head(self, fleet: FleetReport) -> dict[str, Any]:
        """Return the fields of ``/stats`` except those on swarms and hosts. The work is
        constant."""
        source, replica = self._source, self._source.replica
        status, machine = replica.status(), replica.machine
        elections = status.elections
        actions = described(source.actions())
        self._fleet.merge_pushes(actions)
        return {
            **origin(source),
            "software": SOFTWARE,
            "cluster_version": machine.version,
            "uptime_ms": source.uptime_ms(),
            "role": status.role,
            "leader": status.leader,
            "term": status.term,
            "commit": status.commit,
            "applied": status.applied,
            "election": _election(elections.last_election()),
            "leader_changes": asdict(elections.changes),
            "members": self._members(status),
            "identity": str(source.identity.mode),
            "certificate_ends": source.identity.status()["certificate_ends"],
            "failures": replica.boundary.counts,
            "budgets": [budget._asdict() for budget in source.server.budgets()],
            "counts": {**machine.counts(), "clients": len(source.server.connections)},
            "unseeded": {"count": self._unseeded.count, "names": self._unseeded.names},
            "mirrors": fleet.mirrors,
            "copies": fleet.copies,
            "events": [asdict(event) for event in source.events.kept],
            "changes": _changes(machine),
            "actions": actions,
            "rollout_events": fleet.rollout_events,
        }

    def _members(self, status: ReplicaStatus) -> list[dict[str, Any]]:
        source = self._source
        own, links = source.config.node, source.links
        behind, own_lag = status.elections.behind or {}, max(0, status.commit - status.applied)
        found = []
        for member in links.allowed.in_force.configuration.completed(links.identity).members:
            node = member.node
            report = source.report() if node == own else self._reports.of(node)
            role = (
                "learner" if not member.votes else _role(node, status.leader, status.term, report)
            )
            found.append(
                {
                    "node": node,
                    "role": role,
                    "linked": node == own or node in links.connected,
                    "refused": links.refused.get(node),
                    "endpoint": member.endpoint,
                    "raft": member.raft,
                    "behind": behind.get(node, 0) if status.elections.behind is not None else None,
                    "round_trip_ms": _ms(self._reports.round_trip_s(node), 3),
                    "silent_ms": 0 if node == own else _ms(self._reports.silent_s(node)),
                    "lag": own_lag if node == own else self._reports.lag(node),
                    **_reported(report),
                }
            )
        return found


def origin(source: TrackerParts) -> dict[str, Any]:
    """The fields that say which tracker has made a document, and when."""
    return {
        "format": FORMAT,
        "node": source.config.node,
        "cluster": source.config.cluster,
        "time_ms": round(time.time() * 1000),
    }


def _json(value: dict[str, Any]) -> str:
    return json.dumps(value, separators=(",", ":"))


def _election(last: dict[str, Any] | None) -> dict[str, Any] | None:
    return None if last is None else {**last, "because": because(last["reason"])}


def _judged(head: dict[str, Any], fleet: FleetReport) -> dict[str, Any]:
    """Return the fields ``verdict`` and ``warnings`` of ``/stats``, which tell people what the
    others mean."""
    found = [*fleet.warnings, *warnings.find(head)]
    voters = [member for member in head["members"] if member["role"] != "learner"]
    silent = [member["node"] for member in voters if not member["linked"]]
    nodes = [one["node"] for one in voters]
    verdict, found = judge(nodes, silent, head["leader"], found, fleet.lacking, fleet.headlines)
    return {"verdict": verdict._asdict(), "warnings": [one._asdict() for one in found]}


REPORTED: Final = (
    "software",
    "http",
    "term",
    "commit",
    "applied",
    "log_bytes",
    "free_bytes",
    "late_ms",
    "sync_ms",
    "uptime_ms",
    "clients",
    "disk_full",
    "disk_hangs_ms",
)
"""Fields of a member that it reports itself."""


def _reported(report: MemberReport | None) -> dict[str, Any]:
    return {name: None if report is None else getattr(report, name) for name in REPORTED}


def _role(node: str, leader: str | None, term: int, report: MemberReport | None) -> str | None:
    """The role of a voter. Its last report may be from before an election."""
    if node == leader:
        return "leader"
    if report is None:
        return None
    is_over = report.role == "leader" or (leader is not None and report.term <= term)
    return "follower" if is_over else report.role


def _changes(machine: TrackerMachine) -> list[dict[str, Any]]:
    """The latest changes of files, newest first."""
    return [
        {
            "index": change.index,
            "position": change.position,
            "kind": change.kind,
            "name": change.file.name,
            "version": change.file.version,
            "tag": change.tag or None,
        }
        for change in map(unpack, machine.changes.newest(CHANGES_SHOWN))
    ]


def _ms(seconds: float | None, digits: int | None = None) -> float | None:
    return None if seconds is None else round(seconds * 1000, digits)

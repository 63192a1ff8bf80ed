"""Answers what a tracker's monitoring asks about hosts and rollouts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Final

from tracker_raft.admin.monitoring.actions import sentence
from tracker_raft.admin.monitoring.fleet_view import FleetReport, HostScan, Row
from tracker_raft.admin.monitoring.source import TrackerParts
from tracker_raft.admin.monitoring.stats import Measured
from tracker_raft.fleet.monitoring import summary
from tracker_raft.fleet.monitoring.hosts import PlacedHosts
from tracker_raft.fleet.monitoring.metrics import fleet_metrics
from tracker_raft.fleet.monitoring.rollout_events import RolloutEvents
from tracker_raft.fleet.monitoring.stats import FleetStats
from tracker_raft.fleet.protocol.copies import ReadMissingCopies
from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, Stage
from tracker_raft.machine.access.namespaces import View
from tracker_raft.origins.mirror_counts import MirrorUse
from tracker_raft.protocol.access import Actor
from tracker_raft.support.http.metrics import Metric

MISSING_SHOWN: Final = 5


class FleetMonitor:
    """The :class:`~tracker_raft.admin.monitoring.fleet_view.FleetView` of one tracker."""

    def __init__(self, source: TrackerParts, measured: Measured, mirrors: MirrorUse) -> None:
        self._replica, self._lag_ms = source.replica, source.lag_ms
        self._mirrors = mirrors
        self._hosts = PlacedHosts(
            lambda: source.replica.machine, lambda: source.replica.time_ms(), source.is_electing
        )
        self._events = RolloutEvents()
        self._stats = FleetStats(source, measured, self._hosts, self._event_rows)

    def note_events(self) -> None:
        self._events.look(self._replica.machine.placements.rollouts.current.events, self._lag_ms())

    def look(self) -> None:
        self._hosts.look()

    async def scan(self) -> HostScan:
        hosts = self._hosts
        await hosts.update()
        counts = None if hosts.counts is None else asdict(hosts.counts)
        return HostScan(counts, hosts.placements, hosts.agents)

    def report(self, scan: HostScan) -> FleetReport:
        copies = self._copies()
        lacking, warnings = summary.missing_copies(copies, scan.placements)
        return FleetReport(
            mirrors=self._mirrors.shown(),
            copies=copies,
            rollout_events=self._event_rows(None),
            headlines=summary.describe(scan.hosts, scan.placements, scan.agents),
            lacking=lacking,
            warnings=warnings,
        )

    def merge_pushes(self, actions: Sequence[Row]) -> None:
        merge_pushes(actions)

    async def metrics(self) -> Sequence[Metric[object]]:
        await self._hosts.update()
        return fleet_metrics(self._hosts.counts, self._replica.machine.placements.copies.missing)

    async def stats_for(self, actor: Actor) -> bytes:
        return await self._stats.get(actor)

    def _event_rows(self, sees: View | None) -> list[Row]:
        """The latest switches and halts."""
        self.note_events()
        return self._events.rows(self._replica.machine.time_ms, sees, self._lag_ms())

    def _copies(self) -> Row:
        """How many versions were pushed, and the first ones that lack copies."""
        copies = self._replica.machine.placements.copies
        page = copies.missing_page(ReadMissingCopies(limit=MISSING_SHOWN), None)
        return {"kept": copies.kept, "missing": copies.missing, "versions": page["versions"]}


def merge_pushes(actions: Sequence[Row]) -> None:
    """Edit ``actions``, which are audit rows with a ``text`` and come newest first.

    A push has a row for its start, one for its version and one for each tag. The newest of them
    gets a text for the whole push, and the others are marked as ``repeated``.
    """
    ends: dict[tuple[str, str], Row] = {}
    details: dict[tuple[str, str], str] = {}
    for row in actions:
        version, _, tag = row["detail"].partition(" as ")
        push = row["name"], version
        end = ends.get(push)
        if row["action"] == Stage.op and end is not None:
            row["repeated"] = True
            del ends[push]
        elif row["action"] == CommitStage.op and end is not None and end["index"] == row["index"]:
            row["repeated"] = True
            details[push] += f", {tag}" if tag else ""
            end["text"] = sentence({**end, "detail": details[push]})
        elif row["action"] in (CommitStage.op, EndStage.op):
            ends[push], details[push] = row, row["detail"]

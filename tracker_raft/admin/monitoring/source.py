"""Gives the monitoring access to the parts of a tracker, and answers its common questions about
them."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from msgspec import Struct

from tracker_raft.admin.monitoring.events import ClusterEvents, ClusterView
from tracker_raft.admin.monitoring.health import missing_links
from tracker_raft.admin.monitoring.members import MemberReport, MemberReports
from tracker_raft.config import NodeConfig
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.snapshot import file as snapshots
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.server.own_identity import OwnIdentity
from tracker_raft.server.server import Server
from tracker_raft.support.histogram import Histogram
from tracker_raft.support.system import real_time as time
from tracker_raft.versions import SOFTWARE


class DiskFacts(Struct, frozen=True):
    """The free space of a data directory, and the time of its newest snapshot."""

    free_bytes: int = 0
    snapshot_s: float = 0.0
    """When the newest snapshot was written (Unix time); 0: there is none."""

    @classmethod
    def of(cls, directory: Path) -> DiskFacts:
        """Read the free space and the snapshot's time in ``directory``. This may wait for the disk.
        Raises ``OSError``."""
        free_bytes = shutil.disk_usage(directory).free
        try:
            return cls(free_bytes, (directory / snapshots.NAME).stat().st_mtime)
        except FileNotFoundError:
            return cls(free_bytes)


ACTIONS_SHOWN = 20
ELECTION_S = 0.5
"""The longest time that monitoring pauses for an election. A longer time without a leader is an
outage, and has to be shown."""
SETTLES_S = 0.1
"""The time that monitoring pauses after an election, while clients repeat their requests."""


@dataclass(slots=True)
class TrackerParts:
    """The parts of one tracker that the monitoring reads."""

    config: NodeConfig
    replica: Replica
    links: TcpLinks
    server: Server
    identity: OwnIdentity
    disk: Callable[[], DiskFacts]
    syncs: Histogram
    """The durations of the syncs of the tracker's log."""
    http: str = ""
    """The address of the HTTP port; empty: there is none."""
    started_s: float = field(default_factory=time.monotonic)
    _leader: tuple[str | None, float] = None, 0.0
    """The leader that was last seen, and the time since when."""
    events: ClusterEvents = field(init=False)
    _applied: int = 0
    _lags_ms: dict[int, int] = field(default_factory=dict)
    """For each log index of :meth:`actions`, the lowest result of :meth:`lag_ms` since it was
    first seen. After a replay, the first result includes the idle time before the start."""

    def __post_init__(self) -> None:
        self.events = ClusterEvents(self.view())

    def is_electing(self) -> bool:
        """Whether there is, or just was, an election: everything else can wait for a moment."""
        leader, now_s = self.replica.leader, time.monotonic()
        if leader != self._leader[0]:
            self._leader = leader, now_s
        hold_s = ELECTION_S if leader is None else SETTLES_S
        return now_s < self._leader[1] + hold_s

    def uptime_ms(self) -> int:
        return round((time.monotonic() - self.started_s) * 1000)

    def lag_ms(self) -> int:
        """Return how far the state machine's time is behind this tracker's clock.

        Logical time alone cannot date an event, because each election loses the time since the last
        entry. So an event's age is its logical age, plus what the lag has grown since it was seen.
        """
        return round(time.monotonic() * 1000) - self.replica.machine.time_ms

    def note_actions(self) -> None:
        """Date the new rows of the audit trail. Call this as often as :meth:`view`."""
        if (applied := self.replica.machine.applied) != self._applied:
            self._applied = applied
            self.actions()

    def actions(self) -> list[dict[str, Any]]:
        """Return the last rows of the audit trail, newest first, with their ages in real time."""
        machine, lag_ms = self.replica.machine, self.lag_ms()
        rows = machine.newest_actions(ACTIONS_SHOWN, machine.time_ms)
        indexes = (row["index"] for row in rows)
        self._lags_ms = {one: min(self._lags_ms.get(one, lag_ms), lag_ms) for one in indexes}
        for row in rows:
            row["ago_ms"] += lag_ms - self._lags_ms[row["index"]]
        return rows

    def view(self) -> ClusterView:
        """The state of the cluster, for :class:`ClusterEvents`. Called ten times a second."""
        replica, links = self.replica, self.links
        election = replica.last_election
        return ClusterView(
            term=replica.term,
            leader=replica.leader,
            linked=links.connected,
            members=tuple(one.node for one in links.allowed.in_force.configuration.members),
            reason="" if election is None else election.reason,
        )

    def missing_links(self, reports: MemberReports) -> str:
        """Names the members that the leader reaches and this tracker does not; empty: there are
        none, or there is no leader."""
        view, own = self.view(), self.config.node
        if view.leader is None or view.leader == own:
            return ""
        return missing_links(
            [node for node in view.members if node != own and node not in view.linked],
            leader=view.leader,
            leader_links=reports.links(view.leader),
        )

    def has_caught_up(self, reports: MemberReports) -> bool:
        """Return whether this tracker has applied what the leader last reported as committed."""
        leader = self.replica.leader
        if leader is None:
            return False
        report = reports.of(leader)
        return report is None or report.commit <= self.replica.status().applied

    def report(self) -> MemberReport:
        """Return the state that this tracker reports to the others."""
        status = self.replica.status()
        elections = status.elections
        return MemberReport(
            role=status.role,
            software=SOFTWARE,
            http=self.http,
            term=status.term,
            commit=status.commit,
            applied=status.applied,
            log_bytes=elections.log_bytes,
            free_bytes=self.disk().free_bytes,
            late_ms=round(elections.late_s * 1000),
            sync_ms=round(elections.sync_s * 1000),
            uptime_ms=self.uptime_ms(),
            clients=len(self.server.connections),
            disk_full=status.disk_full,
            disk_hangs_ms=round(status.disk_hangs_s * 1000),
        )

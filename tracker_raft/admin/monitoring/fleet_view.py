"""What the monitoring asks about hosts and rollouts. :mod:`tracker_raft.fleet.monitoring` answers.

The monitoring decides when to ask and where the answers stand, but it does not read the rows.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

if TYPE_CHECKING:
    from tracker_raft.admin.monitoring.verdict import Fleet
    from tracker_raft.admin.monitoring.warnings import ClusterWarning
    from tracker_raft.protocol.access import Actor
    from tracker_raft.support.http.metrics import Metric

Row = dict[str, Any]


class HostScan(NamedTuple):
    """The fields of ``/stats`` that come from one complete scan of the hosts."""

    hosts: Row | None
    placements: Sequence[Row]
    agents: Sequence[Row]


class FleetReport(NamedTuple):
    """The fleet's other fields of ``/stats``, and its share of the headline and the warnings."""

    mirrors: Row
    copies: Row
    rollout_events: Sequence[Row]
    headlines: Fleet
    lacking: int
    """The number of versions with too few copies."""
    warnings: Sequence[ClusterWarning]
    """Warnings for the first of those versions."""


class FleetView(Protocol):
    """The hosts and rollouts of one tracker. All methods run on its event loop."""

    def note_events(self) -> None:
        """Keep the rollout events that are new, before the state machine forgets them."""

    def look(self) -> None:
        """Run one slice of an unfinished scan of the hosts."""

    async def scan(self) -> HostScan:
        """Begin or continue a scan of the hosts, and return the last complete one."""

    def report(self, scan: HostScan) -> FleetReport:
        """Describe the fleet as it is now, with the hosts of ``scan``. The work is constant."""

    def merge_pushes(self, actions: Sequence[Row]) -> None:
        """Edit the ``actions`` of ``/stats`` so that each push is told once."""

    async def metrics(self) -> Sequence[Metric[object]]:
        """Begin or continue a scan of the hosts, and return the fleet's metrics."""

    async def stats_for(self, actor: Actor) -> bytes:
        """Return ``/stats`` for a reader or a publisher, who sees only the fleet."""

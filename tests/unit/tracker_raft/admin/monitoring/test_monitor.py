"""What the monitoring of a tracker may not do to it."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from tracker_raft.admin.monitoring.monitor import Monitor
from tracker_raft.support.boundary import Boundary


def test_a_defect_in_a_report_costs_no_link() -> None:
    """Broken: trackers lose their links, and so their leader, because one cannot describe
    itself."""

    def report() -> None:
        raise ValueError("a defect")

    async def ping() -> tuple[Any, Boundary]:
        replica = SimpleNamespace(boundary=Boundary())
        links = SimpleNamespace()
        source: Any = SimpleNamespace(
            links=links, replica=replica, report=report, is_electing=lambda: False
        )
        fleet: Any = SimpleNamespace()
        Monitor(source, lambda measured: fleet)
        links.on_ping("n2", {"report": {}})
        return links.pings("n2"), replica.boundary

    said, boundary = asyncio.run(ping())
    assert said == {}
    assert boundary.counts == {"a report of a tracker": 1, "a report to a tracker": 1}

"""``/stats`` for readers and publishers: what ``rollout`` and ``agents`` show them, and no more.

The document is put together from its own list of fields, so a field that is added for operators
does not appear here by accident. Closed namespaces count nowhere, not even in the headline.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from typing import Any, Final

from tracker_raft.admin.monitoring.source import TrackerParts
from tracker_raft.admin.monitoring.stats import Measured, origin
from tracker_raft.fleet.monitoring import summary as fleet
from tracker_raft.fleet.monitoring.hosts import PlacedHosts
from tracker_raft.machine.access.namespaces import View
from tracker_raft.protocol.access import Actor
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.http.documents import Document

DOCUMENTS_MAX: Final = 64
"""The most users' keys whose ``/stats`` is cached. Those that asked last are kept."""
WITHHELD: Final[dict[str, Any]] = {
    "commit": 0,
    "members": [],
    "swarms": [],
    "counts": {"files": 0},
    "unseeded": {"count": None, "names": []},
}
"""Empty values for the fields of ``/stats`` that only operators may see, so that all replies have
the same keys."""


class FleetStats:
    """Makes ``/stats`` for each reader's or publisher's key, at most once a second."""

    def __init__(
        self,
        source: TrackerParts,
        measured: Measured,
        hosts: PlacedHosts,
        events: Callable[[View | None], list[dict[str, Any]]],
    ) -> None:
        """``events`` returns the latest switches and halts that a view may see."""
        self._source = source
        self._measured = measured
        self._hosts = hosts
        self._events = events
        self._scanned = Document(self._scan)
        self._documents: dict[str, Document[bytes]] = {}

    async def get(self, actor: Actor) -> bytes:
        document = self._documents.get(actor.key) or Document(partial(self._make, actor))
        put_newest(self._documents, actor.key, document, DOCUMENTS_MAX)
        return await document.get()

    async def _scan(self) -> bool:
        """Update the scan of the hosts, which the documents of all users share."""
        self._measured.read_s = time.monotonic()
        await self._hosts.update()
        return True

    async def _make(self, actor: Actor) -> bytes:
        await self._scanned.get()
        source, replica = self._source, self._source.replica
        sees = replica.machine.namespaces.view(actor)
        seen = self._hosts.seen_by(sees)
        counts = None if seen.counts is None else asdict(seen.counts)
        described = fleet.describe(counts, seen.placements, seen.agents)
        verdict, warnings = fleet.judge_fleet(described, has_leader=replica.leader is not None)
        document = {
            **origin(source),
            "fleet_only": True,
            "pages": self._pages(),
            "verdict": verdict._asdict(),
            "warnings": [one._asdict() for one in warnings],
            "hosts": counts,
            "placements": seen.placements,
            "agents": seen.agents,
            "rollout_events": self._events(sees),
            **WITHHELD,
        }
        return json.dumps(document, separators=(",", ":")).encode()

    def _pages(self) -> list[str]:
        """Return the trackers' HTTP addresses, at which the command ``page`` can ask for a link to
        the live page."""
        reports = map(self._measured.reports.of, self._source.view().members)
        found = [self._source.http, *(one.http for one in reports if one is not None)]
        return [address for address in found if address]

"""Which swarms are busy, and who lacks which version.

A cluster may have millions of swarms. Each call looks at the next few hundred and at the latest
changes, and keeps the busiest ones. So a small cluster is shown as it is, and in a very large one a
swarm that becomes busy is found within minutes, a new version at once.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import asdict
from itertools import accumulate
from typing import Any, Final

from tracker_raft.machine.swarm.overview import NamedSwarm, Overview, VersionHolder
from tracker_raft.machine.swarm.swarm_table import SwarmSize
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.support.system.tasks import Slices

SLICE: Final = 50
SLICES: Final = 10
"""The most slices of :data:`SLICE` swarms that one search for busy swarms examines. Each takes
about 0.5 ms."""
SHOWN: Final = 40
KEPT: Final = 2 * SHOWN
CHANGES: Final = 20
"""The number of latest changes whose names are considered first for the list of swarms."""
PEERS_SHOWN: Final = 20
"""The most peers listed that have a version, and the most listed that lack it."""
PEERS_CHARS_MAX: Final = 2_500
"""The largest size of the names, addresses and zones in one list of peers, in JSON. Peers choose
them, so a few peers could otherwise make the document too large for any reader."""
SLICE_S: Final = 0.001
"""The longest time that the search runs on the event loop without a pause."""


def _busy(size: SwarmSize) -> tuple[int, int, bytes]:
    return size.leechers, size.seeders, size.content


class BusySwarms:
    """Finds the busiest swarms, a slice at a time. ``machine`` returns the present state machine.
    The search pauses while ``is_busy()``."""

    def __init__(
        self, machine: Callable[[], TrackerMachine], is_busy: Callable[[], bool] = lambda: False
    ) -> None:
        self._machine = machine
        self._is_busy = is_busy
        self._after = b""
        """The last content that was examined."""
        self._kept: list[bytes] = []
        """Contents of the busiest swarms that were found."""

    async def rows(self) -> list[dict[str, Any]]:
        """The busiest swarms, for ``/stats``."""
        slices = Slices(SLICE_S, self._is_busy)
        for _ in range(SLICES):
            if self._look(self._machine().overview()):
                break
            await slices.pause()
        names = dict.fromkeys(name for _, _, name, _ in self._machine().changes.newest(CHANGES))
        overview = self._machine().overview()
        for content in self._kept:
            names |= dict.fromkeys(overview.names_of(content))
        found: list[NamedSwarm] = []
        for name in list(names)[: SHOWN + CHANGES]:
            if (swarm := self._machine().overview().swarm(name)) is not None:
                found.append(swarm)
            await slices.pause()
        found.sort(key=lambda one: (-one.leechers, -len(one.lacking), -one.seeders, one.name))
        rows = []
        for swarm in found[:SHOWN]:
            rows.append(_row(swarm))
            await slices.pause()
        return rows

    def _look(self, overview: Overview) -> bool:
        """Examine the next slice of swarms, and return whether it was the last one."""
        sizes = overview.sizes_after(self._after, SLICE)
        is_last = len(sizes) < SLICE
        self._after = b"" if is_last else sizes[-1].content
        known = {content: overview.size_of(content) for content in self._kept}
        known |= {size.content: size for size in sizes}
        busiest = sorted(known.values(), key=_busy, reverse=True)
        self._kept = [size.content for size in busiest if size.seeders + size.leechers][:KEPT]
        return is_last


def _row(swarm: NamedSwarm) -> dict[str, Any]:
    lacking = _shown(sorted(swarm.lacking, key=lambda one: not one.fetches))
    return {
        "name": swarm.name,
        "version": swarm.version,
        "content": swarm.content.hex(),
        "bytes": swarm.size,
        "published_ms": swarm.record.published_ms or None,
        "publisher": swarm.record.publisher,
        "meta": dict(swarm.record.meta),
        "seeders": swarm.seeders,
        "leechers": swarm.leechers,
        "seeding": [asdict(one) for one in _shown(swarm.seeding)],
        "lacking": [asdict(one) for one in lacking],
        "lacking_more": swarm.is_partial or len(lacking) < len(swarm.lacking),
    }


def _shown(holders: Sequence[VersionHolder]) -> Sequence[VersionHolder]:
    """Return as many of the first ``holders`` as fit into a swarm's row in ``/stats``."""
    first = holders[:PEERS_SHOWN]
    sizes = accumulate(len(json.dumps(one.peer + one.address + one.zone)) for one in first)
    return first[: sum(size <= PEERS_CHARS_MAX for size in sizes)]

"""One file reaches hosts in two zones: what crosses between them, and how long that takes."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.harness.hosts import FRAME_OVERHEAD, Host, hosts
from bench.harness.trunks import Trunk
from bench.report.figure import Figure
from bench.report.fleet import ROUNDS_MAX, TRACKER_NICE, Cost, Fleet
from bench.report.transfers import Scale
from bench.rivals import torrents

AGENTS = 16
TRUNK_MBIT = 40


class TwoZones(Fleet):
    """A fleet with half of its receivers behind a trunk. Only the bytes on the trunk count as
    sent."""

    def __init__(self, every: Sequence[Host], size: int, trunk_mbit: int | None) -> None:
        super().__init__(every, size, None)
        far = self._receivers[1::2]
        self._trunk = Trunk(far, trunk_mbit)
        for host in every:
            host.environment["P2P_ZONE"] = "far" if host in far else "near"

    def _sent_bytes(self) -> int:
        return self._trunk.crossed_bytes()


def _rounds(
    folder: Path, scale: Scale, megabytes: int, trunk_mbit: int | None
) -> tuple[list[Cost], list[Cost]]:
    """Return our costs and libtorrent's. It has none if it is absent."""
    ours, theirs = [], []
    for _ in range(min(scale.rounds, ROUNDS_MAX)):
        with (
            TemporaryDirectory(dir=folder) as homes,
            hosts(2 + AGENTS, Path(homes), tracker_nice=TRACKER_NICE) as every,
        ):
            fleet = TwoZones(every, megabytes * 10**6, trunk_mbit)
            ours.append(fleet.by_agents(is_warm=True))
            if not torrents.absent():
                theirs.append(fleet.by_libtorrent())
    return ours, theirs


def _crossed(costs: Sequence[Cost]) -> list[float]:
    return [cost.copies_sent * AGENTS for cost in costs]


def _seconds(costs: Sequence[Cost]) -> list[float]:
    return [cost.seconds for cost in costs]


def zones(folder: Path, scale: Scale) -> Iterator[Figure]:
    """Without libtorrent, this gives our own row and then raises ImportError."""
    megabytes = scale.of(100)
    ours, theirs = _rounds(folder, scale, megabytes, None)
    yield Figure(
        f"sent between two zones for {megabytes} MB on {AGENTS} agents, unlimited links",
        "what the far zone needs",
        "copies",
        _crossed(ours),
        [1.0] * len(ours),
        f"in {statistics.median(_seconds(ours)):.1f} s",
    )
    torrents.require()
    yield Figure(
        f"sent between two zones while {AGENTS} hosts fetch {megabytes} MB",
        "libtorrent",
        "copies",
        _crossed(ours),
        _crossed(theirs),
        f"libtorrent took {statistics.median(_seconds(theirs)):.1f} s",
    )


def zones_trunk(folder: Path, scale: Scale) -> Iterator[Figure]:
    """Without libtorrent, this gives our own row and then raises ImportError."""
    megabytes = scale.of(50)
    ours, theirs = _rounds(folder, scale, megabytes, TRUNK_MBIT)
    yield Figure(
        f"{megabytes} MB on the last of {AGENTS} agents, trunk of {TRUNK_MBIT} Mbit/s",
        "one copy over the trunk",
        "s",
        _seconds(ours),
        [megabytes * FRAME_OVERHEAD * 8 / TRUNK_MBIT] * len(ours),
        f"{statistics.median(_crossed(ours)):.2f} copies crossed",
    )
    torrents.require()
    yield Figure(
        f"{AGENTS} hosts fetch {megabytes} MB, trunk of {TRUNK_MBIT} Mbit/s",
        "libtorrent",
        "s",
        _seconds(ours),
        _seconds(theirs),
        f"{statistics.median(_crossed(theirs)):.2f} of libtorrent's copies crossed",
    )

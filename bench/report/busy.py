"""Busy fleets: many names at once, and many hosts. Links are unlimited, so CPU time decides."""

from __future__ import annotations

import statistics
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.harness.measure import ROOT, random_file
from bench.report.figure import Figure
from bench.report.fleet import ROUNDS_MAX, Fleet
from bench.report.running import RunningFleet, Spent, running
from bench.report.transfers import Scale
from bench.rivals import torrents

ADAPTER_BYTES, SMALL_BYTES, LARGE_BYTES = 500_000, 1000, 8_000_000
AGENTS_MIN = 3
CONNECTIONS_BUDGET, MEMORY_BUDGET_MIB = 2, 150
OLD_RELEASE, OLD_COMMIT, OLD_LIMIT_S = "0.6.0", "8542967a", 90.0


def _agents(usual: int, scale: Scale) -> int:
    return max(scale.of(usual), AGENTS_MIN)


def _rounds(scale: Scale) -> range:
    return range(min(scale.rounds, ROUNDS_MAX))


# -- many names -----------------------------------------------------------------------------------


def _adapters(folder: Path, count: int) -> list[str]:
    folder.mkdir(exist_ok=True)
    names = [f"adapter{number}" for number in range(count)]
    for name in names:
        random_file(folder / name, ADAPTER_BYTES)
    return names


def _placed(fleet: RunningFleet, names: Sequence[str], *, restarts: bool = False) -> Spent:
    def place() -> None:
        fleet.place(names)
        if restarts:
            fleet.wait(names[:1])
            fleet.restart()
        fleet.wait(names)

    fleet.push(names)
    spent = fleet.spent_on(place)
    fleet.compare(names)
    return spent


def names_40(folder: Path, scale: Scale) -> Iterator[Figure]:
    agents, count = _agents(12, scale), scale.of(40)
    one, many = [], []
    for _ in _rounds(scale):
        with running(agents, folder) as fleet:
            _adapters(fleet.publisher.home / "all", count)
            one.append(_placed(fleet, ["all"]))
            many.append(_placed(fleet, _adapters(fleet.publisher.home, count)))
    connections = statistics.median(spent.connections for spent in many)
    yield Figure(
        f"CPU time of each of {agents} hosts for {count} names of 500 kB",
        "the same files as one directory",
        "s",
        [spent.cpu_s for spent in many],
        [spent.cpu_s for spent in one],
        f"each opened {connections:.0f} connections",
    )


def names_400(folder: Path, scale: Scale) -> Iterator[Figure]:
    agents, few = _agents(12, scale), scale.of(40)
    seconds, peaks = [], []
    for count, restarts in (few, False), (10 * few, False), (10 * few, True):
        with running(agents, folder) as fleet:
            names = _adapters(fleet.publisher.home, count)
            seconds.append([_placed(fleet, names, restarts=restarts).seconds])
            peaks.append(fleet.peak_mib())
    small, large, restarted = seconds
    what = f"{10 * few} names"
    yield Figure(f"{agents} hosts fetch {what} of 500 kB", f"{few} names", "s", large, small)
    case = f"{what}, while the tracker and all agents are killed and restart at once"
    yield Figure(case, "no restart", "s", restarted, large)
    case = f"peak memory of an agent with {what}"
    yield Figure(case, "our budget", "MiB", [max(peaks)], [MEMORY_BUDGET_MIB])


# -- many hosts -----------------------------------------------------------------------------------


def _small_releases(fleet: RunningFleet, scale: Scale) -> list[Spent]:
    """Return the cost of a fleet's first release, and of one more for each round."""
    return [fleet.release(SMALL_BYTES) for _ in range(1 + len(_rounds(scale)))]


def _beside_libtorrent(fleet: RunningFleet, agents: int, scale: Scale) -> Figure:
    """Measure large releases, and then end the agents and measure the rival on their hosts."""
    torrents.require()
    ours = [fleet.release(LARGE_BYTES) for _ in _rounds(scale)]
    fleet.kill()
    rival = Fleet(fleet.every, LARGE_BYTES, None)
    sent = statistics.median(spent.sent_bytes for spent in ours) / LARGE_BYTES
    return Figure(
        f"8 MB from `push` until {agents} hosts have switched",
        "libtorrent, unencrypted",
        "s",
        [spent.seconds for spent in ours],
        [rival.by_libtorrent().seconds for _ in ours],
        f"our hosts sent {100 * sent:.0f} %",
    )


def hosts_40(folder: Path, scale: Scale) -> Iterator[Figure]:
    agents = _agents(40, scale)
    with running(agents, folder) as fleet:
        _, second = (fleet.release(SMALL_BYTES) for _ in range(2))
        case = f"opened by each of {agents} hosts for a second release of 1 kB"
        yield Figure(case, "our budget", "connections", [second.connections], [CONNECTIONS_BUDGET])
        yield _beside_libtorrent(fleet, agents, scale)


def hosts_100(folder: Path, scale: Scale) -> Iterator[Figure]:
    few, agents = _agents(10, scale), _agents(100, scale)
    with running(few, folder) as fleet:
        _, *among_few = _small_releases(fleet, scale)
    with running(agents, folder) as fleet:
        first, *later = _small_releases(fleet, scale)
        yield Figure(
            f"a host's CPU time for a release of 1 kB, among {agents} hosts",
            f"among {few} hosts",
            "s",
            [spent.cpu_s for spent in later],
            [spent.cpu_s for spent in among_few],
        )
        yield _beside_libtorrent(fleet, agents, scale)
    later_ms = 1000 * statistics.median(spent.tracker_cpu_s for spent in later)
    old, rival = _old_first_release(agents, folder)
    yield Figure(
        f"the tracker's CPU time for each of {agents} hosts, for a first release of 1 kB",
        rival,
        "s",
        [first.tracker_cpu_s],
        [old.tracker_cpu_s],
        f"later releases took {later_ms:.1f} ms",
    )


def _old_first_release(agents: int, folder: Path) -> tuple[Spent, str]:
    """Return what 1 kB costs a fleet of :data:`OLD_RELEASE`, and that fleet's name in the table."""
    (source := folder / "old").mkdir()
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", OLD_COMMIT])
    subprocess.run(["tar", "-xC", source], input=archive, check=True)
    words = [f"release {OLD_RELEASE}"]
    with running(agents, folder, source) as fleet:

        def roll_out() -> None:
            try:
                fleet.roll_out(SMALL_BYTES, OLD_LIMIT_S)
            except RuntimeError:
                words.append(f"unfinished within {OLD_LIMIT_S:g} s")

        return fleet.spent_on(roll_out), ", ".join(words)


def hosts_200(folder: Path, scale: Scale) -> Iterator[Figure]:
    counts, seconds = (_agents(200, scale), _agents(20, scale)), []
    for agents in counts:
        with running(agents, folder) as fleet:
            fleet.release(SMALL_BYTES)
            seconds.append([fleet.release(LARGE_BYTES).seconds])
    case = f"8 MB from `push` until {counts[0]} hosts have switched"
    yield Figure(case, f"{counts[1]} hosts on the same cores", "s", seconds[0], seconds[1])

"""Thousands of played hosts (:mod:`bench.played`): what they cost real trackers. They move no
files."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import click

from bench.played.figures import Phase
from bench.played.phases import AT_ONCE, SECONDS, played
from bench.played.records import STEP_GOAL_S, Elections
from bench.report.figure import Figure
from bench.report.transfers import Scale

BUDGET = "our budget"
RELEASE_GOAL_S = 0.001
FETCH_GOAL_PERCENT = 25.0


@dataclass(frozen=True, slots=True)
class PlayedFleet:
    hosts: int
    trackers: int

    def measure(self, folder: Path, scale: Scale) -> Iterator[Figure]:
        timed = (f"{name}:{seconds * min(scale.share, 1)}" for name, seconds in SECONDS.items())
        last = ("leader",) if self.trackers > 1 else ()
        phases = {}
        with played(folder, scale.of(self.hosts), self.trackers) as fleet:
            for phase in fleet.play(["start", "restart", *timed, "release", "turns", *last]):
                click.echo("\n".join(phase.lines()), err=True)
                if not phase.is_finished:
                    raise RuntimeError(f"the phase {phase.name} did not end in time")
                phases[phase.name] = phase
        yield from figures(phases, self.trackers)


def figures(phases: Mapping[str, Phase], trackers: int) -> Iterator[Figure]:
    """Give the rows for the phases of one fleet."""
    every, hosts = phases.values(), phases["start"].hosts
    among = f"{hosts:,} played hosts"
    worst = max(every, key=lambda one: one.step_s)
    elections = Elections(*map(sum, zip(*(one.elections for one in every), strict=True)))
    times = [f"the start took {phases['start'].seconds:.0f} s"]
    for name, fault in ("restart", "a restart of all trackers"), ("leader", "the leader's death"):
        if name in phases:
            times.append(f"all hosts were back {phases[name].back_s:.1f} s after {fault}")
    yield Figure(
        f"a tracker's longest step, with {among} on {trackers} tracker{'s' * (trackers > 1)}",
        BUDGET,
        "s",
        [worst.step_s],
        [STEP_GOAL_S],
        note=f"in the phase `{worst.name}`; {'; '.join(times)}; "
        f"leases and copies called lost: {sum(one.lost for one in every)}; "
        f"needless elections: {elections.after_long_steps} after long steps, and "
        f"{elections.others} from a shared core or disk",
    )
    for name, release in ("release", "a release"), ("turns", f"a release to {AT_ONCE} at once"):
        phase = phases[name]
        yield Figure(
            f"its CPU time for each of {among}, in {release}",
            BUDGET,
            "s",
            [phase.tracker_cpu_s / hosts],
            [RELEASE_GOAL_S],
            note=f"{phase.seconds:.0f} s; `rollout --wait` received "
            f"{(phase.wait_bytes_s or 0) / 1000:.0f} kB/s; {_driver(phase)}",
        )
    idle, fetch = phases["idle"], phases["fetch"]
    yield Figure(
        f"its share of a core while {among} fetch",
        BUDGET,
        "%",
        [fetch.core_percent],
        [FETCH_GOAL_PERCENT],
        note=f"{idle.core_percent:.0f} % while they are idle; {_driver(fetch)}",
    )
    yield Figure(
        f"kept open by each of {among}",
        BUDGET,
        "connections",
        [idle.connections / hosts],
        [1],
        note=f"a tracker's memory reached {max(one.memory_bytes for one in every) / 1e6:.0f} MB; "
        f"in all phases, {_driver(*every)}",
    )


def _driver(*phases: Phase) -> str:
    percent = max(one.driver_percent for one in phases)
    late_s = max(one.driver_late_s for one in phases)
    return f"the driver used up to {percent:.0f} % of its core, and ran up to {late_s:.1f} s late"


FLEETS = {"played-10000": PlayedFleet(10_000, 1), "played-3000": PlayedFleet(3_000, 3)}

"""``swarm-costs``: measures the CPU costs of the swarm model on small fleets of real agents."""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from dataclasses import asdict
from pathlib import Path

import click

from bench.harness import measure
from bench.report.busy import LARGE_BYTES, SMALL_BYTES
from bench.report.running import NAME, RunningFleet, Spent, running
from bench.swarm_sim.processors import Costs

HOLDERS = 2
FETCHES_PER_RUN, IDLE_S_PER_RUN = 20, 6.0
FETCH = f"""
import sys, tempfile, peer
for _ in range(int(sys.argv[1])):
    with peer.Peer() as host:
        for _ in range(int(sys.argv[2])):
            with tempfile.TemporaryDirectory() as folder:
                host.fetch("{NAME}", folder + "/copy")
"""


def _releases(fleet: RunningFleet, size: int, runs: int) -> Spent:
    fleet.release(size)  # the first one imports modules
    spent = [fleet.release(size) for _ in range(runs)]
    return Spent(*map(statistics.median, zip(*spent, strict=True)))


def _serving_s(fleet: RunningFleet, peers: int, fetches: int) -> float:
    """Return the holders' CPU time for one small fetch, if each new peer makes ``fetches``."""
    spent = fleet.spent_on(lambda: fleet.every[0].run(sys.executable, "-c", FETCH, peers, fetches))
    return HOLDERS * spent.cpu_s / (peers * fetches)


def measured(agents: int, runs: int, folder: Path) -> Costs:
    """Measure a fleet of two agents and one of ``agents``. Their difference is the tracker's cost
    for the further hosts."""
    with running(HOLDERS, folder) as fleet:
        few = _releases(fleet, SMALL_BYTES, runs)
        few_idle = fleet.spent_on(lambda: time.sleep(IDLE_S_PER_RUN * runs))
        greeting_s = _serving_s(fleet, 1, FETCHES_PER_RUN * runs)
        handshake_s = _serving_s(fleet, FETCHES_PER_RUN * runs, 1) - greeting_s
        commands_s = _releases(fleet, LARGE_BYTES, runs).seconds
    with running(agents, folder) as fleet:
        small = _releases(fleet, SMALL_BYTES, runs)
        idle = fleet.spent_on(lambda: time.sleep(IDLE_S_PER_RUN * runs))
        large = _releases(fleet, LARGE_BYTES, runs)
    idle_share = idle.cpu_s / idle.seconds

    def own_s(spent: Spent) -> float:
        return spent.cpu_s - idle_share * spent.seconds - 2 * handshake_s * spent.connections

    def tracker_s(more: Spent, less: Spent) -> float:
        return (agents * more.tracker_cpu_s - HOLDERS * less.tracker_cpu_s) / (agents - HOLDERS)

    return Costs(
        release_s=own_s(small) - 2 * greeting_s,
        handshake_s=handshake_s,
        greeting_s=greeting_s,
        mib_s=(own_s(large) - own_s(small)) * measure.MIB / LARGE_BYTES,
        idle_share=idle_share,
        tracker_release_s=tracker_s(small, few),
        tracker_idle_share=tracker_s(idle, few_idle) / idle.seconds,
        commands_s=commands_s,
    )


@click.command()
@click.option("--agents", default=20, show_default=True, type=click.IntRange(HOLDERS + 1, 250))
@click.option("--runs", default=5, show_default=True, type=click.IntRange(1))
@measure.common_options
def swarm_costs(agents: int, runs: int, as_json: bool, out: Path) -> None:
    """The CPU costs that simulated swarms assume, measured on real agents. Needs root."""
    result = measure.Result("swarm-costs", {"agents": agents, "runs": runs})
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        costs = result.figures["costs"] = asdict(measured(agents, runs, Path(folder)))
    lines = [f"{name}={value:.2g}" for name, value in costs.items()]
    measure.finish(result, lines, as_json=as_json, out=out)

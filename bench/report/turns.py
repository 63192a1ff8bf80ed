"""A rollout to one host at a time: from the end of one host's command until the next one begins."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise
from pathlib import Path

from bench.harness.hosts import Host, hosts
from bench.harness.measure import MIB, random_file
from bench.harness.waiting import wait_until
from bench.report.figure import Figure
from bench.report.transfers import Scale

AGENTS, GOAL_S = 4, 0.5
COMMAND = "date +%s.%N >~/times; sleep 0.5; date +%s.%N >>~/times"
"""Records when it begins and ends. All hosts read the same clock."""


def _gaps_s(servers: Sequence[Host]) -> list[float]:
    """The seconds between the commands of the last rollout."""
    runs = []
    for host in servers:
        times = host.home / "times"
        begun_s, ended_s = map(float, times.read_text(encoding="ascii").split())
        times.unlink()
        runs.append((begun_s, ended_s))
    gaps_s = [begun_s - ended_s for (_, ended_s), (begun_s, _) in pairwise(sorted(runs))]
    if min(gaps_s) < 0:
        raise RuntimeError(f"two hosts ran their commands at the same time: {runs}")
    return gaps_s


def turn(folder: Path, scale: Scale) -> Iterator[Figure]:
    rounds = min(scale.rounds, 10)  # a name keeps 16 versions
    with hosts(1 + AGENTS, folder) as (publisher, *servers):
        for host in servers:
            host.serve("agent", "--on-switch", COMMAND)
        wait_until(lambda: publisher.p2p("agents").count(" live") == AGENTS, "all agents report")

        def slowest_s(version: int) -> float:
            publisher.p2p("tag", f"model@v{version}", "live")
            publisher.p2p("rollout", "model@live", "--wait")
            return max(_gaps_s(servers))

        for _ in range(1 + rounds):
            random_file(publisher.home / "model", scale.of(16) * MIB)
            publisher.p2p("push", "model", "--copies", AGENTS)
        publisher.p2p("place", "model@live", "--at-once", 1)
        slowest_s(1)  # so that each measured switch replaces a version
        slowest = [slowest_s(2 + number) for number in range(rounds)]
    yield Figure(
        f"a turn passes to the next of {AGENTS} hosts",
        "our budget",
        "s",
        slowest,
        [GOAL_S] * rounds,
    )

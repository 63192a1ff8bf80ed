"""The copies that a publisher sends when it pushes a new name to three agents, headers included."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from bench.harness.hosts import hosts
from bench.harness.measure import random_file
from bench.harness.waiting import wait_until
from bench.report.figure import Figure
from bench.report.transfers import Scale

AGENTS, UPLINK_MBIT = 3, 400


def first_push(folder: Path, scale: Scale) -> Iterator[Figure]:
    size, rounds = scale.of(400) * 10**6, min(scale.rounds, 3)
    with hosts(1 + AGENTS, folder) as every:
        giver, *takers = every
        for host in takers:
            host.serve("agent")
        wait_until(lambda: giver.p2p("agents").count(" live") == AGENTS, "all agents report")

        def push(name: str) -> float:
            random_file(giver.home / name, size)
            before = giver.sent_bytes()
            giver.p2p("push", name, "--name", name, "--copies", AGENTS)
            (giver.home / name).unlink()
            return (giver.sent_bytes() - before) / size

        def figure(links: str, copies: list[float]) -> Figure:
            case = f"sent by a first push of {size // 10**6} MB to {AGENTS} agents, {links}"
            return Figure(case, "one copy", "copies", copies, [1.0] * rounds)

        yield figure("unlimited links", [push(f"fast{number}") for number in range(rounds)])
        for host in every:
            host.limit_uplink(UPLINK_MBIT)
        shaped = [push(f"shaped{number}") for number in range(rounds)]
        yield figure(f"uplinks of {UPLINK_MBIT} Mbit/s", shaped)

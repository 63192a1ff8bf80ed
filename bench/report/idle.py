"""Three trackers without clients, beside three members of etcd. Each node has a host of its own."""

from __future__ import annotations

import statistics
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

import psutil

from bench.harness.fleets import Fleet, OurFleet
from bench.harness.measure import MIB
from bench.harness.meters import own_cpu_s, wake_ups
from bench.report.figure import Figure
from bench.report.transfers import Scale
from bench.rivals import etcd
from tracker_raft.testing.namespaces import NamespaceNetwork

SETTLE_S, PERIOD_S = 10, 30


class Reading(NamedTuple):
    """The sums of a cluster's processes at one moment."""

    at_s: float
    cpu_s: float
    wake_ups: int
    mib: float


Period = tuple[Reading, Reading]


def _read(fleet: Fleet) -> Reading:
    pids = [fleet.pid(node) for node in fleet.nodes]
    return Reading(
        time.monotonic(),
        sum(map(own_cpu_s, pids)),
        sum(map(wake_ups, pids)),
        sum(psutil.Process(pid).memory_full_info().pss for pid in pids) / MIB,
    )


def _round(folder: Path, scale: Scale) -> list[Period]:
    """Start both clusters, and watch them during the same period. Ours comes first."""
    with ExitStack() as stack:
        one, other = (stack.enter_context(closing(NamespaceNetwork())) for _ in range(2))
        fleets: list[Fleet] = [
            stack.enter_context(OurFleet(folder / "ours", one, secure=True)),
            stack.enter_context(etcd.EtcdFleet(folder / "etcd", other)),
        ]
        for fleet in fleets:
            fleet.wait_ready()
        time.sleep(scale.of(SETTLE_S))
        before = [_read(fleet) for fleet in fleets]
        time.sleep(scale.of(PERIOD_S))
        return list(zip(before, map(_read, fleets), strict=True))


def figures(ours: Sequence[Period], theirs: Sequence[Period]) -> Iterator[Figure]:
    def per_s(periods: Sequence[Period], field: str) -> list[float]:
        return [(getattr(b, field) - getattr(a, field)) / (b.at_s - a.at_s) for a, b in periods]

    both, beside = (ours, theirs), "etcd, unencrypted"
    own, other = ([100 * share for share in per_s(one, "cpu_s")] for one in both)
    woken = (statistics.median(per_s(one, "wake_ups")) for one in both)
    note = "their threads wake {:,.0f} times a second, and etcd's {:,.0f} times".format(*woken)
    yield Figure("share of a core that three idle trackers use", beside, "%", own, other, note)
    own, other = ([after.mib for _, after in one] for one in both)
    yield Figure("memory of three idle trackers (PSS)", beside, "MiB", own, other)


def idle(folder: Path, scale: Scale) -> Iterator[Figure]:
    etcd.require()
    rounds = [_round(folder / str(number), scale) for number in range(scale.rounds)]
    return figures(*zip(*rounds, strict=True))

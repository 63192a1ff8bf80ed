"""Figures that other benchmarks measure, each run as a command."""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.harness.measure import ROOT
from bench.report.figure import Figure
from bench.report.transfers import Scale
from bench.rivals import etcd
from bench.tracker import failover, publish


class _Outcome:
    """The result of ``python -m bench ARGUMENTS``."""

    def __init__(self, folder: Path, *arguments: object) -> None:
        command = [
            sys.executable,
            "-m",
            "bench",
            *map(str, (*arguments, "--out", folder)),
            "--json",
        ]
        done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True)
        self._samples: list[dict[str, Any]] = json.loads(done.stdout)["samples"]

    def values(self, contender: str, key: str) -> list[float]:
        return [one["values"][key] for one in self._samples if one["contender"] == contender]


def _require_etcd() -> None:
    if etcd.version() is None:
        raise FileNotFoundError("etcd is not installed (Debian: etcd-server)")


def failed_leader(folder: Path, scale: Scale) -> Iterator[Figure]:
    _require_etcd()
    faults = 4 * scale.rounds
    kinds = "--kind", "kill", "--kind", "stop"
    found = _Outcome(folder, "failover", *kinds, "--faults", faults, "--rival", failover.ETCD_TUNED)
    for kind, case in (("kill", "killed"), ("stop", "silent")):
        ours, theirs = (
            found.values(f"{contender} {kind}", "attached_ms")
            for contender in (failover.SECURE, failover.ETCD_TUNED)
        )
        yield Figure(
            f"{case} leader: until the next acknowledged write",
            "etcd tuned to 50 ms, unencrypted",
            "ms",
            ours,
            [statistics.median(theirs)] * len(ours),  # faults are not paired
        )


def writes(folder: Path, scale: Scale) -> Iterator[Figure]:
    _require_etcd()
    shapes = "--clients", 1, "--clients", 256, "--batch", 0, "--without", "stock"
    found = _Outcome(folder, "publish", *shapes, "--runs", scale.rounds)
    both = publish.SECURE, publish.ETCD
    ours, theirs = (found.values(f"{one}, 1 client at the leader", "p50_ms") for one in both)
    yield Figure("a lone durable write", "etcd, unencrypted", "ms", ours, theirs)
    ours, theirs = (
        [10_000 / rate for rate in found.values(f"{one}, 256 clients", "per_s")] for one in both
    )
    yield Figure("10,000 durable writes by 256 clients", "etcd, unencrypted", "s", ours, theirs)

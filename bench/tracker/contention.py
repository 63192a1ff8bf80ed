"""``contention``: how evenly the writers of one name share its versions.

Each writer has a client of its own, and replaces the name in a loop. Beside the default cluster,
whose writes are signed, runs one without identity, where writers cannot lose to each other.
"""

from __future__ import annotations

import os
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import click

from bench.harness import measure as harness
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import P2PError

NAME = "models/contended"
START_S = 60.0


def _replace(client: TrackerClient, name: str) -> None:
    content = os.urandom(32)
    client.publish(
        name, content=content, size=1, manifest_bytes=1, piece_bytes=1 << 19, replace=True
    )


def measure(secure: bool, writers: int, seconds: float) -> dict[str, float]:
    """One new cluster."""
    start = threading.Barrier(writers)
    writes, failures, times_s = [0] * writers, list[P2PError](), list[float]()

    def write(writer: int) -> None:
        with TrackerClient(cluster.endpoints) as client:
            _replace(client, f"warm/{writer}")
            start.wait(START_S)
            until_s = time.monotonic() + seconds
            while (began_s := time.monotonic()) < until_s:
                try:
                    _replace(client, NAME)
                    writes[writer] += 1
                except P2PError as error:
                    failures.append(error)
                times_s.append(time.monotonic() - began_s)

    with Cluster.up(3, secure=secure) as cluster, ThreadPoolExecutor(writers) as pool:
        list(pool.map(write, range(writers)))
    return {
        "writes_per_s": sum(writes) / seconds,
        "slowest_to_mean": min(writes) / (statistics.mean(writes) or 1),
        "longest_ms": max(times_s) * 1e3,
        "failures": len(failures),
    }


@click.command()
@click.option("--runs", default=3, show_default=True, type=click.IntRange(1))
@click.option("--seconds", default=5.0, show_default=True, help="For each cluster of each run.")
@click.option("--writers", default=8, show_default=True, type=click.IntRange(1, 256))
@harness.common_options
def contention(runs: int, seconds: float, writers: int, as_json: bool, out: Path) -> None:
    """How evenly the writers of one name share its versions."""
    result = harness.Result("contention", {"runs": runs, "seconds": seconds, "writers": writers})
    contenders: dict[str, harness.Measure] = {
        "signed": partial(measure, True, writers, seconds),
        "unsigned": partial(measure, False, writers, seconds),
    }
    result.samples = harness.alternate(runs, contenders, harness.progress)
    keys = tuple(result.samples[0].values)
    shown = [f"{'':10}" + "".join(f"{key:>17}" for key in keys)]
    for name in contenders:
        figures = result.figures[name] = {
            key: harness.summary(result.values(name, key)) for key in keys
        }
        shown.append(f"{name:10}" + "".join(f"{figures[key]['median']:17.4g}" for key in keys))
    harness.finish(result, shown, as_json=as_json, out=out)

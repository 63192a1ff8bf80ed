"""``attack``: what an honest client notices while somebody attacks.

Attack and quiet take turns every half second, on one cluster of three trackers, because a machine
drifts from second to second. The honest client makes its calls all the time, one after the other,
at a fixed pace: writes and reads, or for ``slow_peers`` fetches of a file from the seeder that they
hold up. A round compares all its slices with the attack and all without.

Beside the latencies: elections (by the term), the memory of the trackers, and how often the client
was refused. ``leader ms`` is the CPU time of the leader during a look-up at level ``local``, for
whomever it worked. On a busy machine it says more than the latencies: no other tracker takes part,
so it hardly depends on other processes. Two columns say whether the latencies can be trusted: how
busy the leader was, and how long it waited for its core because of other work.

In a real cluster each tracker has a machine of its own, and so has the attacker. Here they get
cores of their own as far as there are any (:func:`places`). With two or three cores only the leader
does: then it alone is attacked, and the honest client is connected to it. ``--together`` lets all
processes share all cores and attacks every tracker; its figures are also about the kernel's
scheduler.

The attackers come from an address of their own (127.0.0.2), as a shared one would be the honest
client's share too, and run at the lowest priority. Their time and number are limited, and they only
use loopback (:mod:`bench.tracker.attackers`).
"""

from __future__ import annotations

import math
import os
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import click
import psutil

from bench.harness import measure
from bench.harness.children import End
from bench.tracker.attackers import KINDS
from peer import Shared, share
from peer.api.fetching import fetch
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.cluster.state import Layout
from tracker_raft.errors import P2PError
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.operation import Level

QUIET = "quiet_"
"""Begins the names of values without the attack."""
SOURCE = "127.0.0.2"
NAMES = 5000
"""Published before: what listings list."""
PACE_S = 0.005
SLICE_S, FETCH_SLICE_S = 0.5, 3.0
"""The second one for fetches, which take longer."""
ROUND_S_MAX = 600
CALL_DEADLINE_S = 10.0
FILE_BYTES = 16 * 1024 * 1024
SLOWER_MAX = 3.0
COMPARED = ("write", "read", "fetch")
"""The calls of honest clients to whose p99 the goal applies."""
GROWTH_MIB_MAX = 256.0
"""Of one tracker over quiet: what its buffers may hold together, and some for Python."""


def places(cores: Sequence[int], trackers: int) -> list[set[int]]:
    """The cores of the leader, of each other tracker, and of everybody else, in this order."""
    own = trackers if len(cores) > trackers else min(1, len(cores) - 1)
    rest = set(cores[own:])
    return [{core} for core in cores[:own]] + [rest] * (trackers + 1 - own)


def run_on(pid: int, cores: set[int]) -> None:
    """Let all threads of a process run on these cores alone."""
    for thread in psutil.Process(pid).threads():
        with suppress(ProcessLookupError):  # the thread has ended
            os.sched_setaffinity(thread.id, cores)


def cpu_s(pid: int) -> float:
    """The CPU time of a process so far, to the microsecond (``clock_getcpuclockid``)."""
    return time.clock_gettime(~pid << 3 | 2)


def waited_s(pid: int) -> float:
    """How long the main thread of a process was ready to run and waited for a core."""
    _, waited, _ = Path(f"/proc/{pid}/schedstat").read_text(encoding="ascii").split()
    return int(waited) / 1e9


class Slices:
    """What the honest client noticed in all slices with the attack, or in all without."""

    def __init__(
        self, calls: Mapping[str, Callable[[], object]], leader: int, seconds: float
    ) -> None:
        """``leader``: its process; ``seconds``: of each slice."""
        self._seconds = seconds
        self._calls = calls
        self._leader = leader
        self._took_ms: dict[str, list[float]] = {name: [] for name in calls}
        self._leader_ms: dict[str, list[float]] = {name: [] for name in calls}
        self._failed = 0
        self._passed_s = self._ran_s = self._waited_s = 0.0

    def add(self) -> None:
        """One more: call one after the other, each at least once."""
        begun = time.monotonic(), cpu_s(self._leader), waited_s(self._leader)
        while True:
            for name in self._calls:
                self._call(name)
                time.sleep(PACE_S)
            if time.monotonic() >= begun[0] + self._seconds:
                break
        self._passed_s += time.monotonic() - begun[0]
        self._ran_s += cpu_s(self._leader) - begun[1]
        self._waited_s += waited_s(self._leader) - begun[2]

    def _call(self, name: str) -> None:
        begun_s, ran_s = time.perf_counter(), cpu_s(self._leader)
        try:
            self._calls[name]()
        except P2PError:
            self._failed += 1
        self._took_ms[name].append((time.perf_counter() - begun_s) * 1e3)
        self._leader_ms[name].append((cpu_s(self._leader) - ran_s) * 1e3)

    def values(self) -> dict[str, float]:
        found = {
            "failed": float(self._failed),
            "busy_percent": 100 * self._ran_s / self._passed_s,
            "waits_percent": 100 * self._waited_s / self._passed_s,
        }
        for name, times in self._took_ms.items():
            found[f"{name}_calls"] = float(len(times))
            for percent in (50, 99):
                found[f"{name}_p{percent}_ms"] = measure.percentile(times, percent)
                leader_ms = measure.percentile(self._leader_ms[name], percent)
                found[f"{name}_p{percent}_leader_ms"] = leader_ms
        return found


class Bed:
    """The cluster, the seeder, and the honest client."""

    def __init__(
        self, cluster: Cluster, shared: Shared, seconds: float, source: str, cores: Sequence[int]
    ) -> None:
        """``cores``: to be shared out; empty: all processes run wherever the kernel lets them."""
        self._cores = cores
        self._targets = list(cluster.nodes)
        """The trackers that are attacked, and that the honest client uses."""
        self._cluster = cluster
        self._shared = shared
        self._seconds = seconds
        self._source = source
        self._layout = Layout.load(cluster.data_dir)
        self._memory_mib = max(self._resident_mib())
        """Of the largest tracker, before all attacks."""
        self._written = 0
        self._fetched = 0

    def round(self, kind: str) -> dict[str, float]:
        """Slices without and with one kind of attack, in turns."""
        self._share_out(self._cluster.wait_ready())
        term = self._term()
        leader = self._cluster.pid(self._targets[0]) or 0
        with TrackerClient(self._endpoints()) as client:
            read = partial(client.lookup, "attack/0", deadline_s=CALL_DEADLINE_S)
            calls: dict[str, Callable[[], object]] = {
                "write": partial(self._write, client),
                "read": read,
                "local": partial(read, level=Level.LOCAL),
            }
            slice_s = SLICE_S
            if kind == "slow_peers":
                calls, slice_s = {"fetch": self._fetch}, FETCH_SLICE_S
            Slices(calls, leader, slice_s).add()  # so that nothing is cold
            quiet, attacked = (Slices(calls, leader, slice_s) for _ in range(2))
            attacker = End(*self._arguments(kind), module="bench.tracker.attackers")
            with _Peak(self._resident_mib) as peak, attacker:
                for _ in range(math.ceil(self._seconds / slice_s)):
                    quiet.add()
                    _order(attacker, True)
                    attacked.add()
                    _order(attacker, False)
        self._cluster.wait_ready()
        return {
            **{f"{QUIET}{key}": value for key, value in quiet.values().items()},
            **attacked.values(),
            "memory_mib": peak.mib,
            "grown_mib": peak.mib - self._memory_mib,
            "elections": float(self._term() - term),
        }

    def _share_out(self, leader: str) -> None:
        """Give each tracker its cores. The leader may have changed since the last round."""
        if self._cores:
            nodes = sorted(self._cluster.nodes, key=lambda node: node != leader)
            *own, rest = places(self._cores, len(nodes))
            for node, cores in zip(nodes, own, strict=True):
                run_on(self._cluster.pid(node) or 0, cores)
            run_on(os.getpid(), rest)
            self._targets = [leader] if own[-1] == rest else nodes

    def _arguments(self, kind: str) -> list[str]:
        assert self._layout is not None
        targets = [place for place in self._layout.nodes if place.node in self._targets]
        addresses = {
            "slow_peers": [self._shared.address],
            "strangers": [place.raft for place in targets],
        }.get(kind, [place.endpoint for place in targets])
        content, limit_s = str(self._shared.content), str(ROUND_S_MAX)
        return [kind, self._source, limit_s, self._layout.cluster, content, *map(str, addresses)]

    # -- the honest client -----------------------------------------------------------------------

    def _write(self, client: TrackerClient) -> None:
        self._written += 1
        client.publish(
            f"honest/{self._written}",
            content=self._written.to_bytes(32, "big"),
            size=1,
            manifest_bytes=1,
            piece_bytes=16384,
            deadline_s=CALL_DEADLINE_S,
        )

    def _fetch(self) -> None:
        self._fetched += 1
        out = self._cluster.data_dir / f"fetched-{self._fetched}"
        try:
            fetch(self._shared.record.versioned, out, trackers=self._cluster.endpoints)
        finally:
            out.unlink(missing_ok=True)

    # -- the cluster -----------------------------------------------------------------------------

    def _endpoints(self) -> list[str]:
        assert self._layout is not None
        return [str(place.endpoint) for place in self._layout.nodes if place.node in self._targets]

    def _term(self) -> int:
        with TrackerClient(self._cluster.endpoints) as client:
            return int(client.status(deadline_s=CALL_DEADLINE_S)["term"])

    def _processes(self) -> list[psutil.Process]:
        pids = [self._cluster.pid(node) for node in self._cluster.nodes]
        return [psutil.Process(pid) for pid in pids if pid]

    def _resident_mib(self) -> list[float]:
        return [process.memory_info().rss / measure.MIB for process in self._processes()]


def _order(attacker: End, attacks: bool) -> None:
    """Begin or end the attack, and wait until it has."""
    attacker.tell(attacks)
    attacker.hear()


class _Peak:
    """The most of what ``resident_mib`` returned while the block ran."""

    def __init__(self, resident_mib: Callable[[], list[float]]) -> None:
        self._resident_mib = resident_mib
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._look, daemon=True)
        self.mib = 0.0

    def _look(self) -> None:
        while True:
            with suppress(psutil.Error):  # a tracker ended: the elections say so
                self.mib = max(self.mib, *self._resident_mib())
            if self._over.wait(0.1):
                return

    def __enter__(self) -> _Peak:
        self._thread.start()
        return self

    def __exit__(self, *exc: object) -> None:
        self._over.set()
        self._thread.join()


@click.command()
@click.option(
    "--kind", "kinds", multiple=True, type=click.Choice(list(KINDS)), help="Default: all."
)
@click.option("--runs", default=5, show_default=True, type=click.IntRange(1))
@click.option(
    "--seconds",
    default=6.0,
    show_default=True,
    type=click.FloatRange(0.5, 60),
    help="With each attack in each run, and as long without.",
)
@click.option(
    "--same-address", is_flag=True, help="The attacker comes from the honest client's address."
)
@click.option(
    "--together", is_flag=True, help="All processes share all cores; every tracker is attacked."
)
@measure.common_options
def attack(
    kinds: tuple[str, ...],
    runs: int,
    seconds: float,
    same_address: bool,
    together: bool,
    as_json: bool,
    out: Path,
) -> None:
    """An honest client's latencies, elections and memory under each kind of attacker."""
    chosen = list(kinds or KINDS)
    source = "127.0.0.1" if same_address else SOURCE
    cores = [] if together else sorted(os.sched_getaffinity(0))
    settings = {"runs": runs, "seconds": seconds, "kinds": chosen, "attackers_from": source,
                "cores": cores}  # fmt: skip
    result = measure.Result("attack", settings)
    with Cluster.up(3, secure=False) as cluster, tempfile.TemporaryDirectory() as folder:
        _publish(cluster)
        path = Path(folder) / "file"
        measure.random_file(path, FILE_BYTES)
        with share(path, "attack/file", trackers=cluster.endpoints) as shared:
            bed = Bed(cluster, shared, seconds, source, cores)
            contenders: dict[str, measure.Measure] = {
                kind: partial(bed.round, kind) for kind in chosen
            }
            result.samples = measure.alternate(runs, contenders, measure.progress)
    result.figures = figures(result, chosen)
    measure.finish(result, lines(result, chosen), as_json=as_json, out=out)


def _publish(cluster: Cluster) -> None:
    with TrackerClient(cluster.endpoints) as client:
        for first in range(0, NAMES, 1000):
            client.publish_many(
                [NewFile(f"attack/{n}", bytes(32), 1, 1, 16384) for n in range(first, first + 1000)]
            )


def figures(result: measure.Result, kinds: list[str]) -> dict[str, Any]:
    """Medians of each value, ratios to quiet in the same round, and whether each goal was met."""
    found: dict[str, Any] = {}
    for kind in kinds:
        keys = next(sample.values for sample in result.samples if sample.contender == kind)
        row: dict[str, Any] = {key: measure.summary(result.values(kind, key)) for key in keys}
        for key in _compared(row):
            pair = result.values(kind, key), result.values(kind, f"{QUIET}{key}")
            row[f"{key}_ratio"] = measure.ratio(*pair)
        row["missed"] = missed(result, kind, row)
        found[kind] = row
    return found


def _compared(row: Mapping[str, Any]) -> list[str]:
    keys = [f"{name}_p99_ms" for name in COMPARED]
    return [key for key in keys if key in row]


def missed(result: measure.Result, kind: str, row: dict[str, Any]) -> list[str]:
    """The goals that this kind of attacker made the cluster miss."""
    problems = [
        f"{key} {ratio:.1f} times"
        for key in _compared(row)
        if (ratio := row[f"{key}_ratio"]["median"]) > SLOWER_MAX
    ]
    problems += [
        f"{total:.0f} {key}"
        for key in ("elections", "failed")
        if (total := sum(result.values(kind, key)))
    ]
    if (grown := row["grown_mib"]["max"]) > GROWTH_MIB_MAX:
        problems.append(f"{grown:.0f} MiB more")
    return problems


def lines(result: measure.Result, kinds: list[str]) -> list[str]:
    """The table a reader sees: a line for each kind and call."""
    others = {
        "local_p99_leader_ms": "leader ms",
        "busy_percent": "busy %",
        "waits_percent": "waits %",
        "memory_mib": "MiB",
    }
    columns = "quiet ms", "attacked", "ratio", "least", "most", *others.values()
    shown = [f"{'':24}" + "".join(f"{column:>10}" for column in columns)]
    for kind in kinds:
        row = result.figures[kind]
        for key in _compared(row):
            ratio = row[f"{key}_ratio"]
            cells = [row[f"{QUIET}{key}"]["median"], row[key]["median"], ratio["median"],
                     ratio["min"], ratio["max"],
                     *(row.get(name, {}).get("median", math.nan) for name in others)]  # fmt: skip
            name = key.removesuffix("_ms").replace("_", " ")
            shown.append(f"{kind:12}{name:12}" + "".join(f"{cell:10.3g}" for cell in cells))
        goals = row["missed"]
        shown[-1] += f"  missed: {', '.join(goals)}" if goals else "  met"
    return shown

"""A ``Store`` in three instances with embedded trackers, beside the object store of NATS.

Each side has three hosts of its own, and its defaults. The first host puts. NATS keeps three
replicas, syncs no write and encrypts nothing. We keep two copies, sync them, and use TLS.
"""

from __future__ import annotations

import itertools
import json
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

import psutil

from bench.harness.hosts import Host, bare_hosts
from bench.harness.meters import own_cpu_s
from bench.harness.waiting import wait_quiet
from bench.report.figure import Figure
from bench.report.transfers import Scale
from tracker_raft import new_secret

KIB, MIB = 1024, 1024 * 1024
AT_ONCE = 16
IDLE_S = 30.0
NATS_PORT, ROUTE_PORT = 4222, 6222


class End:
    """A program of :mod:`.store_ends` on a host."""

    _numbers = itertools.count()

    def __init__(self, host: Host, *words: str, more: Mapping[str, str] | None = None) -> None:
        self._host, self._words, self._more = host, words, more or {}
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(
            [
                *self._host.space.enter,
                sys.executable,
                "-m",
                "bench.report.store_ends",
                *self._words,
            ],
            cwd=self._host.home,
            env={**self._host.environment, **self._more},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    def heard(self) -> Any:
        assert self.process.stdout is not None
        if not (line := self.process.stdout.readline()):
            raise RuntimeError(f"{self._host.name}: the program has ended")
        return json.loads(line)

    def ask(self, do: str, **order: object) -> Any:
        print(json.dumps({"do": do, **order}), file=self.process.stdin, flush=True)
        return self.heard()

    def put(self, count: int, size: int, at_once: int = 1) -> tuple[list[str], float]:
        """Put new names, and return them with the seconds for each."""
        names = [f"bench/{next(self._numbers)}" for _ in range(count)]
        took = self.ask("put", names=names, size=size, at_once=at_once)
        return names, took["median_s" if at_once == 1 else "each_s"]

    def read_s(self, names: Sequence[str]) -> float:
        return float(self.ask("read", names=names)["median_s"])

    def close(self) -> None:
        with suppress(subprocess.TimeoutExpired):
            self.process.communicate(timeout=30)
        self.process.kill()
        self.process.wait()


class Instances:
    """Three instances of one store."""

    def __init__(self, folder: Path, ends: ExitStack) -> None:
        hosts = ends.enter_context(bare_hosts(3, folder))
        common = {
            "P2P_NODE_MEMBERS": " ".join(f"{one.name}={one.address}:7001" for one in hosts),
            "P2P_NODE_SECRET": new_secret(),
            "P2P_NODE_DATA_DIR": "tracker",
        }
        self.all = list[End]()
        for host in hosts:
            own = {"P2P_NODE_ID": host.name, "P2P_NODE_LISTEN": f"{host.address}:7000"}
            self.all.append(ends.enter_context(closing(End(host, more=common | own))))
        for one in self.all:
            one.heard()
        self.first = self.all[0]
        self.first.put(2, KIB)

    def cpu_s(self) -> float:
        return sum(own_cpu_s(one.process.pid) for one in self.all)

    def reads_s(self, names: Sequence[str]) -> tuple[float, float]:
        """Return the time of a read from a local copy, and from another instance."""
        wait_quiet(self.cpu_s)
        here = [(one, one.ask("local", names=names)["names"]) for one in self.all]
        (best, local), *_, (worst, few) = sorted(here, key=lambda pair: -len(pair[1]))
        return best.read_s(local), worst.read_s([name for name in names if name not in few])


def _nats(folder: Path, ends: ExitStack) -> tuple[str, End]:
    """Start three servers, and return their release and a client on the first host."""
    if not (program := shutil.which("nats-server")):
        raise RuntimeError("nats-server is not installed")
    hosts = ends.enter_context(bare_hosts(3, folder))
    routes = ",".join(f"nats://{one.address}:{ROUTE_PORT}" for one in hosts)
    for one in hosts:
        one.start(
            *(program, "-js", "-sd", "data", "-n", one.name, "-a", one.address, "-p", NATS_PORT),
            *("--cluster", f"nats://{one.address}:{ROUTE_PORT}", "--cluster_name", "bench"),
            *("--routes", routes),
            ready="Server is ready",
        )
    client = ends.enter_context(closing(End(hosts[0], f"nats://{hosts[0].address}:{NATS_PORT}")))
    client.heard()
    return f"NATS {hosts[0].run(program, '--version').rpartition('v')[2].strip()}", client


def store(folder: Path, scale: Scale) -> Iterator[Figure]:
    shapes = {
        "4 KiB": (scale.of(200), 4 * KIB, 1),
        f"4 KiB, {AT_ONCE} at once": (scale.of(500), 4 * KIB, AT_ONCE),
        "1 MiB": (scale.of(40), MIB, 1),
        "256 MiB": (1, scale.of(256) * MIB, 1),
    }
    times: dict[str, list[tuple[float, float]]] = {}
    with ExitStack() as ends:
        ours, (rival, theirs) = Instances(folder / "ours", ends), _nats(folder / "nats", ends)
        for _, (words, shape) in itertools.product(range(scale.rounds), shapes.items()):
            names, own_s = ours.first.put(*shape)
            wait_quiet(ours.cpu_s)
            other_names, other_s = theirs.put(*shape)
            times.setdefault(f"`put` of {words}", []).append((own_s, other_s))
            if words in ("4 KiB", "1 MiB"):
                places = zip(("a local copy", "another instance"), ours.reads_s(names), strict=True)
                other_s = theirs.read_s(other_names)
                for place, own_s in places:
                    times.setdefault(f"`read` of {words} from {place}", []).append((own_s, other_s))
    for case in sorted(times, key=lambda one: "`read`" in one):
        own, other = zip(*times[case], strict=True)
        yield Figure(case, f"{rival}, unsynced", "s", own, other)


def store_20000(folder: Path, scale: Scale) -> Iterator[Figure]:
    """Compare our costs with 20,000 and with 1,000 versions, in one store that grows."""
    few, many = scale.of(1000), scale.of(20_000)
    with ExitStack() as ends:
        ours = Instances(folder, ends)
        theirs, own = (_costs(ours, count, scale) for count in (few, many))
    for (what, unit), values in own.items():
        case = f"{what} with {many:,} versions"
        yield Figure(case, f"ours with {few:,}", unit, values, theirs[what, unit])


def _costs(ours: Instances, versions: int, scale: Scale) -> dict[tuple[str, str], list[float]]:
    ours.first.put(max(versions - ours.first.ask("wait")["versions"], 1), 4 * KIB, AT_ONCE)
    puts, reads = list[float](), list[float]()
    for _ in range(scale.rounds):
        wait_quiet(ours.cpu_s)
        names, put_s = ours.first.put(scale.of(100), 4 * KIB)
        puts.append(put_s)
        reads.append(ours.reads_s(names)[0])
    wait_quiet(ours.cpu_s)
    before_s = ours.cpu_s()
    time.sleep(IDLE_S * scale.share)
    idle = (ours.cpu_s() - before_s) / (IDLE_S * scale.share)
    memory = max(psutil.Process(one.process.pid).memory_info().rss for one in ours.all)
    (last := ours.all[-1]).close()
    begun_s = time.perf_counter()
    last.start()
    last.heard()
    last.ask("wait")
    return {
        ("`put` of 4 KiB", "s"): puts,
        ("`read` of 4 KiB", "s"): reads,
        ("CPU time of three idle instances in a minute", "s"): [60 * idle],
        ("memory of an instance and its tracker", "MiB"): [memory / MIB],
        ("restart of an instance until all copies count", "s"): [time.perf_counter() - begun_s],
    }

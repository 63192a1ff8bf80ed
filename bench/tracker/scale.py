"""``scale``: what grows: clients connected, a log to catch up with, files.

* ``connected``: that many clients ask one look-up a second each (level ``session``), evenly spread
  over time and trackers; latency counts from when a request was due. Beside it: a hundred clients.
* ``catch-up``: a follower is killed, so many operations are published, it is started again; the
  time from its start until it has applied all that the leader had. Its start alone is beside it.
* ``files``: resident memory and CPU of a publish, in a state machine with many files, beside one
  with few. The machine alone, in this process: it is what grows, the rest of a tracker does not.
* ``registered``: CPU of a whole publish of 256 clients, all trackers together, in a cluster with
  many files, beside one with few; and the memory of the largest tracker.
* ``search``: the time of a whole search in such a cluster, beside a plain listing of its names.
  ``pages`` is the CPU of each of their pages, which is one step of a tracker, in the machine alone.
"""

from __future__ import annotations

import asyncio
import gc
import os
import random
import signal
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import click
import psutil

from bench.harness import clients, fleets, measure
from bench.harness.clients import Client, Tally
from bench.harness.waiting import wait_until
from bench.tracker.our_clients import OurLookups, our_publishes
from bench.tracker.publish import Contender
from bench.tracker.snapshot import filled
from tracker_raft.admin.backup.take import take_snapshot
from tracker_raft.client.calls.names import FILES_PAGE
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import Address
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_publish
from tracker_raft.protocol.files import List
from tracker_raft.protocol.operation import Level
from tracker_raft.support.system.young_objects import tune_garbage_collection

NAME = "scale/one"
FEW_CLIENTS = 100
FEW_FILES = 10_000
CLIENTS = 256
MORE = 20_000
"""Publishes that are timed."""
ENTRY = 50
WRITERS, BATCH = 4, 64
PUBLISH_S = 0.5
POLL_S = 0.02
CATCH_UP_S = 120.0
PATTERNS = {
    "listing": "",
    "rare word": "*12345*",
    "no word": "*[1-3]?[x-z]*",
    "512 bytes": "*" + "[0-9]*" * 85 + "?",
}
"""The searches. Without a word to look for first, each character of each name takes a step."""


def connected(fleet: fleets.OurFleet, count: int, seconds: float) -> dict[str, float]:
    """That many clients, a look-up a second each."""
    places = Contender(fleet, None).places
    with TrackerClient(fleet.endpoints) as client:
        client.publish(NAME, content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 19)
        seen = client.seen

    async def run() -> dict[str, float]:
        tally = Tally()

        def make() -> Client:
            return OurLookups(tally, 1, NAME, Level.SESSION, seen)

        made = [(places[number % len(places)], make) for number in range(count)]
        return await clients.paced(tally, made, seconds, lambda: sum(fleets.cpu_s(fleet).values()))

    return asyncio.run(run())


def catch_up(fleet: fleets.OurFleet, operations: int) -> dict[str, float]:
    """Seconds from the start of a follower that lacks so many operations until it has them."""
    leader = fleet.wait_ready()
    follower = next(node for node in fleet.nodes if node != leader)
    endpoint = fleet.endpoint_of(follower)
    with TrackerClient([endpoint]) as client:  # else it begins with what its own log has
        take_snapshot(client, Address.parse(endpoint), deadline_s=CATCH_UP_S)
    os.kill(fleet.pid(follower), signal.SIGKILL)
    first = _applied(fleet, leader)
    contender = Contender(fleet, None)
    places = [contender.place(node) for node in fleet.nodes if node != follower]
    published = 0

    async def some() -> int:
        tally = Tally()
        made = await our_publishes(tally, places, WRITERS, BATCH)
        await clients.closed_loop(tally, made, PUBLISH_S, time.process_time, warm_s=0.0)
        return tally.operations

    while published < operations:
        published += asyncio.run(some())
    last = _applied(fleet, leader)
    begun_s = time.perf_counter()
    fleet.start(follower)
    started_s = time.perf_counter() - begun_s
    with TrackerClient([fleet.endpoint_of(follower)]) as client:
        wait_until(
            lambda: int(client.status()["applied"]) >= last,
            f"{follower} catches up",
            poll_s=POLL_S,
            limit_s=begun_s + CATCH_UP_S - time.perf_counter(),
        )
    return {
        "caught_up_s": time.perf_counter() - begun_s,
        "cpu_s": fleets.cpu_s(fleet)[follower],
        "start_s": started_s,
        "operations": float(published),
        "entries": float(last - first),
    }


def _applied(fleet: fleets.OurFleet, node: str) -> int:
    with TrackerClient([fleet.endpoint_of(node)]) as client:
        return int(client.status()["applied"])


def files(count: int) -> dict[str, float]:
    """Memory of a machine with that many files, and the CPU of one more publish."""
    before = psutil.Process().memory_info().rss
    machine = filled(count)
    gc.collect()
    mib = (psutil.Process().memory_info().rss - before) / measure.MIB
    entries = []
    for start in range(0, MORE, ENTRY):
        packed = []
        for number in range(start + 1, start + ENTRY + 1):
            name = f"models/{random.randrange(count):09d}/{number}"  # anywhere among the others
            row = (name, random.randbytes(32), 1, 100, 1 << 19, "", "", False)
            packed.append(pack_publish(1, count + number, count + number, row))
        entries.append(pack_entry(1, packed))
    tune_garbage_collection()
    used_s = _apply(machine, entries)
    gc.unfreeze()
    return {"resident_mib": mib, "cpu_us": used_s / MORE * 1e6}


def _apply(machine: TrackerMachine, entries: list[bytes]) -> float:
    begun_s = time.process_time()
    for index, entry in enumerate(entries, machine.applied + 1):
        machine.apply(index, entry)
    return time.process_time() - begun_s


def pages(machine: TrackerMachine, pattern: str) -> dict[str, float]:
    """Return the CPU time of the pages of one search through all names."""
    took_ms: list[float] = []
    after, more = "", True
    while more:
        begun_s = time.thread_time()
        page = machine.query(List("", after, FILES_PAGE, pattern))
        took_ms.append((time.thread_time() - begun_s) * 1000)
        if more := page["more"]:
            after = page.get("after") or page["files"][-1]["name"]
    median_ms = statistics.median(took_ms)
    return {"longest_ms": max(took_ms), "median_ms": median_ms, "pages": len(took_ms)}


def searches(count: int, runs: int) -> list[measure.Sample]:
    """Measure each of :data:`PATTERNS` among ``count`` names: in a cluster, and page by page."""
    with tempfile.TemporaryDirectory() as folder, Registered(Path(folder) / "c", count) as cluster:
        whole = {f"search: {name}": partial(cluster.search, one) for name, one in PATTERNS.items()}
        samples = measure.alternate(runs, whole, measure.progress)
    machine = filled(count)
    tune_garbage_collection()
    steps = {f"pages: {name}": partial(pages, machine, one) for name, one in PATTERNS.items()}
    samples += measure.alternate(runs, steps, measure.progress)
    gc.unfreeze()
    return samples


class Registered:
    """A cluster with that many files; a context manager."""

    def __init__(self, folder: Path, count: int) -> None:
        self._fleet = fleets.OurFleet(folder)
        self._count = count

    def __enter__(self) -> Registered:
        self._fleet.__enter__()
        self._fleet.register(self._count)
        return self

    def __exit__(self, *exc: object) -> None:
        self._fleet.__exit__(*exc)

    def measure(self, seconds: float) -> dict[str, float]:
        found = Contender(self._fleet, None).measure(CLIENTS, 1, seconds)
        largest = max(
            psutil.Process(self._fleet.pid(node)).memory_info().rss for node in self._fleet.nodes
        )
        return {**found, "resident_mib": largest / measure.MIB}

    def search(self, pattern: str) -> dict[str, float]:
        with TrackerClient(self._fleet.endpoints) as client:
            begun_s = time.perf_counter()
            found = sum(1 for _ in client.files(match=pattern))
            return {"whole_s": time.perf_counter() - begun_s, "found": found}


@click.command()
@click.option("--runs", default=3, show_default=True, type=click.IntRange(1))
@click.option("--seconds", default=5.0, show_default=True, help="Counted, of connected clients.")
@click.option(
    "--clients", "sizes", multiple=True, default=(1000, 5000), type=click.IntRange(1, 9000)
)
@click.option("--operations", default=100_000, show_default=True, help="To catch up; 0: none.")
@click.option("--files", "many", default=1_000_000, show_default=True, help="0: not measured.")
@click.option("--only-search", is_flag=True, help="Measure only searches among the files.")
@measure.common_options
def scale(
    runs: int,
    seconds: float,
    sizes: tuple[int, ...],
    operations: int,
    many: int,
    only_search: bool,
    as_json: bool,
    out: Path,
) -> None:
    """Connected clients, catching up, and a million files."""
    settings = {"runs": runs, "clients": list(sizes), "operations": operations, "files": many}
    result = measure.Result("scale", settings)
    if not only_search:
        _growth(result, runs, seconds, sizes, operations, many)
    if many:
        result.samples += searches(many, runs)
    for name in dict.fromkeys(sample.contender for sample in result.samples):
        keys = next(s.values for s in result.samples if s.contender == name)
        result.figures[name] = {key: measure.summary(result.values(name, key)) for key in keys}
    shown = []
    for name, values in result.figures.items():
        cells = "  ".join(f"{key} {value['median']:.4g}" for key, value in values.items())
        shown.append(f"{name:18} {cells}")
    measure.finish(result, shown, as_json=as_json, out=out)


def _growth(
    result: measure.Result,
    runs: int,
    seconds: float,
    sizes: tuple[int, ...],
    operations: int,
    many: int,
) -> None:
    with tempfile.TemporaryDirectory() as folder, fleets.OurFleet(Path(folder) / "ours") as fleet:
        fleet.wait_ready()
        measures: dict[str, Callable[[], dict[str, float]]] = {
            f"{size} connected": partial(connected, fleet, size, seconds)
            for size in (FEW_CLIENTS, *sizes)
        }
        if operations:
            measures["catch-up"] = partial(catch_up, fleet, operations)
        result.samples = measure.alternate(runs, measures, measure.progress)
        if many:
            with ExitStack() as stack:
                clusters = {
                    f"{size} registered": Registered(Path(folder) / str(size), size)
                    for size in (FEW_FILES, many)
                }
                measures = {
                    name: partial(stack.enter_context(cluster).measure, seconds)
                    for name, cluster in clusters.items()
                }
                result.samples += measure.alternate(runs, measures, measure.progress)
    if many:
        grown = {f"{size} files": partial(files, size) for size in (FEW_FILES, many)}
        result.samples += measure.alternate(1, grown, measure.progress)

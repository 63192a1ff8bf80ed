"""``capacity``: what one more name, peer, watch or client costs a tracker.

Every tracker has all names and peers, so their memory is that of the leader. A watch and a client
are connected to one tracker; their memory is what all three grow by. What processes share does not
count. Disk is a snapshot; the log between two snapshots adds to that. CPU is that of all three
trackers, for what each item does: a publish, a renewal of a lease, a change that a watch reports, a
look-up. The cluster has an identity.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

import click
import psutil

from bench.harness import measure
from tracker_raft.admin.backup.take import take_snapshot
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.config import Address, ClientConfig
from tracker_raft.protocol.batches import BATCH_FILES_MAX, NewFile

KNOWN = "known"
THREADS = 16
SINGLE = 2_000
"""Publishes, renewals and requests whose CPU is measured."""
CHANGES = 50
LEASE_S = 3_600.0
LOOK_S = 60.0
PATIENT = ClientConfig(
    deadline_s=LOOK_S, connect_timeout_s=LOOK_S, attempt_timeout_s=LOOK_S, silence_s=LOOK_S
)
"""Other work on the machine must not make clients try again, which would cost CPU too."""
IDLE_S = 10.0


@dataclass(slots=True)
class Cost:
    """Of one item."""

    memory_bytes: float = 0.0
    disk_bytes: float = 0.0
    cpu_us: float = 0.0


class Measured:
    """A cluster and its leader's use of the machine."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.client = TrackerClient(cluster.endpoints, config=PATIENT)
        self.open = ExitStack()
        """Connections stay open to the end: the next ones must not reuse their memory."""
        self._leader = cluster.leader()
        before, begun_s = self._cpu_s(), time.monotonic()
        time.sleep(IDLE_S)
        self._idle = (self._cpu_s() - before) / (time.monotonic() - begun_s)
        """CPU time per second without clients."""

    @contextmanager
    def growth(self, count: int, cost: Cost, nodes: Sequence[str] = ()) -> Iterator[None]:
        """Divide what these trackers grow by in the block by ``count``; none: the leader."""
        nodes = nodes or [self._leader]
        memory, disk = self._memory(nodes), self._snapshot()
        yield
        cost.disk_bytes = (self._snapshot() - disk) / count
        cost.memory_bytes = (self._memory(nodes) - memory) / count

    @contextmanager
    def work(self, count: int, cost: Cost) -> Iterator[None]:
        """Divide the CPU time that all trackers take in the block by ``count``, without what they
        take anyway."""
        before, begun_s = self._cpu_s(), time.monotonic()
        yield
        idle_s = self._idle * (time.monotonic() - begun_s)
        cost.cpu_us = (self._cpu_s() - before - idle_s) / count * 1e6

    def _process(self, node: str) -> psutil.Process:
        pid = self.cluster.pid(node)
        assert pid is not None
        return psutil.Process(pid)

    def _memory(self, nodes: Sequence[str]) -> int:
        return sum(self._process(node).memory_full_info().uss for node in nodes)

    def _snapshot(self) -> int:
        address = Address.parse(self.cluster.endpoint(self._leader))
        return int(take_snapshot(self.client, address)["bytes"])

    def _cpu_s(self) -> float:
        times = [self._process(node).cpu_times() for node in self.cluster.nodes]
        return sum(one.user + one.system for one in times)

    def each(self, numbers: Iterable[int], do: Callable[[int], object]) -> None:
        """Run ``do`` for each number, in several threads that share the client."""
        with ThreadPoolExecutor(THREADS) as pool:
            for _ in pool.map(do, numbers):
                pass


def new_file(number: int) -> NewFile:
    """A name of 24 characters."""
    return NewFile(f"models/file-{number:012d}", number.to_bytes(32, "big"), 1, 100, 1 << 19)


def publish(client: TrackerClient, name: str) -> None:
    client.publish(name, content=bytes(32), size=1, manifest_bytes=100, piece_bytes=1 << 19)


def names(on: Measured, count: int) -> Cost:
    cost, client = Cost(), on.client
    with on.growth(count, cost):
        for start in range(0, count, BATCH_FILES_MAX):
            batch = range(start, min(start + BATCH_FILES_MAX, count))
            client.publish_many(list(map(new_file, batch)), deadline_s=LOOK_S)

    with on.work(SINGLE, cost):
        on.each(range(SINGLE), lambda number: publish(client, f"models/single-{number:010d}"))
    return cost


def peers(on: Measured, count: int) -> Cost:
    """Each serves one content."""
    cost, client = Cost(), on.client
    assert client.identity is not None
    suffix = client.identity.principal.peer_suffix

    def join(number: int) -> None:
        content = (number % 100).to_bytes(32, "big")
        SwarmClient(client).join(f"{number:08d}{suffix}", "10.0.0.1:7100", content, lease_s=LEASE_S)

    with on.growth(count, cost):
        on.each(range(count), join)
    renewed = range(min(SINGLE, count))
    with on.work(len(renewed), cost):
        on.each(renewed, lambda number: SwarmClient(client).renew(f"{number:08d}{suffix}"))
    return cost


def watches(on: Measured, count: int) -> Cost:
    """Each has a connection of its own, and waits for changes below one prefix."""
    cost, client = Cost(), on.client
    seen = threading.Semaphore(0)
    start = client.list(limit=1).index + 1
    opened = [
        on.open.enter_context(client.watch("watched/", from_index=start, deadline_s=LOOK_S))
        for _ in range(count)
    ]

    def follow(number: int) -> None:
        for _ in range(CHANGES + 1):
            next(opened[number])
            seen.release()

    def change(number: int) -> None:
        publish(client, f"watched/{number}")
        for _ in range(count):
            assert seen.acquire(timeout=LOOK_S), "a watch has missed a change"

    threads = [threading.Thread(target=follow, args=(number,)) for number in range(count)]
    with on.growth(count, cost, on.cluster.nodes):
        for thread in threads:
            thread.start()
        change(0)  # by now all are connected and wait
    cost.disk_bytes = 0.0
    with on.work(count * CHANGES, cost):
        for number in range(1, CHANGES + 1):
            change(number)
    for thread in threads:
        thread.join(LOOK_S)
    return cost


def connections(on: Measured, count: int) -> Cost:
    """Clients that have asked once and stay connected."""
    cost = Cost()
    endpoints = on.cluster.endpoints
    made = [on.open.enter_context(TrackerClient(endpoints, config=PATIENT)) for _ in range(count)]
    with on.growth(count, cost, on.cluster.nodes):
        on.each(range(count), lambda number: made[number].lookup(KNOWN))
    cost.disk_bytes = 0.0
    with on.work(SINGLE, cost):
        on.each(range(SINGLE), lambda _: on.client.lookup(KNOWN))
    return cost


@click.command()
@click.option("--names", "many", default=200_000, show_default=True, type=click.IntRange(SINGLE))
@click.option("--peers", "peer_count", default=10_000, show_default=True, type=click.IntRange(100))
@click.option("--clients", default=1000, show_default=True, type=click.IntRange(10, 5000))
@measure.common_options
def capacity(many: int, peer_count: int, clients: int, as_json: bool, out: Path) -> None:
    """What one more name, peer, watch or client costs a tracker."""
    result = measure.Result("capacity", {"names": many, "peers": peer_count, "clients": clients})
    with Cluster.up(3) as cluster:
        on = Measured(cluster)
        with on.client, on.open:
            publish(on.client, KNOWN)
            # The small ones first. Later, they would use memory that larger ones left free.
            for name, function, count in (
                ("client", connections, clients),
                ("watch", watches, max(clients // 5, 1)),
                ("peer", peers, peer_count),
                ("name", names, many),
            ):
                result.figures[name] = asdict(function(on, count))
                measure.progress(measure.Sample(name, 1, result.figures[name]))
    lines = [f"{'':8} {'memory':>10} {'disk':>10} {'CPU':>10}"]
    for name, cost in result.figures.items():
        memory, disk, cpu = cost.values()
        lines.append(f"{name:8} {memory:8.0f} B {disk:8.0f} B {cpu:7.0f} µs")
    measure.finish(result, lines, as_json=as_json, out=out)

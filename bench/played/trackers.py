"""The real trackers of a played fleet: default settings, TLS, and cores of their own."""

from __future__ import annotations

import os
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import psutil

from bench.played import keys, probe
from bench.played.records import Records
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.launch import Launch, bring_up
from tracker_raft.cluster.local import Cluster

READY_S = 120.0


class Usage(NamedTuple):
    cpu_s: float
    memory_bytes: int
    descriptors: int


class Trackers:
    def __init__(self, cluster: Cluster, records: Records) -> None:
        self.cluster, self.records = cluster, records

    def client(self) -> TrackerClient:
        return TrackerClient(self.cluster.endpoints, identity=self.cluster.identity)

    def usage(self) -> dict[int, Usage]:
        """Return what each running tracker has used, by process id."""
        found = {}
        for pid in filter(None, map(self.cluster.pid, self.cluster.nodes)):
            process = psutil.Process(pid)
            cpu_s = time.clock_gettime(~pid << 3 | 2)  # Linux's id for the CPU clock of a process
            found[pid] = Usage(cpu_s, process.memory_info().rss, process.num_fds())
        return found

    def kill_all(self) -> None:
        for node in self.cluster.nodes:
            if self.cluster.pid(node):
                self.cluster.kill(node)

    def start_dead(self) -> None:
        for node in self.cluster.nodes:
            self.cluster.start_if_down(node)


@contextmanager
def apart() -> Iterator[list[int]]:
    """Keep this thread and its new children on one core, and yield the others. A machine with one
    core shares it."""
    own, *others = cores = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, {own})
    try:
        yield others or cores
    finally:
        os.sched_setaffinity(0, cores)


@contextmanager
def _running(folder: Path, nodes: int, cores: list[int], samples: bool) -> Iterator[Trackers]:
    shutil.rmtree(records := folder / "records", ignore_errors=True)
    records.mkdir(parents=True)
    options = str(records), ",".join(map(str, cores)), str(int(samples))
    command = sys.executable, "-P", probe.__file__, *options, "node"
    launch = Launch(tied=True, command=command, secure=True)
    cluster = Cluster(bring_up(folder / "data", nodes, None, time.monotonic() + READY_S, launch))
    try:
        yield Trackers(cluster, Records(records))
    finally:
        cluster.down()


@contextmanager
def enrolled(
    folder: Path, nodes: int, hosts: int, cores: list[int], *, samples: bool = False
) -> Iterator[Trackers]:
    """Run trackers that know the keys in ``folder/keys``, and nothing else. A later run with the
    same ``folder`` and ``nodes`` reuses the keys if they suffice."""
    data, saved = folder / "data", folder / "enrolled"
    shutil.rmtree(data, ignore_errors=True)
    if len(keys.load(folder / "keys")) < hosts or not saved.exists():
        shutil.rmtree(saved, ignore_errors=True)
        with _running(folder, nodes, cores, False) as trackers, trackers.client() as operator:
            keys.enrol(operator, folder / "keys", hosts)
        data.rename(saved)
    shutil.copytree(saved, data, symlinks=True)
    with _running(folder, nodes, cores, samples) as trackers:
        yield trackers

"""A fleet of running agents on unlimited links, and what each release costs it."""

from __future__ import annotations

import filecmp
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench.harness.hosts import PROGRAM, Host, hosts, on_each
from bench.harness.measure import ROOT, random_file
from bench.harness.meters import own_cpu_s
from bench.harness.waiting import LIMIT_S, wait_until
from bench.report.fleet import TRACKER_NICE

NAME = "release"
PUSH = """
import sys, peer
with peer.Peer() as host:
    for name in sys.argv[1:]:
        host.push(name, name, tag="live")
"""
PLACE = """
import sys, tracker_raft
with tracker_raft.TrackerClient() as client:
    for name in sys.argv[1:]:
        client.place(name + "@live")
"""


class Spent(NamedTuple):
    """What a fleet has spent. All values but the seconds are divided among the agents."""

    seconds: float
    cpu_s: float
    tracker_cpu_s: float
    connections: float
    sent_bytes: float


class RunningFleet:
    """The tracker's host, a publisher, and hosts with agents."""

    def __init__(self, every: Sequence[Host]) -> None:
        self.every = every
        self._operator, self.publisher, *self._receivers = every
        self._is_placed = False
        self._agents = on_each(self._receivers, lambda host: host.serve(*self._agent(host)))
        self._operator.p2p("agents", "--wait", len(self._agents))

    @staticmethod
    def _agent(host: Host) -> tuple[object, ...]:
        return "agent", "--paths", host.home / "paths"

    def kill(self) -> None:
        for agent in self._agents:
            agent.kill()
        for agent in self._agents:
            agent.wait()

    def restart(self) -> None:
        """Kill the tracker and all agents, and start them all at once."""
        (tracker := self._operator.started[-1]).kill()
        self.kill()
        tracker.wait()
        assert isinstance(tracker.args, list)
        self._operator.start(*tracker.args[len(self._operator.space.enter) :])
        self._agents = [host.start(*PROGRAM, *self._agent(host)) for host in self._receivers]

    def peak_mib(self) -> float:
        """Return the most memory that any agent has used."""
        texts = (Path(f"/proc/{agent.pid}/status").read_text() for agent in self._agents)
        return max(int(text.partition("VmHWM:")[2].split()[0]) for text in texts) / 1024

    def _so_far(self) -> Spent:
        count = len(self._agents)
        return Spent(
            time.perf_counter(),
            sum(own_cpu_s(agent.pid) for agent in self._agents) / count,
            own_cpu_s(self._operator.started[-1].pid) / count,
            sum(host.connections_opened() for host in self._receivers) / count,
            sum(host.sent_bytes() for host in self.every) / count,
        )

    def spent_on(self, work: Callable[[], object]) -> Spent:
        os.sync()
        before = self._so_far()
        work()
        return Spent(*(new - old for new, old in zip(self._so_far(), before, strict=True)))

    def _run_first(self, host: Host, *command: object) -> None:
        host.run("nice", "-n", TRACKER_NICE, *command, limit_s=2 * LIMIT_S)

    def roll_out(self, size: int, limit_s: float = LIMIT_S) -> None:
        """Push the next version of one name, and wait until all hosts have switched to it."""
        random_file(self.publisher.home / NAME, size)
        self._run_first(self.publisher, *PROGRAM, "push", NAME, "--name", NAME, "--tag", "live")
        if not self._is_placed:
            self._run_first(self._operator, *PROGRAM, "place", f"{NAME}@live")
            self._is_placed = True
        wait = "--wait", "--timeout", f"{limit_s:g}s"
        self._run_first(self._operator, *PROGRAM, "rollout", f"{NAME}@live", *wait)

    def release(self, size: int) -> Spent:
        spent = self.spent_on(lambda: self.roll_out(size))
        self.compare([NAME])
        return spent

    def push(self, names: Sequence[str]) -> None:
        """Push the paths with these names from the publisher's home."""
        self._run_first(self.publisher, sys.executable, "-c", PUSH, *names)

    def place(self, names: Sequence[str]) -> None:
        self._run_first(self._operator, sys.executable, "-c", PLACE, *names)

    def paths(self, name: str) -> list[Path]:
        return [host.home / "paths" / f"{name}@live" for host in self._receivers]

    def wait(self, names: Sequence[str]) -> None:
        for name in names:
            for path in self.paths(name):
                wait_until(path.exists, f"{path} appears")

    def compare(self, names: Sequence[str]) -> None:
        """Raise unless every host has the publisher's bytes of these names."""
        filecmp.clear_cache()
        for name in names:
            source = self.publisher.home / name
            for path in self.paths(name):
                if source.is_dir():
                    subprocess.run(["diff", "-rq", source, path], check=True)
                elif not filecmp.cmp(source, path, shallow=False):
                    raise RuntimeError(f"{path} differs from {source}")


@contextmanager
def running(agents: int, folder: Path, source: Path = ROOT) -> Iterator[RunningFleet]:
    """Start a new fleet from the code in ``source``."""
    with (
        TemporaryDirectory(dir=folder) as homes,
        hosts(2 + agents, Path(homes), tracker_nice=TRACKER_NICE, source=source) as every,
    ):
        yield RunningFleet(every)

"""One file reaches many hosts with limited uplinks: agents, then libtorrent on the same links."""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from bench.harness.certificates import make_certificate
from bench.harness.children import End
from bench.harness.hosts import FRAME_OVERHEAD, PROGRAM, Host, hosts, on_each
from bench.harness.measure import random_file, same_and_remove
from bench.harness.waiting import LIMIT_S, wait_until
from bench.report import chain
from bench.report.figure import Figure
from bench.report.transfers import Scale
from bench.rivals import torrents

NAME = "model"
ROUNDS_MAX = 3
TRACKER_NICE = -15
"""In a fleet, the tracker and the operator's commands do not share their cores with the agents."""


@dataclass(frozen=True, slots=True)
class Cost:
    """What one distribution took. The bytes and the CPU time are divided among the receivers."""

    seconds: float
    copies_sent: float
    cpu_s: float
    user_s: float


def _user_s(pids: Sequence[int]) -> float:
    return float(sum(psutil.Process(pid).cpu_times().user for pid in pids))


def _busy_s() -> float:
    """The whole machine's CPU time, because the kernel charges no process for much of a network."""
    spent = psutil.cpu_times()
    return float(spent.user + spent.nice + spent.system + spent.irq + spent.softirq)


class Fleet:
    """The tracker's host, a seeder with the file, and the receivers."""

    def __init__(self, every: Sequence[Host], size: int, mbit: int | None) -> None:
        self._every, self._size = every, size
        self._tracker, self._seeder, *self._receivers = every
        self._source = self._seeder.home / NAME
        self.watch_first: Callable[[int], AbstractContextManager[object]] = nullcontext
        """Is entered with the first receiver's process id, while the file is distributed."""
        random_file(self._source, size)
        if mbit is not None:
            on_each([self._seeder, *self._receivers], lambda host: host.limit_uplink(mbit))

    def _sent_bytes(self) -> int:
        return sum(host.sent_bytes() for host in self._every)

    def _cost(self, distribute: Callable[[], None], pids: Sequence[int] = ()) -> Cost:
        os.sync()
        with self.watch_first(pids[0]) if pids else nullcontext():
            sent, user_s = self._sent_bytes(), _user_s(pids)
            busy_s, begun_s = _busy_s(), time.perf_counter()
            distribute()
            count = len(self._receivers)
            return Cost(
                seconds=time.perf_counter() - begun_s,
                copies_sent=(self._sent_bytes() - sent) / self._size / count,
                cpu_s=(_busy_s() - busy_s) / count,
                user_s=(_user_s(pids) - user_s) / count,
            )

    def by_chain(self, piece_bytes: int) -> Cost:
        keys = make_certificate(self._seeder.home, self._seeder.address)
        link = sys.executable, "-m", chain.__name__, NAME, *keys, piece_bytes
        order = [*(host.address for host in self._receivers), ""]
        links = [
            host.start(*link, host.address, after, ready="listening")
            for host, after in zip(self._receivers, order[1:], strict=True)
        ]

        def pass_on() -> None:
            self._seeder.run(*link, "", order[0])
            for host in self._receivers:
                wait_until((host.home / f"{NAME}.done").exists, f"{host.name} has synced its copy")

        cost = self._cost(pass_on, [process.pid for process in links])
        for host, process in zip(self._receivers, links, strict=True):
            process.kill()
            process.wait()
            same_and_remove(self._source, host.home / NAME)
            (host.home / f"{NAME}.done").unlink()
        return cost

    def by_agents(self, publisher: Sequence[str] = PROGRAM, *, is_warm: bool = False) -> Cost:
        sharing = self._seeder.start(*publisher, "share", NAME, "--name", NAME, ready="serving")
        # The paths show each agent's copy. A `get` would fetch what the agent lacks.
        agents = on_each(
            self._receivers, lambda host: host.serve("agent", "--paths", host.home / "paths")
        )
        self._tracker.p2p("agents", "--wait", len(agents))

        def roll_out(name: str = NAME) -> None:
            for words in (("place", name), ("rollout", name, "--wait")):
                self._tracker.run("nice", "-n", TRACKER_NICE, *PROGRAM, *words)

        if is_warm:  # an agent imports much of its code during its first fetch
            random_file(self._seeder.home / "small", 1000)
            self._seeder.p2p("push", "small", "--name", "small")
            roll_out("small")

        cost = self._cost(roll_out, [agent.pid for agent in agents])
        for host in self._receivers:
            subprocess.run(["cmp", self._source, host.home / "paths" / NAME], check=True)
        for process in (sharing, *agents):  # idle agents would count as the rival's CPU time
            process.kill()
            process.wait()
        return cost

    def by_libtorrent(self) -> Cost:
        torrent = self._seeder.home / "torrent"
        torrents.make(self._source, torrent, tuned=False)
        swarm = [self._seeder, *self._receivers]
        with ExitStack() as ends:

            def start(host: Host) -> End:
                part = "seed" if host is self._seeder else "fetch"
                arguments = "member", str(torrent), str(host.home), host.address, part
                end = torrents.end(*arguments, enter=host.space.enter)
                return ends.enter_context(end)

            members = on_each(swarm, start)
            places = [
                (host.address, member.said["port"])
                for host, member in zip(swarm, members, strict=True)
            ]

            def connect_and_wait() -> None:
                for number, member in enumerate(members):
                    member.tell(places[:number])  # one connection joins each pair
                for member in members:
                    if not member.speaks_within(LIMIT_S):
                        raise TimeoutError(f"libtorrent did not finish within {LIMIT_S:g} s")
                    member.hear()

            cost = self._cost(connect_and_wait)
        for host in self._receivers:
            same_and_remove(self._source, host.home / NAME)
        return cost


def _spent(costs: Sequence[Cost]) -> str:
    copies = statistics.median(cost.copies_sent for cost in costs)
    cpu_s = statistics.median(cost.cpu_s for cost in costs)
    return f"hosts sent {100 * copies:.0f} %, and each used {cpu_s:.1f} s of CPU"


@dataclass(frozen=True, slots=True)
class Shape:
    agents: int
    megabytes: int
    mbit: int

    def measure(self, folder: Path, scale: Scale) -> Iterator[Figure]:
        """Without libtorrent, this gives our own row and then raises ImportError."""
        megabytes, has_rival = scale.of(self.megabytes), not torrents.absent()
        ours, theirs = [], []
        for _ in range(min(scale.rounds, ROUNDS_MAX)):
            with (
                TemporaryDirectory(dir=folder) as homes,
                hosts(2 + self.agents, Path(homes), tracker_nice=TRACKER_NICE) as every,
            ):
                fleet = Fleet(every, megabytes * 10**6, self.mbit)
                ours.append(fleet.by_agents())
                if has_rival:
                    theirs.append(fleet.by_libtorrent())
        seconds = [cost.seconds for cost in ours]
        yield Figure(
            f"{megabytes} MB on the last of {self.agents} agents, uplinks of {self.mbit} Mbit/s",
            "one copy over one uplink",
            "s",
            seconds,
            [megabytes * FRAME_OVERHEAD * 8 / self.mbit] * len(seconds),
            f"our {_spent(ours)}",
        )
        torrents.require()
        yield Figure(
            f"{self.agents} hosts fetch {megabytes} MB, uplinks of {self.mbit} Mbit/s",
            "libtorrent",
            "s",
            seconds,
            [cost.seconds for cost in theirs],
            f"libtorrent's {_spent(theirs)}",
        )


SHAPES = {
    "swarm": Shape(agents=8, megabytes=100, mbit=40),
    "swarm-16": Shape(agents=16, megabytes=80, mbit=20),
    "swarm-16-slow": Shape(agents=16, megabytes=40, mbit=10),
    "swarm-32": Shape(agents=32, megabytes=40, mbit=10),
}

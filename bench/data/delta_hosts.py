"""Agents on hosts with shaped uplinks, for :mod:`bench.data.delta`. Needs root.

Each host is a network namespace, and runs the commands at their defaults: with identity and TLS.
Run as a program, this is the publisher.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import psutil

from bench.harness import measure
from bench.harness.children import End
from peer import Peer, Shared
from tracker_raft.protocol.placements import RolloutState
from tracker_raft.testing.namespaces import Namespace

NAME, TAG = "model", "stable"
COMMAND = (sys.executable, "-m", "p2p_cluster")
POLL_S = 0.05
LIMIT_S = 300.0

Release = Callable[[Path, bool], dict[str, float]]
"""Publishes a directory, with or without the version before it, and waits for all agents."""


class Host:
    """A namespace at a bridge, with a home of its own."""

    def __init__(
        self, stack: ExitStack, hub: Namespace, number: int, home: Path, mbit: int
    ) -> None:
        self._stack, self.home, self.address = stack, home, f"198.18.0.{number + 1}"
        self._space = space = stack.enter_context(closing(Namespace()))
        hub.ip(
            f"link add at{number} type veth peer name eth0 netns {space.pid}",
            f"link set at{number} master hub up",
        )
        space.ip("link set lo up", f"addr add {self.address}/24 dev eth0", "link set eth0 up")
        shape = f"tc qdisc add dev eth0 root tbf rate {mbit}mbit burst 128k latency 20ms"
        subprocess.run([*space.enter, *shape.split()], check=True)
        (home / "run").mkdir(mode=0o700, parents=True)
        unset = [f"--unset={name}" for name in os.environ if name.startswith(("XDG_", "P2P_"))]
        self.enter = (*space.enter, "env", *unset, f"HOME={home}", f"XDG_RUNTIME_DIR={home}/run")

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [*self.enter, *COMMAND, *arguments]
        return subprocess.run(command, cwd=measure.ROOT, capture_output=True, text=True)

    def start(self, *arguments: str) -> None:
        log = self._stack.enter_context((self.home / f"{arguments[0]}.log").open("w"))
        command = [*self.enter, *COMMAND, *arguments]
        # In a session of its own, a tracker does not compete with each thread of the agents.
        apart = arguments[0] == "node"
        process = subprocess.Popen(
            command, cwd=measure.ROOT, stdout=log, stderr=log, start_new_session=apart
        )
        self._stack.enter_context(process)
        self._stack.callback(process.kill)
        self._process = psutil.Process(process.pid)

    def cpu_s(self) -> float:
        """Of what was started."""
        used = self._process.cpu_times()
        return float(used.user + used.system)

    def bytes_sent(self) -> int:
        """On its uplink, with all headers."""
        table = Path(f"/proc/{self._space.pid}/net/dev").read_text(encoding="ascii")
        return int(table.partition("eth0:")[2].split()[8])


@contextmanager
def agents_on_hosts(folder: Path, count: int, mbit: int) -> Iterator[Release]:
    """A host with a tracker and a publisher, and ``count`` hosts with an agent."""
    with ExitStack() as stack:
        hub = stack.enter_context(closing(Namespace()))
        hub.ip("link add hub type bridge", "link set hub up")
        hosts = [Host(stack, hub, n, folder / f"host-{n}", mbit) for n in range(count + 1)]
        first, data = hosts[0], ("--data-dir", str(hosts[0].home / "tracker"))
        first.start("node", "--id", "n1", "--listen", f"{first.address}:7000", *data)
        invite = ("invite", "--as", "publisher", "--uses", str(len(hosts)), *data)
        until_s = time.monotonic() + 30
        while not (line := re.search(r"p2p\+join://[^\s']+", (said := first.run(*invite)).stdout)):
            if time.monotonic() > until_s:
                raise RuntimeError(f"the tracker gave no invitation: {said.stderr}")
        for host in hosts:
            host.run("join", line.group()).check_returncode()
            if host is not first:
                host.start("agent")
        publisher = stack.enter_context(End(str(count), module=__name__, enter=first.enter))

        def release(path: Path, keeps_old: bool) -> dict[str, float]:
            before = [host.bytes_sent() for host in hosts]
            cpu_before_s = sum(host.cpu_s() for host in hosts[1:])
            publisher.tell([str(path), keeps_old])
            seconds = publisher.hear()["seconds"]
            sent = [host.bytes_sent() - was for host, was in zip(hosts, before, strict=True)]
            size = sum(file.stat().st_size for file in path.iterdir())
            return {
                "seconds": seconds,
                "percent_per_agent": 100 * sum(sent) / count / size,
                "publisher_percent": 100 * sent[0] / size,
                "agent_cpu_s": (sum(host.cpu_s() for host in hosts[1:]) - cpu_before_s) / count,
            }

        yield release


def _wait_until(condition: Callable[[], bool], what: str) -> None:
    until_s = time.monotonic() + LIMIT_S
    while not condition():
        if time.monotonic() > until_s:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(POLL_S)


def _roll_out(peer: Peer, version: int, count: int) -> float:
    """Seconds from moving the tag until all agents have the version."""

    def all_have_it() -> bool:
        now = peer.client.rollout(f"{NAME}@{TAG}")
        have = sum(host.state is RolloutState.HAS for host in now.hosts)
        return now.file is not None and now.file.version == version and have == count

    begun_s = time.perf_counter()
    peer.client.tag(NAME, TAG, version)
    if version == 1:
        peer.client.place(f"{NAME}@{TAG}")
    _wait_until(all_have_it, f"{count} agents have version {version}")
    return time.perf_counter() - begun_s


def _publish(count: int) -> None:
    with Peer(agent=False) as peer:
        _wait_until(lambda: len(list(peer.client.agents())) == count, "all agents have started")
        print(json.dumps({}), flush=True)
        old: Shared | None = None
        for line in sys.stdin:
            path, keeps_old = json.loads(line)
            if old is not None and not keeps_old:
                old.close()
            old = peer.share(path, NAME, replace=True)
            print(json.dumps({"seconds": _roll_out(peer, old.record.version, count)}), flush=True)


if __name__ == "__main__":
    _publish(int(sys.argv[1]))

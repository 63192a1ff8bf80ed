"""Agents on hosts with shaped uplinks, for :mod:`bench.data.delta`. Needs root.

Each host is a network namespace, and runs the commands at their defaults: with identity and TLS.
Run as a program, this is the publisher.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import psutil

from bench.harness.children import End
from bench.harness.hosts import hosts
from bench.harness.waiting import wait_until
from peer import Peer, Shared
from tracker_raft.fleet.protocol.placements import RolloutState

NAME, TAG = "model", "stable"

Release = Callable[[Path, bool], dict[str, float]]
"""Publishes a directory, with or without the version before it, and waits for all agents."""


@contextmanager
def agents_on_hosts(folder: Path, count: int, mbit: int) -> Iterator[Release]:
    """A host with a tracker and a publisher, and ``count`` hosts with an agent."""
    with hosts(count + 1, folder) as made:
        for host in made:
            host.limit_uplink(mbit)
        agents = [psutil.Process(host.serve("agent").pid) for host in made[1:]]
        foreign = (f"--unset={name}" for name in os.environ if name not in made[0].environment)
        own = (f"{name}={made[0].environment[name]}" for name in ("HOME", "XDG_RUNTIME_DIR"))
        enter = (*made[0].space.enter, "env", *foreign, *own)

        def cpu_s() -> float:
            return float(sum(sum(agent.cpu_times()[:2]) for agent in agents))

        def release(path: Path, keeps_old: bool) -> dict[str, float]:
            before, cpu_before_s = [host.sent_bytes() for host in made], cpu_s()
            publisher.tell([str(path), keeps_old])
            seconds = publisher.hear()["seconds"]
            sent = [host.sent_bytes() - was for host, was in zip(made, before, strict=True)]
            size = sum(file.stat().st_size for file in path.iterdir())
            return {
                "seconds": seconds,
                "percent_per_agent": 100 * sum(sent) / count / size,
                "publisher_percent": 100 * sent[0] / size,
                "agent_cpu_s": (cpu_s() - cpu_before_s) / count,
            }

        with End(str(count), module=__name__, enter=enter) as publisher:
            yield release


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
    wait_until(all_have_it, f"{count} agents have version {version}")
    return time.perf_counter() - begun_s


def _publish(count: int) -> None:
    with Peer(agent=False) as peer:
        wait_until(lambda: len(list(peer.client.agents())) == count, "all agents have started")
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

"""``repair``: the host of a pushed copy dies, and another one takes its place.

Default settings. Each host is a network namespace with a limited uplink, so it needs root.

* ``transfer_s``: a push of one copy, without the time to start and to hash.
* ``repair_s``: from SIGKILL of a holder until as many copies exist as before. The holder has just
  reported, so nearly all of its lease is left.
* ``of_goal``: ``repair_s`` relative to the lease plus twice ``transfer_s``. The goal is 1 or less.
"""

from __future__ import annotations

import json
import os
import sys
import tempfile
import time
from pathlib import Path

import click

from bench.harness import measure
from bench.harness.hosts import Host, hosts
from bench.harness.waiting import LIMIT_S, wait_until
from peer.fleet.agent.heartbeat import LEASE_S

COPIES = 2
WAIT_S = LIMIT_S - 10
"""Less than the limit of a command, so that the error says what did not happen."""
WAITER = f"""
import sys
from bench.harness.waiting import wait_until
from tracker_raft import TrackerClient
with TrackerClient() as client:
    def is_back():
        return len(set(client.copies("model").holders) - set(sys.argv[1:])) >= {COPIES}
    wait_until(is_back, "the lost copy is back", poll_s=0.05, limit_s={WAIT_S})
"""


def push_s(publisher: Host, copies: int) -> float:
    began_s = time.monotonic()
    publisher.p2p("push", "model", "--copies", copies)
    return time.monotonic() - began_s


def lose_a_copy(mib: int, mbit: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as folder, hosts(COPIES + 2, Path(folder)) as made:
        publisher, *others = made
        for host in made:
            host.limit_uplink(mbit)
        agents = {host.name: host.serve("agent") for host in others}
        (publisher.home / "model").write_bytes(os.urandom(mib * measure.MIB))
        transfer_s = push_s(publisher, 1) - push_s(publisher, 1)  # the second sends nothing
        pushed = publisher.p2p("push", "model", "--copies", COPIES, "--json")
        lost = json.loads(pushed.splitlines()[-1])["holders"][0]

        def has_just_reported() -> bool:
            found = json.loads(publisher.p2p("agents", "--json"))["agents"]
            return any(one["peer"] == lost["peer"] and one["seen_s"] < 1 for one in found)

        wait_until(has_just_reported, "a report of the holder")
        agents[lost["host"]].kill()
        killed_s = time.monotonic()
        publisher.run(sys.executable, "-c", WAITER, lost["peer"])
        repair_s = time.monotonic() - killed_s
    goal_s = LEASE_S + 2 * transfer_s
    return {"transfer_s": transfer_s, "repair_s": repair_s, "of_goal": repair_s / goal_s}


@click.command()
@click.option("--mib", default=256, show_default=True, type=click.IntRange(1))
@click.option("--mbit", default=400, show_default=True, type=click.IntRange(1), help="Of a link.")
@click.option("--runs", default=3, show_default=True, type=click.IntRange(1, 15))
@measure.common_options
def repair(mib: int, mbit: int, runs: int, as_json: bool, out: Path) -> None:
    """A host with a pushed copy dies: how long until the copy is back."""
    result = measure.Result("repair", {"mib": mib, "mbit": mbit, "runs": runs, "lease_s": LEASE_S})
    contenders = {"lost copy": lambda: lose_a_copy(mib, mbit)}
    result.samples += measure.alternate(runs, contenders, measure.progress)
    measure.finish(result, measure.medians(result), as_json=as_json, out=out)

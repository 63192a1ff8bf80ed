"""Directories emptied, damaged, shared and mixed up: who may not take part, and who says why."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from ports import free_port
from waiting import LIMIT_S, wait_until

from tracker_raft import Cluster, OutcomeUnknown, TrackerClient, Unavailable
from tracker_raft.cluster.status import ask_status
from tracker_raft.config import Address
from tracker_raft.testing import ChaosCluster, Workload, flip_bit, lose_disk, placeholder

pytestmark = pytest.mark.full

NODE = (sys.executable, "-m", "tracker_raft", "node")


def said(cluster: Cluster, node: str) -> dict[str, Any]:
    """The node's own status; empty while it does not listen."""
    try:
        return ask_status(Address.parse(cluster.endpoint(node)), LIMIT_S, cluster.identity)
    except Unavailable:
        return {}


def refusal(cluster: Cluster, node: str, of: str) -> str:
    """Why ``node`` has no link with ``of``, in its own status."""
    return str(said(cluster, node).get("refused", {}).get(of, ""))


def has_the_log_on_disk(cluster: Cluster, node: str) -> bool:
    """Its own status also counts entries that a kill would lose."""
    leading = said(cluster, cluster.leader())
    behind = leading["behind"] or {}
    return leading["role"] == "leader" and leading["commit"] > 1 and not behind.get(node)


def options(of: Cluster, node: str, **other: str) -> list[str]:
    """The command line of ``node`` of this cluster, with other values for some options."""
    places = {place.node: place for place in of.layout.nodes}
    values = {
        "id": node,
        "data-dir": str(of.data_dir / node),
        "listen": str(places[node].endpoint),
        "raft-listen": str(places[node].raft),
        "cluster": of.layout.cluster,
        "members": " ".join(f"{place.node}={place.raft}" for place in of.layout.nodes),
        **{name.replace("_", "-"): value for name, value in other.items()},
    }
    members = values.pop("members").split()
    rest = [word for member in members for word in ("--member", member)]
    return [*NODE, *(word for name in values for word in (f"--{name}", values[name])), *rest]


def refused_to_start(command: list[str]) -> str:
    """Run a node that must not start; what it said. It ends by itself, with exit status 1."""
    run = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=LIMIT_S
    )
    assert run.returncode == 1, run.stderr
    assert "Traceback" not in run.stderr
    return run.stderr


@contextmanager
def running(cluster: Cluster, node: str, **other: str) -> Iterator[None]:
    with cluster.log_path(node).open("ab") as log:
        process = subprocess.Popen(
            options(cluster, node, **other), stdin=subprocess.DEVNULL, stdout=log, stderr=log
        )
    try:
        yield
    finally:
        process.kill()
        process.wait()


def nobody() -> str:
    return f"127.0.0.1:{free_port()}"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster.up(3, data_dir=tmp_path / "trackers") as cluster:
        yield cluster


@pytest.mark.parametrize("which", ["leader", "follower"])
def test_a_member_that_lost_its_memory_takes_no_part(
    tracker_cluster: ChaosCluster, which: str
) -> None:
    """If this fails, a tracker whose disk was emptied helps to lose acknowledged writes."""
    cluster = tracker_cluster
    wait_until(
        lambda: all(len(said(cluster, node)["links"]) == 2 for node in cluster.nodes),
        "each has met both others",
    )
    with Workload(cluster, operations_s=100) as load:
        load.wait_for(50)
        with lose_disk(cluster, which) as (victim,):
            others = [node for node in cluster.nodes if node != victim]
            for node in others:
                wait_until(
                    lambda node=node: "lost its memory" in refusal(cluster, node, victim),
                    f"{node} refuses {victim}",
                )
                wait_until(
                    lambda node=node: "refuses this node" in refusal(cluster, victim, node),
                    f"{victim} knows why",
                )
            load.wait_for(100)
            assert said(cluster, victim)["applied"] == 1, "nothing but the first entry of any log"
            assert cluster.leader() in others
            assert not [error for error in load.failed if isinstance(error, Unavailable)]
            cluster.kill(others[0])
            with (
                TrackerClient([cluster.endpoint(victim), cluster.endpoint(others[1])]) as client,
                pytest.raises((Unavailable, OutcomeUnknown)),
            ):
                client.publish("with whom?", **placeholder("x"), deadline_s=2)
            cluster.restart(others[0], wait=False)
            wait_until(lambda: cluster.status()["leader"] in others, "the two serve again")
            load.wait_for(50)
    load.check()


def test_a_damaged_journal_keeps_its_node_out_and_the_others_go_on(
    tracker_cluster: ChaosCluster,
) -> None:
    """If this fails, a flipped bit becomes another history, or takes the cluster down."""
    cluster = tracker_cluster
    with Workload(cluster, operations_s=100) as load:
        load.wait_for(100)
        with flip_bit(cluster) as (victim,):
            journal = min((cluster.data_dir / victim).glob("log-*"))
            spoilt = journal.read_bytes()
            words = refused_to_start(options(cluster, victim))
            assert f"{journal.name}: the record at byte" in words
            assert "is damaged and later ones are intact" in words
            assert "neither vote nor lead" in words
            assert journal.read_bytes() == spoilt, "nothing was changed"
            load.wait_for(100)
    load.check()


def test_two_processes_in_one_directory_are_refused(cluster: Cluster) -> None:
    """If this fails, two processes write one log and both vote."""
    words = refused_to_start(options(cluster, "n1", listen=nobody(), raft_listen=nobody()))
    assert "is in use by another process; nothing was started" in words
    assert cluster.wait_ready() in cluster.nodes


def test_a_directory_of_another_node_or_cluster_is_refused(cluster: Cluster) -> None:
    """If this fails, a mixed up mount makes one tracker vote with the memory of another."""
    cluster.kill("n3")
    place = str(cluster.data_dir / "n3")
    foreign = refused_to_start(options(cluster, "n3", cluster="another"))
    assert "belongs to node 'n3' of cluster 'p2p" in foreign
    assert "expected 'n3' of 'another'" in foreign
    cluster.kill("n2")
    wrong = refused_to_start(options(cluster, "n2", data_dir=place))
    assert "belongs to node 'n3'" in wrong
    assert "expected 'n2'" in wrong
    for node in ("n2", "n3"):
        cluster.restart(node, wait=False)
    cluster.wait_ready()


def test_who_was_started_with_other_members_is_not_linked(cluster: Cluster) -> None:
    """If this fails, two majorities of different lists decide two different things."""
    wait_until(lambda: has_the_log_on_disk(cluster, "n3"), "it has something to keep")
    cluster.kill("n3")
    (cluster.data_dir / "n3" / "members").unlink()  # as if it had met nobody yet
    raft = {place.node: place.raft for place in cluster.layout.nodes}
    members = f"n1={raft['n1']} n2={raft['n2']} n3={raft['n3']} n4={nobody()} n5={nobody()}"
    with running(cluster, "n3", members=members):
        for node in ("n1", "n2"):
            wait_until(
                lambda node=node: "n1, n2, n3, n4, n5" in refusal(cluster, node, "n3"),
                f"{node} says why",
            )
            wait_until(
                lambda node=node: "was started with members" in refusal(cluster, "n3", node),
                "n3 says why",
            )
        assert said(cluster, "n3")["log_entries"] > 1, "what it has it keeps"
        assert said(cluster, "n3")["leader"] is None
        assert cluster.leader() in ("n1", "n2")
    cluster.restart("n3")
    wait_until(lambda: not refusal(cluster, "n1", "n3"), "the refusal is over")


def test_a_list_of_members_that_is_changed_later_changes_nothing(cluster: Cluster) -> None:
    """If this fails, an edited start script makes the node count another majority."""
    wait_until(lambda: said(cluster, "n3")["log_entries"] > 1, "it has met the others")
    cluster.kill("n3")
    cluster.wait_ready()  # else n3 may come back in time to be elected
    raft = {place.node: place.raft for place in cluster.layout.nodes}
    members = f"n3={raft['n3']} n4={nobody()} n5={nobody()} n1={raft['n1']}"
    with running(cluster, "n3", members=members):
        wait_until(lambda: said(cluster, "n3").get("leader") in ("n1", "n2"), "it follows")
        seen = [member["node"] for member in said(cluster, "n3")["members"]]
        assert seen == ["n1", "n2", "n3"]
    cluster.restart("n3")

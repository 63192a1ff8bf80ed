"""Every fault of ``tracker_raft.testing``: it does what it says, and leaves the cluster whole."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from waiting import wait_until

from tracker_raft import TrackerClient
from tracker_raft.testing import (
    NEMESES,
    Chaos,
    ChaosCluster,
    KeyValue,
    Workload,
    failing_disk,
    flip_bit,
    isolate,
    judge,
    kill,
    lose_disk,
    lose_file,
    mute,
    placeholder,
    slow_network,
)
from tracker_raft.testing.footprint import strays
from tracker_raft.testing.linearizability import check
from tracker_raft.testing.replay import CHANGES, READS, SWARM
from tracker_raft.testing.schedule import STOPPING


@pytest.fixture
def client(tracker_cluster: ChaosCluster) -> Iterator[TrackerClient]:
    with TrackerClient(tracker_cluster.endpoints) as client:
        yield client


def publish(client: TrackerClient, name: str) -> None:
    client.publish(name, **placeholder(name), replace=True, deadline_s=60)


@pytest.mark.full
def test_a_leader_that_nobody_hears_is_replaced(
    tracker_cluster: ChaosCluster, client: TrackerClient
) -> None:
    """Broken: a cut or a one-way cut does nothing, so a suite that uses it proves nothing."""
    for cut in (isolate, mute):
        leader = tracker_cluster.leader()
        with cut(tracker_cluster) as (concerned,):
            publish(client, "a")
            assert concerned == leader != tracker_cluster.leader()
        assert len({report.get("leader") for report in tracker_cluster.reports()}) == 1


@pytest.mark.full
def test_what_a_damaged_disk_does_is_seen_and_mended(
    tracker_cluster: ChaosCluster, client: TrackerClient
) -> None:
    """Broken: a node that lost its disk, or bits of it, votes all the same; or never comes back."""
    publish(client, "a")
    with flip_bit(tracker_cluster) as (damaged,):
        assert tracker_cluster.pid(damaged) is None
        assert "damaged" in tracker_cluster.log_path(damaged).read_text().lower()
        publish(client, "b")
    with lose_file(tracker_cluster) as (damaged,):
        assert tracker_cluster.pid(damaged) is None
        assert "the newest segment is missing" in tracker_cluster.log_path(damaged).read_text()
        publish(client, "c")
    with lose_disk(tracker_cluster) as (empty,):
        publish(client, "d")
        assert tracker_cluster.leader() != empty
        assert f"{empty}.lost" in strays(tracker_cluster)
    with failing_disk(tracker_cluster) as (failing,):
        publish(client, "e")  # the followers alone can commit it
        wait_until(lambda: tracker_cluster.pid(failing) is None, "it stops")
        assert tracker_cluster.leader() != failing
    assert [file.name for file in client.files()] == ["a", "b", "c", "d", "e"]
    assert tracker_cluster.status()["degraded"] == {}


@pytest.mark.full
def test_a_fault_ends_although_the_test_fails(tracker_cluster: ChaosCluster) -> None:
    """Broken: one failed test takes all after it with it."""
    with pytest.raises(ZeroDivisionError), kill(tracker_cluster, "majority") as (leader, other):
        assert tracker_cluster.pid(leader) is tracker_cluster.pid(other) is None
        raise ZeroDivisionError
    assert tracker_cluster.status()["degraded"] == {}


class StaleCluster(ChaosCluster):
    """Of trackers that answer reads from what they have, however old."""

    program = (str(Path(__file__).with_name("stale_node.py")),)


@pytest.mark.full
def test_a_defect_is_found() -> None:
    """Broken: the workload or its judgement proves nothing, whatever the trackers do."""
    with StaleCluster.up(3) as cluster:  # of 12 clients some are at other trackers than the rest
        with Workload(cluster, clients=12, operations_s=400) as load, slow_network(cluster):
            for _ in range(20):  # a stale answer shows after 10 to 500 operations
                load.wait_for(200)
                if not check([*load.history], KeyValue()):
                    break
        wait_until(  # the judge reads from these trackers too
            lambda: len({node["applied"] for node in cluster.status()["nodes"]}) == 1,
            "no tracker is behind",
        )
        broken = [one.promise for one in judge(load.history, load.evidence()) if not one.kept]
    assert [promise.partition(" ")[0] for promise in broken] == ["Clients", "Every"]
    assert "linearizable" in broken[0] and "real time" in broken[1]


@pytest.mark.full
@pytest.mark.seconds(150)
@pytest.mark.tracker_cluster(election_timeout_s=0.25)  # so that faults outlast it
def test_all_promises_hold_under_every_nemesis(
    tracker_cluster: ChaosCluster, chaos_seed: int
) -> None:
    """Broken: one of the promises, under a fault that the report names."""
    with (
        Workload(tracker_cluster, operations_s=100) as load,  # some 50 while the shortest lasts
        Chaos(tracker_cluster, seed=chaos_seed, history=load.history) as chaos,
    ):
        chaos.wait_for(len(NEMESES))
    assert {step.nemesis for step in chaos.done} == NEMESES.keys() >= STOPPING
    load.check()
    assert {one.operation for one in load.evidence().answers} == READS | CHANGES | SWARM

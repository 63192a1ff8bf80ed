"""Every fault of ``tracker_raft.testing``: it does what it says, and leaves the cluster whole."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from waiting import wait_until

from tracker_raft import TrackerClient
from tracker_raft.admin.doctor.cluster import cluster_facts
from tracker_raft.admin.doctor.cluster_checks import check_cluster
from tracker_raft.testing import (
    NEMESES,
    Chaos,
    ChaosCluster,
    KeyValue,
    Workload,
    failing_disk,
    flip_bit,
    hanging_disk,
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
@pytest.mark.parametrize("who", ["leader", "follower"])
def test_writes_go_on_beside_a_hanging_disk_and_the_tracker_names_it(tracker_cluster, client, who):
    for number in range(100):  # the loops now wait for their disks
        publish(client, f"n{number}")
    with hanging_disk(tracker_cluster, who) as (node,):
        publish(client, "a")
        wait_until(lambda: "hangs" in tracker_cluster.status()["degraded"].get(node, ""), "status")
        reports = tracker_cluster.reports()
        findings = check_cluster(cluster_facts(client, reports, {}, inside=False))
        assert any(f"{node} has a disk that hangs" in one.found for one in findings)
        with closing(HTTPConnection(next(o.get("http") for o in reports if o.node == node))) as web:
            web.request("GET", "/readyz")
            assert b"disk failed: its disk hangs" in web.getresponse().read()
    wait_until(lambda: not tracker_cluster.status()["degraded"], "the disk works again")


@pytest.mark.full
def test_a_failure_shows_a_timeline_of_faults_versions_and_tags(tracker_cluster, client):
    chaos = Chaos(tracker_cluster, nemeses=[kill], duration_s="1h")
    with pytest.raises(ZeroDivisionError) as failure, chaos:
        wait_until(lambda: "begins" in str(chaos.timeline), "the fault begins")
        publish(client, "line")
        client.tag("line@v1", "stable")
        raise ZeroDivisionError
    (note,) = failure.value.__notes__
    lines = "for 3600.0 s", "kill-leader begins on n", "line@v1 published", "line@v1 tagged stable"
    assert sorted(lines, key=note.index) == [*lines]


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
@pytest.mark.timeout(1800)
@pytest.mark.tracker_cluster(election_timeout_s=0.25)  # so that faults outlast it
@pytest.mark.cold  # a forked tracker has taken the real clock, which does not drift
def test_all_promises_hold_under_every_nemesis(
    tracker_cluster: ChaosCluster, chaos_seed: int
) -> None:
    """Broken: one of the promises, under a fault that the report names."""
    with (
        Workload(tracker_cluster, operations_s=100) as load,  # some 50 while the shortest lasts
        Chaos(tracker_cluster, seed=chaos_seed, history=load.history) as chaos,
    ):
        for faults in range(len(NEMESES)):  # each has its own limit
            chaos.wait_for(faults + 1)
    assert {step.nemesis for step in chaos.done} == NEMESES.keys() >= STOPPING
    load.check()
    assert {one.operation for one in load.evidence().answers} == READS | CHANGES | SWARM

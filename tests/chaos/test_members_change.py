"""Nodes are added, removed and replaced while real clients write and real processes die."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from copy import replace

import pytest
from waiting import wait_until

from tracker_raft import Cluster, TrackerClient
from tracker_raft.cluster import ports
from tracker_raft.cluster.launch import NODE_COMMAND
from tracker_raft.config import Address
from tracker_raft.errors import P2PError, Unavailable
from tracker_raft.testing import ChaosCluster, Workload, kill, replace_member
from tracker_raft.versions import NEWEST

pytestmark = pytest.mark.full

EXIT_REMOVED = 3


@pytest.mark.seconds(20)
@pytest.mark.tracker_cluster(fresh=True)  # no earlier test has used up an id
def test_every_node_is_replaced_under_load_and_no_call_fails(tracker_cluster: ChaosCluster) -> None:
    """Broken: a cluster cannot move to other machines, or its clients stay with those that are
    gone."""
    with Workload(tracker_cluster, operations_s=100) as load:
        for node in tracker_cluster.nodes:
            load.wait_for(50)
            with replace_member(tracker_cluster, node) as (added,):
                assert node not in tracker_cluster.nodes and added in tracker_cluster.nodes
                assert tracker_cluster.pid(added) is not None
                load.wait_for(50)
    assert load.failed == []
    load.check()
    with TrackerClient(tracker_cluster.endpoints) as client:
        members = [(one.node, one.votes) for one in client.members()]
    assert members == [("n4", True), ("n5", True), ("n6", True)]


def test_members_change_although_the_leader_dies_meanwhile(tracker_cluster: ChaosCluster) -> None:
    """Broken: a change that is interrupted is lost, done twice, or stands in the way of all
    others."""
    cluster, founders = tracker_cluster, {*tracker_cluster.nodes}
    with ThreadPoolExecutor(1) as pool, Workload(cluster, operations_s=100) as load:
        for _ in range(2):
            load.wait_for(100)
            leader = cluster.leader()
            adding = pool.submit(cluster.add_node)
            wait_until(lambda: len(cluster.nodes) == 4, "it is begun")
            cluster.kill(leader)
            try:
                added = adding.result()
            except P2PError:
                (added,) = {*cluster.nodes} - founders
                cluster.add_node(added)
            cluster.remove_node(leader)  # which is dead
            assert leader not in cluster.nodes
            founders = {*cluster.nodes}
            load.wait_for(50)
            with kill(cluster, added):
                pass
    assert not [error for error in load.failed if isinstance(error, Unavailable)]
    load.check()


def test_who_was_removed_while_it_was_down_learns_it_and_stops() -> None:
    """Broken: a removed node waits for ever, or disturbs those that are left."""
    with Cluster.up(3) as cluster, TrackerClient(cluster.endpoints) as client:
        leader = cluster.wait_ready()
        one, other = (node for node in cluster.nodes if node != leader)
        gone = next(place for place in cluster.layout.nodes if place.node == one)
        founders = [f"--member={place.node}={place.raft}" for place in cluster.layout.nodes]
        cluster.kill(one)
        with pytest.raises(Unavailable, match=f"{one} does not answer"):
            client.remove_node(other, deadline_s=5)
        assert set(cluster.nodes) == {one, other, leader}
        cluster.remove_node(one)
        terms = {node["term"] for node in cluster.status()["nodes"]}
        command = [*NODE_COMMAND, "--id", one, "--data-dir", str(cluster.data_dir / one)]
        command += ["--listen", str(gone.endpoint), "--raft-listen", str(gone.raft), *founders]
        command += ["--cluster", cluster.layout.cluster]
        for said in ("was removed from the cluster", "nothing was started"):
            back = subprocess.run(command, capture_output=True, text=True, timeout=60)
            assert back.returncode == EXIT_REMOVED
            assert said in back.stderr and "Traceback" not in back.stderr
        assert {node["term"] for node in cluster.status()["nodes"]} == terms


def test_a_new_address_outlives_all_who_saw_it() -> None:
    """Broken: a node that moved is known at its new address only to those that were linked with it
    since, and clients that come later are sent to the old one."""
    with Cluster.up(3) as cluster:
        wait_until(lambda: versions(cluster) == {NEWEST}, "members may be written down")
        (free,) = ports.LOOPBACK.places(1)
        cluster.kill("n3")
        group = cluster._group
        moved = replace(group.layout.nodes[2], endpoint=free.endpoint, raft=free.raft)
        group.layout = replace(group.layout, nodes=(*group.layout.nodes[:2], moved))
        group.layout.save(cluster.data_dir)
        cluster.restart("n3")
        with TrackerClient([cluster.endpoint("n1")]) as client:

            def written_down() -> bool:
                said = [client.status(endpoint) for endpoint in cluster.endpoints]
                return all(one["members_index"] and one["members_settled"] for one in said)

            wait_until(written_down, "the move is written down")
        cluster.kill("n3")
        for node in ("n1", "n2"):
            cluster.kill(node)
        for node in ("n1", "n2"):
            cluster.restart(node, wait=False)
        cluster.wait_ready()
        with TrackerClient([cluster.endpoint("n1")]) as client:
            assert not [*client.files()]
            assert set(client.endpoints) == {*map(Address.parse, cluster.endpoints)}


def versions(cluster: Cluster) -> set[int]:
    return {node["cluster_version"] for node in cluster.status()["nodes"]}


@pytest.mark.tracker_cluster(fresh=True)  # no earlier test has used up an id
def test_an_emptied_member_is_let_in_again_only_as_a_new_one(tracker_cluster: ChaosCluster) -> None:
    """Broken: a node that lost its vote and its log votes again under its old name."""
    cluster = tracker_cluster
    with Workload(cluster, clients=2) as load:
        added = cluster.add_node()
        load.wait_for(50)
        cluster.kill(added)
        for file in (cluster.data_dir / added).iterdir():
            if file.is_file():  # its certificate stays, in a directory
                file.unlink()
        cluster.restart(added, wait=False)
        others = [node for node in cluster.nodes if node != added]
        wait_until(
            lambda: any(
                "lost its memory" in reason
                for node in cluster.status()["nodes"]
                for reason in (node["refused"] or {}).values()
            ),
            "it is refused",
        )
        with TrackerClient([cluster.endpoint(node) for node in others]) as client:
            client.remove_node(added)
            assert client.add_node(cluster.endpoint(added)) == added
            members = {one.node: one.incarnation for one in client.members()}
            assert members == {"n1": 1, "n2": 1, "n3": 1, "n4": 2}
        load.wait_for(50)
    assert load.failed == []
    load.check()

"""Leadership moves between real processes: told to, stopped on purpose, or fallen silent."""

from __future__ import annotations

import pytest
from waiting import wait_until

from tracker_raft import TrackerClient, Unavailable
from tracker_raft.errors import BadRequest, NoLeader
from tracker_raft.testing import ChaosCluster, Workload, bridge, isolate, kill, rolling_restart

ROUNDS = 2


def terms(cluster: ChaosCluster) -> set[int]:
    return {node["term"] for node in cluster.status()["nodes"]}


@pytest.mark.full
def test_a_rolling_restart_under_load_fails_no_call(tracker_cluster: ChaosCluster) -> None:
    """Broken: restarting trackers one by one, for an upgrade, is seen by their clients."""
    with Workload(tracker_cluster, operations_s=100) as load:
        for _ in range(ROUNDS):
            load.wait_for(50)
            with rolling_restart(tracker_cluster):
                load.wait_for(50)
    assert load.failed == []
    load.check()


@pytest.mark.full
def test_leadership_goes_where_it_is_told_under_load(tracker_cluster: ChaosCluster) -> None:
    """Broken: a hand-over loses or refuses operations, or goes to somebody else."""
    with Workload(tracker_cluster, operations_s=100) as load:
        for target in tracker_cluster.nodes * ROUNDS:
            load.wait_for(50)
            assert tracker_cluster.transfer_leadership(target) == target
            assert tracker_cluster.leader() == target
            load.wait_for(50)
    assert load.failed == []
    assert tracker_cluster.transfer_leadership(target) == target, "it is there already"
    assert tracker_cluster.transfer_leadership() != target
    with pytest.raises(BadRequest, match="the other members are"):
        tracker_cluster.transfer_leadership("n9")
    load.check()


@pytest.mark.full
def test_without_a_leader_there_is_nothing_to_hand_over(tracker_cluster: ChaosCluster) -> None:
    """Broken: it hangs, or says that it was done."""
    with (
        TrackerClient(tracker_cluster.endpoints) as client,
        kill(tracker_cluster, "follower"),  # first, so that the one that is left is not elected
        kill(tracker_cluster, "leader"),
        pytest.raises(NoLeader, match="nothing was done"),
    ):
        client.transfer_leadership()


@pytest.mark.full
@pytest.mark.tracker_cluster(election_timeout_s=2)
def test_half_a_cut_deposes_nobody_and_a_whole_one_is_survived(
    tracker_cluster: ChaosCluster,
) -> None:
    """Broken: a follower that cannot reach the leader, but another follower, takes its place; or
    a leader that is cut off goes on leading, or is not replaced."""
    leader = tracker_cluster.leader()
    (before,) = terms(tracker_cluster)
    with Workload(tracker_cluster, operations_s=100) as load:
        with bridge(tracker_cluster, "follower"):
            load.wait_for(800)  # four election time-outs or more
            assert tracker_cluster.leader() == leader
            assert before == max(terms(tracker_cluster))
        with isolate(tracker_cluster, leader):
            wait_until(lambda: tracker_cluster.leader() != leader, "it is replaced")
            with TrackerClient([tracker_cluster.endpoint(leader)]) as client:
                place = tracker_cluster.endpoint(leader)
                wait_until(lambda: client.status(place)["role"] != "leader", "it steps down")
            load.wait_for(100)
        assert tracker_cluster.leader() != leader
    assert not [error for error in load.failed if isinstance(error, Unavailable)]
    load.check()

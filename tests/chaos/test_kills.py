"""Trackers killed under load: nothing acknowledged is lost, nothing is run twice."""

from __future__ import annotations

import pytest
from waiting import wait_until

from tracker_raft import Unavailable
from tracker_raft.testing import ChaosCluster, Workload, kill, pause


@pytest.mark.parametrize("kills", [1, pytest.param(40, marks=pytest.mark.slow)])
def test_leader_killed_again_and_again_under_publishing(
    tracker_cluster: ChaosCluster, kills: int
) -> None:
    """If this fails, a killed leader takes acknowledged writes with it or stops the cluster."""
    with Workload(tracker_cluster, operations_s=100) as load:
        for _ in range(kills):
            load.wait_for(50)
            with kill(tracker_cluster):
                load.wait_for(50)
    assert not [error for error in load.failed if isinstance(error, Unavailable)]
    load.check()


@pytest.mark.full
def test_all_trackers_killed_at_once(tracker_cluster: ChaosCluster) -> None:
    """If this fails, a write is acknowledged before it is on the disks of a majority."""
    with Workload(tracker_cluster, operations_s=1000) as load:
        for _ in range(2):
            load.wait_for(300)
            with kill(tracker_cluster, "all"):
                pass
    load.check()


@pytest.mark.full
def test_paused_leader_is_replaced_and_comes_back_as_a_follower(
    tracker_cluster: ChaosCluster,
) -> None:
    """If this fails, a leader that hangs stops the cluster, or two of them go on side by side."""
    with Workload(tracker_cluster, operations_s=100) as load:
        for _ in range(2):
            load.wait_for(50)
            with pause(tracker_cluster) as (paused,):
                load.wait_for(100)
            assert tracker_cluster.leader() != paused
        load.wait_for(50)
    load.check()


@pytest.mark.full
def test_a_minority_never_acknowledges(tracker_cluster: ChaosCluster) -> None:
    """If this fails, a tracker without a majority acknowledges what the others never saw."""
    leader = tracker_cluster.leader()
    one, other = (node for node in tracker_cluster.nodes if node != leader)
    with Workload(tracker_cluster, clients=2, deadline_s=1.5) as load:
        load.wait_for(50)
        with kill(tracker_cluster, one), kill(tracker_cluster, other):
            before = load.acknowledged
            wait_until(lambda: len(load.failed) >= 2, "two calls gave up")
            # A call that was already committed when the others died may still be counted.
            assert load.acknowledged <= before + 2
        load.wait_for(50)
    load.check()

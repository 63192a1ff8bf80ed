"""Faults that overlap, as those of two threads do, neither end nor prolong each other."""

from contextlib import ExitStack

from tracker_raft.testing import ChaosCluster
from tracker_raft.testing.conditions import CUT, Conditions
from tracker_raft.testing.directories import RunDirectory
from tracker_raft.testing.network import Network
from tracker_raft.testing.switches import UNDISTURBED, Disturbance

SLOW = Conditions(delay_s=0.1)


class Recorded(Network):
    def _apply(self, conditions):
        self.now = dict(conditions)

    def close(self):
        pass


def test_faults_of_the_network():
    network, first = Recorded(), ExitStack()
    first.enter_context(network.changed({("a", "b"): CUT}))
    with network.changed({("a", "b"): SLOW, ("b", "a"): SLOW}):
        assert network.now == {("a", "b"): CUT, ("b", "a"): SLOW}
        first.close()
        assert network.now == {("a", "b"): SLOW, ("b", "a"): SLOW}
    assert network.now == {} and not network.disturbed


def test_faults_of_a_disk():
    cluster, first, directory = ChaosCluster.__new__(ChaosCluster), ExitStack(), RunDirectory()
    cluster._equip(directory, Recorded(), agents=0)
    first.enter_context(cluster.disturbed(["n1"], full=True))
    with cluster.disturbed(["n1"], sync_s=1.0):
        assert cluster._switches("n1").get() == Disturbance(full=True, sync_s=1.0)
        first.close()
        assert cluster._switches("n1").get() == Disturbance(sync_s=1.0)
    assert cluster._switches("n1").get() == UNDISTURBED
    directory.remove()

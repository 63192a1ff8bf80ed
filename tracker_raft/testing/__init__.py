"""Chaos tests: break a cluster on purpose, and check what an application saw.

::

    from tracker_raft.testing import isolate

    def test_orders_survive_a_cut(tracker_cluster):
        shop = Shop(tracker_cluster.endpoints)
        with isolate(tracker_cluster, "leader"):
            shop.order("tea")
        assert shop.orders() == ["tea"]

The fixture ``tracker_cluster`` comes with the package. ``docs/chaos-tests.md`` shows how to use it.
The map, in the order to read it:

=======================  =========================================================================
:mod:`.nemeses`          the faults, each a context manager: ``kill``, ``isolate``, ``slow_disk``...
:mod:`.cluster`          :class:`ChaosCluster`, whose network, disks and clocks can be disturbed
:mod:`.agents`           real agents beside it; :mod:`.agent_nemeses` has their faults
:mod:`.plugin`           the fixtures and options for pytest. The only module that imports it
:mod:`.schedule`         which fault comes when, by a seed. Pure
:mod:`.chaos`            :class:`Chaos`: a schedule that runs beside a test
:mod:`.linearizability`  record what clients did, and check that one order explains all of it
:mod:`.workload`         clients that keep the trackers busy; each is a :mod:`.recorded_client`
:mod:`.transfers`        peers that share and fetch meanwhile
:mod:`.releases`         a publisher that pushes to the agents meanwhile, and jobs on their hosts
:mod:`.footprint`        measures the trackers, and finds what they leave behind
:mod:`.evidence`         what a run has left, and which promises it proves kept. Pure
:mod:`.replay`           the log run again, to compare every answer. Pure
:mod:`.resources`        what trackers take of the machine, and whether it grows. Pure
:mod:`.campaign`         a run of ``p2p-cluster chaos``; :mod:`.report`, :mod:`.command`
:mod:`.network`          the cuts and delays; :mod:`.proxy` is the process that carries them out
:mod:`.namespaces`       the cuts as lost packets, between machines of their own. Needs root
:mod:`.node`             a tracker whose disk and clock obey :mod:`.switches`; :mod:`.tracker`
:mod:`.directories`      temporary directories, and the leftovers of killed runs
=======================  =========================================================================

Nothing else in ``tracker_raft`` imports this package.
"""

from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
    from tracker_raft.testing.agent_nemeses import AGENT_NEMESES as AGENT_NEMESES
    from tracker_raft.testing.agent_nemeses import fill_store as fill_store
    from tracker_raft.testing.agent_nemeses import kill_agent as kill_agent
    from tracker_raft.testing.agent_nemeses import rot_store as rot_store
    from tracker_raft.testing.agent_nemeses import wipe_store as wipe_store
    from tracker_raft.testing.chaos import Chaos as Chaos
    from tracker_raft.testing.cluster import ChaosCluster as ChaosCluster
    from tracker_raft.testing.evidence import Finding as Finding
    from tracker_raft.testing.evidence import Observations as Observations
    from tracker_raft.testing.evidence import judge as judge
    from tracker_raft.testing.linearizability import History as History
    from tracker_raft.testing.linearizability import KeyValue as KeyValue
    from tracker_raft.testing.linearizability import Model as Model
    from tracker_raft.testing.linearizability import Queue as Queue
    from tracker_raft.testing.linearizability import Register as Register
    from tracker_raft.testing.linearizability import assert_linearizable as assert_linearizable
    from tracker_raft.testing.nemeses import NEMESES as NEMESES
    from tracker_raft.testing.nemeses import add_member as add_member
    from tracker_raft.testing.nemeses import bridge as bridge
    from tracker_raft.testing.nemeses import drift as drift
    from tracker_raft.testing.nemeses import failing_disk as failing_disk
    from tracker_raft.testing.nemeses import flip_bit as flip_bit
    from tracker_raft.testing.nemeses import full_disk as full_disk
    from tracker_raft.testing.nemeses import isolate as isolate
    from tracker_raft.testing.nemeses import kill as kill
    from tracker_raft.testing.nemeses import lose_disk as lose_disk
    from tracker_raft.testing.nemeses import lose_file as lose_file
    from tracker_raft.testing.nemeses import mute as mute
    from tracker_raft.testing.nemeses import pause as pause
    from tracker_raft.testing.nemeses import replace_member as replace_member
    from tracker_raft.testing.nemeses import restart as restart
    from tracker_raft.testing.nemeses import rolling_restart as rolling_restart
    from tracker_raft.testing.nemeses import slow_disk as slow_disk
    from tracker_raft.testing.nemeses import slow_network as slow_network
    from tracker_raft.testing.recorded_client import placeholder as placeholder
    from tracker_raft.testing.workload import Workload as Workload
else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "agent_nemeses": "AGENT_NEMESES fill_store kill_agent rot_store wipe_store",
            "chaos": "Chaos",
            "cluster": "ChaosCluster",
            "evidence": "Observations Finding judge",
            "linearizability": "History KeyValue Model Queue Register assert_linearizable",
            "nemeses": "NEMESES add_member bridge drift failing_disk flip_bit full_disk isolate "
            "kill lose_disk lose_file mute pause replace_member restart rolling_restart "
            "slow_disk slow_network",
            "recorded_client": "placeholder",
            "workload": "Workload",
        },
    )

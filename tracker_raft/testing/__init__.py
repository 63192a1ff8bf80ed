"""Chaos tests: break a cluster on purpose, and check what an application saw.

::

    from tracker_raft.testing import isolate

    def test_orders_survive_a_cut(tracker_cluster):
        shop = Shop(tracker_cluster.endpoints)
        with isolate(tracker_cluster, "leader"):
            shop.order("tea")
        assert shop.orders() == ["tea"]

The fixture ``tracker_cluster`` comes with the package, and so does ``tracker_service``, which runs
your own command as the cluster. ``docs/chaos-tests.md`` shows how to use them.

Terms
-----
* A *nemesis* is a context manager that injects one fault, and heals it at its end.
* A *schedule* says which fault comes when. The same seed gives the same schedule.
* A *history* records the calls of clients and their answers. It is *linearizable* if one order of
  the calls, which respects real time, explains all answers.
* A *campaign* is one run of ``p2p-cluster chaos``, and its *evidence* is what that run has
  recorded.

Modules, in reading order
-------------------------
1. :mod:`.nemeses` has the faults, such as ``kill``, ``isolate`` and ``slow_disk``. They act on the
   :class:`.cluster.ChaosCluster` of :mod:`.cluster`. :mod:`.fault_names` is the type of all their
   names. :mod:`.users` gives a test peers and clients with other identities.
   :mod:`.service` makes such a cluster of the instances of a user's command.
2. :mod:`.plugin` has the fixtures and options. It is the only module that imports pytest.
   :mod:`.default_cluster` decides which cluster a test finds, and :mod:`.isolation` hides the
   user's own. :mod:`.emptying` empties a cluster for the next test. :mod:`.port_ranges` and
   :mod:`.reserved_ports` keep the ports of parallel tests apart.
3. :mod:`.schedule` draws a schedule, and :mod:`.chaos` runs it beside a test. :mod:`.timeline`
   records what happened when.
4. :mod:`.linearizability` records a history and checks it.
5. :mod:`.campaign` carries out ``p2p-cluster chaos``. Meanwhile :mod:`.workload` keeps the trackers
   busy with clients of :mod:`.recorded_client`, and :mod:`.transfers` shares and fetches files.
   :mod:`.footprint` measures the trackers.
6. :mod:`.evidence` judges the run. :mod:`.replay` checks each answer against the log,
   :mod:`.resources` looks for growth, and :mod:`.report` writes the result as HTML.

These modules carry out the faults:

* :mod:`.network` cuts and delays links, as :mod:`.conditions` describes them. :mod:`.proxy` carries
  the connections, and :mod:`.sender_names` tells it which tracker opened one under TLS.
  :mod:`.proxy_socket` sends it requests. :mod:`.namespaces` drops real packets instead, which needs
  root.
* :mod:`.node` and :mod:`.tracker` start a tracker whose disk and clock obey :mod:`.switches`.
* :mod:`.directories` makes temporary directories, and finds the leftovers of killed runs.

:mod:`tracker_raft.fleet.testing` adds agents and their faults, which :mod:`.cluster` passes on.
No tracker and no client imports either package, except in an instance that a test has started.
"""

from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
    from tracker_raft.fleet.testing.agent_nemeses import AGENT_NEMESES as AGENT_NEMESES
    from tracker_raft.fleet.testing.agent_nemeses import crash_loop_agent as crash_loop_agent
    from tracker_raft.fleet.testing.agent_nemeses import fill_store as fill_store
    from tracker_raft.fleet.testing.agent_nemeses import freeze_agent as freeze_agent
    from tracker_raft.fleet.testing.agent_nemeses import kill_agent as kill_agent
    from tracker_raft.fleet.testing.agent_nemeses import rot_store as rot_store
    from tracker_raft.fleet.testing.agent_nemeses import slow_agent as slow_agent
    from tracker_raft.fleet.testing.agent_nemeses import wipe_store as wipe_store
    from tracker_raft.testing.chaos import Chaos as Chaos
    from tracker_raft.testing.cluster import ChaosCluster as ChaosCluster
    from tracker_raft.testing.evidence import Finding as Finding
    from tracker_raft.testing.evidence import Observations as Observations
    from tracker_raft.testing.evidence import judge as judge
    from tracker_raft.testing.fault_names import FaultName as FaultName
    from tracker_raft.testing.linearizability.checker import (
        assert_linearizable as assert_linearizable,
    )
    from tracker_raft.testing.linearizability.history import History as History
    from tracker_raft.testing.linearizability.models import KeyValue as KeyValue
    from tracker_raft.testing.linearizability.models import Model as Model
    from tracker_raft.testing.linearizability.models import Queue as Queue
    from tracker_raft.testing.linearizability.models import Register as Register
    from tracker_raft.testing.nemeses import NEMESES as NEMESES
    from tracker_raft.testing.nemeses import add_member as add_member
    from tracker_raft.testing.nemeses import bridge as bridge
    from tracker_raft.testing.nemeses import drift as drift
    from tracker_raft.testing.nemeses import failing_disk as failing_disk
    from tracker_raft.testing.nemeses import flip_bit as flip_bit
    from tracker_raft.testing.nemeses import full_disk as full_disk
    from tracker_raft.testing.nemeses import hanging_disk as hanging_disk
    from tracker_raft.testing.nemeses import isolate as isolate
    from tracker_raft.testing.nemeses import kill as kill
    from tracker_raft.testing.nemeses import lose_disk as lose_disk
    from tracker_raft.testing.nemeses import lose_file as lose_file
    from tracker_raft.testing.nemeses import mute as mute
    from tracker_raft.testing.nemeses import partition as partition
    from tracker_raft.testing.nemeses import pause as pause
    from tracker_raft.testing.nemeses import replace_member as replace_member
    from tracker_raft.testing.nemeses import restart as restart
    from tracker_raft.testing.nemeses import rolling_restart as rolling_restart
    from tracker_raft.testing.nemeses import slow_disk as slow_disk
    from tracker_raft.testing.nemeses import slow_network as slow_network
    from tracker_raft.testing.recorded_client import placeholder as placeholder
    from tracker_raft.testing.service.cluster import ServiceCluster as ServiceCluster
    from tracker_raft.testing.service.nemeses import SERVICE_NEMESES as SERVICE_NEMESES
    from tracker_raft.testing.service.nemeses import cut_and_lose_disk as cut_and_lose_disk
    from tracker_raft.testing.service.nemeses import cut_pieces as cut_pieces
    from tracker_raft.testing.workload import Workload as Workload
else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "tracker_raft.fleet.testing.agent_nemeses": "AGENT_NEMESES crash_loop_agent "
            "fill_store freeze_agent kill_agent rot_store slow_agent wipe_store",
            "tracker_raft.testing.chaos": "Chaos",
            "tracker_raft.testing.cluster": "ChaosCluster",
            "tracker_raft.testing.evidence": "Finding Observations judge",
            "tracker_raft.testing.fault_names": "FaultName",
            "tracker_raft.testing.linearizability.checker": "assert_linearizable",
            "tracker_raft.testing.linearizability.history": "History",
            "tracker_raft.testing.linearizability.models": "KeyValue Model Queue Register",
            "tracker_raft.testing.nemeses": "NEMESES add_member bridge drift failing_disk "
            "flip_bit full_disk hanging_disk isolate kill lose_disk lose_file mute partition "
            "pause replace_member restart rolling_restart slow_disk slow_network",
            "tracker_raft.testing.recorded_client": "placeholder",
            "tracker_raft.testing.service.cluster": "ServiceCluster",
            "tracker_raft.testing.service.nemeses": "SERVICE_NEMESES cut_and_lose_disk cut_pieces",
            "tracker_raft.testing.workload": "Workload",
        },
    )

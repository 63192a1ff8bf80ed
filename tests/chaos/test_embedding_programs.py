"""Three programs that embed a tracker each. ``--embedded`` runs all chaos tests on them."""

from pathlib import Path

import pytest

from tracker_raft.testing import ChaosCluster, Workload, failing_disk, isolate, kill, pause


class Programs(ChaosCluster):
    program = (str(Path(__file__).with_name("embedding_node.py")),)


@pytest.mark.full
@pytest.mark.seconds(15)
def test_embedded_trackers_keep_the_promises_under_faults():
    with Programs.up(3, election_timeout_s=0.25) as cluster:
        with Workload(cluster, operations_s=100) as load:
            for fault in (kill, pause, isolate, failing_disk):
                with fault(cluster):
                    load.wait_for(30)
            stopped = cluster.terminate("leader")
            load.wait_for(30)
            cluster.restart(stopped)
            with kill(cluster, "all"):
                pass
            load.wait_for(30)
        load.check()

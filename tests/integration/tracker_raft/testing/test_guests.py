"""A local cluster knows the members that a test has added, and its faults leave them alone."""

from contextlib import contextmanager

import ports
import pytest
from advice import advised, typed
from waiting import LIMIT_S, wait_until

from tracker_raft import BadRequest, Cluster, Removed, TrackerClient, TrackerNode
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.testing import Chaos, ChaosCluster, kill, placeholder
from tracker_raft.testing.nemeses import NEMESES

pytestmark = pytest.mark.full
SLOWLY = {"deadline_s": LIMIT_S, "election_timeout_s": 2}


@contextmanager
def guest(cluster, tmp_path, node="mine"):
    with TrackerClient(cluster, deadline_s=LIMIT_S) as client:
        token = client.join_line("tracker")
    listen, raft = (f"127.0.0.1:{ports.free_port()}" for _ in range(2))
    settings = {"listen": listen, "raft_listen": raft, "http": "off", "election_timeout_s": 2}
    with TrackerNode(node, data_dir=tmp_path / node, join=token, **settings) as tracker:
        tracker.wait_ready(LIMIT_S)
        yield tracker


def lead(cluster, tracker):
    cluster.transfer_leadership(tracker.id, deadline_s=LIMIT_S)
    assert cluster.wait_ready(LIMIT_S) == tracker.id


@pytest.mark.seconds(15)
def test_waits_and_faults_go_on_while_a_guest_leads_and_after_it_is_closed(tmp_path):
    """Broken: the test of a healthy application fails as soon as its own tracker is elected."""
    with ChaosCluster.up(3, **SLOWLY) as cluster:
        with guest(cluster, tmp_path, "n4") as mine:
            lead(cluster, mine)
            status = cluster.status()
            assert status["leader"] == cluster.pick("leader") == "n4" and not status["degraded"]
            assert [row["id"] for row in status["nodes"]] == [*cluster.nodes, "n4"]
            assert cluster.endpoint("leader") == mine.endpoints[0]
            for fault in (cluster.kill, cluster.pause, cluster.terminate, cluster.restart):
                with pytest.raises(BadRequest, match="this cluster has not started it"):
                    fault("n4")
            for name in ("kill-leader", "kill-follower", "kill-majority", "rolling-restart"):
                lead(cluster, mine)
                with NEMESES[name](cluster) as hit:
                    assert hit and {*hit} <= {*cluster.nodes}
            with NEMESES["add-member"](cluster) as added:
                assert added == ("n5",)
            lead(cluster, mine)
            with Chaos(cluster, seed=1, nemeses=["kill-leader"], duration_s=0.01) as chaos:
                chaos.wait_for(1)
            mine.client.publish("a", deadline_s=LIMIT_S, **placeholder("one"))
            assert not cluster.reset()
        assert cluster.heal(LIMIT_S) in cluster.nodes
        with kill(cluster, "follower"):
            pass
        wait_until(lambda: [*cluster.status()["degraded"]] == ["n4"], "the closed guest is down")
        assert not cluster.reset()


def test_guests_lead_while_all_trackers_of_the_cluster_are_down(tmp_path):
    with (
        Cluster.up(1, **SLOWLY) as cluster,
        guest(cluster, tmp_path, "a"),
        guest(cluster, tmp_path, "b"),
        kill(cluster, "all"),
    ):
        assert cluster.wait_ready(LIMIT_S) in ("a", "b")


def test_status_and_doctor_fail_for_a_diverged_guest_and_their_remedy_works(tmp_path, monkeypatch):
    monkeypatch.setattr("tracker_raft.raft.replica.CHECK_EVERY", 1 << 40)  # it must not stop itself
    with Cluster.up(3, **SLOWLY) as cluster, guest(cluster, tmp_path) as mine:
        selected = "--data-dir", cluster.data_dir
        wait_until(lambda: not cluster.status()["degraded"], "all are healthy")
        monkeypatch.setattr(TrackerMachine, "state_hash", "f" * 64)  # of this process only
        wait_until(lambda: "remove-node mine" in str(cluster.status()["degraded"]), "it differs")
        assert "mine has ffffffffffff" in typed("doctor", *selected, status=1)
        printed = typed("status", *selected, status=3)
        typed(*advised(printed, "remove-node"))
        wait_until(lambda: mine.error and not cluster.status()["degraded"], "it is removed")
        with pytest.raises(Removed):
            mine.close()

"""The first faults that a user tries on a plain cluster."""

import subprocess
import sys

import pytest

from tracker_raft import Cluster, TrackerClient
from tracker_raft.errors import BadRequest, Forbidden, Unsupported
from tracker_raft.testing import Chaos
from tracker_raft.testing.nemeses import ON_ANY_CLUSTER, by_name, possible


@pytest.mark.full
def test_faults_take_roles_and_return_the_tracker():
    with Cluster.up(3, deadline_s=90, election_timeout_s=2) as cluster:
        for role in ("leader", "leader", "follower"):
            node = cluster.kill(role)
            assert cluster.pid(node) is None
            assert cluster.restart(node, deadline_s=90) == node
            cluster.wait_ready(deadline_s=90)
        node = cluster.pause("follower")
        assert node != cluster.leader(deadline_s=90)
        assert cluster.resume("follower") == node
        node = cluster.terminate("follower")
        assert cluster.restart("follower", deadline_s=90) == node
        with pytest.raises(BadRequest, match="n1, n2, n3, 'leader' or 'follower'"):
            cluster.kill("folower")


@pytest.mark.full
def test_a_fault_works_on_a_plain_cluster_or_names_the_class_that_it_needs():
    with Cluster.up(3, deadline_s=90, election_timeout_s=2) as cluster:
        assert set(possible(cluster)) == ON_ANY_CLUSTER
        for name in sorted(by_name().keys() - ON_ANY_CLUSTER):
            with pytest.raises(BadRequest, match="needs a ChaosCluster"), by_name()[name](cluster):
                pass
            with pytest.raises(BadRequest, match="needs a ChaosCluster"):
                Chaos(cluster, seed=1, nemeses=[name])
        for name in ("flip-bit", "lose-file", "lose-disk"):
            with by_name()[name](cluster) as nodes:
                assert len(nodes) == 1
            assert cluster.pid(nodes[0]) is not None


@pytest.mark.full
@pytest.mark.parametrize("secure", [False, True])
def test_a_client_at_the_raft_port_learns_the_port_for_clients(secure):
    with Cluster.up(1, secure=secure, deadline_s=90) as cluster:
        place = cluster.layout.nodes[0]
        for identity in {"none", cluster.identity.directory if secure else "none"}:
            client = TrackerClient([str(place.raft)], identity=identity)
            with client, pytest.raises((Forbidden, Unsupported), match="Raft port") as caught:
                client.list(deadline_s=90)
            assert str(place.endpoint.port) in str(caught.value)
        with pytest.raises(BadRequest, match="one tracker has no follower"):
            cluster.kill("follower")


@pytest.mark.full
def test_up_without_a_number_starts_three_or_the_existing_cluster(tmp_path):
    def size_after_up(directory, *words):
        command = [sys.executable, "-m", "tracker_raft", "up", "--detach", "--data-dir", directory]
        subprocess.run([*command, *words], check=True, capture_output=True)
        return len(Cluster.attach(directory).down())

    assert size_after_up(tmp_path / "new") == 3
    assert size_after_up(tmp_path / "one", "1") == 1
    assert size_after_up(tmp_path / "one") == 1

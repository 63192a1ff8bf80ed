"""The first faults that a user tries on a plain cluster."""

import pytest

from tracker_raft import Cluster
from tracker_raft.errors import BadRequest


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

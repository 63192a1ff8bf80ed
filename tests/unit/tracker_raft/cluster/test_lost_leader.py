"""What is said of a cluster without a leader."""

import pytest
from node_reports import nodes

from tracker_raft.admin.doctor.cluster_checks import ClusterFacts, check_cluster
from tracker_raft.cluster.status import events


@pytest.mark.parametrize(
    ("third", "is_lost"), [("electing", False), ("n1", False), ("down", True), ("paused", True)]
)
def test_a_majority_is_called_lost_only_if_it_is(third, is_lost):
    after = nodes("down", "electing", third)
    event = events(nodes("n1", "n1", "n1"), after)[-1]
    assert (event.kind, "majority" in event.text) == ("leader_lost", is_lost)
    findings = check_cluster(ClusterFacts(tuple(after), {}, {}, {}, None, 0.0))
    assert ("majority" in str(findings)) == is_lost

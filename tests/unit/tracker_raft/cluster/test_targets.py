"""Which tracker a role means."""

import pytest
from node_reports import nodes

from tracker_raft.cluster.targets import follower_of, to_restart, to_resume
from tracker_raft.errors import BadRequest, LocalError


@pytest.mark.parametrize(
    ("third", "expected"), [("n2", "n3"), ("down", "n1"), ("paused", "n1"), ("electing", "n1")]
)
def test_a_follower_runs_and_follows_the_leader(third, expected):
    assert follower_of("n2", nodes("n2", "n2", third)) == expected


def test_without_a_running_follower_the_error_names_the_cure():
    with pytest.raises(LocalError, match="restart or resume one"):
        follower_of("n1", nodes("n1", "down", "paused"))


def test_resume_means_the_only_paused_tracker():
    assert to_resume("leader", nodes("paused", "n2", "n2")) == "n1"
    assert to_resume("leader", nodes("n2", "n2", "n2")) == "leader"
    with pytest.raises(BadRequest, match="n1, n3 are paused; name one"):
        to_resume("follower", nodes("paused", "electing", "paused"))


def test_restart_of_a_follower_prefers_a_tracker_that_is_down():
    assert to_restart("follower", nodes("n2", "n2", "down")) == "n3"
    assert to_restart("leader", nodes("n2", "n2", "down")) == "leader"

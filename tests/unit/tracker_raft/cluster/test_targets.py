"""Which tracker a role means."""

import pytest

from tracker_raft.cluster.state import NodePlace
from tracker_raft.cluster.status import NodeReport
from tracker_raft.cluster.targets import follower_of, to_restart, to_resume
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, LocalError


def nodes(*states):
    """A state is ``down``, ``paused``, ``electing``, or the leader that the node follows."""
    found = []
    for number, state in enumerate(states, 1):
        node = f"n{number}"
        place = NodePlace(node, Address("127.0.0.1", number), Address("127.0.0.1", 10 + number))
        role = "leader" if state == node else "follower"
        said = {"role": role, "term": 1, "leader": None if state == "electing" else state}
        if state in ("down", "paused"):
            said = None
        found.append(NodeReport(place, None if state == "down" else 1, state == "paused", said))
    return found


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

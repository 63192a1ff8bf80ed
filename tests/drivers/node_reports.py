"""Builds the reports that the trackers of a cluster give."""

from tracker_raft.cluster.state import NodePlace
from tracker_raft.cluster.status import NodeReport
from tracker_raft.config import Address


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

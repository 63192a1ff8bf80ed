"""The one step that keeps shared private layers among the agents."""

from tracker_raft.admin.shared_layers import lines_of_agents
from tracker_raft.client import KeyState


def test_a_line_that_another_reader_used_is_not_admitted():
    lines = {"a": "own", "b": "own", "c": "mixed", "eve": "mixed", "d": ""}
    keys = [KeyState(key, "reader", key, 1, False, line=line) for key, line in lines.items()]
    assert lines_of_agents(keys, {"a", "b", "c", "d"}) == {"own"}

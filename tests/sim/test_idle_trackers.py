"""What an idle cluster does, counted in virtual time."""

from collections import Counter
from contextlib import ExitStack
from unittest.mock import patch

import pytest

from tests.sim.scenes import scene
from tracker_raft.config import RaftTiming
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.raft.election.policy import Elections
from tracker_raft.raft.engine.engine import Engine
from tracker_raft.raft.wakeups import StepScheduler

HEARTBEAT_S = RaftTiming().heartbeat_s
OPEN = pack_operation(0, 0, 0, {"op": "open_session"})


def counted(stack, counts, owner, name, key):
    genuine = getattr(owner, name)

    def count(*arguments):
        counts[key(*arguments)] += 1
        return genuine(*arguments)

    stack.enter_context(patch.object(owner, name, count))


@pytest.mark.parametrize("phase", [0.1, 0.4, 0.7])
def test_an_idle_cluster_does_little_but_send_its_heartbeats(phase):
    """Broken: idle trackers use more CPU time, or followers get fewer heartbeats."""
    counts = Counter()
    with scene(0) as it, ExitStack() as stack:
        it.cluster.start()
        it.wait(2 + phase * HEARTBEAT_S)  # the last write decides when the heartbeats come
        leader = it.led()
        deadline_s = leader.process.time() + 1
        leader.process.run(leader.replica.submit, OPEN, deadline_s, lambda *_: None)
        it.wait(3 * HEARTBEAT_S)
        steps = leader.replica._steps
        counted(
            stack, counts, StepScheduler, "_do", lambda one, kind, *_: (one is steps, kind.name)
        )
        counted(stack, counts, Elections, "step", lambda *_: "decisions")
        counted(stack, counts, Elections, "append_received", lambda *_: "heard")
        counted(stack, counts, Engine, "deliver", lambda _, node, message: message["type"])
        it.wait(10 * HEARTBEAT_S)
    assert 18 <= counts["heard"] <= 20
    assert 18 <= counts["next_node_idx"] <= 20
    assert counts[True, "FULL"] in (9, 10) and counts[True, "LOG"] == 0
    assert (counts["decisions"], counts["append_entries"]) == (0, 0)

"""A replica with a long backlog takes a bounded number of steps in one turn of the loop."""

from types import SimpleNamespace

from manual_loop import Loop

from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.wakeups import StepKind, StepScheduler


def test_steps_that_are_taken_early_leave_no_callbacks_behind():
    loop, taken = Loop(), []

    def move_log(now_s):
        taken.append(now_s)
        steps.request(StepKind.LOG)

    steps = StepScheduler(loop, ElectionTimeout(0.25), SimpleNamespace(move_log=move_log))
    steps.request(StepKind.LOG)
    for _ in range(20):
        steps.do_requested()
        loop.iterate()
    assert len(taken) == 40

"""The deadline that the steps of a call share."""

from tracker_raft.client.transport.deadline import Deadline


def test_a_step_that_gets_no_time_is_over_and_is_not_a_bad_request():
    now = [0.0]
    deadline = Deadline(5, lambda: now[0])
    now[0] = 6.0
    assert deadline.within(deadline.left_s()).over

"""The one exponential back-off."""

from tracker_raft.support.backoff import backoff_s


def test_the_pause_doubles_from_the_minimum_up_to_the_maximum():
    assert [backoff_s(retries, 0.5, 3.0) for retries in range(5)] == [0.5, 1.0, 2.0, 3.0, 3.0]


def test_a_count_that_grew_for_weeks_does_not_overflow():
    assert backoff_s(10**9, 0.001, 30.0) == 30.0


def test_no_pause_is_shorter_than_the_minimum():
    assert backoff_s(-1, 0.5, 3.0) == 0.5

"""Durations by size."""

from __future__ import annotations

from tracker_raft.support.histogram import Histogram


def test_each_observation_is_in_one_bucket() -> None:
    """Broken: the slow ones are counted as quick ones, and nobody is told."""
    histogram = Histogram((0.1, 1.0))
    for value in (0.05, 0.1, 0.5, 7.0):
        histogram.observe(value)
    assert histogram.counts == [2, 1, 1]
    assert histogram.total == 7.65

"""Each worker of pytest gets its own range of ports."""

import os

import pytest

from tracker_raft.testing.port_ranges import own_range


@pytest.mark.parametrize(
    ("given", "worker", "own"),
    [
        ("12000-12999", 0, "12000-12399"),
        ("12000-12999", 1, "12500-12899"),
        ("12000-12999", 2, "12000-12999"),
        ("12000-12013", 1, "12000-12013"),
        ("many", 1, "many"),
    ],
)
def test_two_workers_divide_a_range_that_is_wide_enough(monkeypatch, given, worker, own):
    """Broken: with P2P_PORTS, a worker takes the ports of a tracker that another has killed."""
    monkeypatch.setenv("P2P_PORTS", given)
    with own_range(worker, 2):
        assert os.environ["P2P_PORTS"] == own
    assert os.environ["P2P_PORTS"] == given

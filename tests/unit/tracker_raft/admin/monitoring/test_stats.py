"""The members in ``/stats``."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from tracker_raft.admin.monitoring.stats import _role


@pytest.mark.parametrize(
    ("leader", "reported", "term", "shown"),
    [
        ("n2", "candidate", 3, "leader"),
        ("n1", "leader", 2, "follower"),
        ("n1", "candidate", 3, "follower"),
        ("n1", "candidate", 4, "candidate"),
        (None, "candidate", 3, "candidate"),
    ],
)
def test_a_report_from_before_an_election(
    leader: str | None, reported: str, term: int, shown: str
) -> None:
    """Broken: a tracker that died during an election is a candidate for ever."""
    assert _role("n2", leader, 3, SimpleNamespace(role=reported, term=term)) == shown

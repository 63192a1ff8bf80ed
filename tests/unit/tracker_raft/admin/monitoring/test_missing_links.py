"""When missing links make a tracker unready."""

import pytest

from tracker_raft.admin.monitoring.health import missing_links
from tracker_raft.admin.monitoring.members import MemberReport, MemberReports
from tracker_raft.errors import BadRequest


def reason(leader_links) -> str:
    return missing_links(["n3"], leader="n1", leader_links=leader_links)


def test_only_a_member_that_the_leader_reaches_is_missed() -> None:
    """Broken: the next eviction costs the majority, or a dead member makes all unready."""
    assert reason(["n2", "n3"]) == "it has no connection to n3, which the leader n1 reaches"
    assert reason(["n2"]) == ""


def test_each_member_counts_until_the_leader_has_said_its_links() -> None:
    """Broken: a tracker is ready a moment too early, and the next eviction costs the majority."""
    assert reason(None) == "it has no connection to n3, which the leader n1 may reach"


def test_the_links_of_a_member_are_those_of_its_last_ping() -> None:
    """Broken: after a downgrade the links of the newer release are still believed."""
    reports = MemberReports(MemberReport, lambda: 1.0)
    reports.received("n1", {"report": {}, "links": ("n2",)})
    assert reports.links("n1") == ("n2",)
    reports.received("n1", {"report": {}})
    assert reports.links("n1") is None
    with pytest.raises(BadRequest, match="expected a list of node ids"):
        reports.received("n1", {"report": {}, "links": "n2"})

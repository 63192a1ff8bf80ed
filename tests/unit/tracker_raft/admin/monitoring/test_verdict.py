"""One sentence says how the cluster is, and is right."""

from __future__ import annotations

import pytest

from tracker_raft.admin.monitoring.verdict import Fleet, Headline, judge
from tracker_raft.admin.monitoring.warnings import ClusterWarning
from tracker_raft.support.output.severity import Severity

THREE, FIVE = ["n1", "n2", "n3"], ["n1", "n2", "n3", "n4", "n5"]
LEADS, LAST = "n3 is the leader.", "n3 is the leader. If another tracker fails, writes stop."
SPARE = f"{LEADS} The cluster tolerates"


def headline(
    voters: list[str], silent: list[str], leader: str | None, warnings: list[str], lacking: int = 0
) -> Headline:
    found = [ClusterWarning(Severity(one), "", "text") for one in warnings]
    return judge(voters, silent, leader, found, lacking, Fleet())[0]


@pytest.mark.parametrize(
    ("voters", "silent", "leader", "warnings", "severity", "says"),
    [
        (["n3"], [], "n3", [], "ok", f"The tracker is healthy. {LEADS}"),
        (THREE, [], "n3", [], "ok", f"All 3 trackers are healthy. {SPARE} 1 tracker failure."),
        (FIVE, [], "n3", [], "ok", f"All 5 trackers are healthy. {SPARE} 2 tracker failures."),
        (THREE, ["n2"], "n3", [], "warning", f"Tracker n2 does not answer. {LAST}"),
        (FIVE, ["n2"], "n3", [], "warning", f"Tracker n2 does not answer. {SPARE} 1 more failure."),
        (FIVE, ["n1", "n2"], "n3", [], "warning", f"Trackers n1 and n2 do not answer. {LAST}"),
        (THREE, ["n1", "n2"], None, [], "problem", "The trackers have no leader."),
        (THREE, [], "n3", ["warning"], "warning", f"The cluster has 1 warning. {SPARE} 1"),
        (THREE, [], "n3", ["warning", "problem"], "problem", "The cluster has 2 warnings."),
    ],
)
def test_the_sentence(
    voters: list[str],
    silent: list[str],
    leader: str | None,
    warnings: list[str],
    severity: str,
    says: str,
) -> None:
    """Broken: the headline of the page is green while the next failure stops all writes."""
    found = headline(voters, silent, leader, warnings)
    assert found.severity == severity
    assert f"{found.text}. {found.advice}".startswith(says)


def test_missing_copies_are_the_headline_unless_something_is_worse() -> None:
    assert headline(THREE, [], "n1", ["warning"], 2).text == "2 versions lack copies"
    assert headline(THREE, [], "n1", ["warning", "problem"], 1).text == "The cluster has 2 warnings"

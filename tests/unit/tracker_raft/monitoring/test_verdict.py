"""One sentence says how the cluster is, and is right."""

from __future__ import annotations

import pytest

from tracker_raft.monitoring.verdict import judge
from tracker_raft.output.severity import Severity

THREE, FIVE = ["n1", "n2", "n3"], ["n1", "n2", "n3", "n4", "n5"]


@pytest.mark.parametrize(
    ("voters", "silent", "leader", "warnings", "severity", "says"),
    [
        (["n1"], [], "n1", [], "ok", "The tracker is healthy. n1 leads."),
        (THREE, [], "n3", [], "ok", "All 3 trackers are healthy. n3 leads. Any one of them"),
        (
            FIVE,
            [],
            "n3",
            [],
            "ok",
            "All 5 trackers are healthy. n3 leads. Any 2 of them",
        ),
        (THREE, ["n2"], "n3", [], "warning", "n2 does not answer. n3 leads. If another one fails"),
        (FIVE, ["n2"], "n3", [], "warning", "n2 does not answer. n3 leads. One more may fail."),
        (FIVE, ["n1", "n2"], "n3", [], "warning", "n1 and n2 do not answer. n3 leads. If another"),
        (THREE, ["n1", "n2"], None, [], "problem", "No tracker leads."),
        (THREE, [], "n1", ["warning"], "warning", "1 warning. n1 leads. Any one"),
        (THREE, [], "n1", ["warning", "problem"], "problem", "2 warnings. n1 leads."),
    ],
)
def test_the_sentence(
    voters: list[str],
    silent: list[str],
    leader: str | None,
    warnings: list[Severity],
    severity: str,
    says: str,
) -> None:
    """Broken: the headline of the page is green while the next failure stops all writes."""
    found = judge(voters, silent, leader, warnings)
    assert found.severity == severity
    assert f"{found.text}. {found.advice}".startswith(says)


def test_missing_copies_are_the_headline_unless_something_is_worse() -> None:
    assert judge(THREE, [], "n1", [Severity.WARNING], 2).text == "2 versions lack copies"
    assert judge(THREE, [], "n1", [Severity.WARNING, Severity.PROBLEM], 1).text == "2 warnings"

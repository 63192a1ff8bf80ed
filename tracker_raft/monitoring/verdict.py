"""The state of the cluster in one sentence, for people. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from tracker_raft.output.severity import Severity


class ClusterVerdict(NamedTuple):
    """``text`` is a headline. ``advice``: what follows from it; complete sentences."""

    severity: Severity
    text: str
    advice: str


def judge(
    voters: Sequence[str],
    silent: Sequence[str],
    leader: str | None,
    warnings: Sequence[Severity],
    lacking: int = 0,
) -> ClusterVerdict:
    """``voters``: ids of the members that vote. ``silent``: those of them that do not answer.
    ``warnings``: the severity of each warning that is shown beside the sentence. ``lacking``:
    versions with fewer copies than are wanted."""
    if leader is None:
        return ClusterVerdict(
            Severity.PROBLEM,
            "No tracker leads",
            "Nothing can be published until most trackers reach each other. Transfers go on.",
        )
    spare = (len(voters) - 1) // 2 - len(silent)
    if silent:
        does = "does" if len(silent) == 1 else "do"
        last = "If another one fails, nothing can be published."
        then = f"{_more(spare)} may fail." if spare > 0 else last
        return ClusterVerdict(
            Severity.WARNING, f"{_listed(silent)} {does} not answer", f"{leader} leads. {then}"
        )
    advice = f"{leader} leads."
    if spare > 0:
        advice += f" Any {'one' if spare == 1 else spare} of them may fail."
    if warnings:
        severity = Severity.PROBLEM if Severity.PROBLEM in warnings else Severity.WARNING
        text = "1 warning" if len(warnings) == 1 else f"{len(warnings)} warnings"
        if lacking and severity is Severity.WARNING:
            text = "1 version lacks copies" if lacking == 1 else f"{lacking} versions lack copies"
        return ClusterVerdict(severity, text, advice)
    several = f"All {len(voters)} trackers are healthy"
    healthy = several if len(voters) > 1 else "The tracker is healthy"
    return ClusterVerdict(Severity.OK, healthy, advice)


def _more(spare: int) -> str:
    return "One more" if spare == 1 else f"{spare} more"


def _listed(names: Sequence[str]) -> str:
    """``a``, ``a and b``, ``a, b and c``."""
    return " and ".join([", ".join(names[:-1]), names[-1]]) if len(names) > 1 else names[0]

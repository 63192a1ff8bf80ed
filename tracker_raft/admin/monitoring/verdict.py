"""Chooses the headline of the page and of ``top``. Pure.

The order is: a lost majority; a rollout that is halted, is blocked, has failed or runs; a tracker
that does not answer; warnings; the hosts. What is wrong and does not get the headline becomes a
warning, and the headline takes the worst severity of all.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from tracker_raft.admin.monitoring.warnings import ClusterWarning
from tracker_raft.admin.monitoring.words import counted, listed
from tracker_raft.support.output.severity import Severity


class Headline(NamedTuple):
    """A one-line summary of the cluster's state. ``advice`` says what follows from it, in complete
    sentences."""

    severity: Severity
    text: str
    advice: str = ""


class Fleet(NamedTuple):
    """The headlines and warnings about rollouts and hosts. The defaults describe a cluster without
    any."""

    rollout: Headline | None = None
    """The most urgent rollout that is halted, is blocked, has failed or runs."""
    failures: Sequence[ClusterWarning] = ()
    """A warning with the host and its message, for each of the first rollouts that have stopped or
    failed."""
    hosts: Headline | None = None
    """The headline about the hosts, apart from rollouts that run or have stopped."""


WORST_FIRST: Final = (Severity.PROBLEM, Severity.WARNING, Severity.OK)
NO_LEADER: Final = Headline(
    Severity.PROBLEM,
    "The trackers have no leader",
    "All changes wait until a majority of trackers elects one. Transfers continue.",
)


def judge(
    voters: Sequence[str],
    silent: Sequence[str],
    leader: str | None,
    warnings: Sequence[ClusterWarning],
    lacking: int,
    fleet: Fleet,
) -> tuple[Headline, list[ClusterWarning]]:
    """The headline, and all warnings to show below it.

    ``voters``: ids of the members that vote. ``silent``: those of them that do not answer.
    ``lacking``: the number of versions with too few copies.
    """
    found = [*fleet.failures, *warnings]
    if leader is None:
        return NO_LEADER, found
    trackers, hosts = _trackers(voters, silent, leader), fleet.hosts
    if fleet.rollout is not None:
        headline = fleet.rollout
    elif silent:
        headline = trackers
    elif warnings:
        headline = Headline(Severity.WARNING, _counted(warnings, lacking), trackers.advice)
    elif hosts is None:
        headline = trackers
    else:
        headline = hosts._replace(advice=hosts.advice or f"{trackers.text}. {trackers.advice}")
    return ranked(headline, (trackers, hosts), fleet, warnings)


def ranked(
    headline: Headline,
    others: Sequence[Headline | None],
    fleet: Fleet,
    warnings: Sequence[ClusterWarning],
) -> tuple[Headline, list[ClusterWarning]]:
    """Return ``headline`` with the worst severity of all, and the warnings. Those of the ``others``
    that say what is wrong become warnings."""
    outranked = [
        ClusterWarning(one.severity, "", f"{one.text}. {one.advice}")
        for one in others
        if one is not None and one.severity is not Severity.OK and one.text != headline.text
    ]
    found = [*fleet.failures, *outranked, *warnings]
    severities = [headline.severity, *(one.severity for one in found)]
    return headline._replace(severity=min(severities, key=WORST_FIRST.index)), found


def _trackers(voters: Sequence[str], silent: Sequence[str], leader: str) -> Headline:
    spare = (len(voters) - 1) // 2 - len(silent)
    advice = f"{leader} is the leader."
    if silent:
        text = f"Tracker {silent[0]} does" if len(silent) == 1 else f"Trackers {listed(silent)} do"
        last = "If another tracker fails, writes stop."
        then = f"The cluster tolerates {counted(spare, 'more failure')}." if spare > 0 else last
        return Headline(Severity.WARNING, f"{text} not answer", f"{advice} {then}")
    if spare > 0:
        advice += f" The cluster tolerates {counted(spare, 'tracker failure')}."
    several = f"All {len(voters)} trackers are healthy"
    return Headline(Severity.OK, several if len(voters) > 1 else "The tracker is healthy", advice)


def _counted(warnings: Sequence[ClusterWarning], lacking: int) -> str:
    if lacking and all(one.severity is Severity.WARNING for one in warnings):
        return "1 version lacks copies" if lacking == 1 else f"{lacking} versions lack copies"
    return f"The cluster has {counted(len(warnings), 'warning')}"

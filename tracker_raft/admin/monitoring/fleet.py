"""The state of rollouts and hosts in sentences. Pure: judges the placements of ``/stats``.

Messages of hosts pass through unchanged. The page and the terminal escape them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple

from tracker_raft.admin.monitoring import cures
from tracker_raft.admin.monitoring.warnings import ClusterWarning
from tracker_raft.admin.monitoring.words import counted
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.turns import SwitchState
from tracker_raft.support.output.severity import Severity
from tracker_raft.support.output.units import duration

FAILURES_MAX: Final = 3
Row = Mapping[str, Any]


class PlacementStatus(StrEnum):
    """The most urgent comes first."""

    HALTED = "halted"
    FAILED = "failed"
    """On some hosts. The others continue."""
    RUNNING = "running"
    BLOCKED = "blocked"
    """It lacks a version or hosts. Or a host that is down holds it up: then it has a ``failure``,
    and is as urgent as a halt."""
    COMPLETE = "complete"


class Headline(NamedTuple):
    """``advice``: what follows from it, in complete sentences."""

    severity: Severity
    text: str
    advice: str = ""


class Fleet(NamedTuple):
    """What there is to say about the fleet. The default is a cluster without one."""

    rollout: Headline | None = None
    """The most urgent rollout that is halted, is blocked, has failed or runs."""
    failures: Sequence[ClusterWarning] = ()
    """The host and its message, for the first rollouts that have stopped or failed."""
    hosts: Headline | None = None
    """The fleet apart from these rollouts."""


def describe(counts: Row | None, placements: Sequence[Row], agents: Sequence[Row]) -> Fleet:
    """The arguments are ``hosts``, ``placements`` and ``agents`` of ``/stats``."""
    if counts is None or not (placements or counts["live"] or counts["gone"]):
        return Fleet()
    failures = [*dict.fromkeys(_failures(placements))][:FAILURES_MAX]
    rollout = _rollout(counts, placements) if placements else None
    return Fleet(rollout, failures, _hosts(counts, placements, agents))


def title(placement: Row) -> str:
    """``models/a@stable v3``."""
    name, version = repo_url(placement["name"]), placement["version"]
    return name if version is None or name.endswith(f"@v{version}") else f"{name} v{version}"


def is_missed(agent: Row) -> bool:
    """Whether an agent is gone, although it was neither drained nor revoked."""
    return agent["state"] == "gone" and not agent.get("left")


def is_held_up(placement: Row) -> bool:
    """Whether a host that is down keeps all others from switching."""
    return placement["status"] == PlacementStatus.BLOCKED and placement["failure"] is not None


def has_failed_switch(host: Row) -> bool:
    return host.get("switch") in (SwitchState.RETURNING, SwitchState.FAILED)


def failure_text(placement: Row, host: Row) -> str:
    """Why a host lacks the version of a placement."""
    did = "failed to switch to" if has_failed_switch(host) else "cannot fetch"
    return f"{host['host']} {did} {title(placement)}: {host['message']}".removesuffix(": ")


def _failures(placements: Sequence[Row]) -> Iterator[ClusterWarning]:
    for one in placements:
        if (failure := one["failure"]) is None:
            continue
        blocks = f"{failure['host']} is down and blocks {title(one)}: {failure['message']}"
        text = blocks if is_held_up(one) else failure_text(one, failure)
        yield ClusterWarning(_severity(failure), "", text)


def needs_person(failure: Row) -> bool:
    """Hosts retry a fetch by themselves, and also a switch to the last good version."""
    return has_failed_switch(failure) and not failure.get("retries")


def _severity(failure: Row) -> Severity:
    return Severity.PROBLEM if needs_person(failure) else Severity.WARNING


def _rollout(counts: Row, placements: Sequence[Row]) -> Headline | None:
    first = placements[0]
    status, failure = first["status"], first["failure"]
    if status in (PlacementStatus.BLOCKED, PlacementStatus.COMPLETE) and not is_held_up(first):
        return None
    number = counts["rollouts"][status]
    if status == PlacementStatus.RUNNING:
        one = f"{'Preheating' if first.get('fetch_only') else 'Rolling out'} {title(first)}"
        text = f"{number:,} rollouts are running" if number > 1 else one
        return Headline(Severity.OK, text, _progress(placements))
    stopped = cures.Stopped(
        first["name"],
        failure["host"],
        undo=first["undo"] or 0,
        can_skip=status != PlacementStatus.FAILED and first["last_good"] is not None,
    )
    if status != PlacementStatus.FAILED:
        one = f"Rollout of {title(first)} is {status}"
        text = f"{number:,} rollouts are {status}" if number > 1 else one
        cure = cures.while_blocked if is_held_up(first) else cures.after_failure
        return Headline(
            Severity.PROBLEM, text, f"Waiting hosts keep their version. {cure(stopped)}"
        )
    where = failure["host"] if counts["failing"] == 1 else counted(counts["failing"], "host")
    one = (
        f"{'Preheat' if first.get('fetch_only') else 'Rollout'} of {title(first)} failed on {where}"
    )
    text = f"{number:,} rollouts failed on {where}" if number > 1 else one
    if needs_person(failure):
        return Headline(Severity.PROBLEM, text, cures.after_failure(stopped))
    if failure["switch"]:
        advice = "This is the last good version, so nothing halts. The host retries by itself."
        return Headline(Severity.WARNING, text, advice)
    return Headline(Severity.WARNING, text, "Hosts retry a failed fetch by themselves.")


def _progress(placements: Sequence[Row]) -> str:
    """Empty for several placements, which the table lists."""
    first, *others = (one for one in placements if one["status"] == PlacementStatus.RUNNING)
    if others:
        return ""
    has, hosts = first["has"], first["has"] + first["fetching"] + first["waiting"]
    text = f"{has:,} of {counted(hosts, 'host')} {'is' if 1 in (has, hosts) else 'are'} ready."
    switching = [one for one in first["hosts"] if one.get("switch") == SwitchState.SWITCHING]
    if first["switching"] == 1 and switching:
        return f"{text} {switching[0]['host']} {is_switching(switching[0])}."
    return f"{text} {first['switching']:,} are switching." if first["switching"] > 1 else text


def is_switching(host: Row) -> str:
    """``has been switching for 12 s``. Before cluster version 6 the time is not known."""
    if (time_ms := host.get("switching_ms")) is None:
        return "is switching"
    return f"has been switching for {duration(time_ms / 1000)}"


def _hosts(counts: Row, placements: Sequence[Row], agents: Sequence[Row]) -> Headline:
    live, gone = counts["live"], counts["gone"]
    if gone:
        names = [one["host"] for one in agents if is_missed(one)]
        text = f"Host {names[0]} is gone" if gone == 1 and names else f"{gone:,} hosts are gone"
        return Headline(Severity.WARNING, text, "'p2p-cluster agents' lists the hosts.")
    blocked = [
        one
        for one in placements
        if one["status"] == PlacementStatus.BLOCKED and not is_held_up(one)
    ]
    for one in blocked:
        if one["version"] is not None or one["bound"]:
            advice = "Start more agents, or compare the placement with their labels."
            return Headline(Severity.WARNING, f"{title(one)} is waiting for hosts", advice)
    if skipped := counts["skipped"]:
        names = [o["host"] for one in placements for o in one["hosts"] if o.get("skipped")]
        who = f"Host {names[0]} is" if skipped == 1 and names else f"{skipped:,} hosts are"
        advice = "Rollouts go past a skipped host until it runs their version."
        return Headline(Severity.WARNING, f"{who} skipped", advice)
    if blocked:
        return Headline(Severity.OK, f"{title(blocked[0])} is waiting for a version")
    subject = "The host is" if live == 1 else f"All {live:,} hosts are"
    return Headline(Severity.OK, f"{subject} {'up to date' if placements else 'online'}")

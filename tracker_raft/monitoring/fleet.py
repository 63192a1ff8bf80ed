"""The state of rollouts and hosts in sentences. Pure: judges the placements of ``/stats``.

Messages of hosts pass through unchanged. The page and the terminal escape them.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple

from tracker_raft.monitoring.warnings import ClusterWarning
from tracker_raft.monitoring.words import counted
from tracker_raft.output.severity import Severity
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.turns import SwitchState

FAILURES_MAX: Final = 3
Row = Mapping[str, Any]


class PlacementStatus(StrEnum):
    """The most urgent comes first."""

    HALTED = "halted"
    FAILED = "failed"
    """On some hosts. The others continue."""
    RUNNING = "running"
    BLOCKED = "blocked"
    """It lacks a version or hosts."""
    COMPLETE = "complete"


class Headline(NamedTuple):
    """``advice``: what follows from it, in complete sentences."""

    severity: Severity
    text: str
    advice: str = ""


class Fleet(NamedTuple):
    """What there is to say about the fleet. The default is a cluster without one."""

    rollout: Headline | None = None
    """The most urgent rollout that is halted, has failed or runs."""
    failures: Sequence[ClusterWarning] = ()
    """The host and its message, for the first rollouts that are halted or have failed."""
    hosts: Headline | None = None
    """The fleet apart from these rollouts."""


def describe(counts: Row | None, placements: Sequence[Row], agents: Sequence[Row]) -> Fleet:
    """The arguments are ``hosts``, ``placements`` and ``agents`` of ``/stats``."""
    if counts is None or not (placements or agents):
        return Fleet()
    failures = [*dict.fromkeys(_failures(placements))][:FAILURES_MAX]
    rollout = _rollout(counts, placements) if placements else None
    return Fleet(rollout, failures, _hosts(counts, placements, agents))


def title(placement: Row) -> str:
    """``models/a@stable v3``."""
    name, version = repo_url(placement["name"]), placement["version"]
    return name if version is None or name.endswith(f"@v{version}") else f"{name} v{version}"


def has_failed_switch(host: Row) -> bool:
    return host.get("switch") in (SwitchState.RETURNING, SwitchState.FAILED)


def failure_text(placement: Row, host: Row) -> str:
    """Why a host lacks the version of a placement."""
    did = "failed to switch to" if has_failed_switch(host) else "cannot fetch"
    return f"{host['host']} {did} {title(placement)}: {host['message']}".removesuffix(": ")


def _failures(placements: Sequence[Row]) -> Iterator[ClusterWarning]:
    for one in placements:
        if (failure := one["failure"]) is not None:
            yield ClusterWarning(_severity(failure), "", failure_text(one, failure))


def _severity(failure: Row) -> Severity:
    """Hosts retry a fetch by themselves. A failed switch needs a person."""
    return Severity.PROBLEM if failure["switch"] else Severity.WARNING


def _rollout(counts: Row, placements: Sequence[Row]) -> Headline | None:
    first = placements[0]
    status = first["status"]
    if status in (PlacementStatus.BLOCKED, PlacementStatus.COMPLETE):
        return None
    number = counts["rollouts"][status]
    if status == PlacementStatus.RUNNING:
        text = f"{number:,} rollouts are running" if number > 1 else f"Rolling out {title(first)}"
        return Headline(Severity.OK, text, _progress(placements))
    name = shlex.quote(repo_url(first["name"])) if number == 1 else "NAME"
    cure = f"Push a fix, move the tag back, or run: p2p-cluster rollout {name} --retry"
    if status == PlacementStatus.HALTED:
        one = f"Rollout of {title(first)} is halted"
        text = f"{number:,} rollouts are halted" if number > 1 else one
        return Headline(Severity.PROBLEM, text, f"Waiting hosts keep their version. {cure}")
    failure = first["failure"]
    where = failure["host"] if counts["failing"] == 1 else counted(counts["failing"], "host")
    one = f"Rollout of {title(first)} failed on {where}"
    text = f"{number:,} rollouts failed on {where}" if number > 1 else one
    retries = "Hosts retry a failed fetch by themselves."
    return Headline(_severity(failure), text, cure if failure["switch"] else retries)


def _progress(placements: Sequence[Row]) -> str:
    """Empty for several placements, which the table lists."""
    first, *others = (one for one in placements if one["status"] == PlacementStatus.RUNNING)
    if others:
        return ""
    has, hosts = first["has"], first["has"] + first["fetching"] + first["waiting"]
    text = f"{has:,} of {counted(hosts, 'host')} {'is' if 1 in (has, hosts) else 'are'} ready."
    switching = [
        one["host"] for one in first["hosts"] if one.get("switch") == SwitchState.SWITCHING
    ]
    if first["switching"] == 1 and switching:
        return f"{text} {switching[0]} is switching."
    return f"{text} {first['switching']:,} are switching." if first["switching"] > 1 else text


def _hosts(counts: Row, placements: Sequence[Row], agents: Sequence[Row]) -> Headline:
    live, gone = counts["live"], counts["gone"]
    if gone:
        names = [one["host"] for one in agents if one["state"] == "gone"]
        text = f"Host {names[0]} is gone" if gone == 1 and names else f"{gone:,} hosts are gone"
        return Headline(Severity.WARNING, text, "'p2p-cluster agents' lists the hosts.")
    blocked = [one for one in placements if one["status"] == PlacementStatus.BLOCKED]
    for one in blocked:
        if one["version"] is not None or one["bound"]:
            advice = "Start more agents, or compare the placement with their labels."
            return Headline(Severity.WARNING, f"{title(one)} is waiting for hosts", advice)
    if blocked:
        return Headline(Severity.OK, f"{title(blocked[0])} is waiting for a version")
    subject = "The host is" if live == 1 else f"All {live:,} hosts are"
    return Headline(Severity.OK, f"{subject} {'up to date' if placements else 'online'}")

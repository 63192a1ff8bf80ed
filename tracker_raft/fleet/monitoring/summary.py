"""The state of rollouts and hosts in sentences. Pure: words the verdicts in ``/stats``.

Messages of hosts pass through unchanged. The page and the terminal escape them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from tracker_raft.admin.monitoring.verdict import NO_LEADER, Fleet, Headline, ranked
from tracker_raft.admin.monitoring.warnings import ClusterWarning
from tracker_raft.admin.monitoring.words import counted
from tracker_raft.fleet.client.verdict import Status
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.support.output.severity import Severity
from tracker_raft.support.output.units import duration

FAILURES_MAX: Final = 3
MISSING_MAX: Final = 5
NO_HOSTS: Final = Headline(Severity.OK, "No host is online", "To add one, run: p2p-cluster agent")
Row = Mapping[str, Any]


def describe(counts: Row | None, placements: Sequence[Row], agents: Sequence[Row]) -> Fleet:
    """Return the headlines and warnings about rollouts and hosts. The arguments are the fields
    ``hosts``, ``placements`` and ``agents`` of ``/stats``."""
    if counts is None or not (placements or counts["live"] or counts["gone"]):
        return Fleet()
    failures = [*dict.fromkeys(_failures(placements))][:FAILURES_MAX]
    rollout = _rollout(counts, placements) if placements else None
    return Fleet(rollout, failures, _hosts(counts, placements, agents))


def judge_fleet(fleet: Fleet, *, has_leader: bool) -> tuple[Headline, list[ClusterWarning]]:
    """Return the headline and the warnings for readers and publishers, who do not see the
    trackers."""
    if not has_leader:
        return NO_LEADER, [*fleet.failures]
    return ranked(fleet.rollout or fleet.hosts or NO_HOSTS, (fleet.hosts,), fleet, ())


def missing_copies(
    copies: Mapping[str, Any], placements: Sequence[Mapping[str, Any]]
) -> tuple[int, list[ClusterWarning]]:
    """How many versions lack copies, and warnings for the first ones. A placement counts if it has
    a number of copies, and hosts have failed or are too few; otherwise it is on its way."""
    short = {(one["name"], one["version"]): one for one in copies["versions"]}
    unlisted = copies["missing"] - len(short)
    for one in placements:
        is_stuck = one["failed"] or one["unassigned"]
        if one["version"] and one["stored"] < one["copies"] and is_stuck:
            key = one["name"].partition("@")[0], one["version"]
            short.setdefault(key, {"wanted": one["copies"], "held": one["stored"]})
    found = [
        ClusterWarning(
            Severity.WARNING, "", f"{name}@v{version} has {one['held']} of {one['wanted']} copies"
        )
        for (name, version), one in short.items()
    ]
    return len(short) + unlisted, found[:MISSING_MAX]


def title(placement: Row) -> str:
    """Return a placement's reference with its version, such as ``models/a@stable v3``."""
    name, version = repo_url(placement["name"]), placement["version"]
    return name if version is None or name.endswith(f"@v{version}") else f"{name} v{version}"


def is_missed(agent: Row) -> bool:
    """Whether an agent is gone, although it was neither drained nor revoked."""
    return agent["state"] == "gone" and not agent.get("left")


def is_held_up(placement: Row) -> bool:
    """Whether a host that is down keeps all others from switching."""
    return placement["status"] == Status.BLOCKED and placement["failure"] is not None


def has_failed_switch(host: Row) -> bool:
    return host.get("switch") in (SwitchState.RETURNING, SwitchState.FAILED)


def failure_text(placement: Row, host: Row) -> str:
    """Why a host lacks the version of a placement."""
    did = "failed to switch to" if has_failed_switch(host) else "cannot fetch"
    return f"{host['host']} {did} {title(placement)}: {host['message']}".removesuffix(": ")


def _failures(placements: Sequence[Row]) -> Iterator[ClusterWarning]:
    for one in placements:
        if (failure := one["failure"]) is None:
            if one["severity"] == Severity.PROBLEM:  # nothing else is one without a failure
                text = f"Servers of {title(one)} are in a crash loop. {_cure(one)}"
                yield ClusterWarning(one["severity"], "", text)
            continue
        blocks = f"{failure['host']} is down and blocks {title(one)}: {failure['message']}"
        text = blocks if is_held_up(one) else failure_text(one, failure)
        yield ClusterWarning(one["severity"], "", text)


def _rollout(counts: Row, placements: Sequence[Row]) -> Headline | None:
    first = placements[0]
    status, severity = first["status"], first["severity"]
    if status in (Status.BLOCKED, Status.COMPLETE) and not is_held_up(first):
        return None
    number = counts["rollouts"][status]
    if status == Status.RUNNING:
        one = f"{'Preheating' if first.get('fetch_only') else 'Rolling out'} {title(first)}"
        text = f"{number:,} rollouts are running" if number > 1 else one
        return Headline(severity, text, f"{_progress(placements)} {_cure(first)}".strip())
    if status != Status.FAILED:
        one = f"Rollout of {title(first)} is {status}"
        text = f"{number:,} rollouts are {status}" if number > 1 else one
        return Headline(severity, text, f"Waiting hosts keep their version. {_cure(first)}")
    failing = counts["failing"]
    where = first["failure"]["host"] if failing <= 1 else counted(failing, "host")
    one = (
        f"{'Preheat' if first.get('fetch_only') else 'Rollout'} of {title(first)} failed on {where}"
    )
    text = f"{number:,} rollouts failed on {where}" if number > 1 else one
    return Headline(severity, text, _cure(first))


def _cure(placement: Row) -> str:
    return f"{placement['cure']}." if placement["cure"] else ""


def _progress(placements: Sequence[Row]) -> str:
    """Return sentences on the progress of the running rollout. The text is empty if several run,
    because the table lists them."""
    first, *others = (one for one in placements if one["status"] == Status.RUNNING)
    if others:
        return ""
    has = first["has"]
    hosts = has + first["fetching"] + first["waiting"] + first["restarting"]
    said = [f"{has:,} of {counted(hosts, 'host')} {'is' if 1 in (has, hosts) else 'are'} ready."]
    switching = [one for one in first["hosts"] if one.get("switch") == SwitchState.SWITCHING]
    if first["switching"] == 1 and switching:
        said.append(f"{switching[0]['host']} {is_switching(switching[0])}.")
    elif first["switching"] > 1:
        said.append(f"{first['switching']:,} are switching.")
    restarting = [one["host"] for one in first["hosts"] if one.get("restarting")]
    if first["restarting"] == 1 and restarting:
        said.append(f"It waits for {restarting[0]} to restart.")
    elif first["restarting"]:
        said.append(f"It waits for {counted(first['restarting'], 'host')} to restart.")
    return " ".join(said)


def is_switching(host: Row) -> str:
    """Return the words for a host that switches, such as ``has been switching for 12 s``. Before
    cluster version 6 the time is not known."""
    if (time_ms := host.get("switching_ms")) is None:
        return "is switching"
    return f"has been switching for {duration(time_ms / 1000)}"


def _hosts(counts: Row, placements: Sequence[Row], agents: Sequence[Row]) -> Headline:
    live, gone = counts["live"], counts["gone"]
    blocked = [one for one in placements if one["status"] == Status.BLOCKED and not is_held_up(one)]
    for one in blocked:
        if one["unproven"]:  # this says more than that its servers are gone
            return Headline(one["severity"], f"{title(one)} is waiting for a server", _cure(one))
    if gone:
        names = [one["host"] for one in agents if is_missed(one)]
        text = f"Host {names[0]} is gone" if gone == 1 and names else f"{gone:,} hosts are gone"
        return Headline(Severity.WARNING, text, "'p2p-cluster agents' lists the hosts.")
    for one in blocked:
        if one["version"] is not None or one["bound"]:
            return Headline(one["severity"], f"{title(one)} is waiting for hosts", _cure(one))
    if skipped := counts["skipped"]:
        names = [o["host"] for one in placements for o in one["hosts"] if o.get("skipped")]
        who = f"Host {names[0]} is" if skipped == 1 and names else f"{skipped:,} hosts are"
        advice = "Rollouts go past a skipped host until it runs their version."
        return Headline(Severity.WARNING, f"{who} skipped", advice)
    if blocked:
        return Headline(Severity.OK, f"{title(blocked[0])} is waiting for a version")
    subject = "The host is" if live == 1 else f"All {live:,} hosts are"
    return Headline(Severity.OK, f"{subject} {'up to date' if placements else 'online'}")

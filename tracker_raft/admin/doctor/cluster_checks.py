"""Checks of a cluster. Pure: facts in, findings out."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.admin.doctor.raft_addresses import check_recorded, moved_apart, moves_between
from tracker_raft.cluster.status import (
    NodeReport,
    changes_of,
    divergences,
    emptied,
    impaired,
    last_backup_s,
    leader_of,
    majority_runs,
    version_of,
)
from tracker_raft.config import Address, is_loopback
from tracker_raft.identity.validity import SKEW_MAX_S, difference
from tracker_raft.support.net import blocking_tls
from tracker_raft.support.net.dialling import is_number
from tracker_raft.support.output.units import duration
from tracker_raft.versions import NEWEST, SOFTWARE

CLOCK_S: Final = 5.0
"""The difference between clocks above which ``doctor`` warns, because the times in different logs
mislead."""
CORRECT_CLOCK: Final = "Correct the wrong clock. The trackers then renew their certificates"
DAY_S: Final = 86_400.0
BACKUP_HOURS: Final = 25
"""The age of the last backup above which ``doctor`` warns. It allows for a daily backup, and an
hour for taking it."""
TRACKER_LEFT_S: Final = 7 * DAY_S
"""The remaining lifetime of a tracker's certificate below which ``doctor`` warns. A tracker renews
it when 10 of 30 days are left."""
AUTHORITY_LEFT_S: Final = 366 * DAY_S


class ClusterFacts(Struct, frozen=True):
    reports: tuple[NodeReport, ...]
    """The status of each known member of the cluster."""
    silent: Mapping[str, str]
    """Addresses for clients that do not answer, with the reason."""
    clocks_s: Mapping[str, float]
    """How far the clock of each tracker is ahead of this machine's; negative: behind."""
    closed: Mapping[str, str]
    """Trackers whose address for other trackers cannot be reached from here, with the reason."""
    certificate_left_s: float | None
    """The time until this user's certificate expires, or None if the user has none."""
    now_s: float
    """The Unix time at which the facts were collected."""


def check_cluster(facts: ClusterFacts) -> list[Diagnosis]:
    """All findings, the most important checks first."""
    return [
        *_members(facts.reports),
        _leader(facts.reports),
        *_states(facts.reports),
        *_links(facts.reports),
        *_addresses(facts),
        *check_recorded(facts.reports),
        *check_clocks(facts.clocks_s),
        *_versions(facts.reports),
        *_certificates(facts),
        _backup(facts),
    ]


def _unreachable(reports: Sequence[NodeReport]) -> list[NodeReport]:
    """Trackers that run, since a member is connected with them, and do not answer here."""
    linked = {node for report in reports for node in report.get("links") or ()}
    return [one for one in reports if not one.reachable and not one.paused and one.node in linked]


def _advice(addresses: Sequence[Address], for_numbers: str) -> str:
    """Return advice for addresses of running trackers that accept no connection. It is
    ``for_numbers`` if none of them has a host name."""
    names = [address.host for address in addresses if not is_number(address.host)]
    if not names:
        return for_numbers
    return (
        f"A replaced tracker's name may lead to its old address for a while, so try again in a "
        f"minute. If this lasts, check 'getent hosts {' '.join(names)}', then the way to the port"
    )


def _members(reports: Sequence[NodeReport]) -> Iterator[Diagnosis]:
    elsewhere = {report.node for report in _unreachable(reports)}
    troubled = {node: why for node, why in impaired(reports).items() if node not in elsewhere}
    running = [report.node for report in reports if report.node not in troubled]
    for node, why in troubled.items():
        logs = f"'journalctl -u p2p-tracker', 'kubectl logs {node}' or 'p2p-cluster logs {node}'"
        advice = f"See its log ({logs}), and restart it"
        if report := next((one for one in reports if one.node == node and one.shut_out), None):
            advice = _for_refused(report)
        if any(one.node == node and one.get("withdrawn") for one in reports):
            advice = "Keep its directory: it has founded a second cluster. Its log names the remedy"
        if any(one.node == node and one.get("disk_hangs_ms") for one in reports):
            advice = "Check its volume, and 'dmesg' there. The tracker resumes when the disk does"
        if any(one.node == node and blocking_tls.COMPARE in str(one.problem) for one in reports):
            advice = CORRECT_CLOCK
        if 2 * len(running) > len(reports):
            advice += ". The cluster works; do not stop another tracker now"
        yield problem("members", f"{node} {why}", "a running tracker", advice)
    if not troubled:
        yield ok("members", f"{', '.join(running)} {'are' if running[1:] else 'is'} running")
    if len(reports) == 2:
        advice = "Add a third tracker ('p2p-cluster invite --as tracker'): two tolerate no failure"
        yield warning("members", "there are 2 trackers", "1, 3 or 5", advice)


def _for_refused(report: NodeReport) -> str:
    """Return advice for a tracker that the leader refuses."""
    if blocking_tls.COMPARE in str(report.shut_out):
        return CORRECT_CLOCK
    if not report.get("joining"):
        return "Its log names the remedy"
    return f"'p2p-cluster replace-node {report.node} {report.place.endpoint}' makes it a member"


def _leader(reports: Sequence[NodeReport]) -> Diagnosis:
    leader, changes = leader_of(reports), changes_of(reports)
    answering = [report for report in reports if report.reachable]
    if answering and all(report.role == "joining" for report in answering):
        advice = (
            "No running tracker is a member yet. Start all that are listed, with the same list; "
            "the log of each says what it waits for"
        )
        return problem("leader", "there is none", "a founded cluster", advice)
    if leader is None and (empty := emptied(reports)) and not majority_runs(reports):
        advice = (
            f"An empty directory has no vote: {', '.join(empty)}. Start a majority with their own "
            f"directories. If those are lost, keep a survivor's data with 'p2p-cluster recover DIR'"
        )
        return problem("leader", "there is none", "a leader with a majority", advice)
    if leader is None and majority_runs(reports):
        advice = (
            "Enough trackers run to elect one, so try again in a moment. If there is still none, "
            "check their connections, disks and logs"
        )
        return problem("leader", "there is none", "an elected leader", advice)
    if leader is None:
        advice = "Start trackers until a majority runs. Nothing can be published before that"
        return problem("leader", "there is none", "a leader with a majority", advice)
    if changes is not None and changes.get("flapping"):
        reasons = ", ".join(f"{count} {reason}" for reason, count in changes["reasons"].items())
        found = f"it changed {changes['recent']} times in 15 minutes ({reasons})"
        advice = "Check for trackers that crash, and for a slow machine, disk or network"
        return warning("leader", found, "fewer than 4", advice)
    return ok("leader", f"{leader} is the leader")


def _states(reports: Sequence[NodeReport]) -> Iterator[Diagnosis]:
    for one in divergences(reports):
        yield problem("state", str(one), "the same hash at the same entry", one.remedy)


def _links(reports: Sequence[NodeReport]) -> Iterator[Diagnosis]:
    """Check the links between the running trackers. Each missing link is reported once, although
    both sides lack it."""
    running = [report for report in reports if report.reachable]
    missing: dict[frozenset[str], str] = {}
    for report in running:
        refused = report.get("refused") or {}
        linked = {report.node, *(report.get("links") or ())}
        for other in (one.node for one in running if one.node not in linked):
            pair = frozenset((report.node, other))
            if other in refused or pair not in missing:
                why = refused.get(other, "the reason is unknown")
                missing[pair] = f"{report.node} is not connected to {other}: {why}"
    moved: dict[str, str] = {}
    for pair, found in missing.items():
        both = [report for report in running if report.node in pair]
        if blocking_tls.COMPARE in found:
            advice = CORRECT_CLOCK
        elif moves := moves_between(*both):
            moved |= moves
            continue
        elif any(pair & {*(report.get("refused") or ())} for report in both):
            advice = "The log of the refused tracker names the remedy"
        else:
            ports = ", ".join(sorted({str(report.place.raft.port) for report in both}))
            firewall = f"Open the trackers' port ({ports}) in the firewalls between them"
            advice = _advice([report.place.raft for report in both], firewall)
        yield problem("links", found, "a connection between all trackers", advice)
    if moved:
        yield moved_apart(running, moved)
    if not missing:
        yield ok("links", "all running trackers are connected")


def _addresses(facts: ClusterFacts) -> Iterator[Diagnosis]:
    firewall = "Open the port in the firewalls, or restart the tracker with another --advertise"
    unreachable = _unreachable(facts.reports)
    for report in unreachable:
        found = f"{report.node} runs, but this machine cannot reach it at {report.place.endpoint}"
        advice = _advice([report.place.endpoint], firewall)
        advice = CORRECT_CLOCK if blocking_tls.COMPARE in str(report.problem) else advice
        yield problem("addresses", f"{found}: {report.problem}", "an answer", advice)
    for node, why in facts.closed.items():
        found = f"this machine cannot reach the Raft port of {node}: {why}"
        advice = _advice([one.place.raft for one in facts.reports if one.node == node], firewall)
        yield problem("addresses", found, "a connection", advice)
    members = {str(report.place.endpoint) for report in facts.reports}
    for address in facts.silent:
        if address not in members:
            found = f"no tracker answers at {address}, which belongs to no member"
            yield warning("addresses", found, "addresses of members", "Correct your settings")
    local = [report for report in facts.reports if is_loopback(report.place.endpoint.host)]
    if 0 < len(local) < len(facts.reports):
        for report in local:
            found = f"{report.node} tells others to connect to {report.place.endpoint}"
            advice = "Restart it with --advertise HOST:PORT"
            yield problem("addresses", found, "an address that they can reach", advice)
    elif not unreachable and not facts.closed:
        yield ok("addresses", "this machine reaches all running trackers")


def check_clocks(clocks_s: Mapping[str, float]) -> Iterator[Diagnosis]:
    """Check how far the clock of each tracker is ahead of this machine's."""
    for node, ahead_s in clocks_s.items():
        if abs(ahead_s) > CLOCK_S:
            found = f"the clock of {node} is {difference(ahead_s)} that of this machine"
            advice = "Set both with NTP: 'timedatectl set-ntp true'"
            severe = problem if abs(ahead_s) > SKEW_MAX_S else warning
            yield severe("clock", found, f"at most {CLOCK_S:.0f} s", advice)
    if clocks_s and max(map(abs, clocks_s.values())) <= CLOCK_S:
        yield ok("clock", f"this machine is within {CLOCK_S:.0f} s of {', '.join(clocks_s)}")


def _versions(reports: Sequence[NodeReport]) -> Iterator[Diagnosis]:
    releases = {
        report.node: str(report.get("software") or "before 0.2.0")
        for report in reports
        if report.reachable
    }
    if not releases:
        return
    text = ", ".join(f"{node} runs {release}" for node, release in releases.items())
    if len(set(releases.values())) > 1:
        advice = "Finish the upgrade, one tracker at a time"
        yield warning("versions", text, "the same release", advice)
    elif SOFTWARE not in releases.values():
        advice = "Install the same release here, unless you are about to upgrade the trackers"
        yield warning("versions", f"{text}, this command is {SOFTWARE}", "the same release", advice)
    elif (version := version_of(reports)) is not None and version < NEWEST:
        advice = "The cluster version rises by itself when all trackers run and are connected"
        yield warning("versions", f"cluster version {version}", f"{NEWEST}", advice)
    else:
        yield ok("versions", f"all run {SOFTWARE}")


def _certificates(facts: ClusterFacts) -> Iterator[Diagnosis]:
    """Check when the certificates of the trackers, of their authority and of this user expire."""
    ends = [
        (f"the certificate of {report.node}", report.get("certificate_ends"), TRACKER_LEFT_S)
        for report in facts.reports
    ]
    ends += [
        ("the authority", authorities.get("ends"), AUTHORITY_LEFT_S)
        for report in facts.reports
        if report.node == leader_of(facts.reports) and (authorities := report.get("authorities"))
    ]
    left_s = {
        what: (datetime.fromisoformat(end).timestamp() - facts.now_s, least_s)
        for what, end, least_s in ends
        if end is not None
    }
    if facts.certificate_left_s is not None:
        left_s["your certificate"] = facts.certificate_left_s, 0.0
    short = {what: left for what, (left, least_s) in left_s.items() if left < least_s}
    for what, left in short.items():
        found = f"{what} {'expires in ' + duration(left) if left > 0 else 'has expired'}"
        severe = warning if left > 0 else problem
        yield severe("certificates", found, "a later expiry date", _renew(what))
    if not left_s:
        found = "the cluster has no identity: anyone who reaches a port has full access"
        if all(is_loopback(report.place.endpoint.host) for report in facts.reports):
            yield ok("certificates", "none are needed: the cluster runs on this machine only")
        else:
            advice = "See 'p2p-cluster identity --help'"
            yield warning("certificates", found, "certificates", advice)
    elif not short:
        least = min(left for left, _ in left_s.values())
        yield ok("certificates", f"all are valid for {duration(least)} or longer")


def _renew(what: str) -> str:
    if what == "the authority":
        return "Replace it with 'p2p-cluster rotate-ca'"
    if what == "your certificate":
        return (
            "Any command renews it up to 30 days after it expires; later, run "
            "'p2p-cluster join TOKEN' with a new token from 'invite'"
        )
    return "The tracker renews it by itself while it is connected; its log says what failed"


def _backup(facts: ClusterFacts) -> Diagnosis:
    made_s = last_backup_s(facts.reports)
    advice = "Run 'p2p-cluster backup DIR --every 1h' as a service"
    expected = f"a backup within the last {BACKUP_HOURS} hours"
    if made_s is None:
        return warning("backup", "no backup is on record", expected, advice)
    age_s = max(0.0, facts.now_s - made_s)
    found = f"the last backup was made {duration(age_s)} ago"
    if age_s > BACKUP_HOURS * 3600:
        return warning("backup", found, expected, f"{advice}, or see why it failed")
    return ok("backup", found)

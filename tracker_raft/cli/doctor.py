"""The command ``doctor``: what is wrong here, and what to do."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path

import click

from tracker_raft.admin.doctor.cluster import clocks_at, cluster_facts
from tracker_raft.admin.doctor.cluster_checks import check_clocks, check_cluster
from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.admin.doctor.host import host_facts
from tracker_raft.admin.doctor.host_checks import check_host
from tracker_raft.admin.doctor.owners import check_owners
from tracker_raft.cli.common import emit_json, error_text, json_option
from tracker_raft.cli.selection import (
    cluster_meant,
    data_dir_given,
    data_dir_meant,
    default_data_dir,
    elsewhere,
    last_cluster,
    settings_given,
    trackers_option,
)
from tracker_raft.cli.status import reports_of
from tracker_raft.cli.trackers_here import advice, trackers_here
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.status import leader_of
from tracker_raft.errors import Forbidden, LocalError, P2PError
from tracker_raft.fleet.doctor.missing_copies import check_copies
from tracker_raft.fleet.doctor.rollouts import check_rollouts
from tracker_raft.identity.validity import AUTHORITY_DATES
from tracker_raft.settings import Settings
from tracker_raft.support.output.printing import echo, with_typed_options
from tracker_raft.support.output.severity import Severity

_HELP = """\
    Check this machine and the cluster. Each line is ok, a warning or a problem. Warnings and
    problems say what was expected, and what to do.

    On this machine it checks open files, disk space and disk sync time. In the cluster it checks
    members, leader, state hashes, links, addresses, clocks, versions, certificates, backups and
    copies. Without a cluster, it checks only this machine. On a tracker's machine, pass its
    --data-dir, and run doctor as its user.

    In a fleet, it also checks the rollouts. 'p2p-cluster doctor' asks this user's running agent for
    its address, and for the free space and the reserve of its store.

    Exit status 1: there is a problem. The command changes nothing.

    \b
    Examples:
      p2p-cluster doctor
      p2p-cluster doctor --data-dir /var/lib/p2p/n1
      p2p-cluster doctor --json | jq -r '.[] | select(.severity != "ok") | .found'
    """


@click.command(short_help="Check this machine and the cluster for problems.", help=_HELP)
@trackers_option
@json_option
def doctor(trackers: str | None, as_json: bool) -> None:
    examine(trackers, as_json)


def examine(
    trackers: str | None, as_json: bool, *more: Callable[[Settings], list[Diagnosis]]
) -> None:
    """Run and print all checks of ``doctor``. ``more`` are further checks of this machine, which
    another package adds."""
    try:
        settings = settings_given()
    except click.UsageError as error:
        wrong = problem("settings", error.message, "valid settings", "Correct them")
        found = [*_check_machine(data_dir_given()), wrong]
    else:
        data_dir = data_dir_meant(trackers)
        found = _check_machine(data_dir)
        for check in more:
            found += check(settings)
        found += _check_cluster(trackers, data_dir)
    if as_json:
        emit_json([asdict(one) for one in found])
    else:
        for one in found:
            echo(with_typed_options(one))
    if any(one.severity is Severity.PROBLEM for one in found):
        raise SystemExit(1)


def _check_machine(data_dir: Path | None) -> list[Diagnosis]:
    try:
        directory = data_dir or last_cluster() or default_data_dir()
    except LocalError as error:
        return [problem("data directory", error.message, "a home directory", "Set HOME")]
    return check_host(host_facts(directory.expanduser().absolute()))


def _check_cluster(trackers: str | None, data_dir: Path | None) -> list[Diagnosis]:
    try:
        settings = cluster_meant(trackers)
        reports, more = reports_of(trackers)
        inside = data_dir is not None or not elsewhere(trackers)
        with TrackerClient(settings=settings) as client:
            facts = cluster_facts(client, reports, more.get("silent", {}), inside=inside)
            has_leader = leader_of(reports) is not None
            checks = (check_owners, check_copies, check_rollouts) if has_leader else ()
            fleet = [one for check in checks for one in check(client)]
    except click.UsageError as error:
        if trackers is not None or data_dir is not None:
            raise
        if here := trackers_here():
            return [warning("cluster", "not checked", "a selected cluster", advice(here))]
        return [ok("cluster", f"not checked: {error.message}")]
    except Forbidden as error:
        cure = "Run this on the machine of a tracker, with its --data-dir"
        why = error_text(error).partition(". To change your role")[0]  # a host should keep its role
        if AUTHORITY_DATES in why:
            return [problem("certificates", why, "", "")]
        return [
            *_wrong_clocks(trackers),
            warning("cluster", f"not checked: {why}", "an operator", cure),
        ]
    except P2PError as error:
        cure = "Start the trackers, correct --trackers, or run this as the user of the tracker"
        if clocks := _wrong_clocks(trackers):
            cure = "Correct the clocks first"
        return [*clocks, problem("cluster", error_text(error), "a tracker that answers", cure)]
    return [*check_cluster(facts), *fleet]


def _wrong_clocks(trackers: str | None) -> list[Diagnosis]:
    """Check the clocks of a cluster that refuses the other checks."""
    try:
        with TrackerClient(settings=cluster_meant(trackers)) as client:
            found = check_clocks(clocks_at(client, client.endpoints))
    except click.UsageError, P2PError:
        return []
    return [one for one in found if one.severity is not Severity.OK]

"""The command ``audit``: who changed what."""

from __future__ import annotations

from dataclasses import asdict

import click

from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import Duration
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.support.output.printing import print_table
from tracker_raft.support.output.units import duration


@click.command(
    short_help="List who changed what.",
    help="""\
    List who changed names, tags, settings, members and certificates, in the order of the log. The
    cluster keeps the newest 10,000 changes. You need the operator role, in a cluster with an
    identity.

    \b
    Examples:
      p2p-cluster audit --since 1d
      p2p-cluster audit --user ann --name models/
      p2p-cluster audit --json > audit.json
    """,
)
@click.option(
    "--user", default="", help="Show only this user: a name, or 8 or more digits of a key id."
)
@click.option(
    "--name", "prefix", default="", metavar="PREFIX", help="Show only names with this prefix."
)
@click.option(
    "--since",
    "within_s",
    type=Duration(),
    metavar="TIME",
    help="Show only the last 90s, 15m, 2h or 7d.",
)
@trackers_option
@json_option
def audit(
    user: str,
    prefix: str,
    within_s: float | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        changes = list(client.audit(user=user, prefix=prefix, within_s=within_s or 0.0))
    if as_json:
        emit_json({"changes": [*map(asdict, changes)]})
        return
    rows = [
        (f"{duration(one.ago_s)} ago", one.user, one.host, one.action, one.name or "-", one.detail)
        for one in changes
    ]
    print_table(("when", "who", "from", "action", "name", "detail"), rows)

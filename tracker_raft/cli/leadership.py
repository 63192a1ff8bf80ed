"""The command ``transfer-leadership``."""

from __future__ import annotations

import click

from tracker_raft.cli.common import emit_json, json_option, node_id
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest
from tracker_raft.support.output.printing import echo


@click.command(
    "transfer-leadership",
    short_help="Make another tracker the leader.",
    help="""\
    Transfer leadership to another tracker. Requests wait for the new leader, so none of them fails.

    SIGTERM does the same before a tracker stops.

    \b
    Examples:
      p2p-cluster transfer-leadership
      p2p-cluster transfer-leadership --to n2 --trackers tracker-1:7000
    """,
)
@click.option(
    "--to",
    metavar="NODE",
    callback=node_id,
    help="The new leader. Default: the most up-to-date follower.",
)
@trackers_option
@json_option
def transfer_leadership(to: str | None, trackers: str | None, as_json: bool) -> None:
    try:
        with TrackerClient(settings=cluster_meant(trackers)) as client:
            leader = client.transfer_leadership(to)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if as_json:
        emit_json({"leader": leader})
    else:
        echo(f"{leader} leads")

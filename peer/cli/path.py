"""``p2p-cluster path``: where a version is on this host."""

from __future__ import annotations

import click

from peer.cli.checks import check_name_or_id, checked
from peer.cli.display import ProgressDisplay
from peer.cli.options import freshness_options, signed_by_option
from peer.node import Peer
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.output.printing import echo
from tracker_raft.system.stopping import stopped_by_signals


@click.command(
    short_help="Print the path of a version on this host.",
    help="""\
    Print the read-only path of NAME, NAME@vN, NAME@TAG or a content ID. The agent of this host
    fetches it first, if the store does not have it. Nothing is copied or read.

    The path is the version's own: it stays the same when the tag moves. It lasts until the store
    needs its room; what is placed here or pinned ('store pin') stays.

    \b
    Examples:
      p2p-cluster path models/a@stable
      python serve.py --model "$(p2p-cluster path models/a@stable)"
    """,
)
@click.argument("name_or_id", metavar="NAME|ID", callback=checked(check_name_or_id))
@signed_by_option
@freshness_options
@time_option("--deadline", "Fail after this time in total.")
@trackers_option
@json_option
def path(
    name_or_id: str,
    signed_by: tuple[str, ...],
    fresh: bool,
    offline: bool | None,
    deadline_s: float | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    with (
        stopped_by_signals(),
        Peer(settings=cluster_meant(trackers)) as peer,
        ProgressDisplay(name_or_id, as_json) as show,
    ):
        found = peer.path(
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            deadline_s=deadline_s,
            progress=None if as_json else show,
        )
    if as_json:
        emit_json({"path": found, "content": found.name})
    else:
        echo(found)

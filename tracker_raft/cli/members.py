"""The commands ``add-node``, ``remove-node`` and ``replace-node``."""

from __future__ import annotations

from collections.abc import Callable

import click

from tracker_raft.cli.common import emit_json, json_option, node_id
from tracker_raft.cli.selection import cluster_meant, data_dir_meant, elsewhere, trackers_option
from tracker_raft.cli.target import attach
from tracker_raft.cli.value_types import time_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.support.output.printing import echo

TIMEOUT_S = 120.0
timeout_option = time_option(
    "--timeout",
    "How long to wait. The change continues after that.",
    default=TIMEOUT_S,
    least_s=1,
)


def _is_address(argument: str | None) -> bool:
    return argument is not None and ":" in argument


def _progress(as_json: bool) -> Callable[[str], None]:
    def report(text: str) -> None:
        echo(text, err=as_json)

    return report


def _guard(work: Callable[[], str | None]) -> str | None:
    """Run ``work``; an invalid or unknown node is a usage error."""
    try:
        return work()
    except (BadRequest, NotFound) as error:
        raise click.UsageError(str(error)) from None


@click.command(
    "add-node",
    short_help="Add a tracker to the cluster.",
    help="""\
    Add a tracker to a running cluster. It receives the log, and votes once it has caught up.

    For a cluster of 'up' on this machine, this starts another node with this ID or the next free
    one. For other clusters, HOST:PORT is the client address of a node that was started with 'node
    --join'.

    After an interruption, run the same command again to continue.

    \b
    Examples:
      p2p-cluster add-node
      p2p-cluster add-node tracker-4:7000 --trackers tracker-1:7000
    """,
)
@click.argument("node", metavar="[ID|HOST:PORT]", required=False)
@timeout_option
@trackers_option
@json_option
def add_node(node: str | None, timeout_s: float, trackers: str | None, as_json: bool) -> None:
    report = _progress(as_json)

    def work() -> str:
        if elsewhere(trackers) or _is_address(node):
            if node is None or not _is_address(node):
                raise BadRequest(
                    "HOST:PORT of the new node is missing: start it with 'node --join'. For a "
                    "cluster on this machine, use --data-dir"
                )
            with TrackerClient(settings=cluster_meant(trackers)) as client:
                return client.add_node(node, deadline_s=timeout_s, progress=report)
        return attach(data_dir_meant(trackers)).add_node(
            node, deadline_s=timeout_s, progress=report
        )

    new = _guard(work)
    if as_json:
        emit_json({"added": new})


@click.command(
    "remove-node",
    short_help="Remove a tracker from the cluster.",
    help="""\
    Remove a tracker from a running cluster, whether it runs or not. The removed tracker stops by
    itself.

    A leader transfers leadership first. The command fails if the remaining trackers would have no
    live majority.

    \b
    Examples:
      p2p-cluster remove-node n2
      p2p-cluster remove-node n2 --trackers tracker-1:7000
    """,
)
@click.argument("node", callback=node_id)
@timeout_option
@trackers_option
@json_option
def remove_node(node: str, timeout_s: float, trackers: str | None, as_json: bool) -> None:
    report = _progress(as_json)

    def work() -> None:
        if elsewhere(trackers):
            with TrackerClient(settings=cluster_meant(trackers)) as client:
                client.remove_node(node, deadline_s=timeout_s, progress=report)
        else:
            attach(data_dir_meant(trackers)).remove_node(
                node, deadline_s=timeout_s, progress=report
            )

    _guard(work)
    if as_json:
        emit_json({"removed": node})


@click.command(
    "replace-node",
    short_help="Replace a tracker with a new one.",
    help="""\
    Add a new tracker, wait until it votes, then remove NODE, whether it runs or not.

    The cluster keeps its fault tolerance throughout. But if the new tracker has the same id as
    NODE, as after a lost disk, NODE is removed first, and the cluster has one voter less until the
    new one votes.

    ID and HOST:PORT are as for 'add-node'. After an interruption, run the same command again, with
    the ID of the new node if it was started.

    \b
    Examples:
      p2p-cluster replace-node n2
      p2p-cluster replace-node n2 tracker-4:7000 --trackers tracker-1:7000
    """,
)
@click.argument("node", callback=node_id)
@click.argument("new", metavar="[ID|HOST:PORT]", required=False)
@timeout_option
@trackers_option
@json_option
def replace_node(
    node: str,
    new: str | None,
    timeout_s: float,
    trackers: str | None,
    as_json: bool,
) -> None:
    report = _progress(as_json)

    def work() -> str:
        if elsewhere(trackers) or _is_address(new):
            if new is None or not _is_address(new):
                raise BadRequest("HOST:PORT of the new node is missing; see 'add-node --help'")
            Address.parse(new)
            with TrackerClient(settings=cluster_meant(trackers)) as client:
                return client.replace_node(node, new, deadline_s=timeout_s, progress=report)
        cluster: Cluster = attach(data_dir_meant(trackers))
        return cluster.replace_node(node, new, deadline_s=timeout_s, progress=report)

    added = _guard(work)
    if as_json:
        emit_json({"removed": node, "added": added})

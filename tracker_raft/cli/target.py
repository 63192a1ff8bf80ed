"""Selects the cluster on this machine, and its node, for a command."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from tracker_raft.cli.common import APP, given_path
from tracker_raft.cli.selection import cure, is_of_one_tracker, last_cluster, why_no_cluster
from tracker_raft.cli.trackers_here import advice, trackers_here
from tracker_raft.cluster.local import Cluster
from tracker_raft.cluster.state import Layout
from tracker_raft.errors import BadRequest, LocalError, NotFound
from tracker_raft.support.system.user_dirs import user_data


def data_dir_option[Function: Callable[..., Any]](function: Function) -> Function:
    return click.option(
        "--data-dir",
        type=given_path,
        metavar="DIR",
        help="Data directory of the cluster. Default: the cluster last started here.",
    )(function)


new_cluster_option = click.option(
    "--cluster",
    metavar="NAME",
    help="Name of the new cluster, different from the old one. Default: a new name.",
)


def attach(data_dir: Path | None) -> Cluster:
    """The selected cluster. Raises :class:`click.UsageError` if there is none."""
    directory = data_dir or last_cluster()
    if data_dir is not None and is_of_one_tracker(data_dir):
        raise _not_of_up(data_dir)
    hint = f"start one with '{APP} up 3'"
    asks_trackers = "trackers" in click.get_current_context().params
    if asks_trackers:
        hint += f", join one with '{APP} join TOKEN'"
    if directory is None:
        directory = user_data()
        if directory is None or Layout.load(directory) is None:
            if not (found := trackers_here()):
                raise click.UsageError(
                    f"you have not started or joined a cluster here, or its tracker has stopped: "
                    f"{hint}, or select its directory with --data-dir"
                )
            if asks_trackers:
                raise click.UsageError(f"no cluster is selected. {advice(found)}")
            raise _not_of_up(found[0].data_dir)
    try:
        return Cluster.attach(directory)
    except NotFound as error:
        if asks_trackers and data_dir is not None:
            raise click.UsageError(why_no_cluster(data_dir)) from None
        ending = cure(hint) if asks_trackers else f"; {hint}"
        raise click.UsageError(f"{error}{ending}") from None


def _not_of_up(data_dir: Path) -> click.UsageError:
    return click.UsageError(
        f"{data_dir} is the directory of a tracker of '{APP} node'; nothing was done. This command "
        f"is for clusters of '{APP} up'. SIGTERM stops that tracker, and it logs to its stderr; "
        f"under systemd, use systemctl and journalctl"
    )


def pick(cluster: Cluster, node: str, *, own: bool = True) -> str:
    """Return the id of the node that ``node`` selects, as :meth:`Cluster.pick` does. An unknown
    node is a usage error."""
    try:
        return cluster.pick(node, own=own)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None


def running(data_dir: Path | None, node: str) -> tuple[Cluster, str, int]:
    """The selected cluster, its node, and the process id. :class:`LocalError` if it does not
    run."""
    cluster = attach(data_dir)
    node = pick(cluster, node)
    pid = cluster.pid(node)
    if pid is None:
        raise LocalError(f"{node} is not running; nothing was done")
    return cluster, node, pid

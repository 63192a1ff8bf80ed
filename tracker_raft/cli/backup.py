"""The commands ``backup`` and ``restore``."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

import click

from tracker_raft.backup.take import DEADLINE_S, Backup, take_backup
from tracker_raft.cli.common import APP, emit_json, error_text, given_path, json_option
from tracker_raft.cli.selection import cluster_meant, tracker_options
from tracker_raft.cli.target import new_cluster_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.client import TrackerClient
from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.output.printing import echo
from tracker_raft.output.units import duration
from tracker_raft.system.stopping import stopped_by_signals

NODES_DEFAULT = 3
KEEP_DEFAULT = 24


@click.command(
    short_help="Write the state of the running cluster to a file.",
    help="""\
    Write the state of a running cluster to FILE.

    The backup includes every write that was acknowledged before the command started, and a
    checksum. It is written to FILE.part and renamed when it is complete. A majority of the trackers
    must run.

    With --every, FILE is a directory, and the command takes backups until Ctrl-C. Each one is read
    back and verified as a restore would do, then the oldest are removed. While the cluster cannot
    be reached, it tries again every minute. 'status' shows when the last backup was made.

    \b
    Examples:
      p2p-cluster backup trackers.backup
      p2p-cluster backup /mnt/backups --every 1h --keep 24
      p2p-cluster backup /mnt/nightly.backup --force --trackers tracker-1:7000
    """,
)
@click.argument("file", type=click.Path(path_type=Path))
@tracker_options
@click.option("--force", is_flag=True, help="Replace FILE if it exists.")
@time_option("--deadline", "Fail after this time.", default=DEADLINE_S)
@time_option(
    "--every",
    "Take backups at this interval, such as 30m, 1h or 1d, into the directory FILE.",
    least_s=1,
)
@click.option(
    "--keep",
    type=click.IntRange(1),
    metavar="N",
    help=f"With --every: how many backups stay.  [default: {KEEP_DEFAULT}]",
)
@json_option
def backup(
    file: Path,
    trackers: str | None,
    data_dir: Path | None,
    force: bool,
    deadline_s: float,
    every_s: float | None,
    keep: int | None,
    as_json: bool,
) -> None:
    if every_s is None and keep is not None:
        raise click.UsageError("--keep needs --every TIME")
    if every_s is not None and force:
        raise click.UsageError("--every replaces no file, so it takes no --force")
    show = _show_json if as_json else _show
    with TrackerClient(settings=cluster_meant(trackers, data_dir)) as client:
        if every_s is None:
            show(take_backup(client, file, overwrite=force, deadline_s=deadline_s))
        else:
            _take_regularly(client, file, every_s, keep or KEEP_DEFAULT, deadline_s, show)


def _take_regularly(
    client: TrackerClient,
    directory: Path,
    every_s: float,
    keep: int,
    deadline_s: float,
    show: Callable[[Backup], None],
) -> None:
    # Imported here: it loads the consensus code, which most commands do not need.
    from tracker_raft.backup.regular import BackupDirectory, take_regularly

    def failed(error: Exception, pause_s: float) -> None:
        echo(
            f"error: no backup: {error_text(error)}; trying again in {duration(pause_s)}", err=True
        )

    place = BackupDirectory(directory, keep, deadline_s)
    with stopped_by_signals(), suppress(KeyboardInterrupt), place.owned():
        if (left_s := place.due_in_s(every_s)) > 0:
            echo(f"{directory} has a recent backup; the next one in {duration(left_s)}", err=True)
        take_regularly(client, place, every_s, taken=show, failed=failed)


def _show(done: Backup) -> None:
    head = done.head
    echo(
        f"{done.path}: cluster {head.cluster} up to entry {head.index}, from {head.node}, "
        f"{done.path.stat().st_size} bytes"
    )


def _show_json(done: Backup) -> None:
    emit_json({"file": done.path, **asdict(done.head), "sha256": done.sha256})


@click.command(
    short_help="Make a new cluster from a backup.",
    help="""\
    Create the data of a new cluster from a backup. Nothing is started.

    FILE is verified first. The new cluster has a new name and refuses trackers of the old one. It
    has all names and versions of the backup. Peers announce their files again by themselves.

    \b
    Examples:
      p2p-cluster restore trackers.backup --data-dir ./restored
      p2p-cluster up 3 --data-dir ./restored
    \b
    On each of three machines:
      p2p-cluster restore trackers.backup --data-dir /var/lib/p2p/n1 --one-node --cluster p2p-b
      p2p-cluster node --data-dir /var/lib/p2p/n1 --id n1 --cluster p2p-b --member n1=...
    """,
)
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@click.option(
    "--data-dir",
    type=given_path,
    metavar="DIR",
    required=True,
    help="Data directory of the new cluster; it must be empty or missing.",
)
@click.option(
    "--nodes",
    type=int,
    default=None,
    metavar="N",
    help=f"Number of trackers on this machine: odd, 1 to 9.  [default: {NODES_DEFAULT}]",
)
@click.option("--base-port", type=int, metavar="P", help="As for 'up'. Default: free ports.")
@click.option(
    "--one-node",
    is_flag=True,
    help="Create the directory of a single tracker, for 'node --data-dir DIR --cluster NAME'. Run "
    "it once for each member, with the same FILE and NAME.",
)
@new_cluster_option
@json_option
def restore(
    file: Path,
    data_dir: Path,
    nodes: int | None,
    base_port: int | None,
    one_node: bool,
    cluster: str | None,
    as_json: bool,
) -> None:
    if one_node and cluster is None:
        raise click.UsageError("--one-node needs --cluster NAME, the same on all machines")
    if one_node and (nodes is not None or base_port is not None):
        raise click.UsageError("--one-node cannot be combined with --nodes or --base-port")
    # Imported here: it loads the consensus code, which most commands do not need.
    from tracker_raft.backup.restore import restore_cluster, restore_node

    try:
        if one_node:
            made = restore_node(file, data_dir, str(cluster))
        else:
            made = restore_cluster(
                file, data_dir, nodes or NODES_DEFAULT, base_port=base_port, cluster=cluster
            )
    except Unsupported:
        raise
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if as_json:
        emit_json(asdict(made))
        return
    head = made.head
    echo(
        f"restored {made.files} files of cluster {head.cluster}, backed up {head.made} at entry "
        f"{head.index}, to {data_dir}: new cluster {made.cluster}, starting at entry {made.index}"
    )
    if one_node:
        echo(f"start it with '{APP} node --data-dir {data_dir} --cluster {cluster} ...'")
    else:
        echo(f"start it with '{APP} up {len(made.nodes)} --data-dir {data_dir}'")


def restore_here(
    file: Path, directory: Path, nodes: int, base_port: int | None, secure: bool
) -> None:
    """Create the cluster for ``up --restore``. Raises as ``restore_cluster``."""
    from tracker_raft.backup.restore import restore_cluster

    restore_cluster(file, directory, nodes, base_port=base_port, secure=secure)

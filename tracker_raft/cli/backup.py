"""The commands ``backup``, ``save-authorities`` and ``restore``."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

import click

from tracker_raft.admin.backup.take import DEADLINE_S, Backup, take_backup
from tracker_raft.admin.backup.wording import as_command
from tracker_raft.cli.common import APP, emit_json, error_text, given_path, json_option
from tracker_raft.cli.selection import (
    cluster_meant,
    default_data_dir,
    last_cluster,
    trackers_option,
)
from tracker_raft.cli.target import new_cluster_option
from tracker_raft.cli.trackers_here import advice, trackers_here
from tracker_raft.cli.value_types import time_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, LocalError, Unsupported
from tracker_raft.support.output.printing import echo, echo_lines
from tracker_raft.support.output.units import duration
from tracker_raft.support.system import outputs
from tracker_raft.support.system.native import shell
from tracker_raft.support.system.readiness import report_ready
from tracker_raft.support.system.stopping import stopped_by_signals

if TYPE_CHECKING:
    from tracker_raft.admin.backup.restore import Restored

KEEP_DEFAULT = 24

authorities_option = click.option(
    "--authorities",
    type=click.Path(exists=True, path_type=Path),
    metavar="FILE",
    help="Restore with the file of 'save-authorities' or of the cluster's secret, so that nobody "
    "has to join again. In a directory, the newest ones that match the backup are used.",
)


@click.command(
    short_help="Back up the trackers' state to a file.",
    help="""\
    Write the state of a running cluster to FILE.

    The backup includes every write that was acknowledged before the command started, and a
    checksum. It is written to FILE.part and renamed when it is complete. A majority of the trackers
    must run.

    With --every, FILE is a directory, and the command takes backups until Ctrl-C. It verifies each
    backup as a restore would, then removes the oldest backups. While the cluster is unreachable,
    the command tries again every minute. 'status' shows when the last backup was made.

    \b
    Examples:
      p2p-cluster backup trackers.backup
      p2p-cluster backup /mnt/backups --every 1h --keep 24
      p2p-cluster backup /mnt/nightly.backup --force --trackers tracker-1:7000
    """,
)
@click.argument("file", type=click.Path(path_type=Path))
@trackers_option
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
    help=f"With --every: how many backups to keep.  [default: {KEEP_DEFAULT}]",
)
@click.option(
    "--authorities-from",
    type=click.Path(exists=True, path_type=Path),
    metavar="PATH",
    help="With --every: save the authorities beside the backups, and again after 'rotate-ca'. PATH "
    "is a tracker's data directory, or a file of 'save-authorities'. Whoever reads the saved files "
    "can act as any member of the cluster.",
)
@json_option
def backup(
    file: Path,
    trackers: str | None,
    force: bool,
    deadline_s: float,
    every_s: float | None,
    keep: int | None,
    authorities_from: Path | None,
    as_json: bool,
) -> None:
    if every_s is None and keep is not None:
        raise click.UsageError("--keep needs --every TIME")
    if every_s is None and authorities_from is not None:
        raise click.UsageError("--authorities-from needs --every TIME; or use 'save-authorities'")
    if every_s is not None and force:
        raise click.UsageError("--every replaces no file, so it takes no --force")
    show = _show_json if as_json else _show
    if every_s is not None:
        outputs.serve(as_json=as_json)
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        if every_s is None:
            show(as_command(take_backup)(client, file, overwrite=force, deadline_s=deadline_s))
        else:
            keep = keep or KEEP_DEFAULT
            _take_regularly(client, file, every_s, keep, deadline_s, authorities_from, show)


def _take_regularly(
    client: TrackerClient,
    directory: Path,
    every_s: float,
    keep: int,
    deadline_s: float,
    authorities: Path | None,
    show: Callable[[Backup], None],
) -> None:
    # Imported here: it loads the consensus code, which most commands do not need.
    from tracker_raft.admin.backup.beside import keep_beside
    from tracker_raft.admin.backup.regular import BackupDirectory, take_regularly

    def taken(done: Backup) -> None:
        show(done)
        report_ready()

    def failed(error: Exception, pause_s: float) -> None:
        report_ready()  # it keeps trying, and must not hold up the machine's boot
        echo(
            f"error: no backup: {error_text(error)}; trying again in {duration(pause_s)}", err=True
        )

    place = BackupDirectory(directory, keep, deadline_s, authorities=authorities)
    with stopped_by_signals(), suppress(KeyboardInterrupt), place.owned():
        if authorities is not None:
            keep_beside(authorities, directory)  # a wrong source ends the command now
        if (left_s := place.due_in_s(every_s)) > 0:
            echo(f"{directory} has a recent backup; the next one in {duration(left_s)}", err=True)
            report_ready()
        take_regularly(client, place, every_s, taken=taken, failed=failed)


def _show(done: Backup) -> None:
    head = done.head
    echo(
        f"{done.path}: cluster {head.cluster} up to entry {head.index}, from {head.node}, "
        f"{done.path.stat().st_size} bytes"
    )


def _show_json(done: Backup) -> None:
    emit_json({"file": done.path, **asdict(done.head), "sha256": done.sha256})


@click.command(
    "save-authorities",
    short_help="Save the certificate authorities for a restore.",
    help="""\
    Write the certificate authorities of a cluster, with their private keys, to FILE.

    After a restore with --authorities FILE, nobody has to join again. Run this once on a tracker's
    machine, and again after each 'rotate-ca'. The tracker need not be running.

    Whoever reads FILE can act as any member of the cluster. Keep it secret, and apart from the
    backups, which have no private keys.

    \b
    Examples:
      p2p-cluster save-authorities cluster.authorities --data-dir /var/lib/p2p/n1
      p2p-cluster up 3 --data-dir ./new --restore a.backup --authorities cluster.authorities
    """,
)
@click.argument("file", type=click.Path(path_type=Path))
@click.option(
    "--data-dir",
    type=given_path,
    metavar="DIR",
    help="Data directory of a tracker, or of a cluster of 'up'. Default: the cluster last started "
    "here.",
)
@click.option("--force", is_flag=True, help="Replace FILE if it exists.")
@json_option
def save_authorities(file: Path, data_dir: Path | None, force: bool, as_json: bool) -> None:
    # Imported here: it loads all of cryptography, which most commands do not need.
    from tracker_raft.admin.backup import authorities

    has_none = data_dir is None and last_cluster() is None and not default_data_dir().exists()
    if has_none and (found := trackers_here()):
        raise LocalError(f"no cluster is selected. {advice(found)}")
    directory = (data_dir or last_cluster() or default_data_dir()).expanduser().absolute()
    saved = authorities.save_authorities(directory, file, overwrite=force)
    if as_json:
        emit_json({"file": file.absolute(), "authority": saved.clusters[0], "made": saved.made})
        return
    echo(f"{file}: authorities {saved.clusters[0].hex()[:16]}, from {directory}")
    echo("keep it secret and apart from the backups; save again after each 'rotate-ca'")


@click.command(
    short_help="Create a new cluster from a backup.",
    help="""\
    Create the data of a new cluster from a backup. The command starts no tracker.

    FILE is verified first. The new cluster has a new name and refuses trackers of the old one. It
    has all names and versions of the backup. Peers announce their files again by themselves.

    With --authorities, users keep their certificates, and carry on when the trackers are back at
    their addresses. Without that option, every user of a cluster with an identity must join again.

    \b
    Examples:
      p2p-cluster restore trackers.backup --data-dir ./restored
      p2p-cluster up 3 --data-dir ./restored

    \b
    On the machine of the first tracker, which the others then join:
      p2p-cluster restore trackers.backup --data-dir /var/lib/p2p/n1 --one-node --cluster p2p-b \\
          --authorities cluster.authorities --id n1

    \b
    Without identity, on each of three machines:
      p2p-cluster restore trackers.backup --data-dir /var/lib/p2p/n1 --one-node --cluster p2p-b
      p2p-cluster node --data-dir /var/lib/p2p/n1 --id n1 --cluster p2p-b --member n1=...
    """,
)
@click.argument("file", type=click.Path(exists=True, path_type=Path))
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
    help="Number of trackers on this machine: odd, 1 to 9.  [default: 3]",
)
@click.option("--base-port", type=int, metavar="P", help="As for 'up'. Default: free ports.")
@click.option(
    "--one-node",
    is_flag=True,
    help="Create the directory of a single tracker, for 'node --data-dir DIR --cluster NAME'. Run "
    "it once for each member, with the same FILE and NAME.",
)
@authorities_option
@click.option(
    "--id",
    "node",
    metavar="ID",
    help="With --one-node and --authorities: the id of the tracker, as for 'node'.  [default: n1]",
)
@new_cluster_option
@json_option
def restore(
    file: Path,
    data_dir: Path,
    nodes: int | None,
    base_port: int | None,
    one_node: bool,
    authorities: Path | None,
    node: str | None,
    cluster: str | None,
    as_json: bool,
) -> None:
    # Imported here: it loads the consensus code, which most commands do not need.
    from tracker_raft.admin.backup import restore as restoring

    try:
        made = as_command(restoring.restore)(
            file,
            data_dir,
            authorities=authorities,
            cluster=cluster,
            one_node=one_node,
            node=node,
            nodes=nodes,
            base_port=base_port,
        )
    except Unsupported:
        raise
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if as_json:
        emit_json(asdict(made))
        _explain(made)
        return
    head = made.head
    echo(
        f"restored the records of {made.files} {'name' if made.files == 1 else 'names'} to "
        f"{data_dir}, as the new cluster {made.cluster}. The backup is of cluster {head.cluster}, "
        f"made {head.made} at log entry {head.index}"
    )
    if one_node:
        own = f" --id {node or restoring.NODE_DEFAULT}" if authorities else ""
        echo(
            f"start it with '{APP} node --data-dir {shell.quote(str(data_dir))}{own} --cluster "
            f"{cluster} --listen HOST:PORT'. Give the address and the other options that the old "
            f"tracker had"
        )
    else:
        echo(f"start it with '{APP} up {len(made.nodes)} --data-dir {data_dir}'")
    _explain(made)


def restore_here(
    file: Path,
    directory: Path,
    nodes: int,
    base_port: int | None,
    secure: bool,
    authorities: Path | None = None,
) -> None:
    """Create the cluster for ``up --restore``. Raises as :func:`tracker_raft.restore`."""
    from tracker_raft.admin.backup import restore as restoring

    made = as_command(restoring.restore)(
        file, directory, nodes=nodes, base_port=base_port, secure=secure, authorities=authorities
    )
    if secure:
        _explain(made)


def _explain(made: Restored) -> None:
    """Print what the restore means for the hosts, and what the operator has to do."""
    if made.authority:
        where = ", ".join(made.trackers) or "its old address"
        lines = [
            f"the authorities are the saved ones: clients reconnect when a tracker runs at {where}",
            "if a service embeds the trackers, start its instances as usual instead, with all "
            "other trackers' directories empty. If it has a Store, then call its load()",
            f"keys that you revoked since {made.head.made} are valid again: repeat '{APP} revoke'",
            "keys admitted since then work, but lack their roles in namespaces: grant them again",
            "versions and tags from after the backup are lost. Machines keep their newer copies "
            "until you publish again with 'share --replace', or move the tag. With pinned signers, "
            "they also refuse the older versions until then, and subscribers that have ended need "
            "a restart",
            f"if you run agents: push those versions again. Agents keep their files only while "
            f"they have room, so run '{APP} store pin ID' for any that you cannot push again",
            f"keep the old trackers stopped; if one may come back, run '{APP} rotate-ca --now' "
            f"once the clients are here, and save the authorities again",
        ]
    elif made.had_identity:
        lines = [
            "the authorities are new, so all certificates are void. If you have the file that "
            "'save-authorities' wrote, delete the restored directory and restore again with "
            "--authorities FILE. Otherwise:",
            "1. if the machines accepted every publisher, start the trackers with --trust cluster "
            "again",
            f"2. on this machine, invite each user: {APP} invite --as ROLE --data-dir "
            f"{shell.quote(str(made.directory))}",
            f"3. on each of their machines, run '{APP} join --replace TOKEN', then restart all "
            f"programs that use the cluster",
            f"4. publishers have new keys: grant their roles again ({APP} namespace grant); a "
            f"machine that refuses a new signer prints the command that admits it",
        ]
    else:
        return
    echo_lines(lines, err=True)

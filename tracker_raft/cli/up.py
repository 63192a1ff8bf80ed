"""The command ``up``: start a cluster on this machine and print its events."""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import suppress
from datetime import datetime
from pathlib import Path

import click

from tracker_raft.cli.backup import authorities_option, restore_here
from tracker_raft.cli.common import APP, emit_json, given_path, json_option
from tracker_raft.cli.selection import default_data_dir, remember_cluster
from tracker_raft.cli.status import live_page, print_nodes
from tracker_raft.cli.trust_option import trust_option
from tracker_raft.cli.value_types import Duration
from tracker_raft.cluster import listening
from tracker_raft.cluster import status as cluster_status
from tracker_raft.cluster.launch import LOG_LINES_SHOWN, POLL_S
from tracker_raft.cluster.local import Cluster
from tracker_raft.cluster.process import log_tail
from tracker_raft.cluster.state import Layout
from tracker_raft.cluster.status import NodeReport
from tracker_raft.cluster.supervise import ATTEMPTS_MAX, Supervisor
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.support.net import nat
from tracker_raft.support.output.log_format import FORMATS
from tracker_raft.support.output.printing import echo, with_typed_options
from tracker_raft.support.system import outputs
from tracker_raft.support.system.own_files import if_unwritable
from tracker_raft.support.system.stopping import stopped_by_signals

NODES = 3
WATCH_POLL_S = 0.25
SETTLE_S = 30.0
"""The time that ``up`` waits, before it prints its table of nodes, for a node that has served and
is busy now."""


@click.command(
    short_help="Start N trackers on this machine.",
    help="""\
    Start N trackers (odd, 1 to 9) on this machine and print events until Ctrl-C, which stops them.

    N is 3 by default. The same command starts them again with their data; without N, an existing
    cluster keeps its size.

    \b
    Examples:
      p2p-cluster up
      p2p-cluster up 5
      p2p-cluster up 3 --detach --listen 192.168.1.20
      p2p-cluster up 3 --detach --data-dir ./trackers --base-port 7000
      p2p-cluster up 3 --data-dir ./restored --restore trackers.backup
      p2p-cluster up 3 --supervise --log-format json --json
    """,
)
@click.argument("n", type=int, metavar="[N]", required=False)
@click.option(
    "--data-dir",
    type=given_path,
    metavar="DIR",
    help="Directory for their data. A cluster found there is started again. "
    "Default: a directory in the user's data directory.",
)
@click.option("--detach", is_flag=True, help="Leave the trackers running in the background.")
@click.option(
    "--listen",
    metavar="HOST",
    help="Serve other machines at this address or name of this machine. Their users need a token "
    "from 'invite'. Default: loopback for a new cluster; an existing cluster keeps its address.",
)
@click.option(
    "--base-port",
    type=int,
    metavar="P",
    help="Node i listens on P+2(i-1) for clients and on the next port for the other nodes. "
    "Default: free ports.",
)
@click.option(
    "--restore",
    "backup_file",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    metavar="FILE",
    help="Start with the files of this backup. --data-dir must be empty or missing.",
)
@authorities_option
@click.option(
    "--supervise",
    is_flag=True,
    help=f"Restart trackers that exit, with exponential back-off, up to {ATTEMPTS_MAX} times in a "
    f"row. Not with --detach.",
)
@click.option(
    "--secure/--insecure",
    default=None,
    help="Whether the trackers accept only your commands, by TLS with certificates. With "
    "--insecure, every user of this machine has full access. Unlike 'node --insecure', it never "
    "opens the cluster to other machines. --secure also converts an insecure cluster. Default: a "
    "new cluster is secure, and an existing cluster stays as it is.",
)
@trust_option("Default: pinned for a new cluster; an existing cluster keeps its setting.")
@click.option(
    "--election-timeout",
    "election_timeout_ms",
    type=Duration(unit="ms"),
    metavar="TIME",
    help="Replace a leader that is silent for this long. The time grows while the machine or its "
    "disk is slow. A killed leader is replaced at once. 50ms to 60s; a plain number is ms.  "
    "[default: 250]",
)
@click.option(
    "--log-format",
    type=click.Choice(FORMATS, case_sensitive=False),
    default="text",
    show_default=True,
    help="Format of the trackers' log files.",
)
@json_option
def up(
    n: int | None,
    data_dir: Path | None,
    detach: bool,
    listen: str | None,
    base_port: int | None,
    backup_file: Path | None,
    authorities: Path | None,
    supervise: bool,
    secure: bool | None,
    trust: str | None,
    election_timeout_ms: float | None,
    log_format: str,
    as_json: bool,
) -> None:
    if supervise and detach:
        raise click.UsageError("--supervise and --detach cannot be combined")
    if secure is False and trust == SignerTrust.CLUSTER:
        raise click.UsageError("--insecure and --trust cluster cannot be combined")
    if authorities is not None and backup_file is None:
        raise click.UsageError("--authorities needs --restore FILE")
    if not detach:
        outputs.serve(as_json=as_json)
    directory = data_dir or default_data_dir()
    before = _layout_in(directory)
    if n is None:
        n = NODES if before is None else len(before.nodes)
    with stopped_by_signals():
        try:
            if backup_file is not None:
                if listen is not None:  # a refusal must not leave a restored directory
                    listening.checked_host(listen, secure)
                restore_here(backup_file, directory, n, base_port, secure is not False, authorities)
            with if_unwritable("name a writable directory with --data-dir"):
                cluster = Cluster.up(
                    n,
                    data_dir=directory,
                    base_port=base_port,
                    detach=detach,
                    log_format=log_format,
                    election_timeout_s=election_timeout_ms and election_timeout_ms / 1000,
                    secure=secure,
                    trust=trust,
                    listen=listen,
                )
        except BadRequest as error:
            raise click.UsageError(str(error)) from None
        with cluster:
            if cluster.identity is None:
                _warn_insecure(asked=secure is False)
            if before is not None and before.endpoints != cluster.endpoints:
                echo(
                    "the trackers have new addresses: give each user who has joined a new token "
                    "from 'invite'. Running programs, such as shares and subscribers, then find "
                    "them, except those that were given addresses, as with --trackers",
                    err=True,
                )
            try:
                reports = _announce(cluster, as_json, detach)
                if not detach:
                    _watch(cluster, reports, supervise, as_json)
            except KeyboardInterrupt:
                _print_event(as_json, "stopping", None, "stopping all nodes")
        if not detach:
            _print_event(as_json, "stopped", None, "all nodes have stopped; their data stays")


def _layout_in(directory: Path) -> Layout | None:
    """The description of the cluster in ``directory``, if there is one."""
    with suppress(OSError):  # the start reports what is wrong with the directory
        return Layout.load(directory.expanduser())
    return None


def _warn_insecure(*, asked: bool) -> None:
    hint = "" if asked else ". To change that, stop it, and start it with --secure"
    echo(
        f"warning: this cluster has no identity, so every user of this machine can read, change "
        f"and remove everything in it{hint}",
        err=True,
    )


def _announce(cluster: Cluster, as_json: bool, detach: bool) -> list[NodeReport]:
    """Print the nodes of a cluster that now serves, and return their reports."""
    try:
        remember_cluster(cluster.data_dir)
    except LocalError as error:
        echo(f"warning: {error}; select it with --data-dir", err=True)
    reports = _settled_reports(cluster)
    if as_json:
        emit_json({"data_dir": cluster.data_dir, **cluster_status.to_json(reports)})
        return reports
    print_nodes(reports, ("node", "address", "role", "pid"))
    if page := live_page(reports, is_here=True):
        echo(page)
    echo(f"data in {cluster.data_dir}")
    if host := listening.network_host(cluster.layout.nodes):
        hint = f"'{APP} invite --as publisher' prints a token with which a user joins"
        echo(with_typed_options(f"serving other machines at {host}; {hint}"))
        if nat.is_wsl():
            echo(nat.MIRRORED)
    if detach:
        hint = f"see '{APP} status', stop with '{APP} down'"
        echo(with_typed_options(f"running in the background; {hint}"))
    else:
        echo("Ctrl-C stops all")
    return reports


def _settled_reports(cluster: Cluster) -> list[NodeReport]:
    """Return the nodes' status reports once each running node answers, or after
    :data:`SETTLE_S`."""
    until = time.monotonic() + SETTLE_S
    while True:
        reports = cluster.reports()
        if all(one.condition != "silent" for one in reports) or time.monotonic() >= until:
            return reports
        time.sleep(POLL_S)


def _watch(cluster: Cluster, before: list[NodeReport], supervise: bool, as_json: bool) -> None:
    """Print events since ``before`` until Ctrl-C, or until another process stops the cluster."""
    supervisor = Supervisor(cluster.nodes, time.monotonic()) if supervise else None
    while not cluster.stopped:
        time.sleep(WATCH_POLL_S)
        cluster.refresh()
        after = cluster.reports()
        if changed := cluster_status.changed_nodes(before, after):
            for event in changed:
                _print_event(as_json, event.kind, event.node, event.text)
            before = cluster_status.same_nodes(before, after)
            if supervisor is not None:
                supervisor.watch(cluster.nodes, time.monotonic())
        for event in cluster_status.events(before, after):
            _print_event(as_json, event.kind, event.node, event.text)
        before = after
        if supervisor is not None:
            alive = [report.node for report in after if report.alive]
            _mend(cluster, supervisor, alive, as_json)


def _mend(cluster: Cluster, supervisor: Supervisor, alive: Collection[str], as_json: bool) -> None:
    """Restart nodes that have exited, and print that."""
    start, given_up = supervisor.look(alive, time.monotonic())
    for node in start:
        attempt = f"attempt {supervisor.attempts(node)} of {ATTEMPTS_MAX}"
        try:
            if cluster.start_if_down(node):
                text = f"{node} is restarted ({attempt})"
                _print_event(as_json, "node_restarted", node, text)
        except LocalError as error:
            text = f"{node} cannot be restarted ({attempt}): {error}"
            _print_event(as_json, "restart_failed", node, text)
    for node in given_up:
        said = " | ".join(log_tail(cluster.log_path(node), LOG_LINES_SHOWN))
        text = f"{node} exited {ATTEMPTS_MAX} times and stays down; its log: {said or 'empty'}"
        _print_event(as_json, "node_given_up", node, text)


def _print_event(as_json: bool, kind: str, node: str | None, text: str) -> None:
    now = datetime.now().astimezone()
    if as_json:
        emit_json({"event": kind, "node": node, "time": now.isoformat(), "text": text})
    else:
        echo(f"{now:%H:%M:%S}.{now.microsecond // 1000:03d}  {text}")

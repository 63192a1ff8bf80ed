"""The commands that stop, kill, pause and restart nodes on this machine, and show their logs."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

import click

from tracker_raft.cli.target import attach, data_dir_option, pick, running
from tracker_raft.cluster import targets
from tracker_raft.cluster.process import log_tail
from tracker_raft.support.output.printing import echo, echo_part
from tracker_raft.support.system.stopping import stopped_by_signals

FOLLOW_POLL_S = 0.1

node_argument = click.argument("node", metavar="NODE|leader|follower")


@click.command(
    short_help="Stop all trackers of 'up'.",
    help="""\
    Stop all trackers of a cluster that 'up' started, including paused ones. Their data stays.

    \b
    Example:
      p2p-cluster down
    """,
)
@data_dir_option
def down(data_dir: Path | None) -> None:
    ran = attach(data_dir).down()
    echo(f"stopped {', '.join(ran)}" if ran else "no node was running")


@click.command(
    short_help="Kill a tracker with SIGKILL.",
    help="""\
    Kill a tracker with SIGKILL, as a crash would. 'leader' selects the current leader, and
    'follower' a running tracker that does not lead.

    It stays down until 'restart', or until 'up --supervise' restarts it.

    \b
    Example:
      p2p-cluster kill leader
    """,
)
@node_argument
@data_dir_option
def kill(node: str, data_dir: Path | None) -> None:
    cluster, node, pid = running(data_dir, node)
    cluster.kill(node)
    echo(f"killed {node} (pid {pid})")


@click.command(
    short_help="Freeze a tracker with SIGSTOP.",
    help="""\
    Freeze a tracker with SIGSTOP until 'resume'. Its connections stay open, and it answers nothing.

    \b
    Example:
      p2p-cluster pause n2
    """,
)
@node_argument
@data_dir_option
def pause(node: str, data_dir: Path | None) -> None:
    cluster, node, pid = running(data_dir, node)
    cluster.pause(node)
    echo(f"paused {node} (pid {pid})")


@click.command(
    short_help="Resume a paused tracker.",
    help="""\
    Resume a paused tracker. 'leader' and 'follower' both select the one that is paused.

    \b
    Example:
      p2p-cluster resume n2
    """,
)
@node_argument
@data_dir_option
def resume(node: str, data_dir: Path | None) -> None:
    if node in targets.ROLES and node not in (cluster := attach(data_dir)).nodes:
        node = targets.to_resume(node, cluster.reports())
    cluster, node, pid = running(data_dir, node)
    cluster.resume(node)
    echo(f"resumed {node} (pid {pid})")


@click.command(
    short_help="Restart a tracker.",
    help="""\
    Restart a tracker with its data. A running tracker stops cleanly first. The command returns when
    the tracker serves again. 'follower' prefers a tracker that is down.

    \b
    Example:
      p2p-cluster restart n2
    """,
)
@node_argument
@data_dir_option
def restart(node: str, data_dir: Path | None) -> None:
    cluster = attach(data_dir)
    if node in targets.ROLES and node not in cluster.nodes:
        node = targets.to_restart(node, cluster.reports())
    node = cluster.terminate(pick(cluster, node))
    with cluster:
        cluster.restart(node)
        echo(f"restarted {node} (pid {cluster.pid(node)})")


@click.command(
    short_help="Show the log file of a tracker.",
    help="""\
    Show the end of a tracker's log file.

    \b
    Examples:
      p2p-cluster logs n1 -n 100
      p2p-cluster logs leader -f
    """,
)
@node_argument
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(0),
    default=50,
    show_default=True,
    help="Number of lines.",
)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new lines until Ctrl-C.")
@data_dir_option
def logs(node: str, lines: int, follow: bool, data_dir: Path | None) -> None:
    cluster = attach(data_dir)
    path = cluster.log_path(pick(cluster, node, own=False))
    shown = path.stat().st_size if path.exists() else 0
    for line in log_tail(path, lines):
        echo(line)
    with stopped_by_signals(), suppress(KeyboardInterrupt):
        while follow:
            time.sleep(FOLLOW_POLL_S)
            shown = _echo_from(path, shown)


def _echo_from(path: Path, shown: int) -> int:
    """Print a log from byte ``shown`` on, or from its start if it was rotated; returns its
    length."""
    if not path.exists():
        return 0
    with path.open("rb") as log:
        start = shown if log.seek(0, 2) >= shown else 0
        log.seek(start)
        fresh = log.read()
    if fresh:
        echo_part(fresh.decode(errors="replace"))
    return start + len(fresh)

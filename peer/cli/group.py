"""All commands of ``p2p-cluster``, by task and module."""

from __future__ import annotations

from typing import Final

import click

from tracker_raft.cli import group as cluster_cli
from tracker_raft.cli.common import APP
from tracker_raft.cli.program import Commands, Program, Task
from tracker_raft.support.system.linux_only import IN_WSL

ROWS: Final = (
    (Task.FILES, "peer.cli.send", "send"),
    (Task.FILES, "peer.cli.receive", "receive"),
    (Task.FILES, "peer.cli.share", "share"),
    (Task.FILES, "peer.cli.transfer", "get"),
    (Task.FILES, "peer.cli.follow", "follow"),
    (Task.FILES, "peer.cli.transfer", "downloads"),
    (Task.NAMES, "peer.cli.names", "ls peers rm"),
    (Task.HOSTS, "peer.fleet.cli.agent", "agent"),
    (Task.HOSTS, "peer.fleet.cli.push", "push"),
    (Task.HOSTS, "peer.fleet.cli.path", "path"),
    (Task.HOSTS, "peer.origins.cli", "publish"),
    (Task.HOSTS, "peer.gateways.cli.hub", "hf-cache"),
    (Task.HOSTS, "peer.fleet.cli.store", "store"),
    (Task.OTHER, "peer.cli.demo", "demo"),
    (Task.OTHER, "peer.cli.uninstalling.command", "uninstall"),
    (Task.OTHER, "peer.cli.chaos", "chaos"),
    *cluster_cli.ROWS,
    (Task.INSPECT, "peer.fleet.cli.doctor", "doctor"),  # replaces the one that knows no agent
)
LINUX_ONLY: Final = {
    **dict.fromkeys(("agent", "hf-cache", "publish", "store"), IN_WSL),
    "push": "Use 'share', or run it inside WSL 2",
    "path": "Use 'get', or run it inside WSL 2",
    "uninstall": f"Run 'down', and then delete the folder {APP} in %LOCALAPPDATA%",
}
"""The commands that need an agent or its store, each with the advice for Windows."""


@click.group(
    cls=Program,
    commands=Commands(ROWS),
    linux_only=LINUX_ONLY,
    context_settings={"help_option_names": ["-h", "--help"]},
    help="Run a Raft-replicated cluster of trackers, and share files through it, peer to peer. The "
    "trackers record the names, their versions, and which peers have them. Python programs do the "
    "same with the library: 'import tracker_raft' and 'import peer'.\n\n"
    "In a fleet, agents build on that library, and keep files on many hosts.",
)
@click.version_option(package_name="tracker-raft")
def main() -> None: ...

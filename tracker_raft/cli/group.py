"""All cluster commands, by task and module. :mod:`peer.cli.group` adds those of the peer.

Each command calls :class:`tracker_raft.Cluster` or :class:`tracker_raft.TrackerClient`.
"""

from __future__ import annotations

from typing import Final

import click

from tracker_raft.cli.program import Commands, Program, Task

ROWS: Final = (
    (Task.NAMES, "tracker_raft.cli.tags", "tag untag"),
    (Task.NAMES, "tracker_raft.cli.watch", "watch"),
    (Task.NAMES, "tracker_raft.cli.retention", "retention"),
    (Task.HOSTS, "tracker_raft.fleet.cli.placements", "place unplace preheat placements agents"),
    (Task.HOSTS, "tracker_raft.fleet.cli.rollout", "rollout"),
    (Task.HOSTS, "tracker_raft.fleet.cli.drain", "drain"),
    (Task.LOCAL, "tracker_raft.cli.up", "up"),
    (Task.LOCAL, "tracker_raft.cli.nodes", "down restart kill pause resume logs"),
    (Task.INSPECT, "tracker_raft.cli.status", "status"),
    (Task.INSPECT, "tracker_raft.cli.top", "top"),
    (Task.INSPECT, "tracker_raft.cli.page", "page"),
    (Task.INSPECT, "tracker_raft.cli.doctor", "doctor"),
    (Task.INSPECT, "tracker_raft.cli.audit", "audit"),
    (Task.INSPECT, "tracker_raft.cli.log", "log"),
    (Task.MEMBERS, "tracker_raft.cli.node", "node"),
    (Task.MEMBERS, "tracker_raft.cli.members", "add-node remove-node replace-node"),
    (Task.MEMBERS, "tracker_raft.cli.leadership", "transfer-leadership"),
    (Task.ACCESS, "tracker_raft.cli.access", "invite join certs revoke rotate-ca"),
    (Task.ACCESS, "tracker_raft.cli.secret", "new-secret show-secret"),
    (Task.ACCESS, "tracker_raft.cli.trust", "trust"),
    (Task.ACCESS, "tracker_raft.cli.user", "user"),
    (Task.ACCESS, "tracker_raft.cli.namespace", "namespace"),
    (Task.ACCESS, "tracker_raft.cli.identity", "identity"),
    (Task.BACKUP, "tracker_raft.cli.backup", "backup save-authorities restore"),
    (Task.BACKUP, "tracker_raft.cli.recover", "recover"),
    (Task.BACKUP, "tracker_raft.cli.verify", "verify"),
    (Task.BACKUP, "tracker_raft.cli.log", "snapshot"),
    (Task.OTHER, "tracker_raft.cli.completion", "completion"),
    (Task.OTHER, "tracker_raft.cli.help", "help"),
)


@click.group(
    cls=Program,
    commands=Commands(ROWS),
    context_settings={"help_option_names": ["-h", "--help"]},
    help="A Raft-replicated tracker: run one node, or a whole cluster on this machine.",
)
def main() -> None: ...

"""``python -m tracker_raft``: the cluster commands alone, for a tracker without the peer."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.support.system import entry

if TYPE_CHECKING:
    import click


def _load() -> click.Group:
    from tracker_raft.cli.group import main

    return main


if __name__ == "__main__":
    entry.run(_load, "python -m tracker_raft")

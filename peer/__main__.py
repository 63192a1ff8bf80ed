"""``python -m peer``: the same as ``p2p-cluster``, also where that is not installed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.support.system import entry

if TYPE_CHECKING:
    import click


def main() -> None:
    """Run the command line. Ends the process."""
    entry.run(_load, "p2p-cluster")


def _load() -> click.Group:
    from peer.cli.group import main

    return main


if __name__ == "__main__":
    main()

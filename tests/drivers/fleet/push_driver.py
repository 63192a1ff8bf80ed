"""Runs the commands of a push."""

from __future__ import annotations

from click.testing import CliRunner

from peer.cli.group import main


def run(cluster, *words, agent="none"):
    words = [*map(str, words), "--trackers", ",".join(cluster.endpoints)]
    return CliRunner().invoke(main, words, env={"P2P_AGENT": agent})

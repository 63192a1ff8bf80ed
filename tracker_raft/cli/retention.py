"""The command ``retention``: which versions the trackers keep."""

from __future__ import annotations

from dataclasses import asdict

import click

from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client import TrackerClient
from tracker_raft.output.printing import echo
from tracker_raft.protocol.commands import UNSEEDED_MAX_MS, VERSIONS_KEPT_MAX

SECONDS = click.IntRange(0, UNSEEDED_MAX_MS // 1000)


@click.command(
    short_help="Show or change the retention policy.",
    help="""\
    Show the retention policy of the cluster. With options, change it first.

    Old versions of a name are dropped when the next one is published. Versions with a tag are
    always kept.

    \b
    Examples:
      p2p-cluster retention
      p2p-cluster retention --versions 3
      p2p-cluster retention --unseeded-after 86400 --remove-unseeded-after 2592000
    """,
)
@click.option(
    "--versions",
    type=click.IntRange(1, VERSIONS_KEPT_MAX),
    metavar="N",
    help="Keep the newest N versions of each name, and all tagged ones.",
)
@click.option(
    "--no-versions", is_flag=True, help=f"Keep {VERSIONS_KEPT_MAX} versions, the maximum."
)
@click.option(
    "--unseeded-after",
    "unseeded_after_s",
    type=SECONDS,
    metavar="S",
    help="Mark versions that no peer has served for S seconds; 0: never.",
)
@click.option(
    "--remove-unseeded-after",
    "remove_unseeded_after_s",
    type=SECONDS,
    metavar="S",
    help="Remove untagged versions that no peer has served for S seconds; 0: never.",
)
@trackers_option
@json_option
def retention(
    versions: int | None,
    no_versions: bool,
    unseeded_after_s: int | None,
    remove_unseeded_after_s: int | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    if versions is not None and no_versions:
        raise click.UsageError("--versions and --no-versions cannot be combined")
    wanted = {
        "versions_kept": 0 if no_versions else versions,
        "unseeded_after_s": unseeded_after_s,
        "remove_unseeded_after_s": remove_unseeded_after_s,
    }
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        if all(value is None for value in wanted.values()):
            kept = client.retention()
        else:
            kept = client.set_retention(**wanted)
    if as_json:
        emit_json(asdict(kept))
        return
    most = f"the newest {kept.versions_kept} of each name, and tagged ones"
    echo(f"versions  {most if kept.versions_kept else f'up to {VERSIONS_KEPT_MAX} of each name'}")
    echo(f"unseeded  shown {_after(kept.unseeded_after_s)}")
    echo(f"unseeded  removed {_after(kept.remove_unseeded_after_s)}")


def _after(seconds: float) -> str:
    return f"after {seconds:g} s" if seconds else "never"

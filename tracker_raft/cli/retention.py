"""The command ``retention``: which versions the trackers keep."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

import click

from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import Duration
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.protocol.retention import UNSEEDED_MAX_MS, VERSIONS_KEPT_MAX
from tracker_raft.support.output.printing import echo

AFTER = Duration(1, UNSEEDED_MAX_MS // 1000, or_zero=True)


@click.command(
    short_help="Show or change the retention policy.",
    help="""\
    Show the retention policy of the cluster. With options, change it first.

    A lower number of versions applies at once, except to names that were published with a number of
    their own. The trackers always keep tagged versions.

    In a fleet, 'push --keep' sets such a number. The trackers always keep the last two good
    versions of a placed reference. With '--at-once', they also keep the versions that hosts run.

    \b
    Examples:
      p2p-cluster retention
      p2p-cluster retention --versions 3
      p2p-cluster retention --unseeded-after 1d --remove-unseeded-after 30d
    """,
)
@click.option(
    "--versions",
    type=click.IntRange(1, VERSIONS_KEPT_MAX),
    metavar="N",
    help="Keep the newest N versions of each name, besides those that always stay.",
)
@click.option(
    "--no-versions", is_flag=True, help=f"Keep {VERSIONS_KEPT_MAX} versions, the maximum."
)
@click.option(
    "--unseeded-after",
    "unseeded_after_s",
    type=AFTER,
    metavar="TIME",
    help="Mark versions that no peer has served for this time; 0: never.",
)
@click.option(
    "--remove-unseeded-after",
    "remove_unseeded_after_s",
    type=AFTER,
    metavar="TIME",
    help="Remove versions that no peer has served for this time, except those that always stay; "
    "0: never.",
)
@trackers_option
@json_option
def retention(
    versions: int | None,
    no_versions: bool,
    unseeded_after_s: float | None,
    remove_unseeded_after_s: float | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    if versions is not None and no_versions:
        raise click.UsageError("--versions and --no-versions cannot be combined")
    wanted: dict[str, Any] = {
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
        policy = asdict(kept)
        if not (kept.dropped or kept.drops_more):
            del policy["dropped"], policy["drops_more"]
        emit_json(policy)
        return
    most = f"the newest {kept.versions_kept} of each name, and tagged ones"
    echo(f"versions  {most if kept.versions_kept else f'up to {VERSIONS_KEPT_MAX} of each name'}")
    echo(f"unseeded  {_after('marked', kept.unseeded_after_s)}")
    echo(f"unseeded  {_after('removed', kept.remove_unseeded_after_s)}")
    if kept.dropped:
        echo(f"dropped   {', '.join(kept.dropped)}")
    if kept.drops_more:
        echo("dropping  old versions of further names; 'p2p-cluster watch' shows them")


def _after(done: str, seconds: float) -> str:
    when = f"{done} after {seconds:.12g} s" if seconds else f"never {done}"
    return f"versions that no peer serves are {when}"

"""The commands ``tag`` and ``untag``: movable names for versions."""

from __future__ import annotations

import re

import click

from tracker_raft.cli.common import check_no_path, emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import VersionNumber
from tracker_raft.client.references import colon_hint
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol.fields import check_tag, split_reference
from tracker_raft.protocol.retention import Untag
from tracker_raft.support.output.hints import command_line, quoted_command
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.streams import as_text


@click.command(
    short_help="Point a tag at a version of a name.",
    help="""\
    Point NAME@TAG at the given version of NAME, or at the newest version. 'follow NAME@TAG' fetches
    each version that the tag moves to. The trackers never drop a tagged version. The command warns
    if other machines would refuse the signature; see 'namespace sign'.

    A tag has up to 63 letters, digits, '.', '_' and '-', as in stable, 1.0.3 or RC1. Case matters.
    v3 is a version, and neither it nor V3 can be a tag.

    In a fleet, the placements of NAME@TAG follow the tag too.

    \b
    Examples:
      p2p-cluster tag models/a@v3 stable
      p2p-cluster tag models/a@candidate stable
      p2p-cluster tag models/a@v3 stable --expect 2
    """,
)
@click.argument("reference", metavar="NAME[@vN|@TAG]")
@click.argument("tag")
@click.option(
    "--expect",
    "expected",
    type=VersionNumber(),
    metavar="N",
    help="Move the tag only if it points at version N now. With 0, the tag must not exist yet.",
)
@trackers_option
@json_option
def tag(
    reference: str, tag: str, expected: int | None, trackers: str | None, as_json: bool
) -> None:
    reference, tag = as_text(reference), as_text(tag)
    try:
        if "@" in tag and "@" not in reference:
            meant = command_line("tag", tag, reference)
            raise BadRequest(f"the version comes first, then the tag: {meant}")
        check_no_path(reference)
        name, wanted = split_reference(reference)
        if re.fullmatch(r"v[1-9][0-9]*", tag):
            meant = command_line(
                "tag", f"{name}@{tag}", wanted if isinstance(wanted, str) else "TAG"
            )
            raise BadRequest(f"{tag} is a version, not a tag. To point a tag at it, run: {meant}")
        check_tag(tag)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        version = wanted if isinstance(wanted, int) else client.lookup(reference).version
        warning = client.tag_warning(name, tag, version)
        done = client.tag(name, tag, version, expected=expected)
    if warning:
        echo(f"warning: {warning}", err=True)
    if as_json:
        emit_json({**done.file.to_wire(), "tag": tag, "before": done.before})
        return
    before = f" (was v{done.before})" if done.before and done.changed else ""
    echo(f"{name}@{tag} is v{done.file.version}{before}")


@click.command(
    short_help="Remove a tag.",
    help="""\
    Remove a tag. The version that it points at stays.

    In a fleet, the hosts of a tag that is placed with '--at-once' keep their symlink until the tag
    is set again, or until 'unplace'.

    \b
    Example:
      p2p-cluster untag models/a@candidate
    """,
)
@click.argument("reference", metavar="NAME@TAG")
@trackers_option
@json_option
def untag(reference: str, trackers: str | None, as_json: bool) -> None:
    try:
        name, divided, tag_name = as_text(reference).rpartition("@")
        if not divided:
            raise BadRequest(f"{reference!r} has no tag, expected NAME@TAG{colon_hint(reference)}")
        Untag(name, tag_name)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        record = client.untag(name, tag_name)
        _warn_if_placed(client, name, tag_name)
    if as_json:
        emit_json({**record.to_wire(), "tag": tag_name})
        return
    echo(f"removed {name}@{tag_name}, which was v{record.version}")


def _warn_if_placed(client: TrackerClient, name: str, tag_name: str) -> None:
    reference = f"{name}@{tag_name}"
    try:
        placed = [one for one in client.placements(name) if one.name == reference]
    except P2PError:  # the tag is removed, so the command has succeeded
        return
    for one in placed:
        now = "keep their symlink" if one.at_once else "may now evict its version"
        echo(
            f"warning: {reference} is placed on {one.on or 'all hosts'}; its hosts {now}. "
            f"{quoted_command('unplace', reference)} ends that placement",
            err=True,
        )

"""The commands ``ls``, ``peers`` and ``rm``: what is published, and who serves it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import click

from peer.cli.checks import check_name_or_id, checked
from peer.cli.origins import bound_names, origin_json, origin_row, unbound
from tracker_raft.cli.common import check_no_path, emit_json, json_option, prefix_argument
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client import TrackerClient
from tracker_raft.errors import NotFound
from tracker_raft.output.printing import echo, print_table
from tracker_raft.output.units import size
from tracker_raft.protocol.commands import (
    FileRecord,
    Level,
    PeerRecord,
    parse_content_hex,
    split_version,
)

PEERS_SHOWN_MAX = 200
level_option = click.option(
    "--level",
    type=click.Choice([Level.LINEARIZABLE.value, Level.LOCAL.value]),
    default=Level.LINEARIZABLE.value,
    show_default=True,
    callback=lambda context, option, value: Level(value),
    help="local: the state of one tracker, even without a reachable majority.",
)


@click.command(
    short_help="List what is published.",
    help="""\
    List the newest version of each name that starts with PREFIX, with its tags. With 'retention'
    set, also names that no peer has served for a long time. Names whose files are still at their
    origin follow.

    \b
    Examples:
      p2p-cluster ls models/
      p2p-cluster ls models/a --versions
    """,
)
@click.argument("prefix", default="", callback=prefix_argument)
@click.option("--versions", is_flag=True, help="List all stored versions, oldest first.")
@trackers_option
@level_option
@json_option
def ls(prefix: str, versions: bool, trackers: str | None, level: Level, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        records = list(client.files(prefix, level=level))
        if versions:
            records = [each for file in records for each in _versions(client, file.name, level)]
        bound = bound_names(client, prefix, level)
    if as_json:
        emit_json([*map(_record_json, records), *map(origin_json, bound)])
        return
    if prefix and not records and not bound:
        echo(f"no name starts with {prefix!a}", err=True)
        return
    rows: list[tuple[str, ...]] = [
        (record.name, f"v{record.version}", size(record.size), record.content.hex()[:16])
        for record in records
    ]
    heads: tuple[str, ...] = ("name", "version", "size", "content")
    if bound or any(record.tags or record.unseeded_ms for record in records):
        heads = (*heads, "notes")
        rows = [(*row, _notes(record)) for row, record in zip(rows, records, strict=True)]
        rows += map(origin_row, bound)
    print_table(heads, rows)


def _versions(client: TrackerClient, name: str, level: Level) -> list[FileRecord]:
    """Each version with its own tags; empty if the name was removed meanwhile."""
    try:
        kept = client.versions(name, level=level)
    except NotFound:
        return []
    return [replace(record, tags=tuple(own_tags(record))) for record in kept]


def own_tags(record: FileRecord) -> list[tuple[str, int]]:
    return [(tag, version) for tag, version in record.tags if version == record.version]


def _notes(record: FileRecord) -> str:
    """Tags, and for how long no peer has served the file."""
    notes = [f"{tag}=v{version}" for tag, version in record.tags]
    if record.unseeded_ms:
        notes.append(f"unseeded for {record.unseeded_ms // 1000} s")
    return " ".join(notes)


@click.command(
    short_help="Show the peers that serve a file.",
    help="""\
    Show the peers that serve NAME, complete ones first.

    \b
    Example:
      p2p-cluster peers models/a
    """,
)
@click.argument("name_or_id", metavar="NAME|ID", callback=checked(check_name_or_id))
@trackers_option
@level_option
@json_option
def peers(name_or_id: str, trackers: str | None, level: Level, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        content = parse_content_hex(name_or_id)
        content = content or client.lookup(name_or_id, level=level).content
        swarm = client.peers(content, limit=PEERS_SHOWN_MAX, level=level)
    if as_json:
        rows = [record.to_wire() for record in swarm.peers]
        emit_json({"content": content, "total": swarm.total, "peers": rows})
        return
    print_table(("peer", "address", "has", "zone"), [_peer_row(peer) for peer in swarm.peers])
    if swarm.total > len(swarm.peers):
        echo(f"and {swarm.total - len(swarm.peers)} more")


def _peer_row(peer: PeerRecord) -> tuple[str, ...]:
    return peer.peer, peer.address, "all" if peer.complete else "part", peer.zone


@click.command(
    short_help="Remove a name.",
    help="""\
    Remove NAME with all its versions, or one version of it (NAME@vN).

    Their tags are removed too. Peers that have the content can still serve it by its content id.
    A name that is bound to an origin and not yet published is unbound.

    \b
    Example:
      p2p-cluster rm models/a@v1
    """,
)
@click.argument("name", callback=checked(check_no_path, split_version))
@trackers_option
@json_option
def rm(name: str, trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        try:
            removed = client.remove(name)
        except NotFound:
            if not unbound(client, name):
                raise
            removed = ()
            if not as_json:
                echo(f"{name} is not bound to its origin any more")
    if as_json:
        emit_json([_record_json(record) for record in removed])
        return
    for record in removed:
        gone = ", ".join(f"{record.name}@{tag}" for tag, _ in own_tags(record))
        also = f"  with its tag {gone}" if gone else ""
        echo(f"removed {record.versioned}  {record.content.hex()}{also}")


def _record_json(record: FileRecord) -> dict[str, Any]:
    return record.to_wire()

"""The commands ``ls``, ``peers`` and ``rm``: what is published, and who serves it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import asdict, replace
from itertools import chain, islice
from typing import Any

import click

from peer.cli.checks import check_name_or_id, checked
from peer.cli.confirming import can_ask, confirm
from peer.cli.search import matching, nothing_found, pattern_option
from peer.fleet.cli.names import ReleaseColumn, placement_warnings, placements_of, uses
from peer.origins.cli_names import bound_names, origin_json, origin_row, unbound
from tracker_raft.cli.common import (
    check_no_path,
    emit_json,
    emit_json_list,
    json_option,
    prefix_argument,
)
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import VersionNumber, time_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.unserved import CONTENTS_MAX, without_seeder
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.fleet.client.results import Placement, Rollout
from tracker_raft.fleet.client.shortfalls import Shortfall, shortfalls
from tracker_raft.origins.client import OriginState
from tracker_raft.protocol.fields import parse_content_hex, split_reference
from tracker_raft.protocol.files import version_to_remove
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.support.output.printing import echo, echo_lines, print_table
from tracker_raft.support.output.units import size
from tracker_raft.support.system.native import shell
from tracker_raft.support.values import hex_digits

PEERS_SHOWN_MAX = 200
TAGS_SHOWN = 16
"""With more tags, a row of ``ls`` names only those of its own version."""
level_option = click.option(
    "--level",
    type=click.Choice([Level.LINEARIZABLE.value, Level.LOCAL.value]),
    default=Level.LINEARIZABLE.value,
    show_default=True,
    callback=lambda context, option, value: Level(value),
    help="'local' reads one tracker's state, which works without a majority.",
)


def _prefix_or_reference(ctx: click.Context, param: click.Parameter, value: str) -> str:
    with suppress(BadRequest):
        if split_reference(value)[1] is not None:
            return value
    return prefix_argument(ctx, param, value)


@click.command(
    short_help="List or search what is published.",
    help="""\
    List the newest version of each name that starts with PREFIX, with its tags. The notes say
    'no copy' if no peer has it, and '1 of 2 copies' if it has fewer than were asked for. With
    'retention' set, they say how long no peer has served it. NAME@TAG and NAME@vN show that one
    version.

    --match searches the names, ignoring case. A plain word may be anywhere in a name. A pattern
    with *, ? or [...] must match the whole name, and * also matches '/'.

    --inside also searches the paths inside folders. There, a pattern may match the whole path or
    the file's own name. Peers must serve a folder's list of files. The command names each folder
    that it could not read, and then exits with 1. With --json it prints one object, with the lists
    'names', 'files' and 'unread'.

    In a fleet, names whose files are still at their origin come last, and --versions also shows the
    releases of each version.

    \b
    Examples:
      p2p-cluster ls models/
      p2p-cluster ls --match report
      p2p-cluster ls team/ --match '*.pdf'
      p2p-cluster ls --match budget --inside
      p2p-cluster ls models/a --versions
      p2p-cluster ls models/a@stable
    """,
)
@click.argument("prefix", default="", callback=_prefix_or_reference)
@click.option(
    "--match",
    metavar="PATTERN",
    callback=pattern_option,
    help="List only names that contain this word, or match this pattern: report, '*.pdf'.",
)
@click.option(
    "--inside",
    is_flag=True,
    help="Also search the paths inside folders. Without --match, list them all.",
)
@time_option(
    "--timeout", "With --inside, give a folder up after this long without progress. Default: 5s."
)
@click.option(
    "--versions",
    is_flag=True,
    help="List all stored versions, oldest first, with their time, publisher and metadata.",
)
@trackers_option
@level_option
@json_option
def ls(
    prefix: str,
    match: str,
    inside: bool,
    timeout_s: float | None,
    versions: bool,
    trackers: str | None,
    level: Level,
    as_json: bool,
) -> None:
    asked, settings, search = prefix, cluster_meant(trackers), None
    with TrackerClient(settings=settings) as client:
        records: Iterable[FileRecord]
        if "@" in prefix:
            with _naming_folder(prefix, trackers):
                found = client.lookup(prefix, level=level)
            records, bound, prefix, versions = [found], [], found.name, True
        else:
            records = client.files(prefix, match="" if inside else match, level=level)
            bound = bound_names(client, prefix, level)
            if versions:
                records = (one for file in records for one in _versions(client, file.name, level))
        if inside:
            from peer.cli.inside import Inside  # a list of names needs no peer

            records = [*records]
            search = Inside(
                client,
                settings,
                records,
                bound,
                match=match,
                timeout_s=timeout_s,
                is_exact=versions,
            )
        if inside or "@" in asked:
            records = matching([*records], match)
        listing = _Listing(
            client, prefix, records, matching(bound, match), level, versions=versions
        )
        if as_json and search is None:
            emit_json_list(listing.json())
        elif as_json and search is not None:
            emit_json({"names": [*listing.json()], **search.json()})
        elif search is not None and search.files:
            if listing:
                listing.print()
                echo()
            search.print()
        elif (prefix or match) and not listing:
            hint = "" if match else _path_hint(asked, trackers)
            said = nothing_found(asked, match, is_inside=inside)
            echo_lines(filter(None, [*said, hint]), err=True)
        else:
            listing.print()
    if search is not None:
        search.require_complete()


def _path_hint(text: str, trackers: str | None) -> str:
    """Return the command that gets ``text`` if that is a path in a folder, or else empty text."""
    if "/" not in text.rstrip("/"):
        return ""
    from peer.cli.path_hints import hint_for  # only a name that was not found needs a peer

    return hint_for(text, trackers)


@contextmanager
def _naming_folder(text: str, trackers: str | None) -> Iterator[None]:
    """Let the error for the missing name ``text`` say if that is a path in a folder."""
    try:
        yield
    except NotFound as error:
        if hint := _path_hint(text, trackers):
            error.lines = error.message, hint
        raise


class _Listing:
    """The rows of ``ls``, for one output. It reads ``records`` meanwhile, and keeps only the first
    ones in memory."""

    def __init__(
        self,
        client: TrackerClient,
        prefix: str,
        records: Iterable[FileRecord],
        bound: Sequence[OriginState],
        level: Level,
        *,
        versions: bool,
    ) -> None:
        self._first = [*islice(rest := iter(records), CONTENTS_MAX + 1)]
        self._records, self._bound = chain(self._first, rest), bound
        self._copies = _Copies(client, prefix, self._first, level, each_version=versions)
        self._releases = ReleaseColumn(client.all_releases(prefix, level=level) if versions else {})
        self._about = {"release": self._releases.cell, **_ABOUT} if versions else {}

    def __bool__(self) -> bool:
        return bool(self._first or self._bound)

    def json(self) -> Iterator[dict[str, Any]]:
        for one in self._records:
            yield {**one.to_dict(), **self._copies.json(one), **self._releases.json(one)}
        yield from map(origin_json, self._bound)

    def print(self) -> None:
        optional, empty = ("notes", *self._about), [""] * len(self._about)
        rows = chain(map(self._row, self._records), ((*origin_row(o), *empty) for o in self._bound))
        print_table(("name", "version", "size", "content", *optional), rows, optional=optional)
        if len(self._first) > CONTENTS_MAX:
            said = f"'no copy' was checked for the first {CONTENTS_MAX} rows; give a PREFIX"
            echo(said, err=True)

    def _row(self, record: FileRecord) -> tuple[str, ...]:
        notes = ", ".join(filter(None, [_notes(record), *self._copies.notes(record)]))
        about = (cell(record) for cell in self._about.values())
        content = record.content.hex()[:16]
        return record.name, f"v{record.version}", size(record.size), content, notes, *about


def _time(record: FileRecord) -> str:
    return "" if (at := record.published_at) is None else f"{at:%Y-%m-%dT%H:%M:%SZ}"


def _metadata(record: FileRecord) -> str:
    """Format a version's metadata as ``key=value`` pairs. Quotes keep a value with a space from
    looking like two pairs."""
    return " ".join(f"{key}={shell.quote(value)}" for key, value in record.meta.items())


_ABOUT: dict[str, Callable[[FileRecord], str]] = {
    "published": _time,
    "by": lambda record: record.publisher,
    "metadata": _metadata,
}
"""The extra columns of ``ls --versions``, by heading. A column that is empty in all rows is left
out."""


class _Copies:
    """Tells ``ls`` which versions have no copy, or too few. Without ``each_version``, a row covers
    the older versions of its name too."""

    def __init__(
        self,
        client: TrackerClient,
        prefix: str,
        records: list[FileRecord],
        level: Level,
        *,
        each_version: bool,
    ) -> None:
        self._each_version = each_version
        is_local = level is Level.LOCAL  # it must work without a majority, which counts need
        contents = (one.content for one in records[:CONTENTS_MAX])
        self._unserved = without_seeder(client, contents, level=level)
        self._short: dict[str, list[Shortfall]] = {}
        for one in shortfalls(client, prefix) if records and not is_local else ():
            self._short.setdefault(one.name, []).append(one)

    def _of(self, record: FileRecord) -> list[Shortfall]:
        found = self._short.get(record.name, [])
        return [one for one in found if one.version == record.version or not self._each_version]

    def notes(self, record: FileRecord) -> Iterator[str]:
        if record.content in self._unserved and not record.unseeded_ms:
            yield "no copy, only parts" if self._unserved[record.content] else "no copy"
        for one in self._of(record):
            older = "" if one.version == record.version else f"v{one.version}: "
            yield f"{older}{one.held} of {one.wanted} copies"

    def json(self, record: FileRecord) -> dict[str, Any]:
        """Return the JSON keys ``no_copy`` and ``missing_copies`` for a version, omitting one that
        has nothing to report."""
        missing = [asdict(one) for one in self._of(record)]
        found = {"no_copy": record.content in self._unserved, "missing_copies": missing}
        return {key: value for key, value in found.items() if value}


def _versions(client: TrackerClient, name: str, level: Level) -> list[FileRecord]:
    """Return all versions of ``name``, each with only its own tags. The list is empty if the name
    was removed meanwhile."""
    try:
        kept = client.versions(name, level=level)
    except NotFound:
        return []
    return [replace(record, tags=tuple(own_tags(record))) for record in kept]


def own_tags(record: FileRecord) -> list[tuple[str, int]]:
    return [(tag, version) for tag, version in record.tags if version == record.version]


def _notes(record: FileRecord) -> str:
    """Return the notes that ``ls`` shows for a version: its tags, and how long no peer has served
    it."""
    shown = record.tags if len(record.tags) <= TAGS_SHOWN else own_tags(record)
    notes = [f"{tag}=v{version}" for tag, version in shown]
    if more := len(record.tags) - len(shown):
        notes.append(f"({more} tags on other versions; see --versions)")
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
        try:
            content = parse_content_hex(name_or_id)
            with _naming_folder(name_or_id, trackers):
                content = content or client.lookup(name_or_id, level=level).content
        except NotFound:
            if (content := parse_content_hex(hex_digits(name_or_id) or "")) is None:
                raise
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

    Their tags are removed too, and the command warns of that. Peers that have the files can still
    serve them by content id.

    In a fleet, the command also removes pushed copies, and warns of affected placements. If NAME
    has an origin and no version yet, it removes the origin from the name; --expect 0 allows only
    that.

    In a fleet, the command asks at a terminal before it removes a version that hosts run, or the
    last good version of a placement. Under '--at-once', hosts keep their symlink until another
    version or 'unplace' replaces it.

    \b
    Examples:
      p2p-cluster rm models/a@v1
      p2p-cluster rm models/a --expect 3
    """,
)
@click.argument("name", callback=checked(check_no_path, version_to_remove))
@click.option(
    "--expect",
    "expected",
    type=VersionNumber(),
    metavar="N",
    help="Fail unless the newest version of NAME is N. With 0, NAME must have no version.",
)
@click.option("--yes", "-y", is_flag=True, help="Do not ask.")
@trackers_option
@json_option
def rm(name: str, expected: int | None, yes: bool, trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        placed = placements_of(client, name.partition("@")[0])
        if not yes and can_ask():
            _confirm(name, uses(version_to_remove(name), [found for _, found in placed]))
        try:
            removed = client.remove(name, expected=expected)
        except NotFound:
            if expected or not unbound(client, name):
                raise
            removed = ()
            if not as_json:
                echo(f"{name} has no origin any more")
    for text in removal_warnings(removed, placed, is_whole="@" not in name):
        echo(f"warning: {text}", err=True)
    if as_json:
        emit_json([record.to_dict() for record in removed])
        return
    for record in removed:
        gone = ", ".join(f"{record.name}@{tag}" for tag, _ in own_tags(record))
        also = f"  with its tag {gone}" if gone else ""
        echo(f"removed {record.versioned}  {record.content.hex()}{also}")


def _confirm(name: str, reasons: Sequence[str]) -> None:
    if reasons:
        confirm(f"Remove {name} anyway?", *reasons)


def removal_warnings(
    removed: Sequence[FileRecord], placed: Sequence[tuple[Placement, Rollout]], *, is_whole: bool
) -> Iterator[str]:
    """Yield a warning for each tag and placement that the removal of these versions affects.
    Pure."""
    for record in removed:
        for tag, _ in own_tags(record):
            yield f"the tag {record.name}@{tag} is gone; jobs that ask for it now fail"
    yield from placement_warnings(removed, placed, is_whole=is_whole)

"""The command ``watch``: prints changes of files as they happen."""

from __future__ import annotations

import re
from typing import Any

import click

from tracker_raft.cli.common import emit_json, prefix_argument
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.client.calls.watch import Watch
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, Unavailable
from tracker_raft.protocol.changes import (
    PUBLISHED,
    REMOVED,
    REPLACED,
    TAGGED,
    UNTAGGED,
    VERSION_REMOVED,
    Change,
    Place,
)
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.output.hints import command_line
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.stopping import stopped_by_signals

LOOK_S = 2.0
"""Time to find the end of the log, which --from is compared with."""
_PLACE = re.compile(r"(?P<index>[0-9]{1,19})(\.(?P<position>[0-9]{1,19}))?")
_WORDS = {
    PUBLISHED: "published",
    REPLACED: "new version",
    VERSION_REMOVED: "version removed",
    REMOVED: "removed",
    TAGGED: "tagged",
    UNTAGGED: "untagged",
}


def _place(ctx: click.Context, param: click.Parameter, value: str | None) -> Place | None:
    if value is None:
        return None
    match = _PLACE.fullmatch(value)
    place = (int(match["index"]), int(match["position"] or 0)) if match else (INTEGER_MAX + 1, 0)
    if max(place) > INTEGER_MAX:
        raise click.UsageError(
            f"--from {value!r}: expected a log index such as 104, or a position in it such as 104.2"
        )
    return place


@click.command(
    short_help="Show new versions and tags as they appear.",
    help="""\
    Show each change to names that start with PREFIX, once and in log order, until Ctrl-C. The watch
    survives outages of the trackers. When it stops, it prints a command to resume.

    \b
    Examples:
      p2p-cluster watch
      p2p-cluster watch models/ --json
      p2p-cluster watch models/ --from 104.3
    """,
)
@click.argument("prefix", default="", callback=prefix_argument)
@click.option(
    "--from",
    "place",
    metavar="INDEX[.POSITION]",
    callback=_place,
    help="Start at this log position. To resume after a printed change, use its POSITION + 1. "
    "Default: the end of the log.",
)
@time_option(
    "--timeout",
    "Fail after this time without an answer from any tracker. Default: once one has answered, "
    "outlast every outage.",
    least_s=0.1,
    most_s=86_400,
)
@trackers_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per change.")
def watch(
    prefix: str, place: Place | None, timeout_s: float | None, trackers: str | None, as_json: bool
) -> None:
    index, position = place or (None, 0)
    with (
        stopped_by_signals(),
        TrackerClient(settings=cluster_meant(trackers)) as client,
        client.watch(
            prefix, from_index=index, from_position=position, deadline_s=timeout_s
        ) as changes,
    ):
        try:
            if place is not None:
                _require_reached(client, place, timeout_s)
            _print_start(changes, as_json)
            for change in changes:
                _print_change(change, as_json)
        except KeyboardInterrupt:
            _print_end(changes, as_json)
        except Unavailable:
            _print_end(changes, as_json)
            raise


def _require_reached(client: TrackerClient, place: Place, timeout_s: float | None) -> None:
    """Raise :class:`BadRequest` if ``place`` is beyond the end of the log, because the watch would
    miss all changes before it."""
    try:
        end = client.list(limit=1, deadline_s=min(timeout_s or LOOK_S, LOOK_S)).index
    except Unavailable:
        return  # the watch itself reports the error
    if place > (end + 1, 0):
        raise BadRequest(
            f"--from {_text(place)}: the log ends with entry {end}, so this log position is from "
            f"another cluster; omit --from to start now"
        )


def _print_start(changes: Watch, as_json: bool) -> None:
    if as_json:
        index, position = changes.place
        emit_json({"event": "watching", "index": index, "position": position})
    else:
        what = f"names that start with {changes.prefix!r}" if changes.prefix else "all names"
        echo(f"watching {what} from {_text(changes.place)}; Ctrl-C stops", err=True)


def _print_end(changes: Watch, as_json: bool) -> None:
    if as_json:
        index, position = changes.place
        emit_json({"event": "stopped", "index": index, "position": position})
    else:
        echo(f"stopped; to resume: {_resume_command(changes.prefix, changes.place)}", err=True)


def _print_change(change: Change, as_json: bool) -> None:
    if as_json:
        emit_json(_as_json(change))
        return
    file = change.file
    name = file.name if change.kind == REMOVED else file.versioned
    if change.kind == VERSION_REMOVED:
        rest = f"newest is v{change.newest}"
    elif change.tag:
        rest = change.tag
    else:
        rest = "" if change.kind == REMOVED else f"{file.size} bytes  {file.content.hex()}"
    if change.dropped:
        numbers = (*change.also_dropped, change.dropped)
        rest += f"  {', '.join(f'v{number}' for number in numbers)} dropped"
    word = _WORDS.get(change.kind, change.kind)
    echo(f"{_text(change.place):<12}  {word:<15}  {name}  {rest}".rstrip())


def _as_json(change: Change) -> dict[str, Any]:
    return {
        "event": change.kind,
        "index": change.index,
        "position": change.position,
        **change.file.to_dict(),
        "newest": change.newest,
        "dropped": change.dropped,
        **({"tag": change.tag} if change.tag else {}),
        **({"also_dropped": change.also_dropped} if change.also_dropped else {}),
    }


def _resume_command(prefix: str, place: Place) -> str:
    """The shell command that resumes the watch."""
    return command_line("watch", *filter(None, [prefix]), "--from", _text(place))


def _text(place: Place) -> str:
    return f"{place[0]}.{place[1]}"

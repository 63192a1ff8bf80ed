"""The command ``top``: rollouts, hosts, trackers and busy files, on one live screen."""

from __future__ import annotations

import sys
import textwrap
import time
from collections.abc import Iterable, Sequence
from functools import partial

import click

from tracker_raft.admin.monitoring.words import counted
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.top_columns import NAME_CHARS_MIN, Stats, named_table
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Unavailable
from tracker_raft.fleet.cli.top import fleet_lines
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.printing import aligned, echo_lines, with_typed_options
from tracker_raft.support.output.screen import Line, screen
from tracker_raft.support.output.units import duration, size
from tracker_raft.support.system.stopping import stopped_by_signals

TURN_S = 1.0
STYLES = {"ok": "bold green", "warning": "bold yellow", "problem": "bold red"}
FILES_ROWS_MIN = 2
ADVICE_ROWS_MAX = 4
WARNING_ROWS_MAX = 5
"""The most screen rows that one warning takes. That is enough for a name and the whole message of a
host, on 80 columns."""
PRINTED = 80, 60
"""The columns and rows of the screen that ``top --once`` prints."""


@click.command(
    short_help="Watch the cluster on one screen.",
    help="""\
    Show a headline, the trackers, and the busiest files. The screen updates every second until
    Ctrl-C, and uses another tracker if one fails. Only operators see the trackers and the files.

    lag: log entries behind the leader. seeders: peers with all of the newest version.
    outdated: peers with only an older one.

    In a fleet, rollouts and hosts follow the headline. Readers and publishers see only those.
    ready: hosts that have the version and have switched to it. behind: releases since the one that
    a host runs.

    \b
    Examples:
      p2p-cluster top
      p2p-cluster top --once
      p2p-cluster top --once --json | jq .verdict
    """,
)
@click.option("--once", is_flag=True, help="Print the screen once and exit.")
@trackers_option
@json_option
def top(trackers: str | None, once: bool, as_json: bool) -> None:
    if as_json and not once:
        raise click.UsageError("--json needs --once")
    if not once and not sys.stdout.isatty():
        raise click.UsageError("stdout is not a terminal: add --once")
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        if as_json:
            emit_json(client.stats())
        elif once:
            echo_lines(line.text for line in frame(client.stats(), None, *PRINTED))
        else:
            with stopped_by_signals():
                _follow(client)


def _follow(client: TrackerClient) -> None:
    rate, last = None, None
    with screen() as show:
        while True:
            try:
                stats, now_s = client.stats(), time.monotonic()
            except Unavailable as error:
                show(partial(_lost, str(error)))
            else:
                if last is not None and not stats.get("fleet_only"):
                    rate = max(0, stats["commit"] - last[0]) / (now_s - last[1])
                last = stats["commit"], now_s
                show(partial(frame, stats, rate))
            time.sleep(TURN_S)


def _lost(reason: str, columns: int, rows: int) -> Iterable[Line]:
    return [Line("No tracker answers", STYLES["problem"]), Line(reason)]


def frame(stats: Stats, rate: float | None, columns: int, rows: int) -> list[Line]:
    """Return the lines of ``top`` for a screen of this size. ``rate`` is the log entries per
    second, or None if that is unknown. Pure."""
    now = "" if rate is None else f", {rate:,.0f} log entries/s"
    source = Line(f"{stats['cluster']}, as seen by {stats['node']}{now}", "dim")
    head = [source, *_summary(stats, columns, rows), Line("")]
    if stats.get("fleet_only"):
        return [*head, *fleet_lines(stats, columns, rows - len(head))][:-1]
    trackers = [*_members(stats, columns), Line("")]
    tail = []
    if unseeded := stats["unseeded"]["count"]:
        names = "1 name has" if unseeded == 1 else f"{unseeded} names have"
        tail = [Line(""), Line(f"{names} no seeder", "yellow")]
    room = rows - len(head) - len(trackers) - len(tail) - 1
    fleet = fleet_lines(stats, columns, room - FILES_ROWS_MIN)
    files = _swarms(stats, columns, max(room - len(fleet), FILES_ROWS_MIN))
    return [*head, *fleet, *trackers, *files, *tail]


def _summary(stats: Stats, columns: int, rows: int) -> list[Line]:
    """The headline, and as many warnings as fit on a quarter of the screen; at least one."""
    verdict, warnings = stats["verdict"], list[Line]()
    for at, one in enumerate(stats["warnings"]):
        style = "red" if one["severity"] == "problem" else "yellow"
        lines = _wrapped(f"! {one['text']}", style, columns, WARNING_ROWS_MAX, indent="  ")
        if at and len(warnings) + len(lines) > rows // 4:
            warnings.append(
                Line(f"and {counted(len(stats['warnings']) - at, 'more warning')}", "dim")
            )
            break
        warnings += lines
    return [
        *_wrapped(verdict["text"], STYLES.get(verdict["severity"], "bold"), columns, 2),
        *_wrapped(with_typed_options(verdict["advice"]), "", columns, ADVICE_ROWS_MAX),
        *warnings,
    ]


def _wrapped(text: str, style: str, columns: int, rows: int, indent: str = "") -> list[Line]:
    lines = textwrap.wrap(
        shown(text),
        max(columns, NAME_CHARS_MIN),
        subsequent_indent=indent,
        break_on_hyphens=False,
        max_lines=rows,
        placeholder="…",
    )
    return [Line(line, style) for line in lines]


def _members(stats: Stats, columns: int) -> list[Line]:
    rows = [
        (
            member["node"],
            member["role"],
            member["lag"],
            size(member["free_bytes"]),
            f"{member['sync_ms']} ms",
            member["clients"],
            duration(member["uptime_ms"] / 1000),
        )
        if member["linked"] and member["uptime_ms"] is not None
        else (member["node"], "no answer", "", "", "", "", "")
        for member in stats["members"]
    ]
    names = ("tracker", "role", "lag", "disk free", "disk sync", "clients", "uptime")
    lines, _ = aligned(names, rows, columns, ("uptime", "clients", "disk sync"))
    return _table(lines)


def _swarms(stats: Stats, columns: int, rows: int) -> list[Line]:
    swarms = stats["swarms"]
    if not swarms:
        names = stats["counts"]["files"]
        published = f"{counted(names, 'name')} published; no peer serves any"
        return [Line(published if names else "nothing is published yet")]
    lines = named_table(
        ("file", "size", "seeders", "fetching", "outdated"),
        [f"{one['name']}@v{one['version']}" for one in swarms],
        [(size(one["bytes"]), one["seeders"], one["leechers"], _lacking(one)) for one in swarms],
        columns,
    )
    return _table(lines[:rows])


def _lacking(swarm: Stats) -> str:
    """How many peers have an older version only."""
    older = sum(not peer["fetches"] for peer in swarm["lacking"])
    return f"{older}+" if swarm["lacking_more"] else str(older)


def _table(lines: Sequence[str]) -> list[Line]:
    return [Line(lines[0], "dim"), *map(Line, lines[1:])]

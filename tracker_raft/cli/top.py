"""The command ``top``: trackers, hosts and busy files, on one screen that follows them."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, tracker_options
from tracker_raft.client import TrackerClient
from tracker_raft.errors import Unavailable
from tracker_raft.output.printing import aligned, echo_lines
from tracker_raft.output.screen import Line, screen
from tracker_raft.output.units import duration, size
from tracker_raft.system.stopping import stopped_by_signals

TURN_S = 1.0
STYLES = {"ok": "bold green", "warning": "bold yellow", "problem": "bold red"}
NAME_CHARS_MIN = 20
PRINTED = 80, 60
"""Columns and rows of ``--once``."""
Stats = Mapping[str, Any]


@click.command(
    short_help="Follow trackers and transfers on one screen.",
    help="""\
    Show the state of the cluster in one sentence, each tracker, what is placed on hosts, and the
    files that peers exchange, the busiest first. It changes every second, until Ctrl-C, and goes on
    with another tracker if one fails.

    lag: log entries behind the leader. sync: how long its disk takes. have: peers with all of the
    newest version. get: peers that fetch it. lack: peers that have an older version. wait: hosts
    that have not begun.

    \b
    Examples:
      p2p-cluster top
      p2p-cluster top --once
      p2p-cluster top --once --json | jq .verdict
    """,
)
@click.option("--once", is_flag=True, help="Print it once, and end.")
@tracker_options
@json_option
def top(trackers: str | None, data_dir: Path | None, once: bool, as_json: bool) -> None:
    if as_json and not once:
        raise click.UsageError("--json needs --once")
    if not once and not sys.stdout.isatty():
        raise click.UsageError("stdout is not a terminal: add --once")
    with TrackerClient(settings=cluster_meant(trackers, data_dir)) as client:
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
                if last is not None:
                    rate = max(0, stats["commit"] - last[0]) / (now_s - last[1])
                last = stats["commit"], now_s
                show(partial(frame, stats, rate))
            time.sleep(TURN_S)


def _lost(reason: str, columns: int, rows: int) -> Iterable[Line]:
    return [Line("No tracker answers", STYLES["problem"]), Line(reason)]


def frame(stats: Stats, rate: float | None, columns: int, rows: int) -> list[Line]:
    """The lines for a screen of this size. Pure. ``rate``: log entries a second; None: unknown."""
    verdict = stats["verdict"]
    now = "" if rate is None else f", {rate:,.0f} entries/s"
    head = [
        Line(f"{stats['cluster']} as {stats['node']} sees it{now}", "dim"),
        Line(verdict["text"], STYLES.get(verdict["severity"], "bold")),
        Line(verdict["advice"]),
        *(Line(f"! {warning['text']}", "yellow") for warning in stats["warnings"]),
        Line(""),
        *_members(stats, columns),
        Line(""),
        *_placements(stats, columns, rows),
    ]
    tail = []
    if unseeded := stats["unseeded"]["count"]:
        names = "1 name has" if unseeded == 1 else f"{unseeded} names have"
        tail = [Line(""), Line(f"{names} no seeder", "yellow")]
    room = rows - len(head) - len(tail) - 1
    return [*head, *_swarms(stats, columns, max(room, 2)), *tail]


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
    names = ("tracker", "role", "lag", "free", "sync", "clients", "running")
    lines, _ = aligned(names, rows, columns, ("running", "clients", "sync"))
    return _table(lines)


def _placements(stats: Stats, columns: int, rows: int) -> list[Line]:
    """Which hosts lack what, and why, on a part of the screen; nothing if nothing is placed."""
    if not stats["placements"]:
        return []
    states = "has", "fetching", "waiting", "failed", "gone"
    shown = stats["placements"][: rows // 6]
    lines = _named(
        ("placed", "done", "have", "get", "wait", "fail", "gone"),
        [one["name"] + (f" on {one['on']}" if one["on"] else "") for one in shown],
        [(f"{one['percent']} %", *(one[state] for state in states)) for one in shown],
        columns,
    )
    hidden = stats["hosts"]["complete"] + stats["hosts"]["incomplete"] - len(shown)
    more = [Line(f"and {hidden} more", "dim")] if hidden else []
    reasons = [Line(text[:columns], "yellow") for text in _reasons(stats)]
    return [*_table(lines), *more, *reasons[: rows // 12], Line("")]


def _reasons(stats: Stats) -> Iterator[str]:
    """Why hosts lack something."""
    for one in stats["placements"]:
        for host in one["hosts"]:
            if host["state"] == "failed":
                name = _cut(one["name"], NAME_CHARS_MIN)
                yield f"{host['host']} cannot get {name}: {host['message']}"
    for agent in stats["agents"]:
        if agent["state"] == "gone":
            yield f"{agent['host']} has been gone for {duration(agent['seen_ms'] / 1000)}"


def _swarms(stats: Stats, columns: int, rows: int) -> list[Line]:
    swarms = stats["swarms"]
    if not swarms:
        return [Line(f"{stats['counts']['files']} names published, no peer has any")]
    lines = _named(
        ("file", "size", "have", "get", "lack"),
        [f"{one['name']}@v{one['version']}" for one in swarms],
        [(size(one["bytes"]), one["seeders"], one["leechers"], _lacking(one)) for one in swarms],
        columns,
    )
    return _table(lines[:rows])


def _named(
    titles: Sequence[str], names: Iterable[str], rows: Iterable[Sequence[object]], columns: int
) -> list[str]:
    """The lines of a table of figures, with names that are cut to fit."""
    figures, _ = aligned(titles[1:], rows, columns)
    width = max(columns - max(map(len, figures)) - 2, NAME_CHARS_MIN)
    first = [titles[0], *(_cut(name, width) for name in names)]
    width = max(map(len, first))
    return [f"{name:<{width}}  {rest}" for name, rest in zip(first, figures, strict=True)]


def _lacking(swarm: Stats) -> str:
    """How many peers have an older version only."""
    older = sum(not peer["fetches"] for peer in swarm["lacking"])
    return f"{older}+" if swarm["lacking_more"] else str(older)


def _cut(text: str, width: int) -> str:
    """The end of a name tells more than its middle."""
    if len(text) <= width:
        return text
    kept = width - 1
    return f"{text[: kept - kept // 2]}…{text[-(kept // 2) :]}"


def _table(lines: Sequence[str]) -> list[Line]:
    return [Line(lines[0], "dim"), *map(Line, lines[1:])]

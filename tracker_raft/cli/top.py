"""The command ``top``: rollouts, hosts, trackers and busy files, on one live screen."""

from __future__ import annotations

import sys
import textwrap
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import click

from tracker_raft.admin.monitoring.words import counted
from tracker_raft.cli.common import emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client import TrackerClient
from tracker_raft.errors import Unavailable
from tracker_raft.fleet.monitoring.summary import failure_text, is_missed, is_switching, title
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.printing import aligned, echo_lines, with_typed_options
from tracker_raft.support.output.screen import Line, screen
from tracker_raft.support.output.units import duration, size
from tracker_raft.support.system.stopping import stopped_by_signals

TURN_S = 1.0
STYLES = {"ok": "bold green", "warning": "bold yellow", "problem": "bold red"}
STATUS_STYLES = {"halted": "red", "failed": "red", "blocked": "yellow"}
NAME_CHARS_MIN = 20
FILES_ROWS_MIN = 2
ADVICE_ROWS_MAX = 4
HOSTS_NAMED_MAX = 4
WARNING_ROWS_MAX = 5
"""The most screen rows that one warning takes. That is enough for a name and the whole message of a
host, on 80 columns."""
PRINTED = 80, 60
"""The columns and rows of the screen that ``top --once`` prints."""
Stats = Mapping[str, Any]


@click.command(
    short_help="Watch rollouts, hosts and trackers on one screen.",
    help="""\
    Show a headline, then rollouts and hosts, the trackers, and the busiest files. The screen
    updates every second until Ctrl-C, and uses another tracker if one fails. Readers and publishers
    see only rollouts and hosts.

    ready: hosts that have the version and have switched to it. behind: releases since the one that
    a host runs. lag: log entries behind the leader. seeders: peers with all of the newest version.
    outdated: peers with only an older one.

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
    second, or None if that is unknown. Pure.

    Trackers of earlier releases lack the fields for switches.
    """
    now = "" if rate is None else f", {rate:,.0f} log entries/s"
    source = Line(f"{stats['cluster']}, as seen by {stats['node']}{now}", "dim")
    head = [source, *_summary(stats, columns, rows), Line("")]
    if stats.get("fleet_only"):
        return [*head, *_fleet(stats, columns, rows - len(head))][:-1]
    trackers = [*_members(stats, columns), Line("")]
    tail = []
    if unseeded := stats["unseeded"]["count"]:
        names = "1 name has" if unseeded == 1 else f"{unseeded} names have"
        tail = [Line(""), Line(f"{names} no seeder", "yellow")]
    room = rows - len(head) - len(trackers) - len(tail) - 1
    fleet = _fleet(stats, columns, room - FILES_ROWS_MIN)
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


def _fleet(stats: Stats, columns: int, rows: int) -> list[Line]:
    """Placements and hosts, on about ``rows`` lines; nothing for a cluster without them."""
    counts, placements = stats["hosts"], stats["placements"]
    if counts is None or not (placements or stats["agents"]):
        return []
    gone = f", {counts['gone']:,} gone" if counts["gone"] else ""
    summary = f"{counted(counts['live'], 'host')} online{gone}"
    if not placements:
        summary += "; nothing is placed"
    warned = {one["text"] for one in stats["warnings"]}
    notes = [one for one in dict.fromkeys(_notes(stats)) if one.text not in warned]
    room = rows - 3  # the titles, the summary and an empty line
    notes = notes[: max(room // 3, room - len(placements), 0)]
    first = placements[: max(room - len(notes), 1)]
    if hidden := counts["complete"] + counts["incomplete"] - len(first):
        summary += f"; {counted(hidden, 'more placement')} not shown"
    return [
        *(_placements(first, columns) if first else ()),
        Line(summary, "dim"),
        *(Line(_ended(one.text, columns), one.style) for one in notes),
        Line(""),
    ]


def _placements(placements: Sequence[Stats], columns: int) -> list[Line]:
    statuses = [one.get("status") or "-" for one in placements]
    lines = _named(
        ("placement", "status", "fetched", "ready", "other hosts"),
        map(_label, placements),
        [
            (status, f"{one['percent']} %", *_hosts(one))
            for status, one in zip(statuses, placements, strict=True)
        ],
        columns,
    )
    styles = ["dim", *(STATUS_STYLES.get(status, "") for status in statuses)]
    return [*map(Line, (_ended(line, columns) for line in lines), styles)]


def _label(placement: Stats) -> str:
    on = f" on {placement['on']}" if placement["on"] else ""
    return f"{title(placement)}{on}{' (preheat)' if placement.get('fetch_only') else ''}"


def _hosts(placement: Stats) -> tuple[str, str]:
    """Return two cells for a placement: its ready hosts, as ``2/5``, and its other hosts, as ``1
    failed, 2 queued``."""
    switching, queued = placement.get("switching", 0), placement.get("queued", 0)
    restarting = placement.get("restarting", 0)
    others = {
        "failed": placement["failed"],
        "switching": switching,
        "queued": queued,
        "fetching": placement["fetching"] - switching,
        "waiting": placement["waiting"] - queued,
        "restarting": restarting,
        "gone": placement["gone"] - restarting,
        "missing": placement["unassigned"],
    }
    ready = f"{placement['has']}/{placement['has'] + sum(others.values())}"
    return ready, ", ".join(f"{count} {state}" for state, count in others.items() if count > 0)


def _notes(stats: Stats) -> Iterator[Line]:
    """The hosts that have failed or switch, what the hosts run, and those that are gone."""
    for one in stats["placements"]:
        for host in one["hosts"]:
            if host["state"] == "failed":
                yield Line(failure_text(one, host), "yellow")
            elif (host["state"], host.get("switch")) == ("fetching", "switching"):
                if "switching_ms" in host:
                    yield Line(f"{host['host']} {is_switching(host)} to {title(one)}")
                else:
                    yield Line(f"{host['host']} is switching to {title(one)}")
            if host.get("restarting"):
                yield Line(f"{title(one)} waits for {host['host']} to restart", "yellow")
        if running := _running(one):
            yield Line(f"{one['label']}: {running}", "yellow" if one["down"] else "")
    for agent in stats["agents"]:
        if is_missed(agent):
            since = duration(agent["seen_ms"] / 1000)
            yield Line(f"{agent['host']} has been gone for {since}", "yellow")


def _running(placement: Stats) -> str:
    """Return which versions a placement's hosts run, as in ``last good v2; down: a; v2 on b, c (1
    behind)``. The text is empty if all run the present version."""
    is_plain = placement.get("complete") and not placement.get("skipped")
    if is_plain or placement.get("last_good") is None or placement.get("fetch_only"):
        return ""
    hosts = placement["hosts"]
    parts = [f"last good v{placement['last_good']}"] if placement["last_good"] else []
    parts += [
        f"{state}: {_names([one for one in hosts if one.get(state)], placement[state])}"
        for state in ("down", "skipped")
        if placement[state]
    ]
    serving = [one for one in hosts if not one.get("down") and one["state"] != "gone"]
    for runs in placement["runs"]:
        found = [one for one in serving if one.get("runs") == runs["version"]]
        behind = f" ({runs['behind']} behind)" if runs.get("behind") else ""
        parts.append(f"v{runs['version']} on {_names(found, runs['hosts'])}{behind}")
    return "; ".join(parts)


def _names(hosts: Sequence[Stats], count: int) -> str:
    """The names of ``count`` hosts if they are few and all among ``hosts``; else their number."""
    if len(hosts) == count <= HOSTS_NAMED_MAX:
        return ", ".join(sorted(one["host"] for one in hosts))
    return counted(count, "host")


def _swarms(stats: Stats, columns: int, rows: int) -> list[Line]:
    swarms = stats["swarms"]
    if not swarms:
        names = stats["counts"]["files"]
        published = f"{counted(names, 'name')} published; no peer serves any"
        return [Line(published if names else "nothing is published yet")]
    lines = _named(
        ("file", "size", "seeders", "fetching", "outdated"),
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
    first = [titles[0], *(_cut(shown(name), width) for name in names)]
    width = max(map(len, first))
    return [f"{name:<{width}}  {rest}" for name, rest in zip(first, figures, strict=True)]


def _lacking(swarm: Stats) -> str:
    """How many peers have an older version only."""
    older = sum(not peer["fetches"] for peer in swarm["lacking"])
    return f"{older}+" if swarm["lacking_more"] else str(older)


def _cut(text: str, width: int) -> str:
    """Shorten a name to ``width`` by cutting out its middle, which tells less than its end."""
    if len(text) <= width:
        return text
    kept = width - 1
    return f"{text[: kept - kept // 2]}…{text[-(kept // 2) :]}"


def _ended(text: str, width: int) -> str:
    """``text`` escaped, and cut at its end."""
    text = shown(text)
    return text if len(text) <= width else f"{text[: width - 1]}…"


def _table(lines: Sequence[str]) -> list[Line]:
    return [Line(lines[0], "dim"), *map(Line, lines[1:])]

"""The placements and hosts on the screen of ``top``. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from tracker_raft.admin.monitoring.words import counted
from tracker_raft.cli.top_columns import Stats, cut_at_end, named_table
from tracker_raft.fleet.monitoring.summary import failure_text, is_missed, is_switching, title
from tracker_raft.support.output.screen import Line
from tracker_raft.support.output.units import duration

STATUS_STYLES = {"halted": "red", "failed": "red", "blocked": "yellow"}
HOSTS_NAMED_MAX = 4


def fleet_lines(stats: Stats, columns: int, rows: int) -> list[Line]:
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
        *(Line(cut_at_end(one.text, columns), one.style) for one in notes),
        Line(""),
    ]


def _placements(placements: Sequence[Stats], columns: int) -> list[Line]:
    statuses = [one.get("status") or "-" for one in placements]
    lines = named_table(
        ("placement", "status", "fetched", "ready", "other hosts"),
        map(_label, placements),
        [
            (status, f"{one['percent']} %", *_hosts(one))
            for status, one in zip(statuses, placements, strict=True)
        ],
        columns,
    )
    styles = ["dim", *(STATUS_STYLES.get(status, "") for status in statuses)]
    return [*map(Line, (cut_at_end(line, columns) for line in lines), styles)]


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

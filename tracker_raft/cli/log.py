"""The commands ``log`` and ``snapshot``: show the replicated log, and truncate it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import click

from tracker_raft.admin.backup.take import take_snapshot
from tracker_raft.cli.common import emit_json, node_id
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.status import ask_trackers
from tracker_raft.config import Address
from tracker_raft.errors import NoTracker
from tracker_raft.protocol.trackers import ReadLog
from tracker_raft.support.output.printing import echo

HEX_SHOWN = 12
TEXT_SHOWN = 60
PEERS_SHOWN = 3


@click.command(
    "log",
    short_help="Show the last operations of the replicated log.",
    help="""\
    Show the last operations in the log of one tracker, oldest first.

    Each line has the index and position in the log, the term, the logical time, and the operation
    with its request session and number. A '?' marks operations that are not known to be committed.
    With a single address in --trackers, that tracker's log is shown.

    \b
    Examples:
      p2p-cluster log -n 50
      p2p-cluster log --trackers 127.0.0.1:7000 --json
    """,
)
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(1, 1000),
    default=20,
    show_default=True,
    help="Number of operations.",
)
@trackers_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per operation.")
def log_command(lines: int, trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        entries = client.call(ReadLog(lines)).body.get("entries", ())
    for row in list(_rows(entries))[-lines:]:
        if as_json:
            emit_json(row)
        else:
            echo(_line(row))


def _rows(entries: Any) -> Iterator[dict[str, Any]]:
    """A row for each operation, and for each entry without operations."""
    for entry in entries:
        operations = entry.get("operations", ())
        head = {key: value for key, value in entry.items() if key != "operations"}
        for position, operation in enumerate(operations):
            yield {**head, "position": position, "operation": dict(operation)}
        if not operations:
            yield {**head, "position": 0, "operation": None}


def _line(row: Mapping[str, Any]) -> str:
    mark = " " if row["committed"] else "?"
    time_ms = row.get("time_ms")
    clock = "-" if time_ms is None else f"{time_ms / 1000:.3f}s"
    place = f"{row['index']}.{row['position']}"
    return f"{place:>12}{mark} term {row['term']}  {clock:>10}  {_operation_text(row)}"


def _operation_text(row: Mapping[str, Any]) -> str:
    operation = row["operation"]
    if operation is None:
        return str(row.get("note", "time only"))
    fields = dict(operation)
    session, seq, name = fields.pop("session"), fields.pop("seq"), fields.pop("op", "?")
    request = f"  [{session}/{seq}]" if session else ""
    values = " ".join(f"{key}={_short(value)}" for key, value in fields.items())
    return f"{name} {values}".rstrip() + request


def _short(value: Any) -> str:
    if isinstance(value, bytes):
        return value.hex()[:HEX_SHOWN] + ("..." if len(value) * 2 > HEX_SHOWN else "")
    if isinstance(value, list | tuple):
        shown = ",".join(_short(one) for one in value[:PEERS_SHOWN])
        return f"[{shown}{',...' if len(value) > PEERS_SHOWN else ''}] ({len(value)})"
    text = str(value)
    return text if len(text) <= TEXT_SHOWN else f"{text[:TEXT_SHOWN]}..."


@click.command(
    short_help="Take a snapshot now.",
    help="""\
    Make NODE, or every tracker that answers, write a snapshot and truncate its log.

    Trackers do this by themselves as their logs grow. A snapshot before an upgrade makes the next
    start faster.

    \b
    Examples:
      p2p-cluster snapshot
      p2p-cluster snapshot n2 --json
    """,
)
@click.argument("node", required=False, metavar="[NODE]", callback=node_id)
@trackers_option
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per tracker.")
def snapshot(node: str | None, trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        members, asked, silent = _responding(client, node)
        if node is not None and node not in asked:
            if node not in members:
                known = ", ".join(sorted(members))
                raise click.UsageError(f"no node {node!r}; the nodes are {known}")
            known = ", ".join(sorted(asked)) or "none"
            raise NoTracker(f"node {node!r} does not answer; nodes that do: {known}")
        for name in sorted(asked) if node is None else [node]:
            taken = take_snapshot(client, asked[name])
            if as_json:
                emit_json({"node": name, **taken})
            else:
                echo(f"{name}: {taken['bytes']} bytes up to entry {taken['index']}")
    if node is None and silent:
        raise NoTracker(f"not all trackers took a snapshot: {'; '.join(silent)}")


def _responding(
    client: TrackerClient, node: str | None
) -> tuple[set[str], dict[str, Address], list[str]]:
    """Ask all trackers for their status. Return the ids of all nodes, the address of each that
    answers, and why the others do not. If ``node`` is silent it may be busy, and gets more time;
    with None, all do."""
    members = client.status().get("members", ())  # the client also learns all addresses
    reports, silent = ask_trackers(client.endpoints, client.identity)
    if silent and all(report.node != node for report in reports):
        reports, silent = ask_trackers(client.endpoints, client.identity, client.config.deadline_s)
    asked = {report.node: report.place.endpoint for report in reports}
    known = {str(row["node"]) for row in members} | asked.keys()
    return known, asked, [f"{address}: {reason}" for address, reason in silent.items()]

"""The command ``drain``: moves the needed copies off a host."""

from __future__ import annotations

import time
from dataclasses import asdict

import click

from tracker_raft.cli.common import EXIT_FAILED, emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.fleet.client.calls.copies import Draining
from tracker_raft.fleet.client.drain_loops import DrainLoops
from tracker_raft.support.output.hints import command_line
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import first_few

TURN_S = 1.0
NOTE_S = 30.0
"""The interval between two lines of progress."""


@click.command(
    short_help="Move a host's copies to other hosts.",
    help="""\
    Copy to other hosts the versions that the cluster needs from HOST. These are pushed versions,
    placements with --copies, and tagged or placed versions that no other host has. HOST is a host
    name or a peer id, as 'p2p-cluster agents' lists them. Its agent must keep running until the
    drain is complete. Under '--at-once', the host keeps its symlink until its successor runs.

    The host gets no new copies until --undo, even after a restart. It keeps its store, and still
    fetches names that are placed on all matching hosts. You need the operator role.

    \b
    Examples:
      p2p-cluster drain worker-7 --wait
      p2p-cluster drain worker-7 --undo
    """,
)
@click.argument("host")
@click.option("--undo", is_flag=True, help="Let the host take copies again.")
@click.option("--wait", "waits", is_flag=True, help="Wait until the host can be switched off.")
@time_option("--timeout", "With --wait: fail after 90s, 15m, 2h or 7d.")
@trackers_option
@json_option
def drain(
    host: str, undo: bool, waits: bool, timeout_s: float | None, trackers: str | None, as_json: bool
) -> None:
    if timeout_s is not None and not waits:
        raise click.UsageError("--timeout needs --wait")
    if undo and waits:
        raise click.UsageError("--undo takes effect at once; leave out --wait")
    until_s = time.monotonic() + timeout_s if timeout_s else float("inf")
    lacking, looping = "", list[str]()
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        found = client.drain(host, undo=undo)
        loops = DrainLoops(client)
        note_at_s = time.monotonic() + TURN_S  # the trackers choose successors a moment later
        while waits and found.agents and not found.is_complete and time.monotonic() < until_s:
            if looping := loops.hosts(found):
                break
            if time.monotonic() >= note_at_s:
                note_at_s = time.monotonic() + NOTE_S
                lacking = _lacking_hosts(client)
                echo(_state(found) + lacking, err=True)
            time.sleep(TURN_S)
            found = client.draining(host, rescue=True)
    if as_json:
        emit_json({**asdict(found), "complete": found.is_complete})
    elif undo:
        echo(f"{host} takes copies again")
    elif found.is_complete or not waits:
        echo(_state(found))
        if found.agents and not found.is_complete:
            again = command_line("drain", host, "--wait")
            echo(f"to wait until the host can be switched off, run: {again}", err=True)
    if found.backed_up and found.is_complete and not undo:
        echo(
            f"warning: only {host} has files that a restore of the latest backup would need. Take "
            f"a new backup before you retire the host",
            err=True,
        )
    if waits and not found.is_complete:
        cure = ". Start an agent on another host, or remove those versions" if lacking else ""
        back = command_line("drain", host, "--undo")
        why = _state(found) + (cure if found.needed else "")
        if looping:
            why = (
                f"{host} is not drained: the agent on {first_few(looping)} keeps restarting, and "
                f"makes no progress. See its log, and repair it"
            )
        echo(f"error: {why}", err=True)
        echo(f"the drain goes on; to cancel it, run: {back}", err=True)
        click.get_current_context().exit(EXIT_FAILED)


def _state(found: Draining) -> str:
    if not found.agents:
        return (
            f"{found.host} gets no more copies, but its agent is gone. Start the agent to move its "
            f"copies to other hosts"
        )
    if found.unknown:
        return f"the copies of {found.unknown[0]} are not known: its agent is starting"
    if not found.needed:
        return f"{found.host} is drained: the cluster needs none of its copies"
    return f"{found.host} is still needed for {first_few(found.needed)}"


def _lacking_hosts(client: TrackerClient) -> str:
    """Return why the first version that lacks copies cannot get them, as the end of a progress
    line. The text is empty if nothing is in the way."""
    lacking = next(client.missing_copies(), None)
    if lacking is None:
        return ""
    name = f"{lacking.name}@v{lacking.version}"
    obstacle = client.copies(name).obstacle
    return f"; {name}: {obstacle}" if obstacle else ""

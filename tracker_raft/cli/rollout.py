"""The command ``rollout``: how far the hosts are that should have a name."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import asdict, replace
from functools import partial

import click

from tracker_raft.cli.common import EXIT_FAILED, emit_json, json_option
from tracker_raft.cli.placements import reference_argument
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import time_option
from tracker_raft.client import Rollout, RolloutHost, TrackerClient
from tracker_raft.client.old_failures import OldFailures
from tracker_raft.output.printing import aligned, echo, echo_lines
from tracker_raft.output.screen import Line, screen
from tracker_raft.output.units import first_few, size
from tracker_raft.protocol.commands import RolloutState
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.system.stopping import stopped_by_signals

TURN_S = 1.0
TURN_S_MIN, HOSTS_PER_S = 0.2, 200
"""Small fleets are read more often, so that a wait ends soon after the last host is ready."""
NAMED_MAX = 20
PRINTED = 100, 60
"""Columns and rows where the output is no terminal."""
ORDER = (
    RolloutState.FAILED,
    RolloutState.GONE,
    RolloutState.FETCHING,
    RolloutState.WAITING,
    RolloutState.HAS,
)
"""What needs attention comes first."""
STYLES = {RolloutState.FAILED: "red", RolloutState.GONE: "yellow", RolloutState.HAS: "green"}


@click.command(
    short_help="Show which hosts have a placed name.",
    help="""\
    Show how many of the hosts that should have NAME have its present version, and how far the
    others are. On a terminal it is followed until all have it, or until Ctrl-C.

    With '--wait' it ends with status 0 once all have the version that it began with. It ends with
    1 if that cannot be: another version took its place, all other hosts failed, no host is there,
    or nothing has the name. A host that failed before the wait gets another attempt. Hosts that
    are gone are named, and do not count.

    \b
    Examples:
      p2p-cluster rollout models/a@stable
      p2p-cluster tag models/a@v7 stable && p2p-cluster rollout models/a@stable --wait
    """,
)
@reference_argument
@click.option("--wait", "waits", is_flag=True, help="End when all have it, or when that cannot be.")
@time_option("--timeout", "With --wait: fail after 90s, 15m, 2h or 7d.")
@trackers_option
@json_option
def rollout(
    name: str, waits: bool, timeout_s: float | None, trackers: str | None, as_json: bool
) -> None:
    if timeout_s is not None and not waits:
        raise click.UsageError("--timeout needs --wait")
    until_s = time.monotonic() + timeout_s if timeout_s else float("inf")
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        wait = Wait(client.rollout(name), time.monotonic(), is_strict=waits)
        is_live = sys.stdout.isatty() and not as_json
        if (waits or is_live) and _goes_on(wait, until_s):
            _follow(client, wait, until_s, is_live=is_live, waits=waits)
    found = wait.found
    if as_json:
        obstacle = wait.obstacle or found.obstacle
        emit_json({**asdict(found), "complete": wait.is_complete, "obstacle": obstacle})
    else:
        echo_lines(line.text for line in frame(found, *PRINTED))
    if not waits:
        return
    name = repo_url(name)
    if gone := _named(found, RolloutState.GONE):
        echo(f"warning: {name}: gone, and not counted: {gone}", err=True)
    if not wait.is_complete:
        why = wait.obstacle or f"not all hosts have it after {timeout_s:g} s"
        failed = _named(found, RolloutState.FAILED)
        echo(f"error: {name}: {why}{f' (failed: {failed})' if failed else ''}", err=True)
        click.get_current_context().exit(EXIT_FAILED)


class Wait:
    """Decides when a wait for a rollout ends. Pure; times are monotonic.

    ``is_strict``: it is for the version that it began with, and gives hosts that had failed before
    another attempt.
    """

    def __init__(self, found: Rollout, now_s: float, *, is_strict: bool = True) -> None:
        self._is_strict = is_strict
        self._old = OldFailures(found.hosts if is_strict else (), now_s)
        self._file = found.file
        self.update(found, now_s)

    def update(self, found: Rollout, now_s: float) -> None:
        self.found = found
        self._file = began = self._file or found.file  # a name at an origin gets its version late
        self.obstacle = replace(found, hosts=self._old.as_waiting(found.hosts, now_s)).obstacle
        """Why the wait has failed; empty: it has not."""
        now = found.file
        if not self._is_strict or began is None or now is None:
            return
        if (now.version, now.content) != (began.version, began.content):
            self.obstacle = f"v{began.version} was superseded by v{now.version} during the wait"

    @property
    def is_complete(self) -> bool:
        return self.found.is_complete and not self.obstacle


def _goes_on(wait: Wait, until_s: float) -> bool:
    return not wait.is_complete and not wait.obstacle and time.monotonic() < until_s


def _follow(
    client: TrackerClient, wait: Wait, until_s: float, *, is_live: bool, waits: bool
) -> None:
    """Ask again until the rollout ends. Without ``waits``, Ctrl-C is a usual end too."""
    with ExitStack() as ends:
        if not waits:
            ends.enter_context(stopped_by_signals())
        show = ends.enter_context(screen()) if is_live else None
        while _goes_on(wait, until_s):
            if show is not None:
                show(partial(frame, wait.found))
            time.sleep(min(TURN_S, max(TURN_S_MIN, len(wait.found.hosts) / HOSTS_PER_S)))
            wait.update(client.rollout(wait.found.name), time.monotonic())


def _named(found: Rollout, state: RolloutState) -> str:
    return first_few(sorted(one.host for one in found.hosts if one.state is state), NAMED_MAX)


def frame(found: Rollout, columns: int, rows: int) -> list[Line]:
    """The lines for a screen of this size. Pure."""
    version = "" if found.file is None else f" v{found.file.version}, {size(found.file.size)}"
    head = [Line(f"{repo_url(found.name)}{version}: {summary(found)}", "bold")]
    if not found.hosts:
        return head
    hosts = sorted(found.hosts, key=lambda one: (ORDER.index(one.state), one.host, one.peer))
    room = max(rows - len(head) - 2, 1)
    cut = hosts[:room]
    agents = Counter(one.host for one in hosts)
    # Two users can have agents on one host. The id of a peer begins with its host.
    names = [one.host if agents[one.host] == 1 else one.peer for one in cut]
    table = [(name, *_row(one)) for name, one in zip(names, cut, strict=True)]
    lines, _ = aligned(("host", "state", "done", "rate", "why"), table, columns)
    styles = ["dim", *(STYLES.get(one.state, "") for one in cut)]
    more = [Line(f"and {len(hosts) - room} more", "dim")] if len(hosts) > room else []
    return [*head, *map(Line, lines, styles), *more]


def summary(found: Rollout) -> str:
    """``8 of 10 hosts have it, 1 fetching, 1 failed``."""
    others: Sequence[str] = [
        f"{count} {state}" for state in (*ORDER[2:4], *ORDER[:2]) if (count := found.count(state))
    ]
    if not found.hosts or (found.file is None and not found.is_bound):
        return found.obstacle
    have = f"{found.count(RolloutState.HAS)} of {len(found.hosts)} hosts have it"
    few = [f"copies without an agent: {found.unassigned}"] if found.unassigned else []
    return ", ".join([have, *others, *few])


def _row(one: RolloutHost) -> tuple[str, ...]:
    is_moving = one.state is RolloutState.FETCHING
    rate = f"{size(one.rate_bytes_s)}/s" if is_moving and one.rate_bytes_s else "-"
    return one.state, f"{one.percent} %", rate, one.message or "-"

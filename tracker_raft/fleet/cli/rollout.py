"""The command ``rollout``: shows a rollout, waits for it, and steers it."""

from __future__ import annotations

import re
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict
from functools import partial
from typing import Any

import click

from tracker_raft.cli.common import EXIT_FAILED, echo_error, emit_json, json_option
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import Parsed, time_option
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import BadRequest, NotFound, P2PError
from tracker_raft.fleet.cli.history import print_history
from tracker_raft.fleet.cli.placements import reference_argument
from tracker_raft.fleet.client.absences import awaited_server, departures
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.client.rollout_wait import RolloutFailed, Wait
from tracker_raft.fleet.client.stragglers import Stragglers
from tracker_raft.fleet.client.undo import check_movable, described
from tracker_raft.fleet.client.verdict import Standing, Status, Tally, judge, standing_of
from tracker_raft.fleet.client.waiting import Waiter
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.rollouts import SkipHost
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.protocol.fields import VERSION_MAX, brief, split_reference
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.printing import aligned, echo, echo_lines
from tracker_raft.support.output.screen import Line, screen
from tracker_raft.support.output.units import duration, first_few, size
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.streams import as_text

PRINTED = 100, 60
"""The columns and rows to assume when the output is not a terminal."""
TROUBLE = RolloutState.FAILED, SwitchState.RETURNING, RolloutState.GONE
MOVING = (
    Standing.RESTARTING,
    SwitchState.SWITCHING,
    RolloutState.FETCHING,
    SwitchState.QUEUED,
    RolloutState.WAITING,
)
ORDER: Sequence[str] = (*TROUBLE, *MOVING, RolloutState.HAS)
"""The order in which a rollout's hosts are listed by state. Those that need attention come
first."""
STYLES = {RolloutState.FAILED: "red", RolloutState.GONE: "yellow", RolloutState.HAS: "green"}
PRESENCES: dict[str, str] = {
    Presence.WAITING: "its server waits for a proven version",
    Presence.STARTING: "its server is starting",
    Presence.ABSENT: "no server runs",
    Presence.CRASHING: "its server is in a crash loop",
}


def _version_of(text: object) -> int:
    digits = str(text).removeprefix("v")
    if not re.fullmatch(r"[1-9][0-9]{0,18}", digits) or int(digits) > VERSION_MAX:
        raise BadRequest(f"{brief(text)}: expected the number of a version, such as 7 or v7")
    return int(digits)


@click.command(
    short_help="Show, wait for or undo a rollout.",
    help="""\
    Show which version of NAME each host runs, how far it is with the current one, and the last good
    version: the latest one whose rollout completed. On a terminal, the screen updates until all
    hosts are ready, or until Ctrl-C.

    With '--wait', the command exits with status 0 once all hosts have the version and their switch
    commands have succeeded. It exits with status 1 as soon as waiting cannot help, and prints the
    cause and the remedy. A host that failed to fetch before the wait gets another attempt. Hosts
    that are gone or skipped are listed, but do not count.

    '--undo' moves the tag to the last good version, and waits. If the tag names that version
    already, it goes to the good version before it. For a name without a tag, it publishes the files
    of the good version again. With '--version N' it fails unless NAME still names vN, so a repeat
    never goes back twice. Scripts use 'push --wait --undo-on-failure'.

    '--history' lists the latest releases: their version, time, user and state, and why they failed.
    For a name without a tag, it covers all placed references of that name.

    \b
    Examples:
      p2p-cluster rollout models/a@stable
      p2p-cluster tag models/a@v7 stable && p2p-cluster rollout models/a@stable --wait
      p2p-cluster rollout models/a@stable --retry --wait
      p2p-cluster rollout models/a@stable --skip gpu3 --wait
      p2p-cluster rollout models/a@stable --undo --version 7 --timeout 30m
      p2p-cluster rollout models/a@stable --history
    """,
)
@reference_argument
@click.option("--wait", "waits", is_flag=True, help="Wait until the rollout succeeds or fails.")
@click.option(
    "--retry", is_flag=True, help="Make hosts repeat failed switches, and resume a halted rollout."
)
@click.option(
    "--skip",
    "skipped",
    multiple=True,
    metavar="HOST",
    help="Let rollouts go past this host until it works again. Repeatable.",
)
@click.option("--undo", is_flag=True, help="Go back to the last good version, and wait.")
@click.option(
    "--version",
    type=Parsed("version", _version_of),
    metavar="N",
    help="With --wait or --undo: fail unless NAME names this version.",
)
@click.option("--history", is_flag=True, help="List the latest releases, oldest first.")
@time_option("--timeout", "With --wait or --undo: fail after 90s, 15m, 2h or 7d.")
@trackers_option
@json_option
def rollout(
    name: str,
    waits: bool,
    retry: bool,
    skipped: tuple[str, ...],
    undo: bool,
    version: int | None,
    history: bool,
    timeout_s: float | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    waits, hosts = waits or undo, [*dict.fromkeys(map(as_text, skipped))]
    if timeout_s is not None and not waits:
        raise click.UsageError("--timeout needs --wait or --undo")
    if version is not None and (not waits or retry or hosts):
        raise click.UsageError("--version needs --wait or --undo, without --retry and --skip")
    if history and (waits or retry or hosts):
        raise click.UsageError("--history only lists; omit --wait, --retry, --skip and --undo")
    _check_steering(name, hosts, retry=retry, undo=undo)
    limit, is_live = Deadline(timeout_s) if timeout_s else None, sys.stdout.isatty() and not as_json
    failure, more = None, dict[str, Any]()

    def say(text: str) -> None:
        if not as_json:
            echo(f"{repo_url(name)}: {text}", err=True)

    options = [word for host in hosts for word in ("--skip", host)]
    options += ["--retry"] * retry + ["--undo"] * undo + ["--wait"] * (waits and not undo)
    options += ["--history"] * history + (["--version", str(version)] if version else [])
    options += ["--timeout", f"{timeout_s:g}s"] if timeout_s else []
    with (
        TrackerClient(settings=cluster_meant(trackers)) as client,
        _placed_instead(client, name, options),
    ):
        if history:
            print_history(client, name, as_json)
            return
        for host in hosts:
            count = client.skip_host(name, host, deadline_s=_step_s(client, limit))
            more.setdefault("skipped", []).extend([host] if count else [])
            say(_skipped(host, count))
        if retry:
            more["retried"] = client.retry_rollout(name, deadline_s=_step_s(client, limit))
            say(_retried(more["retried"]))
        if undo:
            done = client.undo_rollout(name, version=version, deadline_s=_step_s(client, limit))
            version, more["undone"] = done.file.version, asdict(done)
            echo(described(done), err=True)
            if done.warning:
                echo(f"warning: {done.warning}", err=True)
        if waits:
            waiter = Waiter(
                client, [name], limit, version=version, has_answered=bool(more), has_released=undo
            )
            wait, failure = _wait(waiter, name, is_live)
        else:
            wait = _watch(client, name, is_live)
    if as_json:
        emit_json({**rollout_json(wait), **more})
    else:
        echo_lines(line.text for line in frame(wait.found, *PRINTED))
    if waits:
        warn_of_uncounted(wait.found)
    elif not as_json and wait.verdict.cure:
        echo(wait.verdict.text, err=True)
        if wait.verdict.otherwise:
            echo(wait.verdict.otherwise, err=True)
    if failure is not None:
        if as_json:
            raise failure  # the group prints it as an object
        echo_error(failure, str(failure))
        click.get_current_context().exit(EXIT_FAILED)


def _step_s(client: TrackerClient, limit: Deadline | None) -> float | None:
    """Return the time limit of a skip, retry or undo before the wait for the rollout. Slow trackers
    may use all of ``--timeout``."""
    return None if limit is None else max(limit.left_s(), client.config.deadline_s)


def _check_steering(name: str, hosts: Sequence[str], *, retry: bool, undo: bool) -> None:
    if undo and (retry or hosts):
        raise click.UsageError(
            f"--undo gives up the current version, and {'--retry' if retry else '--skip'} goes on "
            f"with it; give only one of them"
        )
    try:
        if undo:
            check_movable(name)
        for host in hosts:
            SkipHost(name, host)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None


@contextmanager
def _placed_instead(client: TrackerClient, name: str, options: Sequence[str]) -> Iterator[None]:
    """Reword a :class:`NotFound` from the block if another reference of the name is placed. The new
    error suggests the command for that reference."""
    try:
        yield
    except NotFound:
        bare, placed = name.partition("@")[0], []
        with suppress(P2PError):
            placed = [one.name for one in client.placements(bare)]
        others = [one for one in placed if one.partition("@")[0] == bare]
        if "--undo" in options:  # a numbered version cannot go back
            others = [one for one in others if not isinstance(split_reference(one)[1], int)]
        if not others or name in others:
            raise
        raise NotFound(
            f"{repo_url(name)} is not placed, but {repo_url(others[0])} is: run "
            f"{quoted_command('rollout', repo_url(others[0]), *options)}"
        ) from None


def _skipped(host: str, count: int) -> str:
    if not count:
        return f"{host} runs the current version, so there is nothing to skip"
    return f"rollouts go past {host} until it works again"


def _retried(count: int) -> str:
    if not count:
        return "no switch has failed, so there is nothing to retry"
    return f"cleared {count} failed {'switch' if count == 1 else 'switches'}; the rollout goes on"


def _wait(waiter: Waiter, name: str, is_live: bool) -> tuple[Wait, RolloutFailed | None]:
    try:
        with _live(is_live) as show:
            waiter.run(show or naming_stragglers())
    except RolloutFailed as failure:
        if failure.rollout is None:
            raise
        return waiter.waits[name], failure
    except KeyboardInterrupt:
        echo(interrupted([name]), err=True)
        raise
    return waiter.waits[name], None


def _watch(client: TrackerClient, name: str, is_live: bool) -> Wait:
    """Return the present state of a rollout. With ``is_live``, show its progress until it ends, and
    return the last state. Ctrl-C is a usual end."""
    first = Wait(client.rollout(name), 0, is_strict=False)
    if not is_live or first.is_complete or first.obstacle:
        return first
    waiter = Waiter(client, [name], None, is_strict=False)
    with stopped_by_signals(), suppress(RolloutFailed), _live(is_live) as show:
        waiter.run(show)
    return waiter.waits.get(name, first)


@contextmanager
def _live(is_live: bool) -> Iterator[Callable[[Rollout], None] | None]:
    """Yield a function that draws a rollout on the terminal, or None unless ``is_live``. It takes
    over the terminal only at its first call."""
    with ExitStack() as ends:
        draw = None

        def show(found: Rollout) -> None:
            nonlocal draw
            draw = draw or ends.enter_context(screen())
            draw(partial(frame, found))

        yield show if is_live else None


def naming_stragglers() -> Callable[[Rollout], None]:
    """Return a callback that prints a line for each host that holds up a rollout."""
    watched = defaultdict[str, Stragglers](Stragglers)
    last: dict[str, Rollout] = {}

    def show(found: Rollout) -> None:
        if last.get(found.name) is found:  # the trackers are away, and no host can report
            watched.pop(found.name, None)
        last[found.name] = found
        for line in watched[found.name].news(found, time.monotonic()):
            echo(line, err=True)

    return show


def interrupted(names: Sequence[str]) -> str:
    again = " and ".join(quoted_command("rollout", repo_url(name), "--wait") for name in names)
    return f"interrupted; the rollout goes on. To wait again, run {again}"


def warn_of_uncounted(found: Rollout) -> None:
    twins = _gone_namesakes(found)
    hosts = Tally(one for one in found.hosts if one.peer not in twins)
    if twins:
        echo(
            f"warning: {repo_url(found.name)}: {first_few(sorted({*twins.values()}))}: the live "
            f"agent counts. Another agent with that host name is gone ({first_few([*twins])}): it "
            f"had another store, or ran on a second host with that name",
            err=True,
        )
    for why in (Standing.GONE, Standing.SKIPPED):
        if names := hosts.names(why):
            echo(f"warning: {repo_url(found.name)}: {why}, and not counted: {names}", err=True)
    for note in departures(found) if found.is_complete else ():
        echo(f"{repo_url(found.name)}: {note}", err=True)
    version = found.file.version if found.file else 0
    gone = (one for one in found.hosts if one.state is RolloutState.GONE and one.peer not in twins)
    stale = [one for one in gone if one.server and one.runs not in (0, version)]
    if servers := [f"v{one.runs} on {one.host}" for one in stale]:
        echo(
            f"warning: {repo_url(found.name)}: a server whose agent is gone may still answer with "
            f"{first_few(servers)}. Restart the agent there, or stop the server",
            err=True,
        )


def _gone_namesakes(found: Rollout) -> dict[str, str]:
    """Map each gone agent to its host name, if a live agent that counts has the same name.

    A host with a new store and two hosts with one name look alike here. So the gone agent stays
    listed, but nothing says that its host is gone.
    """
    live = {one.host for one in found.hosts if one.state != RolloutState.GONE and not one.skipped}
    gone = (one for one in found.hosts if standing_of(one) is Standing.GONE)
    return {one.peer: one.host for one in gone if one.host in live}


def rollout_json(wait: Wait) -> dict[str, Any]:
    found, verdict = wait.found, judge(wait.found)
    return {
        **asdict(found),
        "complete": wait.is_complete,
        "obstacle": wait.obstacle or verdict.obstacle,
        "status": verdict.status,
        "cure": verdict.cure,
        "waits_for": sorted(one.host for one in found.awaited if one.state is not RolloutState.HAS),
    }


def headline(found: Rollout) -> str:
    version = "" if found.file is None else f" v{found.file.version}, {size(found.file.size)}"
    return f"{repo_url(found.name)}{version}: {summary(found)}"


def frame(found: Rollout, columns: int, rows: int) -> list[Line]:
    """Return the lines that show a rollout on a screen of this size. Pure."""
    good = f"; last good: v{found.last_good}" if found.last_good else ""
    soak = "" if found.soak_s is None else f"; soak: {found.soak_s:g} s"
    head = [Line(headline(found) + soak + good, "bold")]
    if awaited := awaited_server(found):
        head.append(Line(awaited, "yellow"))
    if not found.hosts:
        return head
    hosts = sorted(found.hosts, key=lambda one: (ORDER.index(state_of(one)), one.host, one.peer))
    room = max(rows - len(head) - 2, 1)
    cut = hosts[:room]
    agents = Counter(one.host for one in hosts)
    # Two users can have agents on one host. The id of a peer begins with its host.
    names = [one.host if agents[one.host] == 1 else one.peer for one in cut]
    has_servers = any(one.server for one in hosts)
    table = [{"host": name, **_row(one, has_servers)} for name, one in zip(names, cut, strict=True)]
    is_known = any(one.runs or one.down or one.skipped for one in hosts)
    heads = [head for head in table[0] if head != "runs" or is_known]
    if not any(one.programs or one.left for one in hosts):
        heads.remove("programs")
    lines, _ = aligned(heads, ([row[head] for head in heads] for row in table), columns)
    styles = ["dim", *(STYLES.get(one.state, "") for one in cut)]
    more = [Line(f"and {len(hosts) - room} more", "dim")] if len(hosts) > room else []
    return [*head, *map(Line, lines, styles), *more]


def state_of(host: RolloutHost) -> str:
    """The state of a host, or the step of its switch, which says more."""
    if standing_of(host) is Standing.RESTARTING:
        return Standing.RESTARTING
    if host.switch is None or host.state is RolloutState.GONE:
        return host.state
    is_failed = host.state is RolloutState.FAILED and host.switch is not SwitchState.RETURNING
    return host.state if is_failed else host.switch


def summary(found: Rollout) -> str:
    """Summarise a rollout, as in ``8 of 10 hosts have it, 1 fetching, 1 failed``."""
    if found.is_past:
        return "all hosts had it, and another release has begun since"
    counts = Counter(map(state_of, found.hosts))
    others = [f"{counts[state]} {state}" for state in (*MOVING, *TROUBLE) if counts[state]]
    if not found.hosts or (found.file is None and not found.is_bound):
        return found.obstacle
    counts_of = "agents" if _gone_namesakes(found) else "hosts"
    have = f"{found.count(RolloutState.HAS)} of {len(found.hosts)} {counts_of} have it"
    few = [f"copies without an agent: {found.unassigned}"] if found.unassigned else []
    skipped = sum(one.skipped for one in found.hosts)
    counted = ", ".join([have, *others, *few]) + (f" ({skipped} skipped)" if skipped else "")
    if (status := judge(found).status) in (Status.HALTED, Status.BLOCKED):
        return f"{counted}; {status}"
    return f"{counted}; {found.at_once} at a time" if found.at_once else counted


def _row(one: RolloutHost, has_servers: bool) -> dict[str, str]:
    is_moving = one.state is RolloutState.FETCHING
    rate = f"{size(one.rate_bytes_s)}/s" if is_moving and one.rate_bytes_s else "-"
    notes = [
        "" if one.switching_s is None else f"for {duration(one.switching_s)}",
        one.message,
        "retries by itself" if one.retries else "",
        "the release waits for it" if standing_of(one) is Standing.RESTARTING else "",
        PRESENCES.get(one.presence, "") if one.state is not RolloutState.GONE else "",
        "its agent keeps restarting" if one.keeps_restarting else "",
        "no server has loaded it here" if has_servers and _only_stores(one) else "",
    ]
    return {
        "state": state_of(one),
        "done": f"{one.percent} %",
        "rate": rate,
        "runs": _runs(one) + (", skipped" if one.skipped else ""),
        "programs": ", ".join([*one.programs, *(f"{name} (left)" for name in one.left)]) or "-",
        "why": "; ".join(filter(None, notes)) or "-",
    }


def _only_stores(one: RolloutHost) -> bool:
    return one.state is RolloutState.HAS and not (one.server or one.presence)


def _runs(one: RolloutHost) -> str:
    if one.down:
        return f"down (was v{one.runs})" if one.runs else "down"
    behind = f" ({one.behind} behind)" if one.behind else ""
    return f"v{one.runs}{behind}" if one.runs else "-"

"""The commands on placements and agents: which hosts should have which names."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import asdict, replace
from functools import partial
from typing import Any, TypeVar

import click

from tracker_raft.cli.common import APP, check_no_path, emit_json, json_option, prefix_argument
from tracker_raft.cli.near_names import near_names
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import Duration, Parsed, time_option
from tracker_raft.client.calls.arguments import OMITTED
from tracker_raft.client.references import reference_meant
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.fleet.cli.agents_wait import wait_for_agents
from tracker_raft.fleet.client.results import Placement
from tracker_raft.fleet.client.waiting import is_unreachable
from tracker_raft.fleet.protocol.agents import join_labels
from tracker_raft.fleet.protocol.placements import COPIES_MAX, SOAK_MAX_MS, TTL_MAX_MS, TTL_MIN_MS
from tracker_raft.fleet.protocol.turns import parse_at_once
from tracker_raft.origins.protocol.image_names import image_meant
from tracker_raft.origins.protocol.placed_repos import is_repo, placed_name, repo_url
from tracker_raft.protocol.fields import split_reference
from tracker_raft.settings import Settings
from tracker_raft.support.output.hints import command_line, quoted_command
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import duration, first_few, size
from tracker_raft.support.system.streams import as_text
from tracker_raft.support.values import labels_of

ALL = "all"
NAMED_MAX = 20
_Function = TypeVar("_Function", bound=Callable[..., Any])


class Copies(click.ParamType):  # type: ignore[type-arg]  # no generic before click 8.4
    """The type of an option that takes a number of copies, or ``all``."""

    name = "copies"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> object:
        if value == ALL:
            return value
        return click.IntRange(1, COPIES_MAX)(value, param, ctx)


def checked_reference(ctx: click.Context, param: click.Parameter, value: str) -> str:
    """Check an argument that names what to place: a reference, or the URL of a repository or an
    image. Return the name under which it is placed."""
    try:
        if (name := placed_name(as_text(value))) != as_text(value):
            return name
        check_no_path(value)
        split_reference(as_text(value))
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None
    return as_text(value)


def _selector(ctx: click.Context, param: click.Parameter, value: tuple[str, ...]) -> str:
    try:
        return join_labels(labels_of(as_text(",".join(value)))) if value else OMITTED
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


reference_argument = click.argument("name", metavar="NAME[@TAG|@vN]", callback=checked_reference)
copies_option = click.option(
    "--copies",
    type=Copies(),
    default=ALL,
    show_default=True,
    metavar="N|all",
    help="How many of the matching hosts keep a copy. The trackers replace a lost copy.",
)


def _at_once(value: object) -> int | str:
    try:
        hosts, percent = parse_at_once(value)
    except BadRequest as error:  # click names the option
        raise BadRequest(error.message.replace("at_once is", "it is", 1)) from None
    return hosts or f"{percent}%"


def at_once_option(help: str) -> Callable[[_Function], _Function]:
    return click.option("--at-once", type=Parsed("hosts", _at_once), metavar="N|P%", help=help)


def on_option(help: str) -> Callable[[_Function], _Function]:
    return click.option(
        "--on", multiple=True, metavar="KEY=VALUE,...", callback=_selector, help=help
    )


@click.command(
    short_help="Make hosts fetch a name and keep it.",
    help="""\
    Make hosts fetch NAME and keep it. Each host needs an agent, and '--on' selects them by their
    labels. The hosts also fetch each new version of NAME, or each version that TAG moves to. If the
    name or tag does not exist yet, the command warns, and hosts fetch it once it is pushed.

    hf://[datasets/]ORG/NAME[@REVISION][/PATH] places a repository of the Hugging Face Hub in the
    mirror of each host ('agent --hf'). oci://REGISTRY/REPO[:TAG|@DIGEST] places a container image
    ('agent --oci'). After you move its tag, place it again: 'rollout --wait' then waits for the new
    image.

    \b
    Examples:
      p2p-cluster place models/a@stable --on gpu=h200,zone=a
      p2p-cluster place models/a@stable --at-once 25% --soak 30s
      p2p-cluster place models/a --copies 3
      p2p-cluster place tools --on host=worker-7
      p2p-cluster place hf://org/model
      p2p-cluster place oci://ghcr.io/org/server:1.4
    """,
)
@reference_argument
@on_option("Only hosts with all these labels. Repeatable. Default: all hosts.")
@copies_option
@at_once_option(
    "Take at most this many hosts out of service for a new version, and halt the rollout at the "
    "first failure. All hosts still fetch at once. The strictest limit among the placements of a "
    "reference applies to all its hosts. Default: no limit."
)
@click.option(
    "--soak",
    "soak_s",
    type=Duration(0.001, SOAK_MAX_MS / 1000, or_zero=True),
    metavar="TIME",
    help="How long each host must run a new version before its turn ends. A worker that dies in "
    "that time fails the switch. Default: 5s for Python workers under --at-once, 1s without it, "
    "and 0 for switch commands.",
)
@trackers_option
@json_option
def place(
    name: str,
    on: str,
    copies: int | str,
    at_once: int | str | None,
    soak_s: float | None,
    trackers: str | None,
    as_json: bool,
) -> None:
    _place(name, on, copies, at_once, None, trackers, as_json, soak_s=soak_s)


@click.command(
    short_help="Make hosts fetch a name ahead of time.",
    help="""\
    Make hosts fetch NAME now, so that jobs or a later release find the files there. The hosts only
    fetch: they run no switch command. The preheat is a placement that expires. After that, each
    host keeps the files until it needs the space.

    \b
    Example:
      p2p-cluster preheat datasets/b --on zone=a --for 8h
    """,
)
@reference_argument
@on_option("Only hosts with all these labels. Repeatable. Default: all hosts.")
@copies_option
@at_once_option("Has no effect, because no host switches.")
@click.option(
    "--for",
    "ttl_s",
    type=Duration(TTL_MIN_MS / 1000, TTL_MAX_MS / 1000),
    default="1d",
    show_default=True,
    metavar="TIME",
    help="How long the placement lasts: 90s, 15m, 2h or 7d.",
)
@trackers_option
@json_option
def preheat(
    name: str,
    on: str,
    copies: int | str,
    at_once: int | str | None,
    ttl_s: float,
    trackers: str | None,
    as_json: bool,
) -> None:
    _place(name, on, copies, at_once, ttl_s, trackers, as_json)


def _place(
    name: str,
    on: str,
    copies: int | str,
    at_once: int | str | None,
    ttl_s: float | None,
    trackers: str | None,
    as_json: bool,
    *,
    soak_s: float | None = None,
) -> None:
    for flag, value in ("--at-once", at_once), ("--soak", soak_s):
        if value is not None and is_repo(name):
            raise click.UsageError(
                f"hosts do not switch to a repository such as {repo_url(name)}; omit {flag}"
            )
    settings = cluster_meant(trackers)
    with TrackerClient(settings=settings) as client:
        before = _placements_of(client, name)
        count = copies if isinstance(copies, int) else None
        put = partial(client.place, repo_url(name), on, count, ttl_s, soak_s=soak_s)
        ask = partial(_place_now_or_ahead, settings, put)
        done = ask(at_once=at_once) if ttl_s is None else ask(fetch_only=True)
        after = _placements_of(client, name) if any(one.at_once for one in before) else []
    if done.fetch_only and at_once is not None:
        echo("warning: --at-once has no effect, because a preheat only fetches", err=True)
    for warning in _limit_warnings(before, after, done, at_once):
        echo(f"warning: {warning}", err=True)
    if warning := _soak_warning(before, done, soak_s):
        echo(f"warning: {warning}", err=True)
    if as_json:
        emit_json(asdict(done))
        return
    name, where = repo_url(name), f" with {done.on}" if done.on else ""
    end = f" for {duration(done.left_s)}" if done.left_s else ""
    end += f", {done.at_once} at a time" if done.at_once else ""
    end += "" if done.soak_s is None else f", with a soak of {done.soak_s:g} s"
    placed = "preheated" if done.fetch_only else "placed"
    if not done.hosts:
        echo(
            f"{name} is {placed}{end}, but no host{where} has an agent now; agents that start "
            f"later fetch it"
        )
        echo(f"to list the hosts and their labels, run: {command_line('agents')}", err=True)
        if done.on:
            undo = command_line("unplace", name, "--on", done.on)
            echo(f"if a label is mistyped, remove this placement: {undo}", err=True)
        return
    few = f", {done.copies} are wanted" if done.copies and done.copies > done.hosts else ""
    echo(f"{name} is {placed} on {_hosts(done.hosts)}{where}{end}{few}")
    echo(f"to see their progress, run: {command_line('rollout', name)}", err=True)


def _soak_warning(before: list[Placement], done: Placement, asked_s: float | None) -> str:
    if asked_s is not None and (done.soak_s or 0) > asked_s + 0.001:
        return f"another placement of {done.name} has a longer soak, which applies to all its hosts"
    lost_s = max((one.soak_s or 0 for one in before), default=0)
    if lost_s and done.soak_s is None and not done.fetch_only:
        return (
            f"{done.name} now has the default soak. To keep the former one, place it again with "
            f"--soak {lost_s:g}s"
        )
    return ""


def _placements_of(client: TrackerClient, reference: str) -> list[Placement]:
    return [one for one in client.placements(reference.partition("@")[0]) if one.name == reference]


def _place_now_or_ahead(settings: Settings, ask: Callable[..., Placement], **how: Any) -> Placement:
    try:
        return ask(**how)
    except NotFound as missing:
        done = replace(ask(ahead=True, **how), is_pending=True)
        echo(f"warning: {_not_yet(settings, done, missing)}", err=True)
        return done


def _limit_warnings(
    before: Iterable[Placement],
    after: Iterable[Placement],
    done: Placement,
    asked: int | str | None,
) -> Iterator[str]:
    """Yield warnings if the limit ``--at-once`` will not work as the user expects. ``before`` and
    ``after`` are the placements of the same reference around the change. ``asked`` is the limit
    that the user gave."""
    if done.at_once and done.at_once != asked:
        yield (
            f"another placement of {done.name} has the limit --at-once {done.at_once}, which "
            f"applies to all its hosts. To change it, place each of them again; "
            f"{quoted_command('placements', done.name.partition('@')[0])} lists them"
        )
    unlimited = {one.on for one in after if not (one.at_once or one.fetch_only)}
    if lost := next((one.at_once for one in before if one.at_once and one.on in unlimited), None):
        yield (
            f"{done.name} was placed with --at-once {lost}, and now all hosts switch at once. To "
            f"keep the limit, place it again with --at-once {lost}"
        )


def _not_yet(settings: Settings, done: Placement, missing: NotFound) -> str:
    name, at, which = done.name.partition("@")
    near = " or ".join(repr(one + at + which) for one in near_names(settings, name))
    undo = command_line("unplace", done.name, *(("--on", done.on) if done.on else ()))
    question = f" Did you mean {near}?" if near else ""
    if image := image_meant(done.name):
        question += f" If it is a container image, place {image} instead."
    elif meant := reference_meant(done.name):
        question = f" A tag or version follows '@'. Did you mean {meant}?"
    return (
        f"{missing.message}.{question} Hosts fetch {done.name} once it is pushed. If it is "
        f"mistyped, run: {undo}"
    )


def _hosts(count: int) -> str:
    return "1 host" if count == 1 else f"{count} hosts"


@click.command(
    short_help="End a placement.",
    help="""\
    End the placements of NAME, or with '--on' only the one with these labels. Hosts keep the files
    until they need the space. The placements that remain keep the '--at-once' limit, and a halt.

    \b
    Example:
      p2p-cluster unplace models/a@stable
    """,
)
@reference_argument
@on_option("Only the placement with these labels.")
@trackers_option
def unplace(name: str, on: str, trackers: str | None) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        unnamed = [] if on else _placements_of(client, name)
        client.unplace(repo_url(name), on)
        left = _placements_of(client, name) if on else []
    echo(f"{repo_url(name)} is not placed{f' on {on}' if on else ''} any more")
    if any(one.on for one in unnamed):
        count = "1 placement" if len(unnamed) == 1 else f"{len(unnamed)} placements"
        where = first_few([f"on {one.on or 'all hosts'}" for one in unnamed], NAMED_MAX)
        echo(f"ended {count}: {where}", err=True)
    if limit := next((one.at_once for one in left if one.at_once), None):
        echo(f"it stays placed elsewhere, with --at-once {limit}", err=True)


@click.command(
    short_help="List the placements.",
    help="""\
    List the placements and preheats of names that start with PREFIX. 'at once' is the limit in
    force, which all placements of a reference share.

    \b
    Example:
      p2p-cluster placements models/
    """,
)
@click.argument("prefix", default="", callback=prefix_argument)
@trackers_option
@json_option
def placements(prefix: str, trackers: str | None, as_json: bool) -> None:
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        found = list(client.placements(prefix))
        paced = {one.name for one in found if one.at_once}
        switches = client.switches() if paced and not as_json else ()
        halted = [one.name for one in switches if one.halted and one.name in paced]
    if as_json:
        emit_json({"placements": [*map(asdict, found)]})
        return
    columns = ["name", "on", "copies", "hosts", "ends in"]
    columns += ["at once"] if paced else []
    columns += ["soak"] if any(one.soak_s is not None for one in found) else []
    columns += ["kind"] if any(one.fetch_only for one in found) else []
    print_table(columns, ([row[column] for column in columns] for row in map(_row, found)))
    if halted:
        echo(f"halted: {first_few(halted, NAMED_MAX)}; '{APP} rollout NAME' says why", err=True)
    if pending := [*dict.fromkeys(one.name for one in found if one.is_pending)]:
        echo(f"not published, so hosts wait for a push: {first_few(pending, NAMED_MAX)}", err=True)


def _row(one: Placement) -> dict[str, object]:
    return {
        "name": repo_url(one.name),
        "on": one.on or "all hosts",
        "copies": one.copies or ALL,
        "hosts": one.hosts,
        "ends in": duration(one.left_s) if one.left_s else "-",
        "at once": "-" if one.fetch_only else one.at_once or ALL,
        "soak": "-" if one.soak_s is None else f"{one.soak_s:g} s",
        "kind": "preheat" if one.fetch_only else "placement",
    }


@click.command(
    short_help="List the hosts with an agent.",
    help="""\
    List the agents with their labels, and how full their stores are. An agent that stops answering
    is listed as gone for an hour.

    \b
    Example:
      p2p-cluster agents
    """,
)
@click.option(
    "--wait",
    "wanted",
    type=click.IntRange(1),
    metavar="N",
    help="First wait until N agents are running.",
)
@time_option("--timeout", "With --wait: fail after 90s, 15m, 2h or 7d.")
@trackers_option
@json_option
def agents(
    wanted: int | None, timeout_s: float | None, trackers: str | None, as_json: bool
) -> None:
    if timeout_s is not None and wanted is None:
        raise click.UsageError("--timeout needs --wait N")
    with TrackerClient(settings=cluster_meant(trackers)) as client:
        if wanted is None:
            found = [*client.agents()]
        else:
            is_hopeless = partial(is_unreachable, client)
            found = wait_for_agents(client.agents, wanted, timeout_s, is_hopeless=is_hopeless)
    found.sort(key=lambda one: (one.host, one.peer))
    if as_json:
        emit_json({"agents": [*map(asdict, found)]})
        return
    rows = [
        (
            one.host,
            ",".join(f"{key}={value}" for key, value in one.labels.items()) or "-",
            size(one.store_bytes),
            size(one.store_limit_bytes) if one.store_limit_bytes else "-",
            one.state + ", drained" * one.draining + ", late" * bool(one.late_s),
            f"{duration(one.seen_s)} ago",
            one.peer,
        )
        for one in found
    ]
    columns = "host", "labels", "store", "limit", "state", "seen", "peer"
    print_table(columns, rows, spare=("peer", "limit"))
    if not found:
        echo(f"no host has an agent; '{APP} agent' starts one on this host", err=True)

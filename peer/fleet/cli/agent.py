"""``p2p-cluster agent``: the agent of this host."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from copy import replace
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Any

import click

from peer.cli.options import (
    make_peer,
    peer_options,
    signed_by_option,
)
from peer.fleet.agent_socket.location import WORKERS_SOCKET, find_socket
from peer.fleet.cli.options import store_option
from peer.fleet.store.local.directory import Readers, with_servers
from peer.fleet.store.local.location import default_places, default_store
from peer.fleet.store.reserve import Reserve, reserve_of
from peer.gateways.cli.hub import mirror_meant, mirror_options
from peer.gateways.cli.options import oci_meant, oci_options, s3_meant, s3_options
from peer.gateways.s3.options import BUCKET, environment
from peer.peer import Peer
from tracker_raft.cli.common import given_path
from tracker_raft.cli.selection import cluster_meant, settings_given, trackers_option
from tracker_raft.cli.value_types import SIZE, Duration, Parsed
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.fleet.protocol.agents import HOST_LABEL
from tracker_raft.fleet.switch_settings import NO_SERVER_STATUS, SWITCH_TIMEOUT_S, command_of
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.printing import echo, echo_lines
from tracker_raft.support.output.units import duration, size
from tracker_raft.support.system import outputs
from tracker_raft.support.system.descriptors import raise_limit
from tracker_raft.support.system.own_files import if_unwritable
from tracker_raft.support.system.readiness import pauses_until_ready
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.streams import as_text
from tracker_raft.support.values import labels_of

if TYPE_CHECKING:
    from peer.fleet.agent.core import AgentCore

_ARGUMENTS = f"{__name__}.arguments"

REGISTER_S, REGISTER_POLL_S = 10.0, 0.02
"""How long ``--detach`` waits for the trackers, and how often it looks."""

WATCH_S = 10.0
"""The seconds between two checks for changes to the served files. It is long because other programs
rarely change a store."""


LIMIT_MIN = 1_000_000
"""The smallest ``--limit``, in bytes. A smaller store is not worth an agent, so the user has
forgotten the unit."""
SWITCH_S = 0.02
"""A thread that waits for the interpreter lock wakes at this interval. With Python's 5 ms, the
waiting threads of an agent that lacks CPU time use up most of what it gets."""


def _labels(context: click.Context, option: click.Parameter, value: tuple[str, ...]) -> Any:
    try:
        labels = labels_of(as_text(",".join(value)))
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None
    if HOST_LABEL in labels:
        raise click.BadParameter(f"{HOST_LABEL!r} is always the name of this host; use another key")
    return labels


def _limit(context: click.Context, option: click.Parameter, limit: int | None) -> int | None:
    if limit is not None and limit < LIMIT_MIN:
        raise click.BadParameter(f"{size(limit)} is too small for a store; add a unit: 200G, 2T")
    return limit


def _readers(context: click.Context, option: click.Parameter, value: str | None) -> Readers | None:
    try:
        return None if value is None else Readers.parse(value)
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


def _group(context: click.Context, option: click.Parameter, value: str | None) -> int | None:
    readers = _readers(context, option, value)
    if readers is not None and readers.everybody:
        raise click.BadParameter("a server can halt a release, so name a Unix group")
    return None if readers is None else readers.group


def _retire(reference: str) -> None:
    from peer.fleet.agent_socket.connection import AgentFailed, LocalAgent

    if (place := find_socket(settings_given().agent)) is None:
        raise LocalError("no agent of this user is running; start it, or run this as its user")
    try:
        LocalAgent(place).retire(reference)
    except AgentFailed as error:
        raise LocalError(f"{error}; nothing was retired") from None
    echo(f"this host no longer waits for the servers of {reference} that have ended")
    echo(f"if its rollout has halted here, run {quoted_command('rollout', reference, '--retry')}")


class _Agent(click.Command):
    """A click command that remembers its arguments, so that ``--detach`` can pass them on."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[_ARGUMENTS] = [*args]
        return super().parse_args(ctx, args)


def _share_or_size(text: str) -> Reserve | int:
    """Read ``--reserve``. A size gives a number of bytes, as with every other option."""
    found = reserve_of(text)
    return found if found.percent else found.size_bytes


@click.command(
    cls=_Agent,
    short_help="Run the agent, which fetches and serves files for this host.",
    help="""\
    Run the agent of this host until Ctrl-C, or in the background with --detach. The agent keeps
    files in a store and serves them to other hosts. It fetches each version that 'p2p-cluster
    place' assigns to this host.

    'get', 'follow' and Python programs of the same user find the agent automatically. If several
    programs ask for the same version, the agent fetches it once.

    The agent never evicts a copy that the cluster needs, and it evicts nothing while the trackers
    do not answer. It exits with status 1 if it loses its store or socket, or if the trackers refuse
    its key.

    \b
    Examples:
      p2p-cluster agent --detach
      p2p-cluster agent --stop
      p2p-cluster agent --hf
      p2p-cluster agent --s3
      p2p-cluster agent --oci
      p2p-cluster agent --on-switch './reload.sh "$P2P_SWITCH_PATH"'
      p2p-cluster agent --store /srv/p2p/store --paths /srv/p2p/paths --readable-by all
      p2p-cluster agent --store /scratch/p2p --limit 2T --label gpu=h200 --label zone=a
    """,
)
@click.option(
    "--detach",
    is_flag=True,
    help="Run in the background, with a log file. Return when the agent serves.",
)
@click.option(
    "--stop",
    is_flag=True,
    help="Stop this user's agent, or the agent of --store, and wait until it has ended.",
)
@click.option(
    "--retire",
    metavar="NAME@TAG",
    help="Tell the running agent that a name's server has left this host for good.",
)
@click.option("--ready-fd", type=click.IntRange(min=3), hidden=True)
@store_option("~/.local/share/p2p-cluster-store, or where XDG_DATA_HOME says")
@click.option(
    "--limit",
    type=SIZE,
    callback=_limit,
    metavar="SIZE",
    help="Maximum size of the store: 200G, 2T. The agent evicts unused duplicates first, and last "
    "copies last. Default: the free space of the disk.",
)
@click.option(
    "--reserve",
    type=Parsed("reserve", _share_or_size),
    metavar="PERCENT|SIZE",
    help="Keep so much of the store's disk free: 20%, 50G or 0. The agent evicts for it, also when "
    "other programs fill the disk, and refuses a version that fits only inside it. Default: 5%, "
    "which a version may use if nothing else helps.",
)
@click.option(
    "--reserve-floor",
    type=Parsed("reserve-floor", _share_or_size),
    metavar="PERCENT|SIZE",
    help="Let placed versions and pushed copies use the reserve until only so much is free.",
)
@click.option(
    "--label",
    "labels",
    multiple=True,
    callback=_labels,
    metavar="KEY=VALUE",
    help="Label this host for 'place --on': gpu=h200. The label 'host' always holds the host's "
    "name. The label 'zone' and --zone default to each other. Repeatable.",
)
@click.option(
    "--labels-file",
    type=given_path,
    metavar="FILE",
    help="Take more labels from FILE, one KEY=VALUE on each line. The agent notices changes within "
    "seconds.",
)
@click.option(
    "--paths",
    type=given_path,
    metavar="DIR",
    help="Keep a read-only DIR/NAME@TAG for each name that is placed here. DIR must be new or "
    "empty, and on the store's file system. Default: 'paths' in the store.",
)
@click.option(
    "--readable-by",
    "readers",
    callback=_readers,
    metavar="all|GROUP",
    help="Let other Unix users and containers read the paths, and nothing else of the store.",
)
@click.option(
    "--server-group",
    callback=_group,
    envvar="P2P_SERVER_GROUP",
    metavar="GROUP",
    help="Let the Python servers of this Unix group take part in rollouts, with "
    f"P2P_AGENT=DIR/{WORKERS_SOCKET}. They can read --paths DIR, and get no other right.",
)
@click.option(
    "--on-switch",
    type=Parsed("command", command_of),
    metavar="COMMAND",
    help="Run COMMAND with /bin/sh when this host switches a placed name to a version. COMMAND "
    "gets P2P_SWITCH_NAME, P2P_SWITCH_VERSION, P2P_SWITCH_PATH and P2P_SWITCH_PREVIOUS_PATH. If it "
    "fails, the host returns to its previous version. Exit status "
    f"{NO_SERVER_STATUS} means that this host has no server now.",
)
@click.option(
    "--switch-timeout",
    "switch_timeout_s",
    type=Duration(),
    metavar="TIME",
    help="Stop the switch command after this time, and count it as failed. Default: "
    f"{duration(SWITCH_TIMEOUT_S)}.",
)
@mirror_options
@s3_options
@oci_options
@signed_by_option
@peer_options
@trackers_option
def agent(
    detach: bool, stop: bool, retire: str | None, ready_fd: int | None, **options: Any
) -> None:
    if retire is not None:
        if detach or stop:
            raise click.UsageError("--retire asks a running agent; give it alone")
        return _retire(retire)
    if detach and stop:
        raise click.UsageError("--detach and --stop cannot be combined; run --stop first")
    if stop or (detach and ready_fd is None):
        from peer.fleet.cli import background  # the agent itself does not need it

        if stop:
            return background.stop(options["store"], settings_given().agent)
        arguments = click.get_current_context().meta[_ARGUMENTS]
        return background.detach(arguments, cluster_meant(options["trackers"]).agent)

    from peer.fleet.agent.heartbeat import Cloned
    from peer.fleet.agent.watchdog import Rejoined

    outputs.serve()

    def announce(summary: list[str], core: AgentCore) -> None:
        nonlocal ready_fd
        echo_lines(summary if detach else [*summary, "serving; Ctrl-C stops"])
        if ready_fd is not None and _settles(core):
            outputs.drain()  # the waiting command shows the warnings in the log
            with suppress(BrokenPipeError), os.fdopen(ready_fd, "wb") as pipe:
                pipe.write(os.fsencode("\n".join(map(shown, summary))))
            ready_fd = None
        for pause_s in pauses_until_ready(lambda: core.heartbeat.is_heard, "the trackers"):
            if core.fatal is not None:
                break
            time.sleep(pause_s)

    while True:
        try:
            return _run(announce, **options)
        except Cloned as error:
            echo(f"{error}; this agent restarts with a new id", err=True)
        except Rejoined as error:
            echo(f"{error}; this agent restarts with it", err=True)


def _settles(core: AgentCore) -> bool:
    """Wait until the trackers know the agent, so that the user's next command finds it. Return
    False if the agent is about to fail."""
    until_s = time.monotonic() + REGISTER_S
    while not core.heartbeat.is_heard and core.fatal is None:
        if time.monotonic() >= until_s:
            echo(
                "warning: no tracker has answered yet. The agent serves its store and keeps "
                "trying; 'p2p-cluster status' shows the trackers",
                err=True,
            )
            break
        time.sleep(REGISTER_POLL_S)
    return core.fatal is None


def _run(
    announce: Callable[[list[str], AgentCore], None],
    store: Path | None,
    limit: int | None,
    reserve: Reserve | int | None,
    reserve_floor: Reserve | int | None,
    labels: dict[str, str],
    labels_file: Path | None,
    paths: Path | None,
    readers: Readers | None,
    server_group: int | None,
    on_switch: str | None,
    switch_timeout_s: float | None,
    hf: Address | None,
    hf_names: list[str],
    s3: Address | None,
    s3_names: list[str],
    oci: Address | None,
    oci_share: list[str],
    oci_from: tuple[str, ...],
    trackers: str | None,
    **settings: Any,
) -> None:
    # Imported here: they load libraries that other commands do not need.
    from peer.fleet.agent.ownership import listening, owned
    from peer.fleet.agent.shell_commands import check_commands
    from peer.fleet.agent.signers import with_signers
    from peer.fleet.store.store import ContentStore
    from peer.gateways.host import HostAgent

    meant = cluster_meant(trackers)  # before anything is created
    mirror, gateway = mirror_meant(hf, hf_names), s3_meant(s3, s3_names)
    images = oci_meant(oci, oci_share, oci_from)
    store = store or _default_store()
    try:
        check_commands(meant.but(on_switch=on_switch), store, paths)
        readers = with_servers(readers, server_group, paths)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    raise_limit()
    sys.setswitchinterval(SWITCH_S)
    if reserve_floor is not None:
        if reserve is None:
            raise click.UsageError("--reserve-floor is a part of --reserve; give that too")
        reserve = replace(reserve_of(reserve), floor=reserve_of(reserve_floor))
    with if_unwritable("name a writable directory with --store"):
        contents = ContentStore(store, limit_bytes=limit, reserve=reserve)
    reserved, whole = contents.reserve_bytes(), contents.disk.total_bytes(contents.directory)
    if reserved >= whole > 0:
        raise click.UsageError(
            f"--reserve {size(reserved)} leaves nothing of the store's disk, which has "
            f"{size(whole)}; give a smaller size, or a share such as 20%"
        )
    with (
        stopped_by_signals(),
        owned(contents.directory) as peer_id,
        listening(meant.agent) as (place, listener),
        make_peer(
            Peer, trackers, **settings, peer_id=peer_id, no_agent=True, watch_s=WATCH_S
        ) as peer,
        HostAgent(
            contents,
            peer,
            peer.client,
            listener,
            labels=with_signers(labels, "own") if settings.get("signed_by") else labels,
            labels_file=labels_file,
            on_event=lambda line: echo(line, err=True),
            mirror=mirror,
            s3=gateway,
            oci=images,
            paths=paths,
            readers=readers,
            server_group=server_group,
            on_switch=on_switch,
            switch_timeout_s=switch_timeout_s,
        ) as running,
    ):
        of = f" of {size(limit)}" if limit else ""
        summary = [f"agent    {peer.id}", f"address  {peer.address}"]
        summary.append(f"store    {contents.directory}")
        summary.append(f"size     {size(contents.used_bytes())}{of}")
        summary.append(f"reserve  {size(reserved)} of the disk's {size(whole)}")
        summary.append(f"socket   {place}")
        if paths is not None or readers is not None:
            summary.append(f"paths    {running.paths.directory}")
        if server_group is not None:
            summary.append(f"servers  export P2P_AGENT={running.paths.directory / WORKERS_SOCKET}")
        if running.mirror is not None:
            summary.append(f"mirror   of {running.mirror.upstream}, for programs after:")
            summary.append(f"         export HF_ENDPOINT={running.mirror.endpoint}")
            summary.append("         export HF_HUB_DISABLE_XET=1")
        if running.s3 is not None:
            summary.append(f"s3       s3://{BUCKET}/NAME@TAG/PATH, for programs after:")
            for variable, value in environment(running.s3.endpoint).items():
                summary.append(f"         export {variable}={quote(value)}")
        if running.oci is not None:
            summary.append(f"images   {running.oci.endpoint}, a mirror for containerd and podman")
            summary += (f"         may share private layers of {one}/" for one in oci_share)
        try:
            announce(summary, running.agent.core)
            running.wait()
        except KeyboardInterrupt:
            echo("stopping")


def _default_store() -> Path:
    if (store := default_store()) != (lasting := default_places()[0]):
        echo(
            f"warning: the store lies in the cache, and may hold the only copy of a push. Stop the "
            f"agent, and rename {store} to {lasting}",
            err=True,
        )
    return store

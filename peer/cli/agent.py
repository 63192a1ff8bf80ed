"""``p2p-cluster agent``: the agent of this host."""

from __future__ import annotations

from pathlib import Path
from shlex import quote
from typing import Any

import click

from peer.cli.gateways import s3_meant, s3_options
from peer.cli.hub import mirror_meant, mirror_options
from peer.cli.options import (
    default_store,
    make_peer,
    peer_options,
    signed_by_option,
    store_option,
)
from peer.gateways.s3.options import BUCKET, environment
from peer.store.local.directory import Readers
from tracker_raft.cli.common import given_path
from tracker_raft.cli.selection import cluster_meant, trackers_option
from tracker_raft.cli.value_types import SIZE, Parsed
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.output.printing import echo
from tracker_raft.output.units import duration, size
from tracker_raft.protocol.agents import HOST_LABEL
from tracker_raft.switch_settings import SWITCH_TIMEOUT_S, command_of, timeout_of
from tracker_raft.system.descriptors import raise_limit
from tracker_raft.system.stopping import stopped_by_signals
from tracker_raft.system.streams import as_text
from tracker_raft.values import labels_of

WATCH_S = 10.0
"""Between two looks at the files that it serves: hardly anybody else changes a store."""


LIMIT_MIN = 1_000_000
"""Bytes. A smaller store has nothing that is worth an agent, so the unit was forgotten."""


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
        raise click.BadParameter(f"{size(limit)} are too few for a store; write 200G or 2T")
    return limit


def _readers(context: click.Context, option: click.Parameter, value: str | None) -> Readers | None:
    try:
        return None if value is None else Readers.parse(value)
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


@click.command(
    short_help="Fetch, keep and serve contents for this host.",
    help="""\
    Keep a store of contents, serve it to other hosts, and fetch for the programs of this one, until
    Ctrl-C. 'get', 'follow' and Python programs of the same user find the agent by themselves.
    However many of them want a content, it is fetched once.

    The agent also fetches what 'p2p-cluster place' places on this host, and each new version of it.
    After a restart it serves what it had. With --http its files can be read there too.

    It never evicts a copy that the cluster needs, and nothing while the trackers do not answer. It
    ends with status 1 if it loses its store or socket, or if the trackers refuse its key.

    \b
    Examples:
      p2p-cluster agent
      p2p-cluster agent --hf
      p2p-cluster agent --s3
      p2p-cluster agent --on-switch './reload.sh "$P2P_SWITCH_PATH"'
      p2p-cluster agent --store /srv/p2p/store --paths /srv/p2p/paths --readable-by all
      p2p-cluster agent --store /scratch/p2p --limit 2T --label gpu=h200 --label zone=a
    """,
)
@store_option("'store' in the user's cache directory")
@click.option(
    "--limit",
    type=SIZE,
    callback=_limit,
    metavar="SIZE",
    help="Bytes that the store may have: 200G, 2T. What was used longest ago goes first. Default: "
    "what the disk has.",
)
@click.option(
    "--label",
    "labels",
    multiple=True,
    callback=_labels,
    metavar="KEY=VALUE",
    help="Describes this host to 'place --on': gpu=h200. Its name is the label 'host'. Repeatable.",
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
    "--on-switch",
    type=Parsed("command", command_of),
    metavar="COMMAND",
    help="Run this with /bin/sh when a placed name switches to a version here. It gets "
    "P2P_SWITCH_NAME, P2P_SWITCH_VERSION, P2P_SWITCH_PATH and P2P_SWITCH_PREVIOUS_PATH. If it "
    "fails, the host returns to its previous version.",
)
@click.option(
    "--switch-timeout",
    "switch_timeout_s",
    type=Parsed("time", timeout_of),
    metavar="TIME",
    help="End that command and its children after this time, as a failure. Default: "
    f"{duration(SWITCH_TIMEOUT_S)}.",
)
@mirror_options
@s3_options
@signed_by_option
@peer_options
@trackers_option
def agent(**options: Any) -> None:
    from peer.agent.heartbeat import Cloned

    while True:
        try:
            return _run(**options)
        except Cloned as error:
            echo(f"{error}; this one starts again with a new id", err=True)


def _run(
    store: Path | None,
    limit: int | None,
    labels: dict[str, str],
    paths: Path | None,
    readers: Readers | None,
    on_switch: str | None,
    switch_timeout_s: float | None,
    hf: Address | None,
    hf_names: list[str],
    s3: Address | None,
    s3_names: list[str],
    trackers: str | None,
    **settings: Any,
) -> None:
    # Imported here: they load libraries that other commands do not need.
    from peer.agent.ownership import listening, owned
    from peer.agent.shell_commands import check_commands
    from peer.agent.signers import with_signers
    from peer.gateways.host import HostAgent
    from peer.store import ContentStore

    meant = cluster_meant(trackers)  # before anything is created
    mirror, gateway = mirror_meant(hf, hf_names), s3_meant(s3, s3_names)
    store = store or default_store()
    try:
        check_commands(meant.but(on_switch=on_switch), store, paths)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    raise_limit()
    contents = ContentStore(store, limit_bytes=limit)
    with (
        stopped_by_signals(),
        owned(contents.directory) as peer_id,
        listening(meant.agent) as (place, listener),
        make_peer(trackers, **settings, peer_id=peer_id, no_agent=True, watch_s=WATCH_S) as peer,
        HostAgent(
            contents,
            peer,
            peer.client,
            listener,
            labels=with_signers(labels, "own") if settings.get("signed_by") else labels,
            on_event=lambda line: echo(line, err=True),
            mirror=mirror,
            s3=gateway,
            paths=paths,
            readers=readers,
            on_switch=on_switch,
            switch_timeout_s=switch_timeout_s,
        ) as running,
    ):
        of = f" of {size(limit)}" if limit else ""
        echo(f"agent    {peer.id}")
        echo(f"address  {peer.address}")
        echo(f"store    {contents.directory}")
        echo(f"size     {size(contents.used_bytes())}{of}")
        echo(f"socket   {place}")
        if paths is not None or readers is not None:
            echo(f"paths    {running.paths.directory}")
        if running.mirror is not None:
            echo(f"mirror   of {running.mirror.upstream}, for programs after:")
            echo(f"         export HF_ENDPOINT={running.mirror.endpoint}")
            echo("         export HF_HUB_DISABLE_XET=1")
        if running.s3 is not None:
            echo(f"s3       s3://{BUCKET}/NAME@TAG/PATH, for programs after:")
            for variable, value in environment(running.s3.endpoint).items():
                echo(f"         export {variable}={quote(value)}")
        echo("serving; Ctrl-C stops")
        try:
            running.wait()
        except KeyboardInterrupt:
            echo("stopping")

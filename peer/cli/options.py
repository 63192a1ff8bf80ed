"""Options that several transfer commands share, and the peer that they configure."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import click

from peer.node import Peer
from tracker_raft.cli.common import given_path
from tracker_raft.cli.selection import cluster_meant
from tracker_raft.cli.value_types import RATE, time_option
from tracker_raft.config import is_loopback
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.output.printing import echo
from tracker_raft.settings import PieceEncryption, pieces_of
from tracker_raft.system.user_dirs import NO_HOME, user_cache
from tracker_raft.values import text_of

_Function = TypeVar("_Function", bound=Callable[..., Any])


def peer_options(function: _Function) -> _Function:
    """The options of every command that creates a :class:`Peer`, for :func:`make_peer`."""
    options = (
        click.option(
            "--listen",
            metavar="HOST:PORT",
            help="Address to serve on; port 0 picks a free one. Default: loopback if the trackers "
            "are local; with --insecure, the address that reaches them.",
        ),
        click.option(
            "--advertise",
            metavar="HOST[:PORT]",
            help="Address announced to peers. Default: --listen.",
        ),
        click.option(
            "--insecure",
            is_flag=True,
            help="Serve other machines, without authentication or encryption.",
        ),
        click.option(
            "--zone",
            metavar="Z",
            help="Label of this location. Peers with the same label come first.",
        ),
        click.option(
            "--up", type=RATE, metavar="RATE", help="Upload limit: 12M, 50MiB/s, 100Mbit."
        ),
        click.option("--down", type=RATE, metavar="RATE", help="Download limit, as for --up."),
        click.option(
            "--pieces",
            type=click.Choice([str(one) for one in PieceEncryption], case_sensitive=False),
            help="Whether connections between peers with a certificate stay encrypted. Default: "
            "auto, which is 'clear' for one user on one machine, and 'tls' otherwise.",
        ),
        click.option(
            "--http",
            metavar="HOST:PORT",
            help="Serve metrics and health there; port 0 picks a free one. Beyond loopback it "
            "wants certificates of the cluster. Default: nowhere.",
        ),
    )
    for option in reversed(options):
        function = option(function)
    return function


def store_option(default: str) -> Callable[[_Function], _Function]:
    """Add ``--store``. ``default``: as the help names it."""
    text = f"Directory of the store. Default: {default}."
    return click.option("--store", type=given_path, metavar="DIR", help=text)


def default_store() -> Path:
    """Raises :class:`LocalError` if the user has no home directory."""
    if (place := user_cache()) is None:
        raise LocalError(f"{NO_HOME}: name a directory with --store; nothing was done")
    return place / "store"


agent_option = click.option(
    "--no-agent",
    is_flag=True,
    help="Fetch without the agent of this machine, also if one runs.",
)


def freshness_options(function: _Function) -> _Function:
    """Add ``--fresh`` and ``--offline``, which is None if the settings decide."""

    def given(context: click.Context, option: click.Parameter, value: bool) -> bool | None:
        if value and (context.params.get("fresh") or context.params.get("offline")):
            raise click.UsageError("--fresh asks the trackers, and --offline does not; give one")
        return value if option.name == "fresh" else value or None

    function = click.option(
        "--offline",
        is_flag=True,
        callback=given,
        help="Ask no tracker: use what the store of this host has. Also P2P_OFFLINE=1.",
    )(function)
    return click.option(
        "--fresh",
        is_flag=True,
        callback=given,
        help="Fail if no tracker answers. Default: then use the version that was last verified "
        "on this host, if the store has it, with a warning.",
    )(function)


def output_option(function: _Function) -> _Function:
    """Add ``--output``, as text: a trailing slash matters (:meth:`Peer.fetch`)."""

    def given(context: click.Context, option: click.Parameter, value: str | None) -> str | None:
        if value == "":
            raise click.BadParameter("it is empty; use './' for the current directory")
        return value

    return click.option(
        "-o",
        "--output",
        metavar="PATH",
        callback=given,
        shell_complete=given_path.shell_complete,
        help="Where to write the content. A PATH that ends with '/' is the directory to put it in. "
        "Default: the last part of the name, in the current directory.",
    )(function)


signed_by_option = click.option(
    "--signed-by",
    multiple=True,
    metavar="KEY|NAME",
    help="Fetch only what this key signed, or the keys in a list of publishers that it signed, and "
    "believe it for the whole namespace from now on. 'any': whoever signed. Default: who signed "
    "the name first, or the namespace's list. Repeatable.",
)


def timeout_option(text: str) -> Callable[[_Function], _Function]:
    """``--timeout``, the time without a byte from any peer; ``text`` describes the effect."""
    return time_option("--timeout", text, default=30.0)


def make_peer(
    trackers: str | None,
    *,
    listen: str | None,
    advertise: str | None,
    insecure: bool,
    zone: str | None,
    up: int | None,
    down: int | None,
    pieces: str | None,
    http: str | None,
    no_agent: bool = False,
    **more: Any,
) -> Peer:
    """``more``: further arguments of :class:`Peer`. Raises :class:`click.UsageError` for invalid
    settings."""
    settings = cluster_meant(trackers).but(
        bind=listen,
        advertise=advertise,
        insecure=insecure or None,  # the option can only enable it
        zone=zone and text_of(zone),
        up_bytes_s=up,
        down_bytes_s=down,
        pieces=None if pieces is None else pieces_of(pieces),
    )
    try:
        peer = Peer(settings=settings, http=http, agent=False if no_agent else None, **more)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if peer.http is not None:
        scheme = "http" if is_loopback(peer.http.host) else "https"
        echo(f"metrics at {scheme}://{peer.http}/metrics", err=True)
    return peer

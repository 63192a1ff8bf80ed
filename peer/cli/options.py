"""Options that several transfer commands share, and the peer that they configure."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

import click

from peer.assembly.fetching_peer import FetchingPeer
from peer.limits import PeerLimits
from peer.transfer.download.errors import NoSource
from tracker_raft.cli.common import given_path
from tracker_raft.cli.selection import cluster_meant
from tracker_raft.cli.value_types import RATE, time_option
from tracker_raft.config import is_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.settings import PieceEncryption, pieces_of
from tracker_raft.support.output.printing import echo
from tracker_raft.support.values import text_of

Function = TypeVar("Function", bound=Callable[..., Any])

STANDARD_OUTPUT = "-"


def peer_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add the options of every command that creates a :class:`Peer`. :func:`make_peer` takes their
    values."""
    options = (
        click.option(
            "--listen",
            metavar="HOST:PORT",
            help="Address to serve on; port 0 picks a free one. Default: loopback if the trackers "
            "are there; else, with a certificate or --insecure, the address that reaches them.",
        ),
        click.option(
            "--advertise",
            metavar="HOST[:PORT]",
            help="Address announced to peers. Default: --listen.",
        ),
        click.option(
            "--insecure",
            is_flag=True,
            help="Without an identity, serve other machines with no authentication or encryption.",
        ),
        click.option(
            "--zone",
            metavar="Z",
            help="Name of this location. One peer of a zone brings each byte in, and the others "
            "get it from within the zone. In a fleet, an agent's default is its label 'zone'.",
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
            help="Serve metrics and health checks at this address; port 0 picks a free one. "
            "Beyond loopback, callers need a certificate of the cluster.",
        ),
    )
    for option in reversed(options):
        function = option(function)
    return function


agent_option = click.option(
    "--no-agent",
    is_flag=True,
    help="Fetch in this process, even if an agent runs on this machine.",
)


def freshness_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add ``--fresh`` and ``--offline`` to a command. Without its flag, ``offline`` is None, and
    the settings decide."""

    def given(context: click.Context, option: click.Parameter, value: bool) -> bool | None:
        if value and (context.params.get("fresh") or context.params.get("offline")):
            raise click.UsageError("--fresh asks the trackers, and --offline does not; choose one")
        return value if option.name == "fresh" else value or None

    function = click.option(
        "--offline",
        is_flag=True,
        callback=given,
        help="Use only this host's store, and ask no tracker. Also P2P_OFFLINE=1.",
    )(function)
    return click.option(
        "--fresh",
        is_flag=True,
        callback=given,
        help="Give the version that the trackers name, also while this host waits for its turn, "
        "and fail if none answers. Default: warn, and use this host's version.",
    )(function)


def output_option(*, streams: bool) -> Callable[[Function], Function]:
    """Return a decorator that adds ``--output``. Its value stays a string, because a trailing slash
    matters to :meth:`Peer.fetch`. Only a command that ``streams`` takes :data:`STANDARD_OUTPUT`."""

    def given(context: click.Context, option: click.Parameter, value: str | None) -> str | None:
        if value == "":
            raise click.BadParameter("it is empty; use './' for the current directory")
        if value == STANDARD_OUTPUT and not streams:
            raise click.BadParameter(
                "only 'get' writes to standard output; name a path, or './-' for a file named '-'"
            )
        return value

    dash = "'-' writes one file to standard output. " if streams else ""
    return click.option(
        "-o",
        "--output",
        metavar="PATH",
        callback=given,
        shell_complete=given_path.shell_complete,
        help="Where to write the file or directory. 'DIR/' puts it inside DIR, and a single file "
        f"also goes into an existing DIR. {dash}Default: the last part of the name, in the current "
        "directory.",
    )


signed_by_option = click.option(
    "--signed-by",
    multiple=True,
    metavar="KEY|NAME",
    help="Accept only versions signed by this key or by a publisher on its list, and trust it for "
    "the whole namespace from now on. 'any' accepts every signer. Default: the first signer of the "
    "name, or the namespace's list. Repeatable.",
)


def timeout_option(text: str) -> Callable[[Function], Function]:
    """Return a decorator that adds a fetch's ``--timeout``, which defaults to None. ``text`` is the
    verb that opens its help, such as "Fail"."""
    return time_option(
        "--timeout",
        f"{text} after this long without progress. A slow transfer counts as progress. Default: "
        f"{PeerLimits().stall_timeout_s:g}s.",
    )


deadline_option = time_option(
    "--deadline", "Fail after this long in total; the next fetch resumes. Default: no limit."
)


@contextmanager
def naming_timeout() -> Iterator[None]:
    """Add a hint about ``--timeout`` to the error of a fetch that times out in the block. The error
    itself lacks it because agents, which report the same error, have no such option."""
    try:
        yield
    except NoSource as error:
        if not error.timed_out:
            raise
        raise NoSource(
            f"{error}. To wait longer, raise --timeout, which limits the time without progress"
        ) from error


def make_peer[Made: FetchingPeer](
    kind: type[Made],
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
) -> Made:
    """Create a peer of the class ``kind`` from command-line options, passing ``more`` on to it.
    Invalid settings raise :class:`click.UsageError`."""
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
        peer = kind(settings=settings, http=http, agent=False if no_agent else None, **more)
    except BadRequest as error:
        raise click.UsageError(str(error)) from None
    if peer.http is not None:
        scheme = "http" if is_loopback(peer.http.host) else "https"
        echo(f"metrics at {scheme}://{peer.http}/metrics", err=True)
    return peer

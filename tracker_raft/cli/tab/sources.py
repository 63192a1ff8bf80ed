"""Reads the nodes and names that Tab offers, from the cluster that the command line selects.

Each function imports what it needs, because most presses of Tab complete a command or an option.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import click

from tracker_raft.cli.common import CLUSTER_MEANT
from tracker_raft.cli.selection import cluster_meant, data_dir_meant, elsewhere
from tracker_raft.cli.tab.segments import PAGE, next_segments, segment_of
from tracker_raft.errors import P2PError
from tracker_raft.origins.protocol.operations import Origins
from tracker_raft.origins.protocol.placed_repos import is_repo
from tracker_raft.protocol.fields import check_name
from tracker_raft.protocol.files import List, Versions
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.trackers import Status

ASK_S: Final = 1.0
"""The time for all requests of one completion. The user's shell waits meanwhile."""

_Ask = Callable[[Operation, Callable[[dict[str, Any]], Any]], Any]
"""Runs a read, and passes the body of its reply to a function that decodes it."""


def nodes(ctx: click.Context, typed: str) -> list[str]:
    """Return the ids of the trackers. Those of a cluster of ``up`` need no request."""
    from tracker_raft.cli.target import attach

    trackers = _value(ctx, "trackers")
    if "trackers" not in ctx.params:
        data_dir = _value(ctx, "data_dir")
        return [*attach(Path(data_dir) if data_dir else None).nodes]
    if not elsewhere(trackers):
        return [*attach(data_dir_meant(trackers)).nodes]
    with _asking(ctx) as ask:
        return [*ask(Status(), lambda body: [str(one["node"]) for one in body["members"]])]


def nodes_and_roles(ctx: click.Context, typed: str) -> list[str]:
    from tracker_raft.cluster.targets import ROLES

    with suppress(P2PError, OSError, click.UsageError):
        return [*dict.fromkeys([*nodes(ctx, typed), *ROLES])]
    return [*ROLES]


def names(
    ctx: click.Context, typed: str, *, tags: bool = False, versions: bool = False, ending: str = ""
) -> list[str]:
    """Return the names that start with ``typed``, each up to its next ``/``. A whole name gets the
    ``ending``. After an ``@``, return the ``tags`` and the ``versions`` of that name."""
    from tracker_raft.client.decoding import Files, decode, decode_key
    from tracker_raft.client.page_results import Page

    def page(after: str) -> tuple[list[str], bool]:
        listed = ask(List(typed, after, PAGE), lambda body: decode(Page, body, index=0))
        return [one.name for one in listed.files], listed.more

    name, at, _ = typed.partition("@")
    if at and not (tags or versions):
        return []
    with _asking(ctx) as ask:
        if at:
            kept = ask(Versions(name), lambda body: decode_key(body, "files", Files))
            tagged = {f"{name}@{tag}" for one in kept for tag, _ in one.tags if tags}
            return [*sorted(tagged), *(one.versioned for one in reversed(kept) if versions)]
        found = next_segments(typed, page)
        with suppress(P2PError):  # the names are found, and origins are a bonus
            bound = ask(Origins(typed, limit=PAGE), _bound_names)
            found |= {segment_of(typed, one) for one in bound if not is_repo(one)}
    return [one if one.endswith("/") else one + ending for one in sorted(found)]


def _bound_names(body: dict[str, Any]) -> list[str]:
    return [check_name(one["name"]) for one in body["origins"]]


def _value(ctx: click.Context, name: str) -> str | None:
    """Return the text of an option. An incomplete line can leave other values in its place."""
    value = ctx.params.get(name)
    return str(value) if isinstance(value, str | Path) else None


@contextmanager
def _asking(ctx: click.Context) -> Iterator[_Ask]:
    """Connect to the selected cluster, for reads that need no leader and share one deadline.

    A :class:`TrackerClient` would also renew the user's certificate and save addresses, and Tab
    must change nothing.
    """
    from random import Random

    from tracker_raft.client.decoding import read_reply
    from tracker_raft.client.transport.deadline import Deadline
    from tracker_raft.client.transport.dial import TlsClient
    from tracker_raft.client.transport.requester import Requester
    from tracker_raft.config import Address, ClientConfig
    from tracker_raft.support.system.real_time import monotonic

    ctx.meta[CLUSTER_MEANT] = None  # so that the selection asks nothing for a warning
    settings = cluster_meant(_value(ctx, "trackers"))
    trackers = [*map(Address.parse, settings.trackers or ())]
    identity = settings.credentials_for(trackers)
    tls = None if identity is None else TlsClient(identity)
    deadline = Deadline(ASK_S, monotonic)
    with closing(Requester(trackers, ClientConfig(), Random(), monotonic, tls)) as requester:
        yield lambda read, decode: read_reply(
            read, requester.call(read, deadline, Level.LOCAL), decode
        )

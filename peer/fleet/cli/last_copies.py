"""Asks the trackers which versions the cluster would lose with a store, or with a part of it."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.local.holder import holders_of
from peer.transfer.announce.other_seeders import PEERS_ASKED
from tracker_raft.cli.common import APP, error_text
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.settings import Settings
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system.this_machine import host_name

CALL_S: Final = 5.0
CHECK_S: Final = 20.0
"""The time limit for checking all versions of one store with the trackers."""


def warnings_for(
    stores: Sequence[Path], cluster: Callable[[], Settings], among: Collection[bytes] | None = None
) -> list[str]:
    """Return warnings about the copies that the cluster would lose with ``stores``, or only with
    their contents that are ``among`` those given. A copy in another of these stores does not count,
    because it is removed too."""
    leaving = set[str]()
    for store in stores:
        with suppress(P2PError):
            leaving.update(holders_of(store))
    texts = (text for one in stores for text in _of_store(one, leaving, cluster, among))
    return [*dict.fromkeys(texts)]


def _of_store(
    store: Path, leaving: set[str], cluster: Callable[[], Settings], among: Collection[bytes] | None
) -> Iterator[str]:
    """Yield warnings about the last or needed copies in one store. ``leaving`` has the ids of all
    peers that are being removed. A failure to ask the trackers is a warning too, not an error."""
    only, needed, problem = list[str](), list[str](), ""
    try:
        stored = StoreLayout(store).ids()[0]
        if not (contents := sorted(one for one in stored if among is None or one in among)):
            return
        holders, until_s = holders_of(store), time.monotonic() + CHECK_S
        with TrackerClient(settings=cluster()) as client:
            counted = frozenset[bytes]()
            for holder in holders[:1]:
                with suppress(NotFound):
                    counted = AgentClient(client).held_copies(holder, deadline_s=CALL_S).needed
            for content in sorted(contents, key=lambda one: one not in counted):
                if time.monotonic() >= until_s:
                    problem = f"the check of {len(contents)} versions took over {CHECK_S:g} s"
                    break
                with suppress(NotFound):  # it is not published any more
                    names = [one.versioned for one in client.lookup_all(content, deadline_s=CALL_S)]
                    swarm = client.peers(content, limit=PEERS_ASKED, deadline_s=CALL_S).peers
                    if not any(one.complete and one.peer not in leaving for one in swarm):
                        only += names
                    elif content in counted:
                        needed += names
    except (P2PError, OSError, click.UsageError) as error:
        problem = error_text(error)
    drain = f"'{APP} drain {host_name()} --wait' while the agent runs"
    if only:
        yield (
            f"this host has the only copy of {first_few(sorted(only))}. To move tagged, placed and "
            f"pushed versions to other hosts, an operator first runs {drain}"
        )
    if needed:
        yield (
            f"the cluster counts on this host for a copy of {first_few(sorted(needed))}. To move "
            f"these copies, an operator first runs {drain}"
        )
    if problem:
        yield (
            f"the store {store} may hold the only copy of a version. To be safe, an operator first "
            f"runs {drain}. The trackers could not tell: {problem}"
        )

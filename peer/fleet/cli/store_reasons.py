"""Gathers why each stored version stays, for ``store ls`` and ``store gc``."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

import click

from peer.fleet.store.local.holder import holders_of
from peer.fleet.store.store import ContentStore
from tracker_raft.cli.selection import cluster_meant
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.staying import Staying, staying_on
from tracker_raft.protocol.deletion_rules import RULES, Reason, in_order


def reasons_in(
    store: ContentStore, trackers: str | None, *, ask: bool = True
) -> dict[bytes, list[Reason]]:
    """Return the store's own reasons, and those of the trackers if one answers."""
    here = store.snapshot()
    found = store.reasons([*here.stored, *here.unfinished])
    copies = [*here.stored, *here.damaged]
    staying = list[Staying]()
    is_known = False
    with suppress(P2PError, click.ClickException):
        if ask and copies and (agents := holders_of(store.directory)):
            with TrackerClient(settings=cluster_meant(trackers)) as client:
                staying, is_known = [*staying_on(client, agents[0], copies)], True
    # Most versions are the last of some name here, and that matters only once they are dropped.
    unpublished = {*copies} - {one.content for one in staying if one.version} if is_known else ()
    for content in found.keys() - unpublished:
        found[content] = [one for one in found[content] if one is not Reason.RETAINED]
    for one in staying:
        found[one.content] = in_order([*found.get(one.content, ()), *one.reasons])
    return found


def explained_reasons(reasons: Iterable[Iterable[Reason]]) -> list[str]:
    used = in_order(one for some in reasons for one in some)
    return [f"({one}): {RULES[one].meaning}" for one in used]

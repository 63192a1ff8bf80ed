"""Lists a store's own reasons why a content stays. Pure.

:mod:`tracker_raft.protocol.reasons` says what overrides each. The trackers have more reasons, so
the store also asks its :class:`~peer.store.eviction.CopyGuard`.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import NamedTuple

from peer.store.inventory import StoredContent
from tracker_raft.protocol.reasons import Reason


class HostFacts(NamedTuple):
    """What the catalog of a store does not show about its contents."""

    standby: Container[bytes] = ()
    """These are placed only for the name of the content that arrives, and no server runs them."""
    lent: Container[bytes] = ()
    latest: Container[bytes] = ()


def reasons_of(one: StoredContent, facts: HostFacts, *, is_used: bool) -> list[Reason]:
    holds = (
        (Reason.PINNED, one.pinned),
        (Reason.STANDBY if one.content in facts.standby else Reason.PLACED, one.placed),
        (Reason.IN_USE, is_used),
        (Reason.LENT, one.content in facts.lent),
        (Reason.LAST_HERE, one.content in facts.latest),
    )
    return [reason for reason, is_true in holds if is_true]


def latest_of(stored: Iterable[StoredContent]) -> set[bytes]:
    """Return the latest content of each name and tag. It is the base of the next delta, and the
    answer during an outage."""
    by_use = sorted(stored, key=lambda one: (one.placed, one.used_s))
    return {*{_moving(name): one.content for one in by_use for name in one.names}.values()}


def _moving(reference: str) -> str:
    name, _, number = reference.partition("@v")
    return name if number.isdigit() else reference

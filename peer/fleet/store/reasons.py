"""Lists a store's own reasons why a content stays. Pure.

:mod:`tracker_raft.protocol.deletion_rules` says what overrides each. The trackers have more
reasons, so the store also asks its :class:`~peer.fleet.store.consent.CopyGuard`.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from contextlib import suppress
from typing import NamedTuple

from peer.fleet.store.inventory import StoredContent
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.deletion_rules import Reason
from tracker_raft.protocol.fields import split_reference


class HostFacts(NamedTuple):
    """What the catalog of a store does not show about its contents."""

    standby: Container[bytes] = ()
    """These are placed only for the name of the content that arrives, and no server runs them."""
    lent: Container[bytes] = ()
    latest: Container[bytes] = ()


def reasons_of(one: StoredContent, facts: HostFacts, *, is_used: bool) -> list[Reason]:
    holds = (
        (Reason.PINNED, one.pinned),
        (Reason.SURPLUS if one.content in facts.standby else Reason.PLACED, one.placed),
        (Reason.IN_USE, is_used),
        (Reason.LENT, one.content in facts.lent),
        (Reason.RETAINED, one.content in facts.latest),
    )
    return [reason for reason, is_true in holds if is_true]


def latest_of(stored: Iterable[StoredContent], untagged: Container[str] = ()) -> set[bytes]:
    """Return the latest content of each name and tag. It is the base of the next delta, and the
    answer during an outage. The ``untagged`` references are gone. Their content is only such a
    base, so any later content of its name replaces it."""
    answers, bases = dict[str, bytes](), dict[str, bytes]()
    for one in sorted(stored, key=lambda one: (one.placed, one.used_s)):
        for reference in sorted(one.names, key=lambda name: name not in untagged):
            bases[name := name_of(reference)] = one.content
            if reference in untagged:
                answers.pop(name, None)
            else:
                answers[reference if tag_of(reference) else name] = one.content
    return {*answers.values(), *bases.values()}


def tag_of(reference: str) -> str:
    """Return the tag in ``NAME@TAG``, or empty text for any other reference."""
    with suppress(BadRequest):
        if isinstance(which := split_reference(reference)[1], str):
            return which
    return ""


def name_of(reference: str) -> str:
    with suppress(BadRequest):
        return split_reference(reference)[0]
    return reference  # a mirror has named it by its address

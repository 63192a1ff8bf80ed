"""Prepares writes whose conditions trackers of 0.10.0 cannot check.

Trackers confirm the feature only once the cluster version has risen. All of them have it then, so
it does not matter which one gets the write.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple, Protocol

from tracker_raft.client.references import (
    Lookups,
    Reference,
    current_reference,
    is_record,
    record_of,
    reference_of,
)
from tracker_raft.errors import UnknownOperation, Unsupported
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.files import conditions_unsupported

if TYPE_CHECKING:
    from collections.abc import Callable

    from tracker_raft.client.transport.call import Reply
    from tracker_raft.support.arguments import Duration


class Writer(Lookups, Protocol):
    """The part of a client that this module uses."""

    _checks_conditions: bool

    @property
    def call(self) -> Callable[..., Reply]: ...


class Target(NamedTuple):
    """The version that a write is for."""

    reference: str
    content: bytes
    """The ``expected_content`` of the write."""
    deadline_s: Duration | None
    """The time that is left for the write."""


def target_of(
    client: Writer, given: Reference, deadline_s: Duration | None, *, may_be_gone: bool = False
) -> Target:
    """Return what a write needs to act on ``given``, and for a record on no other files.

    While the trackers cannot check a record, it is looked up here. That raises :class:`NotFound`
    for other files, and for a version that is gone unless it ``may_be_gone``. Text costs no
    request.
    """
    if not is_record(given):
        return Target(reference_of(given), b"", deadline_s)
    record, deadline = record_of(given), client._deadline(deadline_s)
    if checks_conditions(client, deadline.rest()):
        return Target(record.versioned, bytes(record.content), deadline.rest())
    if may_be_gone:
        current_reference(client, record, deadline.rest())
    else:
        client.lookup(record, deadline_s=deadline.rest())
    return Target(record.versioned, b"", deadline.rest())


def require_conditions(client: Writer, deadline_s: Duration | None = None) -> None:
    """Raise :class:`Unsupported` unless the cluster has ``publish_if`` and ``remove_if``."""
    if not checks_conditions(client, deadline_s):
        raise conditions_unsupported()


@contextmanager
def conditionally(client: Writer, deadline_s: Duration | None) -> Iterator[None]:
    """Run a block that sends one of those operations, or raise :class:`Unsupported`."""
    require_conditions(client, deadline_s)
    try:
        yield
    except UnknownOperation, Unsupported:  # the cluster was restored from an older backup
        client._checks_conditions = False
        raise conditions_unsupported() from None


def checks_conditions(client: Writer, deadline_s: Duration | None = None) -> bool:
    """Return whether the cluster has version 12. A yes is remembered."""
    if not client._checks_conditions:
        reply = client.call(NextVersions(()), deadline_s=deadline_s)
        client._checks_conditions = reply.body.get("conditions") is True
    return client._checks_conditions

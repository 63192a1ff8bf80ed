"""A recorded reply, kept in case the client repeats the request. Pure.

Up to cluster version 2 the reply is kept alone. From version 3 on (:data:`PlacedReply`) it is kept
with the log position of its operation and a *mark* that identifies the operation: 0 for a
successful publish, whose reply names the file; otherwise a checksum of the operation.
"""

from __future__ import annotations

from typing import Any, Final
from zlib import crc32

import msgpack

from tracker_raft.errors import P2PError
from tracker_raft.machine.names.record import NewName
from tracker_raft.machine.operations import Decoder
from tracker_raft.protocol.entries import Body
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Operation
from tracker_raft.versions import NEWEST, Features

Reply = bytes | tuple[str, str]
"""A stored reply: the msgpack of the ``ok`` map, or the pair (error code, text)."""
PlacedReply = tuple[int, int, int, Reply | NewName]
"""A stored reply with its origin: (log index, position, mark that identifies the operation,
reply)."""
KeptReply = Reply | NewName | PlacedReply
_PLACED: Final = 4
UNIT_BYTES: Final = 1_024
UNREADABLE: Final = 1
"""The value that is stored in place of the checksum when an operation is malformed."""
_EARLIER: Final = range(Features.jobs.since - 1, NEWEST)
"""The cluster versions at which clients send later fields, which the first run has ignored."""


def tail_of(kept: KeptReply) -> tuple[Any, ...]:
    """Return a stored reply as the tuple (index, position, mark, reply), or as (reply,) up to
    cluster version 2."""
    if isinstance(kept, tuple) and len(kept) == _PLACED:
        return kept
    return (kept,)


def units_of(kept: KeptReply) -> int:
    """The size of a reply in KiB, rounded up.

    It does not depend on how the reply is stored. The reply to a new name is below 1 KiB, and the
    text of a refusal is not counted.
    """
    reply = kept[3] if isinstance(kept, tuple) and len(kept) == _PLACED else kept
    return max(1, -(-len(reply) // UNIT_BYTES)) if isinstance(reply, bytes) else 1


def mark_of(operation: Operation) -> int:
    """Return the checksum that identifies a valid operation in a retry. It is always above
    :data:`UNREADABLE`."""
    return crc32(msgpack.packb(operation.to_wire())) + UNREADABLE + 1


def is_same(body: Body, mark: int, answer: dict[str, Any], decoder: Decoder) -> bool:
    """Return whether the retried ``body`` is the same operation for which ``mark`` and ``answer``
    were stored."""
    try:
        operation = decoder.parse(body, NEWEST)
    except P2PError:
        return mark == UNREADABLE
    if mark:
        return mark == mark_of(operation) or any(
            mark == _mark_at(body, at, decoder) for at in _EARLIER
        )
    file = answer["ok"]["file"]
    return isinstance(operation, Publish) and (operation.name, operation.content) == (
        file["name"],
        file["content"],
    )


def _mark_at(body: Body, version: int, decoder: Decoder) -> int:
    """Return the mark of an operation that first ran at ``version``, without its later fields."""
    try:
        return mark_of(decoder.parse(body, version))
    except P2PError:
        return 0

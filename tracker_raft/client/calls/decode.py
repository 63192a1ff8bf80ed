"""Converts arguments of the client's methods to operations, and replies to results. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from tracker_raft.client.transport.call import Reply
from tracker_raft.errors import BadRequest, OutcomeUnknown
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import (
    INTEGER_MAX,
    FileRecord,
    Operation,
    check_bool,
    check_int,
)

T = TypeVar("T")


def read_reply(operation: Operation, reply: Reply, reader: Callable[[dict[str, Any]], T]) -> T:
    """Decode the result in a reply. If that fails, the operation has happened all the same, so for
    a write this raises OutcomeUnknown and not BadRequest."""
    try:
        return reader(reply.body)
    except (LookupError, TypeError, ValueError, AttributeError, BadRequest) as error:
        reads = (*commands.READS, commands.WatchChanges)
        cls = BadRequest if isinstance(operation, reads) else OutcomeUnknown
        raise cls(
            f"the reply of {reply.endpoint} to {operation.op} cannot be decoded by this version: "
            f"{error!r}"
        ) from error


def files_of(body: dict[str, Any], key: str = "files") -> tuple[FileRecord, ...]:
    return tuple(FileRecord.from_wire(record) for record in body[key])


def count_of(body: dict[str, Any], key: str) -> int:
    """Return ``body[key]``, after checking that it is a non-negative integer."""
    return check_int(key, body[key], 0, INTEGER_MAX)


def bytes_of(body: Mapping[str, Any], key: str) -> bytes:
    """Return ``body[key]``, after checking that it is bytes. ``bytes()`` would also accept a
    number, and reserve that much memory."""
    value = body[key]
    if type(value) is not bytes:
        raise BadRequest(f"{key} is {type(value).__name__}, expected bytes")
    return value


def flag_of(body: dict[str, Any], key: str) -> bool:
    return check_bool(key, body[key])


def lease_of(body: dict[str, Any]) -> float:
    return count_of(body, "lease_ms") / 1000

"""Converts arguments of the client's methods to operations, and replies to results. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Literal, TypeAlias, TypeVar

from tracker_raft.client.results import PeerPage
from tracker_raft.client.transport.call import Reply
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, OutcomeUnknown
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import (
    INTEGER_MAX,
    FileRecord,
    Level,
    Operation,
    PeerRecord,
    check_bool,
    check_int,
    check_key,
    parse_content_hex,
)
from tracker_raft.support.arguments import (
    Duration,
    in_seconds,
)

T = TypeVar("T")


LevelOrWord: TypeAlias = Level | Literal["linearizable", "session", "local"]


def address_of(tracker: str | Address) -> Address:
    return tracker if isinstance(tracker, Address) else Address.parse(tracker)


def milliseconds(what: str, seconds: Duration) -> int:
    try:
        return round(in_seconds(seconds) * 1000)
    except (ValueError, OverflowError):  # NaN, infinity
        raise BadRequest(f"{what} is {seconds}, expected a number of seconds") from None


def lookup_of(name_or_content: str | bytes) -> commands.Lookup:
    if isinstance(name_or_content, bytes):
        return commands.Lookup(content=commands.content_bytes(name_or_content))
    content = parse_content_hex(name_or_content)
    if content is not None:
        return commands.Lookup(content=content)
    return commands.Lookup(name=name_or_content)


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


def newest_first(files: Sequence[FileRecord]) -> list[FileRecord]:
    return sorted(files, key=lambda record: (record.name, -record.version))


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


def learn_tickets(tickets: Tickets, body: dict[str, Any], content: bytes = b"") -> None:
    """Store a reply's ticket signers, time and ticket in ``tickets``.

    ``content`` is given for a reply to ``peers`` about that content. Such a reply may be stale,
    because any tracker answers it, even one that is cut off.
    """
    if "signers" not in body:
        return
    signers = [check_key(key) for key in body["signers"]]
    tickets.learn(signers, count_of(body, "time_ms"), is_new=not content)
    if content and body.get("ticket"):
        tickets.keep(content, bytes_of(body, "ticket"))


def swarm_of(body: dict[str, Any]) -> PeerPage:
    """Decode the peers, skipping invalid records."""
    peers = []
    for record in body["peers"]:
        with suppress(BadRequest):
            peers.append(PeerRecord.from_wire(record))
    texts = (one if isinstance(one := body.get(key), str) else "" for key in ("zone", "only_peer"))
    return PeerPage(tuple(peers), count_of(body, "total"), *texts)

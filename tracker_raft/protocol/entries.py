"""One Raft entry: many operations, one stamp of logical time. Pure.

::

    {"v": 1, "t": time_ms, "w": wall_ms, "ops": [[session, seq, low, {"op": name, ...}], ...]}

``session`` is 0 for operations without a request session (``open_session``, ``renew``).
``low`` is the lowest sequence number of that session whose reply the client still waits for.
An entry without operations only advances time.

From cluster version 2 on a publish may be an array, ``["publish", name, content, size,
manifest_bytes, piece_bytes]``, followed by ``owner, group, replace`` unless all three have their
defaults. Most logged operations are publishes. As a map, one takes four times as long to decode and
two thirds more bytes.

From cluster version 3 on, a signed publish has ``signature`` at the end of either array.

From cluster version 7 on, ``w`` is the Unix time by the leader's clock. It dates new versions for
people, and limits the time of the signature that a removed name leaves behind. A publish with
metadata is a map.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgpack

from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.protocol import wire
from tracker_raft.protocol.files import Publish, PublishRow
from tracker_raft.protocol.records import PUBLISHED_MS_MAX
from tracker_raft.versions import Features

ENTRY_VERSION = 1
ROWS_SINCE: Final = Features.publish_rows.since
"""The cluster version from which on a publish is logged as an array."""
ROW, SIGNED_ROW = 6, 7
"""The number of items in a publish that is logged as an array with the default owner, group and
replace: without and with a signature."""
_IN_ENTRY = wire.pack({"ops": []})[:-1]
"""The msgpack bytes that precede the array of operations in a minimal log entry."""
_BELOW = 2**63
INDEX_MAX: Final = 2**62
"""The highest log index, term or version."""
_NUMBERS_BYTES_MAX: Final = 19
"""The most bytes that the array header, the session and the sequence number take at the start of an
encoded operation."""
_MAPS, _BODIES = frozenset({dict}), frozenset({dict, tuple})

Body = dict[str, Any] | tuple[Any, ...]
"""An operation: a map of its fields with its name as ``op``, or an array that begins with the
name."""
LoggedOperation = tuple[int, int, int, Body]
"""An operation in a log entry: its request session, its sequence number, the lowest sequence number
that the client still waits for, and its body."""


class Entry(NamedTuple):
    """One log entry. A tuple, because making a frozen dataclass takes four times as long."""

    time_ms: int
    operations: tuple[LoggedOperation, ...]
    wall_ms: int = 0
    """The Unix time of the entry by the leader's clock, or 0 if the entry has none."""


def operation_name(body: Body) -> Any:
    """The name of an operation, unchecked: any value may be in its place."""
    if isinstance(body, dict):
        return body.get("op")
    return body[0] if body else None


def as_map(body: Body) -> dict[str, Any]:
    """An operation as the map of a request, for display."""
    if isinstance(body, dict):
        return body
    fields = dict(zip(Publish.__struct_fields__, body[1:], strict=False))
    if len(body) == SIGNED_ROW:
        fields["signature"] = fields.pop("owner")
    return {"op": operation_name(body), **fields}


def pack_operation(session: int, seq: int, low: int, body: Mapping[str, Any]) -> bytes:
    """Encode one operation alone, so that a batch can be sized and joined without decoding."""
    return wire.pack((session, seq, low, body))


def pack_publish(
    session: int, seq: int, low: int, row: PublishRow, signature: bytes = b""
) -> bytes:
    """Encode a publish as an array, for a cluster at version :data:`ROWS_SINCE` or later, with a
    signature at version :data:`~tracker_raft.versions.SIGNED_SINCE`."""
    fields: tuple[Any, ...] = row[:5] if row[5:] == ("", "", False) else row
    if signature:
        fields = (*fields, signature)
    return wire.pack((session, seq, low, (Publish.op, *fields)))


def pack_entry(
    time_ms: int, operations: list[bytes], count: int | None = None, wall_ms: int = 0
) -> bytes:
    """Join operations of :func:`pack_operation` into one entry, without encoding them again.

    ``count``: the number of operations, when an item of ``operations`` holds several.
    """
    head: dict[str, Any] = {"v": ENTRY_VERSION, "t": time_ms}
    if wall_ms:
        head["w"] = wall_ms
    head["ops"] = ()  # its header is the last byte
    packer = msgpack.Packer(use_bin_type=True)
    header = packer.pack_array_header(len(operations) if count is None else count)
    return b"".join((packer.pack(head)[:-1], header, *operations))


def unpack_entry(data: bytes, *, rows: bool = True) -> Entry:
    """Decode an entry. Raises :class:`Unsupported` for a newer format, which must stop the node,
    and :class:`BadRequest` for malformed data, which every replica skips alike.

    ``rows``: whether operations may be arrays. While older releases may read the same entry, arrays
    are malformed for all.
    """
    message = wire.decode_body(data)
    version = message.get("v")
    if type(version) is int and version > ENTRY_VERSION:
        raise Unsupported(f"log entry of format {version}, this version reads {ENTRY_VERSION}")
    if version != ENTRY_VERSION or type(version) is not int:
        raise BadRequest(f"log entry of format {version!r}")
    time_ms, operations = message.get("t"), message.get("ops")
    if type(time_ms) is not int or not 0 <= time_ms < _BELOW or type(operations) is not tuple:
        raise BadRequest("log entry without time or operations")
    _check(operations, _BODIES if rows else _MAPS)
    wall_ms = message.get("w", 0)
    is_time = type(wall_ms) is int and 0 < wall_ms <= PUBLISHED_MS_MAX
    return Entry(time_ms, operations, wall_ms if is_time else 0)


def unpack_operation(data: bytes) -> LoggedOperation:
    """Decode the output of :func:`pack_operation`. Raises :class:`BadRequest`."""
    (operation,) = unpack_operations(data, 1)
    return operation


def request_of(data: bytes) -> tuple[int, int]:
    """Session and seq of an operation of :func:`pack_operation`, without decoding the rest; 0 and 0
    for anything else."""
    unpacker = msgpack.Unpacker(max_buffer_size=_NUMBERS_BYTES_MAX)
    unpacker.feed(data[:_NUMBERS_BYTES_MAX])
    try:
        unpacker.read_array_header()
        return unpacker.unpack(), unpacker.unpack()
    except ValueError, msgpack.UnpackException:
        return 0, 0


def unpack_operations(data: bytes, count: int) -> tuple[LoggedOperation, ...]:
    """Decode ``count`` concatenated operations. Raises :class:`BadRequest`.

    msgpack limits nesting. They are decoded at the depth that they have in an entry, so an
    operation accepted here can also be decoded there.
    """
    header: bytes = msgpack.Packer().pack_array_header(count)
    rows: tuple[LoggedOperation, ...] = wire.decode(_IN_ENTRY + header + data)["ops"]
    _check(rows, _BODIES)
    return rows


def _check(rows: tuple[Any, ...], bodies_are: frozenset[type]) -> None:
    """Raise :class:`BadRequest` unless each row is an operation: session, seq, low and a body of a
    type in ``bodies_are``."""
    try:
        for row in rows:
            session, seq, low, body = row
            if not (
                type(row) is tuple
                and type(session) is type(seq) is type(low) is int
                and 0 <= session | seq | low < _BELOW  # the same as for each of them
                and type(body) in bodies_are
            ):
                break
        else:
            return
    except TypeError, ValueError:  # a row does not have four items
        pass
    raise BadRequest("log entry with a malformed operation")

"""Encodes and decodes the journal's format on disk: records, batches and segments. Pure.

Format (integers big-endian), :data:`FORMAT`::

    segment  record... zeros
    record   u32 payload length | u32 CRC-32 of the payload, seeded with the record before | payload
    payload  u8 kind, with LAST in the last record of a batch | u32 batch | body
    kinds    0 header    msgpack {"format", "cluster", "node", "birth", "segment", "chain",
                                  "term", "voted_for", "head"}; the first record of a segment
             1 entry     u64 index | u64 term | command
             2 truncate  u64 index: entries from here on are gone
             3 vote      u64 term | node id voted for in it, empty for none
             4 reset     u64 index | u64 term: a snapshot up to here replaced the log

A *batch* is what one sync made durable; it never spans two segments, and the next one is not
written before that sync. It is read whole or not at all. A *segment* is allocated whole, as zeros,
so that writing into it does not run out of space. Its header repeats term and vote, so that
deleting older segments loses nothing, and names the CRC its predecessor ended with (``chain``).
``head`` is there since 0.2.0: :mod:`tracker_raft.raft.log.head` names the segment.

What a bad record means. Chained CRCs tie a record to all before it. Behind the last whole batch,
bytes that belong to the batch that was being written when the machine stopped are a *torn tail*,
whichever of its pages arrived: it was never acknowledged, so it is cut. A valid record of a *later
batch* behind a bad one proves that the bad one had been durable: *damage* to what others rely on.
A flip in the very last batch cannot be told from a torn tail.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Sequence
from enum import IntEnum
from typing import Any, NamedTuple

import msgpack
from msgspec import Struct

FORMAT = 1
RECORD_BYTES_MAX = 4 * 1024 * 1024
"""The largest payload of a journal record. A longer one would not be read back, so it must not be
written."""
BATCH_MASK = 0xFFFFFFFF
_FRAME = struct.Struct(">II")
_START = struct.Struct(">BI")
_ENTRY = struct.Struct(">QQ")
_INDEX = struct.Struct(">Q")
_LAST = 0x80
BODY_BYTES_MAX = RECORD_BYTES_MAX - _START.size


class RecordKind(IntEnum):
    HEADER = 0
    ENTRY = 1
    TRUNCATE = 2
    VOTE = 3
    RESET = 4


WITH_ENTRY = frozenset({RecordKind.ENTRY, RecordKind.RESET})
"""The kinds of records after which the log ends with the index that they name."""


class Record(NamedTuple):
    """A journal record as it was read, with its body still encoded."""

    kind: int
    batch: int
    last: bool
    body: memoryview


class Body(NamedTuple):
    """A journal record that waits to be written. It gets its batch number and CRC when it is
    packed."""

    kind: RecordKind
    data: bytes


def header(fields: dict[str, Any]) -> Body:
    return Body(RecordKind.HEADER, msgpack.packb({"format": FORMAT, **fields}))


def entry(command: bytes, index: int, term: int) -> Body:
    return Body(RecordKind.ENTRY, _ENTRY.pack(index, term) + command)


def truncate(index: int) -> Body:
    return Body(RecordKind.TRUNCATE, _INDEX.pack(index))


def vote(term: int, voted_for: str | None) -> Body:
    return Body(RecordKind.VOTE, _INDEX.pack(term) + (voted_for or "").encode())


def reset(index: int, term: int) -> Body:
    return Body(RecordKind.RESET, _ENTRY.pack(index, term))


def read_header(body: memoryview) -> dict[str, Any]:
    """Decode the fields of a segment's header. Raises ``ValueError`` if the record is no header."""
    fields = msgpack.unpackb(body)
    if type(fields) is not dict:
        raise ValueError(f"a header that is {type(fields).__name__}")
    return fields


def read_entry(body: memoryview) -> tuple[bytes, int, int]:
    """Decode an entry record into ``(command, index, term)``, the form in which PySyncObj keeps its
    log."""
    index, term = _ENTRY.unpack_from(body)
    return bytes(body[_ENTRY.size :]), index, term


def read_index(body: memoryview) -> int:
    """Return the index of a truncate record, or the term of a vote record."""
    return int(_INDEX.unpack_from(body)[0])


def read_index_of(body: Body) -> int:
    """The index of an entry, truncate or reset record, without decoding the rest."""
    return int.from_bytes(body.data[: _INDEX.size])


def read_vote(body: memoryview) -> tuple[int, str | None]:
    return read_index(body), str(body[_INDEX.size :], "utf-8") or None


def read_reset(body: memoryview) -> tuple[int, int]:
    index, term = _ENTRY.unpack_from(body)
    return index, term


def pack_batch(bodies: Sequence[Body], batch: int, chain: int) -> tuple[bytes, int]:
    """Encode one batch to follow a record whose CRC is ``chain``. Return the bytes and the CRC of
    the batch's last record."""
    parts: list[bytes] = []
    left = len(bodies)
    for kind, data in bodies:
        left -= 1
        payload = _START.pack(kind if left else kind | _LAST, batch & BATCH_MASK) + data
        chain = zlib.crc32(payload, chain)
        parts += _FRAME.pack(len(payload), chain), payload
    return b"".join(parts), chain


class Scan(Struct):
    """The result of reading a journal segment: its valid records, and how it ends."""

    records: list[tuple[int, Record]]
    """The records up to the end of the last whole batch, in order, each with the offset at which it
    ends."""
    end: int
    """The offset at which the last whole batch ends."""
    chain: int
    """The CRC of the last record of the last whole batch."""
    torn_bytes: int
    """The number of bytes between the last whole batch and the final zeros. It is 0 for a clean
    segment."""
    damaged: bool
    """Whether the unreadable bytes had been durable, so that they are damage and not a torn
    write."""


def scan(data: memoryview, batch: int) -> Scan:
    """Read one segment and judge how it ends. Its first batch is number ``batch``."""
    records: list[tuple[int, Record]] = []
    whole, end, end_chain = 0, 0, 0
    offset, chain = 0, 0
    while (found := _record_at(data, offset, chain)) is not None:
        offset, chain, record = found
        records.append((offset, record))
        if record.last:
            whole, end, end_chain, batch = len(records), offset, chain, record.batch + 1
    del records[whole:]
    torn = len(bytes(data[end:]).rstrip(b"\0"))
    damaged = end + torn > offset and _later_batch_follows(data, offset, chain, batch)
    return Scan(records, end, end_chain, torn, damaged)


def may_be_begun(data: memoryview, batch: int) -> bool:
    """Return whether a segment without a whole batch may stem from a crash while its first batch,
    number ``batch``, was written. A sector is written whole or not at all, so the first one must be
    blank or begin that batch's header."""
    said = bytes(data[_FRAME.size : _FRAME.size + _START.size]).rstrip(b"\0")
    ways = (_START.pack(RecordKind.HEADER | flag, batch & BATCH_MASK) for flag in (0, _LAST))
    return not any(data[:1]) and any(way.startswith(said) for way in ways)


def _record_at(data: memoryview, offset: int, chain: int) -> tuple[int, int, Record] | None:
    """Return the end offset, the CRC and the contents of the record at ``offset``, or None if no
    valid record is there."""
    start = offset + _FRAME.size
    if start > len(data):
        return None
    length, stored = _FRAME.unpack_from(data, offset)
    end = start + length
    if not _START.size <= length <= RECORD_BYTES_MAX or end > len(data):
        return None
    payload = data[start:end]
    if zlib.crc32(payload, chain) != stored:
        return None
    flags, batch = _START.unpack_from(payload)
    return end, stored, Record(flags & ~_LAST, batch, bool(flags & _LAST), payload[_START.size :])


def _later_batch_follows(data: memoryview, bad: int, chain: int, batch: int) -> bool:
    """Return whether a valid record of a batch after ``batch`` follows the bad record at offset
    ``bad``.

    The bad record's length may be damaged, so every offset is tried. The later record is chained to
    one of three CRCs. If the bad record's payload or length was damaged, it is the CRC that this
    record carries. If its head was damaged, it is the CRC of the bytes in between, seeded with
    ``chain``. For a record further on, it is the CRC that the intact record before it carries.
    """
    text = bytes(data).rstrip(b"\0")
    start = hashed = bad + _FRAME.size
    if start > len(data):
        return False
    carried = _FRAME.unpack_from(data, bad)[1]
    while (start := text.find(b"\0", start)) >= 0:  # the first byte of a length is zero
        if (follower := _place_behind(data, start)) is not None:
            if _is_of_later_batch(data, start, batch):
                chain, hashed = zlib.crc32(data[hashed:start], chain), start
                if any(_record_at(data, start, seed) for seed in (carried, chain)):
                    return True
            stored = _FRAME.unpack_from(data, start)[1]
            if _is_of_later_batch(data, follower, batch) and _record_at(data, follower, stored):
                return True
        start += 1
    return False


def _place_behind(data: memoryview, start: int) -> int | None:
    """Return the offset at which a record at ``start`` would end, or None if its length is
    impossible. The CRC is not checked."""
    if start + _FRAME.size > len(data):
        return None
    length, _ = _FRAME.unpack_from(data, start)
    end = start + _FRAME.size + int(length)
    return end if _START.size <= length <= RECORD_BYTES_MAX and end <= len(data) else None


def _is_of_later_batch(data: memoryview, start: int, batch: int) -> bool:
    """Whether a possible record at ``start`` has a later batch number; numbers wrap at 2^32."""
    if _place_behind(data, start) is None:
        return False
    _, found = _START.unpack_from(data, start + _FRAME.size)
    return bool(0 < (found - batch) & BATCH_MASK <= len(data))

"""The bytes of a snapshot of the state machine: a sequence of sealed blocks. Pure.

::

    {"kind": "head",    "body": <{"format": 2 or 3, ...}>, "seal": ...}
    {"kind": "files",   "body": <[[name, history]...]>,   "seal": ...}    and so on, many of each
    {"kind": "end",     "body": <{"state_hash": hex}>,    "seal": ...}

Each block is one frame of :mod:`tracker_raft.protocol.wire`. Its seal is the hash of the previous
seal, its kind and its body. So a changed, missing, duplicate or misplaced block is detected before
its body is decoded. Blocks have at most :data:`BLOCK_ROWS` rows and about :data:`BLOCK_BYTES`, so a
snapshot is never in memory as a whole.

The header has the number of the format. Unknown formats are refused before anything else is
decoded.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Any, Final

import msgpack

from tracker_raft.errors import BadRequest, Damaged, Unsupported
from tracker_raft.protocol import wire
from tracker_raft.versions import NEWEST, OLDEST, beyond

FORMAT: Final = 2
"""The snapshot format of cluster version 1. Format 1 had no changes of files and is not
supported."""
FORMAT_VERSIONED: Final = 3
"""The snapshot format of cluster versions above 1, whose header has the version. Version 1 is still
written as format 2, for trackers that are not upgraded yet."""
BLOCK_BYTES: Final = 256 * 1024
"""The target size of a snapshot block. The row that reaches it ends the block."""
BLOCK_ROWS: Final = 1_000
"""The highest number of rows in a block. A block is loaded in one step."""
_LUMP_ROWS: Final = 64
"""The number of rows that are packed in one call, before checking that they fit the block."""
_FRAME_BYTES_MAX: Final = 16 * BLOCK_BYTES
"""The size limit of one encoded block. The longest row, a name with all its tags and versions,
has about 2 MB."""
_SEAL_BYTES: Final = 16


def _seal(before: bytes, kind: str, body: bytes) -> bytes:
    return blake2b(before + kind.encode() + b":" + body, digest_size=_SEAL_BYTES).digest()


class Writer:
    """Encodes rows as the sealed blocks of a snapshot. Call :meth:`head`, then :meth:`block` for
    each kind, then :meth:`end`.

    Equal rows give equal bytes, however the work is divided.
    """

    def __init__(self) -> None:
        self._seal = b""
        self._pack = msgpack.Packer(use_bin_type=True).pack
        self._begin()

    def _begin(self) -> None:
        self._rows = self._bytes = 0
        self._parts: list[bytes] = []

    @property
    def empty(self) -> bool:
        """Whether no row was added since the last block."""
        return not self._rows

    @property
    def full(self) -> bool:
        """Whether the current block is full, so that :meth:`block` must be called now."""
        return self._bytes >= BLOCK_BYTES or self._rows >= BLOCK_ROWS

    @property
    def room(self) -> int:
        """The number of rows that the block may still take."""
        return BLOCK_ROWS - self._rows

    def add(self, row: tuple[Any, ...]) -> None:
        self._put(self._pack(row), 1)

    def add_many(self, rows: Sequence[tuple[Any, ...]]) -> int:
        """Add up to :attr:`room` rows until the block is :attr:`full`; returns the number added."""
        for start in range(0, len(rows), _LUMP_ROWS):
            lump = rows[start : start + _LUMP_ROWS]
            packed = self._pack(lump)[_header_bytes(len(lump)) :]
            if self._bytes + len(packed) < BLOCK_BYTES:
                self._put(packed, len(lump))
                continue
            for at, row in enumerate(lump, start + 1):
                self.add(row)
                if self.full:
                    return at
        return len(rows)

    def _put(self, packed: bytes, rows: int) -> None:
        self._parts.append(packed)
        self._rows += rows
        self._bytes += len(packed)

    def head(self, fields: dict[str, int]) -> bytes:
        number = FORMAT_VERSIONED if "cluster_version" in fields else FORMAT
        return self._sealed("head", msgpack.packb({"format": number, **fields}))

    def block(self, kind: str) -> bytes:
        """Return the rows added since the last block as one sealed block of ``kind``."""
        body = _array_header(self._rows) + b"".join(self._parts)
        self._begin()
        return self._sealed(kind, body)

    def end(self, state_hash: str) -> bytes:
        return self._sealed("end", msgpack.packb({"state_hash": state_hash}))

    def _sealed(self, kind: str, body: bytes) -> bytes:
        self._seal = _seal(self._seal, kind, body)
        message = {"kind": kind, "body": body, "seal": self._seal}
        return wire.encode(message, _FRAME_BYTES_MAX)


def _array_header(count: int) -> bytes:
    header: bytes = msgpack.Packer().pack_array_header(count)
    return header


def _header_bytes(count: int) -> int:
    """Length of the msgpack header of an array with up to :data:`_LUMP_ROWS` items."""
    return 1 if count < 16 else 3


class Reader:
    """Decodes and verifies the blocks of a snapshot from its bytes. It must not be used after an
    error."""

    def __init__(self) -> None:
        self._decoder = wire.FrameDecoder(_FRAME_BYTES_MAX)
        self._seal = b""
        self._kind = ""
        """Kind of the last block; empty before the first."""

    def feed(self, chunk: bytes) -> Iterator[tuple[str, Any]]:
        """Yield (kind, decoded body) for each block that ``chunk`` completes.

        Raises :class:`Damaged` for invalid data, :class:`Unsupported` for another format. The data
        must not be used before :meth:`finish`.
        """
        for message in self._messages(chunk):
            yield self._opened(message)

    def _messages(self, chunk: bytes) -> Iterator[wire.Message]:
        view = memoryview(chunk)
        try:
            for start in range(0, len(view), _FRAME_BYTES_MAX):  # limits the decoder's buffer
                yield from self._decoder.feed(view[start : start + _FRAME_BYTES_MAX])
        except BadRequest as error:
            raise Damaged(f"snapshot has an invalid block: {error}") from error

    def finish(self) -> None:
        """Raise :class:`Damaged` if the snapshot is incomplete."""
        if self._kind != "end":
            raise Damaged(f"snapshot ends after block {self._kind!r}, without an end block")

    def _opened(self, message: wire.Message) -> tuple[str, Any]:
        if self._kind == "end":
            raise Damaged("snapshot has data after its end block")
        before, kind, body = self._kind, message.get("kind", ""), message.get("body")
        if type(kind) is not str or type(body) is not bytes:
            raise Damaged(f"snapshot has a malformed block after {before!r}")
        self._kind, self._seal = kind, _seal(self._seal, kind, body)
        if message.get("seal") != self._seal:
            raise Damaged(f"snapshot block {kind!r} does not match its seal: changed or misplaced")
        return kind, _checked(before, kind, _unpack(body))


def _checked(before: str, kind: str, body: Any) -> Any:
    """The body, if the block is in a valid position and its format is supported."""
    if (kind == "head") != (before == ""):
        raise Damaged(f"snapshot block {kind!r} after {before!r}, expected the head first and once")
    if kind in ("head", "end"):
        if type(body) is not dict:
            raise Damaged(f"snapshot block {kind!r} is {type(body).__name__}, expected a map")
    elif type(body) is not list:
        raise Damaged(f"snapshot block {kind!r} is {type(body).__name__}, expected an array")
    if kind == "head":
        _check_head(body)
    return body


def _check_head(head: dict[str, Any]) -> None:
    found = head.get("format")
    if found not in (FORMAT, FORMAT_VERSIONED):
        both = f"{FORMAT} and {FORMAT_VERSIONED}"
        if type(found) is int and found > 0:
            raise Unsupported(f"snapshot of format {found}, this version reads {both}")
        raise Damaged(f"snapshot of format {found!r}, expected {both}")
    version = head.get("cluster_version", OLDEST)
    if type(version) is not int or (version > OLDEST) != (found == FORMAT_VERSIONED):
        raise Damaged(f"snapshot of format {found} at cluster version {version!r}")
    if version > NEWEST:
        raise Unsupported(beyond(version))


def _unpack(body: bytes) -> Any:
    try:
        return msgpack.unpackb(body)
    except (ValueError, msgpack.exceptions.UnpackException) as error:
        raise Damaged(f"snapshot block is not msgpack: {error}") from error

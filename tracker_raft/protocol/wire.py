"""Encodes and decodes frames: a u32 big-endian length, then one msgpack map. It does no I/O, and is
independent of the operations.

Rules
-----
* A frame longer than its limit is refused from its length prefix, before it is read into memory.
* The body is a msgpack map with string keys. Extension types and trailing data are refused.
  (msgpack cannot refuse its own timestamp type, which decodes to a float.)
* Decoding takes time for each value, and one byte can be a value. So a frame from a client or a
  peer may have :data:`VALUES_MAX` of them. They are counted before any is built.
* Raw payload (pieces) follows its header frame outside the framing, so that ``sendfile`` can serve
  it; the header has its length. :class:`FrameDecoder` is therefore for control connections only.
  The piece exchange reads header and payload by exact length, with :func:`frame_length` and
  :func:`decode_body`.

What to re-check when you change it: ``docs/internals/protocol.md``, and that
:meth:`FrameDecoder.feed` is still linear in the bytes fed whatever the chunking
(``tests/property/test_wire.py``).
"""

from __future__ import annotations

import struct
import threading
from collections.abc import Iterator, Mapping
from typing import Any, NoReturn

import msgpack

from tracker_raft.errors import BadRequest, TooLarge

HEADER = struct.Struct(">I")
HEADER_BYTES = HEADER.size
(HTTP,) = HEADER.unpack(b"HTTP")
"""The first four bytes of a web server's reply, read as the length of a frame."""
Message = dict[str, Any]
VALUES_MAX = 16_384
"""The most msgpack values in a frame from a client or a peer. The largest request, a batch of 1,000
files in eight arrays, has half as many."""
UNCOUNTED_BYTES = 1024
"""The size up to which the values in a frame body are not counted. Such a body decodes quickly,
whatever it holds or announces."""
_MAPS = frozenset({*range(0x80, 0x90), 0xDE, 0xDF})
_ARRAYS = frozenset({*range(0x90, 0xA0), 0xDC, 0xDD})
"""The first bytes of msgpack's containers."""
_TEXT = frozenset({str})


class _Packers(threading.local):
    """One packer per thread: packers are not thread-safe, and making one takes longer than packing
    a message."""

    def __init__(self) -> None:
        self.pack = msgpack.Packer(use_bin_type=True).pack


_packers = _Packers()


def pack(value: Any) -> bytes:
    """``value`` as msgpack."""
    packed: bytes = _packers.pack(value)
    return packed


def encode(message: Mapping[str, Any], frame_bytes_max: int) -> bytes:
    """Encode ``message`` as one frame. Raises :class:`TooLarge` when the body is over
    ``frame_bytes_max`` bytes."""
    return frame(_packers.pack(message), frame_bytes_max)


def frame(body: bytes, frame_bytes_max: int) -> bytes:
    """Put the length prefix before a packed body. Raises :class:`TooLarge` when the body is over
    ``frame_bytes_max`` bytes."""
    if len(body) > frame_bytes_max:
        raise TooLarge(f"frame of {len(body)} bytes, limit {frame_bytes_max}; not sent")
    return HEADER.pack(len(body)) + body


def frame_length(header: bytes | bytearray | memoryview, frame_bytes_max: int) -> int:
    """The body length in the 4 header bytes. Raises :class:`TooLarge` above the limit."""
    (length,) = HEADER.unpack_from(header)
    if length > frame_bytes_max:
        found = f"frame of {length} bytes announced, limit {frame_bytes_max}; not read"
        hint = "; it speaks HTTP, so this is not the port for clients" if length == HTTP else ""
        raise TooLarge(found + hint)
    return int(length)


def _refuse_extension(code: int, data: bytes) -> NoReturn:
    raise ValueError(f"extension type {code}")


def _require_few_values(body: bytes | bytearray | memoryview, values_max: int) -> None:
    """Raise :class:`TooLarge` as soon as the containers in ``body`` announce too many values.

    msgpack's own limits are for each container alone. It also allocates an array from its header,
    so a few nested headers would take gigabytes.
    """
    unpacker = msgpack.Unpacker(max_buffer_size=len(body))
    unpacker.feed(body)
    tell, skip = unpacker.tell, unpacker.skip
    seen, announced = 0, 1
    try:
        while seen < announced <= values_max:
            seen += 1
            first = body[tell()]
            if first in _ARRAYS:
                announced += unpacker.read_array_header()
            elif first in _MAPS:
                announced += 2 * unpacker.read_map_header()
            else:
                skip()
    except IndexError, ValueError, msgpack.exceptions.UnpackException:
        return  # decoding fails at the same place, and says why
    if announced > values_max:
        raise TooLarge(f"frame with {announced} values or more, limit {values_max}; not read")


def decode_body(body: bytes | bytearray | memoryview, values_max: int | None = None) -> Message:
    """Decode the map in a frame body. Raises :class:`BadRequest` for anything else, and
    :class:`TooLarge` for more than ``values_max`` values, keys and containers included.

    Arrays become tuples: they are immutable, and PySyncObj compares log entries as tuples.
    """
    if values_max is not None and len(body) > UNCOUNTED_BYTES:
        _require_few_values(body, values_max)
    message = decode(body)
    if type(message) is not dict:
        raise BadRequest(f"frame body is {type(message).__name__}, expected a map")
    if not _TEXT.issuperset(map(type, message)):
        raise BadRequest("frame body has a key that is not a string")
    return message


def has_feature(hello: Message, feature: str) -> bool:
    """Whether the sender of a hello names ``feature``."""
    features = hello.get("features")
    return type(features) is tuple and feature in features


def decode(body: bytes | bytearray | memoryview) -> Any:
    """Decode any msgpack value. Arrays become tuples. Raises :class:`BadRequest` for malformed
    data, extension types and trailing bytes."""
    try:
        return msgpack.unpackb(body, use_list=False, ext_hook=_refuse_extension, timestamp=1)
    except (ValueError, msgpack.exceptions.UnpackException, RecursionError) as error:
        raise BadRequest(
            f"frame body is not msgpack: {type(error).__name__}: {error!s:.120}"
        ) from None


class FrameDecoder:
    """Splits the bytes of one connection into decoded messages. It must not be used after an
    error."""

    def __init__(self, frame_bytes_max: int, values_max: int | None = None) -> None:
        self.frame_bytes_max = frame_bytes_max
        self.values_max = values_max
        self._buffer = bytearray()

    @property
    def waiting(self) -> int:
        """Bytes buffered for incomplete or unread messages."""
        return len(self._buffer)

    def clear(self) -> None:
        """Drop the buffered bytes: the connection is closed."""
        self._buffer = bytearray()

    def whole(self, data: memoryview) -> Message | None:
        """The message in ``data`` if that is exactly one frame and the buffer is empty; else None,
        and ``data`` must be fed. Saves a copy in the most frequent case."""
        size = len(data) - HEADER_BYTES
        if (
            self._buffer
            or not 0 <= size <= self.frame_bytes_max
            or HEADER.unpack_from(data)[0] != size
        ):
            return None
        return decode_body(data[HEADER_BYTES:], self.values_max)

    @property
    def begun(self) -> bool:
        """Whether part of a frame is buffered, once the iterator of :meth:`feed` is used up."""
        return bool(self._buffer)

    def feed(self, data: bytes | bytearray | memoryview) -> Iterator[Message]:
        """Copy ``data`` into the buffer and return an iterator over the complete messages.

        The iterator raises :class:`TooLarge` or :class:`BadRequest`, and must be used up or closed
        before the next call. Between calls the buffer holds at most one incomplete frame, of up to
        ``frame_bytes_max`` + 4 bytes.
        """
        self._buffer += data
        return self._messages()

    def _messages(self) -> Iterator[Message]:
        buffer = self._buffer
        start = 0
        try:
            while len(buffer) - start >= HEADER_BYTES:
                (length,) = HEADER.unpack_from(buffer, start)
                if length > self.frame_bytes_max:
                    frame_length(buffer[start:], self.frame_bytes_max)  # raises
                end = start + HEADER_BYTES + length
                if len(buffer) < end:
                    break
                message = decode_body(buffer[start + HEADER_BYTES : end], self.values_max)
                start = end
                yield message
        finally:
            del buffer[:start]

    def __repr__(self) -> str:
        return f"<FrameDecoder buffered={len(self._buffer)} max={self.frame_bytes_max}>"


TEXT_CHARS_MAX = 600
"""The most characters of a text that a log line shows. The longest name fits."""
SECRETS = frozenset({"secret", "line"})
"""Fields that no log may show: secrets of join lines and request sessions, and whole lines."""


def elide(value: Any, bytes_max: int = 8) -> Any:
    """A copy for a log line, without secrets. Long bytes and texts are cut and followed by their
    length."""
    if isinstance(value, bytes | bytearray | memoryview):
        head = bytes(value[:bytes_max]).hex()
        return f"<{head}… {len(value)} bytes>" if len(value) > bytes_max else f"<{head}>"
    if isinstance(value, str) and len(value) > TEXT_CHARS_MAX:
        return f"{value[:TEXT_CHARS_MAX]}… {len(value)} characters"
    if isinstance(value, Mapping):
        return {
            key: "<secret>" if key in SECRETS else elide(item, bytes_max)
            for key, item in value.items()
        }
    if isinstance(value, list | tuple):
        if len(value) > 8:
            return [*(elide(item, bytes_max) for item in value[:8]), f"… {len(value)} items"]
        return [elide(item, bytes_max) for item in value]
    return value

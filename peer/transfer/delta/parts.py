"""Encodes the parts of a piece, and compresses them into a patch against an old version. Pure.

A patch is one Zstandard frame of the joined parts. Its dictionary is the *reference*: the joined
bytes of the base that the parts name. It is slower than :mod:`.xor_patch`, but also serves where
the two are out of step.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from tracker_raft.errors import BadRequest

NOWHERE: Final = 2**63
"""An offset beyond every base, which says that a part has no similar bytes there."""
_PART: Final = struct.Struct(">IIQ")
PART_BYTES: Final = _PART.size

Read = Callable[[int, int], bytes]
"""A function that reads a base by offset and length. It returns fewer bytes at the end of the base,
and where that cannot be read."""


class Part(NamedTuple):
    """A range of bytes in a piece, with the offset of equal or similar bytes in the old version."""

    offset: int
    length: int
    source: int
    """The offset in the base at which equal or similar bytes are."""


def encode_parts(parts: Iterable[Part]) -> bytes:
    return b"".join(_PART.pack(*part) for part in parts)


def decode_parts(data: bytes, piece_bytes: int) -> list[Part]:
    """Decode a list of parts. Raises :class:`BadRequest` unless the parts are in order, do not
    overlap, and lie inside the piece."""
    if len(data) % PART_BYTES:
        raise BadRequest(f"parts of {len(data)} bytes, expected {PART_BYTES} for each")
    parts, end = [Part(*fields) for fields in _PART.iter_unpack(data)], 0
    for part in parts:
        if part.offset < end or not 0 < part.length <= piece_bytes - part.offset:
            raise BadRequest(f"a part of {part.length} bytes at {part.offset} does not fit")
        end = part.offset + part.length
    return parts


def bytes_of(parts: Iterable[Part]) -> int:
    return sum(part.length for part in parts)


def reference_of(parts: Sequence[Part], read: Read) -> bytes:
    return b"".join(read(part.source, part.length) for part in parts)


def reference_into(
    parts: Sequence[Part], read_into: Callable[[int, memoryview], int], buffer: memoryview
) -> memoryview:
    """Read the bytes of the base that ``parts`` point to into ``buffer``, and return the filled
    part."""
    filled = 0
    for _, length, source in parts:
        filled += read_into(source, buffer[filled : filled + length])
    return buffer[:filled]


def make_patch(data: bytes | memoryview, reference: bytes | memoryview) -> bytes:
    import zstandard

    window_log = max((len(data) + len(reference)).bit_length(), 14)
    # The tables of the usual levels are too small to remember a reference of a whole piece.
    # Zstandard indexes eight bytes for each slot; a larger table only takes longer to fill.
    parameters = zstandard.ZstdCompressionParameters(
        strategy=zstandard.STRATEGY_FAST,
        window_log=window_log,
        hash_log=max((len(reference) - 1).bit_length() - 3, 12),
        min_match=6,
    )
    known = zstandard.ZstdCompressionDict(
        bytes(reference), dict_type=zstandard.DICT_TYPE_RAWCONTENT
    )
    return zstandard.ZstdCompressor(dict_data=known, compression_params=parameters).compress(data)


def apply_patch(patch: bytes, reference: bytes, size: int) -> bytes | None:
    """Decompress ``patch`` against ``reference`` into ``size`` bytes, or return None if it is
    invalid. No more than ``size`` is allocated."""
    import zstandard

    known = zstandard.ZstdCompressionDict(reference, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
    try:
        if zstandard.frame_content_size(patch) != size:
            return None
        return zstandard.ZstdDecompressor(dict_data=known).decompress(patch, allow_extra_data=False)
    except zstandard.ZstdError:
        return None

"""Parts of a piece, and the patch that stands for them. Pure.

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
"""A source beyond every base."""
_PART: Final = struct.Struct(">IIQ")
PART_BYTES: Final = _PART.size

Read = Callable[[int, int], bytes]
"""Reads a base by offset and length. Returns less at its end, and where it cannot be read."""


class Part(NamedTuple):
    """Bytes of a piece."""

    offset: int
    length: int
    source: int
    """Where equal or similar bytes are in the base."""


def encode_parts(parts: Iterable[Part]) -> bytes:
    return b"".join(_PART.pack(*part) for part in parts)


def decode_parts(data: bytes, piece_bytes: int) -> list[Part]:
    """Raises :class:`BadRequest` unless they are in order, apart, and inside the piece."""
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
    """The ``size`` bytes that ``patch`` stands for, or None. No more than that is allocated."""
    import zstandard

    known = zstandard.ZstdCompressionDict(reference, dict_type=zstandard.DICT_TYPE_RAWCONTENT)
    try:
        if zstandard.frame_content_size(patch) != size:
            return None
        return zstandard.ZstdDecompressor(dict_data=known).decompress(patch, allow_extra_data=False)
    except zstandard.ZstdError:
        return None

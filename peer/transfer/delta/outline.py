"""The outline of a piece: its content-defined chunks, each with two checksums. Pure.

Checksums only guide the search. A collision makes a wrong piece, which its hash refuses.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple
from zlib import crc32

from peer.content.manifest import Manifest
from peer.content.pieces import Span
from tracker_raft.errors import BadRequest

ANCHOR_BYTES: Final = 48
"""The length of a chunk's anchor: its last bytes, which alone decide where it is cut. Shorter
anchors would be equal too often in rows of text."""
CHUNK_BYTES_MIN: Final = 64
"""The smallest size of a chunk, except for the last one of a piece. It is so small that a cut
hardly depends on the one before, and is found from wherever the search starts."""
CHUNK_BYTES_MAX: Final = 2**16 - 1
AVERAGE_BYTES_MIN: Final = 1024
AVERAGE_BYTES_MAX: Final = 16 * 1024
CHUNKS_PER_PIECE: Final = 128
_ENTRY: Final = struct.Struct(">HII")


class Chunk(NamedTuple):
    """A content-defined section of a piece, with its position in the piece and two checksums."""

    start: int
    end: int
    anchor: int
    """The CRC-32 of the chunk's last :data:`ANCHOR_BYTES`, which often survive a change to the
    chunk."""
    checksum: int
    """The CRC-32 of the whole chunk."""


def average_bytes(manifest: Manifest) -> int:
    """Return the average size of the chunks into which pieces are cut. A small content has smaller
    chunks, because each change costs about two."""
    by_size = 1 << (manifest.size // 8192).bit_length()
    by_piece = manifest.piece_bytes // CHUNKS_PER_PIECE
    return max(min(by_size, by_piece, AVERAGE_BYTES_MAX), AVERAGE_BYTES_MIN)


def cuts(data: bytes | memoryview, average: int) -> Iterator[tuple[int, int]]:
    """Cut ``data`` into content-defined chunks, and return the start and end of each."""
    from pyfastcdc import FastCDC

    longest = min(8 * average, CHUNK_BYTES_MAX)
    chunker = FastCDC(average, min_size=CHUNK_BYTES_MIN, max_size=longest, normalized_chunking=0)
    return ((one.offset, one.offset + one.length) for one in chunker.cut_buf(data))


def anchor_start(start: int, end: int) -> int:
    return max(end - ANCHOR_BYTES, start)


def encode_outline(piece: memoryview, average: int) -> bytes:
    return b"".join(
        _ENTRY.pack(
            end - start, crc32(piece[anchor_start(start, end) : end]), crc32(piece[start:end])
        )
        for start, end in cuts(piece, average)
    )


def outline_bytes_max(spans: Sequence[Span]) -> int:
    return sum(span.length // CHUNK_BYTES_MIN + 1 for span in spans) * _ENTRY.size


def decode_outlines(data: bytes, spans: Sequence[Span]) -> list[list[Chunk]]:
    """Decode the outlines in ``data`` into a list of chunks for each piece of ``spans``. Raises
    :class:`BadRequest` if they do not fit."""
    if len(data) % _ENTRY.size or len(data) > outline_bytes_max(spans):
        raise BadRequest(f"sent an outline of {len(data)} bytes for {len(spans)} pieces")
    entries, outlines = _ENTRY.iter_unpack(data), []
    for span in spans:
        chunks, start = [], 0
        while start < span.length:
            length, anchor, checksum = next(entries, (0, 0, 0))
            if not 0 < length <= span.length - start:
                raise BadRequest(f"sent an outline that does not fit piece {span.piece}")
            chunks.append(Chunk(start, start + length, anchor, checksum))
            start += length
        outlines.append(chunks)
    if next(entries, None) is not None:
        raise BadRequest("sent an outline of more pieces than were requested")
    return outlines

"""Finds the chunks of an outline in a base. Pure; the base is read through a function.

Rules
-----
* A *shift* leads from a position in the piece to one in the base. It is confirmed by an anchor, and
  holds for the chunks around it until another one is. One that led to an equal chunk stays the
  first to try, because anchors repeat.
* Shifts are guessed first, and looked up in an index of the base otherwise.
* The index grows on demand: first by samples from all over the base, then by all of it. Its size is
  bounded; an anchor that is lost there is made up for by its neighbours.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterator, Sequence
from functools import lru_cache, partial
from itertools import compress
from typing import Final, NamedTuple
from zlib import crc32

from peer.transfer.delta.outline import ANCHOR_BYTES, CHUNKS_PER_PIECE, Chunk, anchor_start, cuts
from peer.transfer.delta.parts import NOWHERE, Part, Read, bytes_of

SLOTS_MAX: Final = 1 << 20
"""The most slots in the index of a base. Each takes 8 bytes."""
SAMPLE_CHUNKS: Final = 2
"""The number of chunks in every :data:`CHUNKS_PER_PIECE` that are indexed first, as samples, so
that a moved piece contains a sample."""
INDEX_STEP_BYTES: Final = 1024 * 1024
BLOCK_BYTES: Final = 64 * 1024
BLOCKS_KEPT: Final = 16
EQUAL_MIN: Final = 1 / 32
"""The smallest fraction of a piece that is worth copying from the base."""
_CHECK_BITS: Final = 12
"""The number of an anchor's bits that the index keeps beside its position, to detect collisions."""


class AnchorIndex:
    """An index from anchors (checksums of the last bytes of chunks) to positions in a base. One
    thread at a time may grow it, and any thread may read it."""

    def __init__(self, read: Read, size: int, average: int) -> None:
        self._read, self._average = read, average
        self._slots = array("Q", [0]) * min(4 * size // average + 1, SLOTS_MAX)
        self._unread = self._extents(size)
        self.bytes_read = 0
        self.sample_bytes = size * SAMPLE_CHUNKS // CHUNKS_PER_PIECE
        """The number of bytes that :meth:`grow` reads until it has indexed samples from all over
        the base."""

    def _extents(self, size: int) -> Iterator[tuple[int, int]]:
        for start in range(0, size, CHUNKS_PER_PIECE * self._average):
            yield start, SAMPLE_CHUNKS * self._average
        for start in range(0, size, INDEX_STEP_BYTES):
            yield start, INDEX_STEP_BYTES

    def grow(self) -> int:
        """Index one more extent of the base, and return its length. Return 0 once all is
        indexed."""
        offset, length = next(self._unread, (0, 0))
        data, slots = self._read(offset, length), self._slots
        for _, end in cuts(data, self._average):
            anchor = crc32(data[end - ANCHOR_BYTES : end])
            slots[anchor % len(slots)] = (offset + end) << _CHECK_BITS | _check_of(anchor)
        self.bytes_read += length
        return length

    def end_of(self, anchor: int) -> int:
        """Return the offset in the base at which a chunk with this anchor may end, or 0 if none is
        known."""
        end, check = divmod(self._slots[anchor % len(self._slots)], 1 << _CHECK_BITS)
        return end if check == _check_of(anchor) else 0


def _check_of(anchor: int) -> int:
    return anchor >> (32 - _CHECK_BITS)


class PiecePlan(NamedTuple):
    """A plan for building one piece: the parts to copy from the base, and the parts to request."""

    here: Sequence[Part]
    """The parts of the piece that can be copied from the base."""
    lacking: Sequence[Part]
    similar_bytes: int = 0
    """The total size of the lacking chunks that resemble the base, because their anchors occur
    there."""

    @classmethod
    def whole(cls, length: int, source: int = NOWHERE) -> PiecePlan:
        return cls([], [Part(0, length, source)])

    @property
    def unexplained_bytes(self) -> int:
        """The number of lacking bytes that may be elsewhere in the base. It is 0 only once half of
        them resemble the base, because a few anchors may have matched by repetition."""
        lacking = bytes_of(self.lacking)
        return lacking if self.similar_bytes < lacking // 2 else 0


def plan_piece(
    chunks: Sequence[Chunk], read: Read, index: AnchorIndex, guesses: Sequence[int]
) -> PiecePlan:
    """Find the chunks of a piece in the base, and return which parts to copy and which to request.
    ``guesses`` are offsets in the base at which the piece may begin."""
    base = _Blocks(read)
    shifts: list[int | None] = [None] * len(chunks)
    equal, anchored = [False] * len(chunks), [False] * len(chunks)
    shift: int | None = None
    proven = list(guesses)
    for number, chunk in enumerate(chunks):
        before = shift
        tried = [*proven] if shift is None else [*proven, shift]
        if end := index.end_of(chunk.anchor):
            tried.append(end - chunk.end)
        for candidate in dict.fromkeys(tried):
            if base.has_anchor(chunk, candidate):
                equal[number] = base.has_chunk(chunk, candidate)
                if equal[number] or not anchored[number]:
                    shift, anchored[number] = candidate, True
                if equal[number]:
                    proven = [candidate]
                    break
        shifts[number] = shift
        if shift is None or shift == before:
            continue
        for earlier in reversed(range(number)):  # the new shift may have begun before its anchor
            if equal[earlier]:
                break
            if base.has_chunk(chunks[earlier], shift):
                shifts[earlier], equal[earlier] = shift, True
            elif anchored[earlier]:
                break
            elif shifts[earlier] is None:
                shifts[earlier] = shift
    return _joined(chunks, shifts, equal, anchored)


def _joined(
    chunks: Sequence[Chunk],
    shifts: Sequence[int | None],
    equal: Sequence[bool],
    anchored: Sequence[bool],
) -> PiecePlan:
    here, lacking, similar = list[Part](), list[Part](), 0
    # Among scattered changes a few tiny chunks are equal. Without them all ask for the same patch.
    equal_bytes = sum(chunk.end - chunk.start for chunk in compress(chunks, equal))
    is_worth_it = equal_bytes >= EQUAL_MIN * chunks[-1].end
    for chunk, shift, is_equal, is_anchored in zip(chunks, shifts, equal, anchored, strict=True):
        length = chunk.end - chunk.start
        source = NOWHERE if shift is None else chunk.start + shift
        is_here = is_equal and is_worth_it
        similar += length if is_anchored and not is_here else 0
        _append(here if is_here else lacking, chunk.start, length, max(source, 0))
    return PiecePlan(here, lacking, similar)


def _append(parts: list[Part], offset: int, length: int, source: int) -> None:
    if parts and (last := parts[-1]).offset + last.length == offset:
        follows = NOWHERE if last.source == NOWHERE else last.source + last.length
        if source == follows:
            parts[-1] = Part(last.offset, last.length + length, last.source)
            return
    parts.append(Part(offset, length, source))


class _Blocks:
    """Compares chunks with a base, which it reads in blocks."""

    def __init__(self, read: Read) -> None:
        self._block = lru_cache(BLOCKS_KEPT)(partial(_read_block, read))

    def has_anchor(self, chunk: Chunk, shift: int) -> bool:
        start = anchor_start(chunk.start, chunk.end)
        return self._checksum(start + shift, chunk.end + shift) == chunk.anchor

    def has_chunk(self, chunk: Chunk, shift: int) -> bool:
        return self._checksum(chunk.start + shift, chunk.end + shift) == chunk.checksum

    def _checksum(self, start: int, end: int) -> int | None:
        if start < 0:
            return None
        checksum = 0
        while start < end:
            number, inside = divmod(start, BLOCK_BYTES)
            if not (data := self._block(number)[inside : inside + end - start]):
                return None
            checksum = crc32(data, checksum)
            start += len(data)
        return checksum


def _read_block(read: Read, number: int) -> memoryview:
    return memoryview(read(number * BLOCK_BYTES, BLOCK_BYTES))

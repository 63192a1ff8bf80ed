"""Piece numbers and their positions in files. Pure.

Pieces are numbered over all files of a content, in the order of its manifest. Each file starts its
own piece; an empty file has none. :class:`PieceMap` finds the position of a piece in O(log files),
and of the following pieces without another search.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import accumulate, repeat
from operator import add, floordiv
from typing import NamedTuple

HASH_BYTES = 32


class Span(NamedTuple):
    """One piece and its position.

    Attributes:
        piece: The number of the piece in the whole content, from 0.
        file: The index of the piece's file in ``manifest.files``.
        piece_of_file: The number of the piece in its file, from 0.
        offset: The offset of the piece from the start of its file, in bytes.
        length: The size of the piece, in bytes.
    """

    piece: int
    file: int
    piece_of_file: int
    offset: int
    length: int


@dataclass(frozen=True, slots=True, order=True)
class Run:
    """Consecutive pieces, requested together.

    Attributes:
        first: The number of the first piece.
        count: The number of pieces.
    """

    first: int
    count: int

    @property
    def end(self) -> int:
        """The number of the first piece after the run."""
        return self.first + self.count

    def __str__(self) -> str:
        return f"{self.first}-{self.end - 1}" if self.count > 1 else f"{self.first}"


class PieceMap:
    """Maps each piece of a content to its position in a file. ``sizes`` has the files' sizes, in
    order.

    Attributes:
        piece_bytes: The size of a piece, in bytes. The last piece of each file may be shorter.
        size: The size of all files together, in bytes.
        count: The number of pieces in all files.
        sizes: The size of each file, in bytes.
        starts: The total size of the files before each file, and then that of all.
    """

    def __init__(self, sizes: Sequence[int], piece_bytes: int) -> None:
        self.piece_bytes = piece_bytes
        self.sizes = array("q", sizes)
        counts = map(floordiv, map(add, sizes, repeat(piece_bytes - 1)), repeat(piece_bytes))
        self._first = array("q", accumulate(counts, initial=0))
        self.starts = array("Q", accumulate(sizes, initial=0))
        self.count, self.size = self._first[-1], self.starts[-1]

    def _spliced(self, parts: Iterable[slice | int]) -> PieceMap:
        """Return the map of other files: slices of these, and new ones by their sizes."""
        made = PieceMap((), self.piece_bytes)
        for part in parts:
            source = self if isinstance(part, slice) else PieceMap((part,), self.piece_bytes)
            files = part if isinstance(part, slice) else slice(0, 1)
            made.sizes += source.sizes[files]
            for sums, old in (made._first, source._first), (made.starts, source.starts):
                run, shift = old[files.start + 1 : files.stop + 1], sums[-1] - old[files.start]
                sums.extend([*map(shift.__add__, run)] if shift else run)
        made.count, made.size = made._first[-1], made.starts[-1]
        return made

    def file_of(self, piece: int) -> int:
        """Return the index of the file that contains ``piece``."""
        if not 0 <= piece < self.count:
            raise IndexError(f"piece {piece} of {self.count}")
        # Empty files share the number of the piece after them; bisect_right finds the last file
        # with it, which has the piece.
        return bisect_right(self._first, piece) - 1

    def pieces_of(self, file: int) -> Run:
        """Return the pieces of one file; an empty run for an empty file."""
        return Run(self._first[file], -(-self.sizes[file] // self.piece_bytes))

    def spans(self, first: int, count: int) -> Iterator[Span]:
        """Yield the positions of ``count`` consecutive pieces. Raises IndexError beyond the last
        piece."""
        if count < 1 or first + count > self.count:
            raise IndexError(f"pieces {first}+{count} of {self.count}")
        file = self.file_of(first)
        piece_bytes, sizes = self.piece_bytes, self.sizes
        place = first - self._first[file]
        for piece in range(first, first + count):
            offset = place * piece_bytes
            while offset >= sizes[file]:
                file += 1
                place = offset = 0
            yield Span(piece, file, place, offset, min(piece_bytes, sizes[file] - offset))
            place += 1

    def bytes_of(self, first: int, count: int) -> int:
        """Return the total size of ``count`` consecutive pieces. Raises IndexError beyond the last
        piece."""
        if count < 1 or first < 0 or first + count > self.count:
            raise IndexError(f"pieces {first}+{count} of {self.count}")
        return self._bytes_before(first + count) - self._bytes_before(first)

    def _bytes_before(self, piece: int) -> int:
        if piece == self.count:
            return self.size
        file = bisect_right(self._first, piece) - 1
        return self.starts[file] + (piece - self._first[file]) * self.piece_bytes

    def fitting(self, first: int, count_max: int, bytes_max: int) -> int:
        """Return how many pieces from ``first`` on fit into ``bytes_max`` bytes: at least 1."""
        if self.bytes_of(first, count_max) <= bytes_max:
            return count_max
        end_max = self._bytes_before(first) + bytes_max
        return max(
            bisect_right(range(count_max), end_max, key=lambda n: self._bytes_before(first + n))
            - 1,
            1,
        )

    def __repr__(self) -> str:
        return f"<PieceMap {len(self.sizes)} files, {self.count} pieces of {self.piece_bytes}>"


def batches(spans: list[Span], bytes_max: int) -> list[tuple[list[Span], int]]:
    """Group spans into batches of up to ``bytes_max`` bytes; each with its size."""
    batches: list[tuple[list[Span], int]] = []
    batch: list[Span] = []
    size = 0
    for span in spans:
        if batch and size + span.length > bytes_max:
            batches.append((batch, size))
            batch, size = [], 0
        batch.append(span)
        size += span.length
    batches.append((batch, size))
    return batches


def joined(spans: Sequence[Span]) -> Iterator[tuple[Span, int]]:
    """Join consecutive pieces into one span for each file, and yield it with their number."""
    start = 0
    for end, last in enumerate(spans, 1):
        if end == len(spans) or spans[end].file != last.file:
            first = spans[start]
            if first is not last:
                first = Span(*first[:4], last.offset + last.length - first.offset)
            yield first, end - start
            start = end

"""Finds the pieces of one content that are equal, so that only one of them travels. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from peer.content.manifest import Manifest
from peer.content.pieces import HASH_BYTES
from peer.content.ranges import Ranges

PIECE_BYTES_MIN = 32 * 1024
"""The smallest piece that is copied from an equal one instead of being requested. Leaving out a
smaller piece splits a request, which costs more than the piece."""


class EqualPieces:
    """The groups of equal pieces in ``files`` of which some pieces are not ``here``. One thread at
    a time may use it."""

    def __init__(self, manifest: Manifest, files: Iterable[int], here: Ranges) -> None:
        self._groups: dict[int, list[int]] = {}
        """The group of equal pieces that each piece belongs to."""
        self._members = Ranges()
        self.copies = Ranges()
        """The pieces that need no request: an equal one is here, or is requested."""
        for group in _groups(manifest, files):
            missing = [piece for piece in group if piece not in here]
            for piece in missing[1:] if len(missing) == len(group) else missing:
                self.copies.add(piece, piece + 1)
            for piece in group if missing else ():
                self._groups[piece] = group
                self._members.add(piece, piece + 1)

    def take(self, first: int, end: int) -> list[tuple[int, list[int]]]:
        """Return each of these newly arrived pieces that has duplicates, with the list of them.
        Each group is returned only once."""
        found = []
        for start, stop in self._members.within(first, end):
            for piece in range(start, stop):
                if group := self._groups.get(piece):
                    found.append((piece, [other for other in group if other != piece]))
                    for member in group:
                        del self._groups[member]
        return found

    def give_up(self, first: int, end: int) -> list[tuple[int, int]]:
        """Stop waiting to copy the pieces in this range, and return those that the caller must now
        request."""
        waiting = Ranges()
        for start, stop in self.copies.within(first, end):
            self.copies.remove(start, stop)
            for piece in filter(self._groups.__contains__, range(start, stop)):
                waiting.add(piece, piece + 1)
        return list(waiting)


def _groups(manifest: Manifest, files: Iterable[int]) -> Iterable[list[int]]:
    firsts: dict[bytes, int] = {}
    groups: dict[int, list[int]] = {}
    piece_bytes = manifest.piece_bytes
    for file in files:
        entry = manifest.files[file]
        if min(entry.size, piece_bytes) < PIECE_BYTES_MIN:
            continue
        start = manifest.pieces.pieces_of(file).first
        for place in range(len(entry.hashes) // HASH_BYTES):
            digest = bytes(entry.hashes[place * HASH_BYTES : (place + 1) * HASH_BYTES])
            if (first := firsts.setdefault(digest, start + place)) != start + place:
                groups.setdefault(first, [first]).append(start + place)
    return groups.values()

"""The manifest of a content whose piece hashes are still being found out. Pure.

A *draft* is an ordinary manifest with a stand-in for each hash, made of the path and the version of
its file. So peers that see the same files at an origin make the same draft, and a changed file
makes another one. Its content id names the swarm in which they exchange pieces, with the protocol
that they use for every content. Nobody mistakes a draft for a content: no bytes have such a hash.
If the SHA-256 of a file or the id of its git blob is known, the stand-in is made of that instead,
so that peers without access to the origin can check the file too.

:class:`Draft` is that manifest with the hashes known so far. A piece without one matches no bytes.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Self

from peer.content.manifest import LIMITS, FileEntry, Kind, Manifest, content_id, piece_bytes_for
from peer.content.pieces import HASH_BYTES, Run
from peer.content.ranges import Ranges
from peer.origins.files import OriginFile
from peer.origins.sameness import common_evidence, own_evidence, without_hints
from tracker_raft.config import MIB
from tracker_raft.errors import BadRequest, TooLarge
from tracker_raft.origins.protocol.operations import PARTS_MAX, PIECES_MAX

PART_BYTES_MIN: Final = 4 * MIB
PART_BYTES_MAX: Final = 64 * MIB
"""The largest part of an origin that a reader claims, unless that gives more than ``PARTS_MAX``
parts."""
PARTS_WANTED: Final = 64
"""The number of parts to aim for, so that many peers can read at a time and a dead one delays
little."""
_SHA256: Final = b"\0sha256\0"
_GIT_BLOB: Final = {20: b"\0git\0blob\0id", 32: b"\0git\0sha256\0"}
_MARKS: Final = ((32, _SHA256), *_GIT_BLOB.items())
"""Pairs of a digest length and a prefix. A stand-in hash with such a prefix continues with the
first bytes of the whole file's digest."""


def draft_of(files: Sequence[OriginFile]) -> Manifest:
    """Return the draft of the files at an origin: a manifest with stand-ins for the piece hashes.
    Raises :class:`BadRequest` and :class:`~tracker_raft.errors.TooLarge` for what a manifest cannot
    hold."""
    check_size(files)
    piece_bytes = _piece_bytes(files)
    entries = [
        FileEntry(file.path, file.size, file.executable, _stand_ins(file, piece_bytes))
        for file in sorted(files, key=lambda file: file.path.encode())
    ]
    kind = Kind.FILE if [file.path for file in files] == [""] else Kind.TREE
    return Manifest(kind, piece_bytes, tuple(entries))


def check_size(files: Sequence[OriginFile], *, for_readers: bool = False) -> None:
    """Raise :class:`TooLarge` for stated sizes that no manifest holds, before they cost any memory.
    With ``for_readers``, the trackers must also be able to hold the hashes."""
    piece_bytes, sizes = _piece_bytes(files), [abs(one.size) for one in files]
    pieces = sum(-(-size // piece_bytes) for size in sizes)
    stated = f"the origin states {sum(sizes)} bytes in {pieces} pieces"
    if pieces > (pieces_max := LIMITS.manifest_bytes_max // HASH_BYTES):
        raise TooLarge(
            f"{stated}, limit {pieces_max}; "
            f"nothing was read. Check its server, or publish fewer files under one name"
        )
    if for_readers and pieces > PIECES_MAX:
        raise TooLarge(
            f"{stated}, and hosts can read only {PIECES_MAX} for a name without a version; "
            f"nothing was read. Publish it again with --tag, so that publish reads it"
        )


def _piece_bytes(files: Sequence[OriginFile]) -> int:
    return piece_bytes_for(max((file.size for file in files), default=0))


def listing_id(files: Sequence[OriginFile]) -> bytes:
    """Return a hash that stays the same only while pinned ``files`` do. It is the id of their
    draft, if that has all the evidence."""
    more = "".join(map(own_evidence, files)).encode()
    draft = content_id(draft_of(files).encode())
    return hashlib.sha256(draft + more).digest() if more else draft


def as_drafted(files: Sequence[OriginFile], draft: bytes) -> Sequence[OriginFile] | None:
    """Return ``files`` with or without hints, as ``draft`` has them. None means that it has other
    files."""
    views = files, without_hints(files)
    return next((one for one in views if content_id(draft_of(one).encode()) == draft), None)


def _stand_ins(file: OriginFile, piece_bytes: int) -> bytes:
    text = f"draft\0{file.path}\0{file.size}\0{common_evidence(file)}"
    if file.sha256:
        one = _SHA256 + file.sha256
    elif file.git_blob:
        one = _GIT_BLOB[len(file.git_blob)] + file.git_blob
    else:
        one = hashlib.sha256(text.encode()).digest()
    return one[:HASH_BYTES] * -(-file.size // piece_bytes)


def digest_bytes(entry: FileEntry) -> int:
    """Return the length of the whole-file digest that a draft records for ``entry``, or 0 if it has
    none."""
    return next((count for count, mark in _MARKS if entry.hashes.startswith(mark)), 0)


def has_digest(entry: FileEntry) -> bool:
    """Return whether a hash of this whole file of a draft is known."""
    return digest_bytes(entry) > 0


def matches_digest(entry: FileEntry, digest: bytes) -> bool:
    """Return whether ``digest`` is the whole-file digest that a draft records for ``entry``."""
    marks = (mark for count, mark in _MARKS if count == len(digest))
    return any(entry.hashes.startswith((mark + digest)[:HASH_BYTES]) for mark in marks)


def part_pieces_for(size: int, pieces: int, piece_bytes: int) -> int:
    """Return the number of pieces in each part that a reader claims, for a content of this size."""
    wanted = min(max(size // PARTS_WANTED, PART_BYTES_MIN), PART_BYTES_MAX)
    return max(wanted // piece_bytes, -(-pieces // PARTS_MAX), 1)


@dataclass(frozen=True)
class Draft(Manifest):
    """A manifest whose piece hashes are filled in while its origin is read. Any thread may use it,
    because a hash is stored before it is marked as known."""

    hashes: bytearray = field(default_factory=bytearray, compare=False, repr=False)
    known: Ranges = field(default_factory=Ranges, compare=False, repr=False)

    @classmethod
    def of(cls, plain: Manifest) -> Self:
        made = cls(plain.kind, plain.piece_bytes, plain.files, plain.directories, plain.links)
        made.hashes.extend(bytes(HASH_BYTES * made.pieces.count))
        return made

    def hash_of(self, file: int, piece_of_file: int) -> bytes:
        return self.hash_at(self.pieces.pieces_of(file).first + piece_of_file)

    def hash_at(self, piece: int) -> bytes:
        """Return the hash of a piece. An unknown hash is all zeros, which matches no bytes."""
        return bytes(self.hashes[piece * HASH_BYTES : (piece + 1) * HASH_BYTES])

    def learn(self, first: int, hashes: bytes) -> list[Run]:
        """Store the joined hashes of the pieces from ``first`` on, and return the runs that were
        unknown.

        Raises :class:`BadRequest` if they differ from known ones, or for pieces that do not exist.
        """
        end = first + len(hashes) // HASH_BYTES
        if end > self.pieces.count:
            raise BadRequest(
                f"hashes of pieces {first} to {end}, and there are {self.pieces.count}"
            )
        for start, stop in self.known.within(first, end):
            there = slice((start - first) * HASH_BYTES, (stop - first) * HASH_BYTES)
            if self.hashes[start * HASH_BYTES : stop * HASH_BYTES] != hashes[there]:
                raise BadRequest(f"pieces {start} to {stop} have two different hashes")
        new = self.known.gaps(first, end)
        self.hashes[first * HASH_BYTES : end * HASH_BYTES] = hashes
        self.known.add(first, end)
        return [Run(start, stop - start) for start, stop in new]

    def unknown(self) -> Iterable[tuple[int, int]]:
        """Return the pieces without a hash, as (first, end)."""
        return self.known.gaps(0, self.pieces.count)

    def final(self) -> Manifest:
        """Return the manifest of the content, once all hashes are known."""
        files = []
        for number, entry in enumerate(self.files):
            run = self.pieces.pieces_of(number)
            joined = bytes(self.hashes[run.first * HASH_BYTES : run.end * HASH_BYTES])
            files.append(replace(entry, hashes=joined))
        return Manifest(self.kind, self.piece_bytes, tuple(files), self.directories, self.links)

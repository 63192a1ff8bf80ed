"""Compares the complete files of a draft with their hashes, before they get their names."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

from peer.files.partials.piece_files import PieceFiles
from peer.origins.draft import digest_bytes, matches_digest
from peer.origins.files import OriginError
from peer.support.file_buffer import file_buffer
from tracker_raft.origins.client import OriginState


def check_expected(store: PieceFiles, state: OriginState) -> None:
    """Raise :class:`OriginError` unless the content has the hash that its publisher gave."""
    found = next(digests_of(store, 0))
    if found != state.sha256:
        raise OriginError(
            f"{state.url} has SHA-256 {found.hex()}, expected {state.sha256.hex()}; "
            f"nothing was published{store.what_is_kept()}. Publish the name again with the right "
            f"hash"
        )


def damaged_file(store: PieceFiles) -> str | None:
    """Return the path of the first file that differs from the hash that the origin lists for it."""
    for number, entry in enumerate(store.manifest.files):
        run = store.manifest.pieces.pieces_of(number)
        if (
            (length := digest_bytes(entry))
            and store.has(run.first, run.count)  # else it is not selected
            and not any(matches_digest(entry, one) for one in digests_of(store, number, length))
        ):
            return entry.path
    return None


def new_hashes(length: int, size: int) -> list[hashlib._Hash]:
    """Return a new hash object for each kind of digest that has ``length`` bytes, the usual kind
    first.

    A listed digest may be the git blob id or the plain hash of a file of ``size`` bytes. With the
    size, either identifies the bytes.
    """
    head = b"blob %d\0" % size
    if length == 20:
        return [hashlib.sha1(head), hashlib.sha1()]
    return [hashlib.sha256(), hashlib.sha256(head)]


def digests_of(store: PieceFiles, file: int, length: int = 32) -> Iterator[bytes]:
    """Yield each kind of digest of a complete file (see :func:`new_hashes`). Each one reads the
    file."""
    for digest in new_hashes(length, store.manifest.files[file].size):
        yield _hashed(store, file, digest)


def _hashed(store: PieceFiles, file: int, digest: hashlib._Hash) -> bytes:
    piece = file_buffer(store.manifest.piece_bytes)
    run = store.manifest.pieces.pieces_of(file)
    for span in store.manifest.pieces.spans(run.first, run.count) if run.count else ():
        store.read(span, piece[: span.length])
        digest.update(piece[: span.length])
    return digest.digest()

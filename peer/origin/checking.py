"""Compares the complete files of a draft with their SHA-256, before they get their names."""

from __future__ import annotations

import hashlib

from peer.origin.draft import has_digest, matches_digest
from peer.origin.files import OriginError
from peer.storage.store import Store
from tracker_raft.client import OriginState


def check_expected(store: Store, state: OriginState) -> None:
    """Raise :class:`OriginError` unless the content has the hash that its publisher gave."""
    found = _sha256(store, 0, store.manifest.pieces.count)
    if found != state.sha256:
        raise OriginError(
            f"{state.url} has SHA-256 {found.hex()}, expected {state.sha256.hex()}; "
            f"nothing was published{store.what_is_kept()}. To correct the hash, remove the "
            f"name (p2p-cluster rm {state.name}) and publish it again"
        )


def damaged_file(store: Store) -> str | None:
    """The path of the first file that differs from the hash that the origin lists for it."""
    for number, entry in enumerate(store.manifest.files):
        run = store.manifest.pieces.pieces_of(number)
        if (
            has_digest(entry)
            and store.has(run.first, run.count)  # else it is not selected
            and not matches_digest(entry, _sha256(store, run.first, run.count))
        ):
            return entry.path
    return None


def _sha256(store: Store, first: int, count: int) -> bytes:
    digest, piece = hashlib.sha256(), memoryview(bytearray(store.manifest.piece_bytes))
    for span in store.manifest.pieces.spans(first, count) if count else ():
        store.read(span, piece[: span.length])
        digest.update(piece[: span.length])
    return digest.digest()

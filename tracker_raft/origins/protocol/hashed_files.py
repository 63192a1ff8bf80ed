"""The name and the draft of a file that is bound by its hash (``bind_hash``). Pure.

Whoever sees a bound name gets tickets for its draft. So the trackers compute the draft, and do not
take it from the caller, who could name the content of a closed namespace. It equals the one that
peers make of a file with :func:`version_of` (:mod:`peer.origins.draft`). The log depends on
all of this, so it never changes.
"""

from __future__ import annotations

import hashlib
from typing import Final, NamedTuple

import msgpack

MIRROR_NAMESPACE: Final = "hf-mirror"
_MIB: Final = 1 << 20


class HashedDraft(NamedTuple):
    """The id and the layout of the draft manifest of a file that is bound by its hash. The fields
    are those of ``describe_origin``."""

    draft: bytes
    manifest_bytes: int
    size: int
    pieces: int
    part_pieces: int


def hashed_name(digest: bytes, size: int) -> str:
    return f"{MIRROR_NAMESPACE}/files/{digest.hex()}-{size}"


def version_of(digest: bytes) -> str:
    """Return the text that stands in for the origin's version of a file that is bound by its hash.
    No real origin has such a version, so no other binding has the same draft."""
    return f"\0hash\0{digest.hex()}"


def hashed_draft(digest: bytes, size: int) -> HashedDraft:
    piece_bytes = _MIB // 2
    while piece_bytes < 4 * _MIB and size > 4096 * piece_bytes:
        piece_bytes *= 2
    pieces = -(-size // piece_bytes)
    stand_in = hashlib.sha256(f"draft\0\0{size}\0{version_of(digest)}".encode()).digest()
    files = [["", size, False, stand_in * pieces]]
    head = {"format": 1, "kind": "file", "piece_bytes": piece_bytes, "files": files}
    encoded = msgpack.packb({**head, "directories": [], "links": []})
    part_bytes = min(max(size // 64, 4 * _MIB), 64 * _MIB)
    part_pieces = max(part_bytes // piece_bytes, -(-pieces // 4096))
    return HashedDraft(hashlib.sha256(encoded).digest(), len(encoded), size, pieces, part_pieces)

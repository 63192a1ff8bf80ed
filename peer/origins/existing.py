"""Finds out whether a destination already has the files of a name that is not published yet.

Such a name has no content id. But once somebody has read the whole origin, the trackers know all
piece hashes, and those complete the draft.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from pathlib import Path

from peer.content.manifest import Manifest, content_id
from peer.files.source.scan import Scanned
from peer.origins.checking import new_hashes
from peer.origins.draft import Draft, digest_bytes, matches_digest
from peer.trackers import Trackers
from tracker_raft.config import MIB
from tracker_raft.origins.reading_client import OriginClient


def completed(trackers: Trackers, name: str, listed: Manifest) -> Manifest | None:
    """Return the draft ``listed`` with the piece hashes that the trackers know. None means that
    some are unknown, or that the origin had other files when they were read."""
    draft, draft_id, seen = Draft.of(listed), content_id(listed.encode()), 0
    while (update := OriginClient(trackers).origin(name, seen)).origin.draft == draft_id:
        if not update.parts:
            return None if any(draft.unknown()) else draft.final()
        for part, hashes in update.parts:
            draft.learn((part - 1) * update.origin.part_pieces, hashes)
        seen = update.revision
    return None


def has_listed_hashes(
    there: Scanned, listed: Manifest, sha256: bytes, stopped: Callable[[], bool]
) -> bool:
    """Return whether the files have the hashes that the publisher (``sha256``) or the origin has
    given. Piece hashes do not show that, because any reader may report them."""
    for entry, source in zip(listed.files, there.sources, strict=True):
        if sha256:
            if _hashed(source.path, hashlib.sha256(), stopped) != sha256:
                return False
        elif length := digest_bytes(entry):
            found = (_hashed(source.path, one, stopped) for one in new_hashes(length, entry.size))
            if not any(matches_digest(entry, one) for one in found):
                return False
    return True


def _hashed(path: str, digest: hashlib._Hash, stopped: Callable[[], bool]) -> bytes:
    with Path(path).open("rb") as file:
        while not stopped() and (chunk := file.read(MIB)):
            digest.update(chunk)
    return digest.digest()

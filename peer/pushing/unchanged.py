"""Finds the objects of an origin that the newest version has already, so that ``publish`` reads
only the others.

An object is unchanged if the origin lists it as it did for that version. This machine may remember
that listing. Otherwise the version's signed hash of it shows whether objects were only added.
"""

from __future__ import annotations

import glob
import hashlib
import heapq
from collections.abc import Sequence
from contextlib import suppress

from peer.content.file_filter import PATTERNS_MAX
from peer.content.manifest import FileEntry, Kind, Manifest, decode
from peer.transfer.delta import pushed_files
from peer.transfer.origin.draft import draft_of, listing_id
from peer.transfer.origin.files import OriginFile
from tracker_raft.errors import P2PError
from tracker_raft.protocol.meta import origin_note


def unchanged(
    url: str, files: Sequence[OriginFile], old: Manifest, note: str, listing: Manifest | None
) -> list[FileEntry]:
    """Return the entries of ``old`` that stand for some of ``files``. ``note`` is that of its
    version, and ``listing`` the draft from which it was read at ``url``, if that is known. Pure."""
    draft = draft_of(files)
    if not (draft.kind is old.kind is Kind.TREE and draft.piece_bytes == old.piece_bytes):
        return []
    common = [one for one in files if old.number_of(one.path) is not None]
    if origin_note(url, listing_id(common)) == note:
        listing = draft
    same = {*draft.files} & {*(() if listing is None else listing.files)}
    certain = {one.path for one in common if one.is_pinned and not one.has_only_a_time}
    paths = {one.path for one in same} & certain
    return [one for one in old.files if one.path in paths]


def patterns_for(found: Sequence[FileEntry], old: Manifest) -> tuple[list[str], list[str]]:
    """Return what a fetch of ``old`` includes and excludes, to get ``found`` and little else."""
    if len(found) <= PATTERNS_MAX:
        return [f"/{glob.escape(one.path)}" for one in found], []
    largest = heapq.nlargest(PATTERNS_MAX, {*old.files} - {*found}, key=lambda one: one.size)
    return [], [f"/{glob.escape(one.path)}" for one in largest]


def remember_listing(url: str, content: bytes, draft: Manifest) -> None:
    if draft.kind is Kind.TREE:
        pushed_files.write(_key(url, content), draft.encode().hex())


def known_listing(url: str, content: bytes) -> Manifest | None:
    with suppress(OSError, ValueError, P2PError):
        return decode(bytes.fromhex(pushed_files.read(_key(url, content))))
    return None


def _key(url: str, content: bytes) -> bytes:
    return hashlib.sha256(b"listing " + content + url.encode()).digest()

"""Finds the objects of an origin that the newest version has already, so that ``publish`` reads
only the others. Pure.

An object is unchanged if the origin lists it as it did when its bytes were last found to be those
of that version. *Marks* record such a listing: one hash for each group of neighbouring files. They
fit only that content. Without them, the version's signed note shows whether files were only added.
"""

from __future__ import annotations

import glob
import hashlib
import heapq
from collections.abc import Sequence

from peer.content.file_filter import PATTERNS_MAX
from peer.content.manifest import FileEntry, Manifest
from peer.origins.draft import draft_of, listing_id
from peer.origins.files import OriginFile
from peer.origins.sameness import identity
from tracker_raft.origins.protocol.operations import MARK_BYTES
from tracker_raft.protocol.meta import origin_note
from tracker_raft.protocol.records import FileRecord


def marks_of(url: str, content: bytes, files: Sequence[OriginFile], count: int) -> bytes:
    """Return up to ``count`` marks for ``files``, which have ``content``."""
    by_path = {one.path: one for one in files}
    groups = _groups(sorted(by_path), count)
    return b"".join(_mark(url, content, [by_path[path] for path in one]) for one in groups)


def _groups(paths: Sequence[str], count: int) -> list[Sequence[str]]:
    total, count = len(paths), min(count, len(paths))
    return [paths[at * total // count : (at + 1) * total // count] for at in range(count)]


def _mark(url: str, content: bytes, files: Sequence[OriginFile]) -> bytes:
    text = repr([identity(url, one) for one in files])
    return hashlib.sha256(content + text.encode()).digest()[:MARK_BYTES]


def is_unchanged(
    url: str, files: Sequence[OriginFile], record: FileRecord, known: Sequence[bytes]
) -> bool:
    """Return whether ``files`` are exactly those of ``record``, by its note or ``known`` marks."""
    if not all(one.is_pinned for one in files) or sum(one.size for one in files) != record.size:
        return False
    return origin_note(url, listing_id(files)) == record.origin_note or any(
        marks_of(url, record.content, files, len(one) // MARK_BYTES) == one for one in known
    )


def unchanged(
    url: str, files: Sequence[OriginFile], record: FileRecord, old: Manifest, known: Sequence[bytes]
) -> list[FileEntry]:
    """Return the entries of the record's manifest ``old`` that stand for some of ``files``."""
    draft = draft_of(files)
    if not (draft.kind is old.kind and draft.piece_bytes == old.piece_bytes):
        return []
    common = {one.path: one for one in files if old.number_of(one.path) is not None}
    same = {*common} if is_unchanged(url, [*common.values()], record, known) else set()
    for marks in known:
        for at, group in enumerate(_groups([one.path for one in old], len(marks) // MARK_BYTES)):
            mark = _mark(url, record.content, [common[one] for one in group if one in common])
            same.update(group if marks.startswith(mark, at * MARK_BYTES) else ())
    certain = {path for path, one in common.items() if one.is_pinned and not one.has_only_a_time}
    return [one for one in old if one.path in same and one.path in certain]


def patterns_for(found: Sequence[FileEntry], old: Manifest) -> tuple[list[str], list[str]]:
    """Return what a fetch of ``old`` includes and excludes, to get ``found`` and little else."""
    if len(found) <= PATTERNS_MAX:
        return [f"/{glob.escape(one.path)}" for one in found], []
    # A pattern with an accent could also leave out a found file that has its other form.
    others = (one for one in {*old.files} - {*found} if one.path.isascii())
    largest = heapq.nlargest(PATTERNS_MAX, others, key=lambda one: one.size)
    return [], [f"/{glob.escape(one.path)}" for one in largest]

"""Compares a path that is about to be published with the versions that its name has."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Final, Protocol

from peer.content.manifest import Kind, Manifest
from peer.files.source import scan
from peer.files.source.listing import Listing, walk
from peer.files.source.mistakes import any_file
from peer.files.source.offered import has_files, reviewed
from peer.files.source.selection import Selection
from peer.trackers import Trackers
from tracker_raft.errors import Conflict, NotFound, P2PError
from tracker_raft.protocol.meta import given_meta
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.units import first_few, size

MANIFEST_S: Final = 5.0
"""How long other peers are asked for the manifest of a version."""

_log = logging.getLogger(__name__)


class WouldEmpty(Conflict):
    """A directory without files would replace a version that has some. A repeat needs the files,
    or ``allow_empty``."""


class Lister(Protocol):
    """A peer that can read manifests."""

    @property
    def client(self) -> Trackers: ...

    def list_files(self, name_or_id: bytes, *, deadline_s: float) -> Manifest: ...


def newest_of(trackers: Trackers, reference: str) -> FileRecord | None:
    with suppress(NotFound):
        return trackers.lookup(reference)
    return None


def newest_with(trackers: Trackers, name: str, meta: Mapping[str, Any] | None) -> FileRecord | None:
    """Return the newest version of ``name``, unless it has other metadata than the given."""
    record = newest_of(trackers, name)
    return record if record is not None and (not meta or given_meta(meta) == record.meta) else None


def listed_beside(
    version: FileRecord | Callable[[], FileRecord | None] | None,
    path: str | os.PathLike[str],
    follow_links: bool,
    selection: Selection | None,
    progress: scan.HashProgress | None,
) -> tuple[Listing, FileRecord | None]:
    """List ``path`` as :func:`peer.files.source.offered.list_path` does. ``version`` is the one
    that the path must hold, or a function that finds one which it may hold.

    Serving a version that exists publishes nothing. So if the path equals it only with its
    protected entries, they are listed too, and that version is returned.
    """
    found = walk(path, follow_links, selection)
    if found.protected and (old := version() if callable(version) else version) is not None:
        with suppress(P2PError):  # what cannot be shared is in no version
            whole = walk(path, follow_links, selection, protects=False)
            if whole.size == old.size and (
                scan.hashed(whole, False, progress, old.piece_bytes).manifest.id == old.content
            ):
                named = first_few(sorted(found.protected))
                _log.warning("%s already has %s, and is served as it is", old.versioned, named)
                return reviewed(whole), old
        if not callable(version):
            found.credentials.clear()
    return reviewed(found), None


def emptying(
    trackers: Trackers,
    manifest_of: Callable[[bytes], Manifest | None],
    references: Iterable[str],
    cause: str,
    own: bytes = b"",
) -> str:
    """Return why the content ``own``, which has no files, must not become the version of these
    ``references``, or empty text if it may. ``cause`` says why it has none."""
    for reference in references:
        record = newest_of(trackers, reference)
        if record is not None and record.content != own and _has_files(record, manifest_of):
            return (
                f"{cause}. Is its disk mounted? That would replace {record.versioned} "
                f"({size(record.size)}), so nothing was published. To empty {reference} on "
                f"purpose, use --allow-empty (allow_empty=True)"
            )
    return ""


def why_not_empty(
    trackers: Trackers,
    manifest_of: Callable[[bytes], Manifest | None],
    name: str,
    tag: str | None,
    listing: Listing,
) -> str:
    """Return the reason to refuse ``listing`` if it has no files, and the name or its ``tag``
    has."""
    if has_files(listing):
        return ""
    references, own = [name, f"{name}@{tag}"] if tag else [name], scan.hashed(listing, False, None)
    cause = f"{listing.top} has no files"
    return emptying(trackers, manifest_of, references, cause, own.manifest.id)


def served_manifest(peer: Lister, content: bytes) -> Manifest | None:
    """Return the manifest of a content, if some peer sends it soon."""
    with suppress(P2PError):
        if peer.client.peers(content).total:
            return peer.list_files(content, deadline_s=MANIFEST_S)
    return None


def _has_files(record: FileRecord, manifest_of: Callable[[bytes], Manifest | None]) -> bool:
    """Return whether the version has any files. If that cannot be found out, return True."""
    if record.content == Manifest(Kind.TREE, record.piece_bytes, ()).id:
        return False
    if record.size or (manifest := manifest_of(record.content)) is None:
        return True
    return bool(manifest.links) or any_file(one.path for one in manifest.files)

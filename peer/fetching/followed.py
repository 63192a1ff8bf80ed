"""Prepares the destination of a follower: finds out which of its files earlier versions wrote."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from peer.content.manifest import Manifest, content_id
from peer.files.destination import exists, is_vacant
from peer.files.listing import SourceFile
from peer.files.scan import Scanned, scan
from peer.files.written import KnownFiles, WrittenVersions
from peer.progress import Fetched
from peer.trackers import Trackers
from peer.transfer.download.request import ResolvedRequest
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.commands import ContentId, FileRecord

ASK_S = 2.0
MANIFESTS_MAX = 5
"""A follower reads the file lists of at most this many earlier versions."""


def recognise_earlier(
    request: ResolvedRequest,
    written: WrittenVersions,
    trackers: Trackers,
    manifest_of: Callable[[FileRecord], Manifest | None],
) -> None:
    """Add to ``written`` the earlier versions of the name whose files may be at the destination.
    This is needed only if the destination has no such record yet."""
    place = request.destination
    if written.manifests or request.record is None or request.offline:
        return
    earlier: list[FileRecord] = []
    with suppress(P2PError, OSError):
        if exists(place) and not is_vacant(place):
            found = trackers.versions(request.record.name, deadline_s=ASK_S)
            earlier = [one for one in reversed(found) if one.content != request.content]
    contents = {bytes(one.content) for one in earlier}
    for piece_bytes in {one.piece_bytes for one in earlier}:
        with suppress(P2PError, OSError):
            here = scan(place, piece_bytes=piece_bytes, progress=partial(_check_stop, request))
            if content_id(here.manifest.encode()) in contents:
                written.add(here.manifest)
                return
    for record in earlier[:MANIFESTS_MAX] if place.is_dir() else ():
        with suppress(P2PError):
            if not request.stopped() and (manifest := manifest_of(record)) is not None:
                written.add(manifest)


def _check_stop(request: ResolvedRequest, _done: int, _total: int) -> None:
    if request.stopped():
        raise LocalError("stopped")


def among_others(
    request: ResolvedRequest, written: WrittenVersions
) -> tuple[Scanned, Fetched] | None:
    """Return the version if the follower wrote it and it is intact, whatever lies beside it."""
    manifest, top = written.manifests.get(bytes(request.content)), request.destination
    if manifest is None or (files := intact(manifest, top, request.stopped)) is None:
        return None
    return files, unmoved(top, request.content, manifest.size)


def intact(manifest: Manifest, top: Path, stopped: Callable[[], bool]) -> Scanned | None:
    """Hash the files of ``manifest`` at ``top``, and return them unless one has changed."""
    if top.is_symlink():
        return None
    known = KnownFiles([manifest])
    paths = [one.path for one in manifest.files] + [one.path for one in manifest.links]
    if not all(not stopped() and known.has(path, top / path) for path in paths):
        return None
    if not all((top / path).is_dir() for path in manifest.directories) or not top.exists():
        return None
    return files_at(manifest, top)


def files_at(manifest: Manifest, top: Path) -> Scanned:
    sources = tuple(SourceFile(str(top / one.path), one.size, None) for one in manifest.files)
    return Scanned(manifest, sources)


def unmoved(top: Path, content: bytes, size: int) -> Fetched:
    """Return the result of a fetch that found its files in place."""
    return Fetched(top, ContentId(content), size, 0.0, 0, bytes_resumed=size, already_there=True)

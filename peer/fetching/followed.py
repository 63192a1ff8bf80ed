"""Fetches to the destination of a follower, where only what earlier versions wrote may change."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from peer.content.manifest import Manifest
from peer.fetching.sources import Sources
from peer.files.destination import exists, explained, is_vacant
from peer.files.inventory import Inventory
from peer.files.keeping import recover
from peer.files.listing import SourceFile
from peer.files.live import Live
from peer.files.scan import Scanned
from peer.files.written import KnownFiles, WrittenVersions
from peer.progress import Fetched
from peer.transfer.download.request import ResolvedRequest
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.commands import ContentId, FileRecord

ASK_S = 2.0
MANIFESTS_MAX = 5
"""A follower reads the file lists of at most this many earlier versions."""


def obtain_followed(
    sources: Sources,
    request: ResolvedRequest,
    obtain: Callable[[ResolvedRequest], tuple[Scanned | None, Fetched]],
) -> tuple[Scanned | None, Fetched]:
    """Bring the content to a follower's destination with ``obtain``, unless it is there. The
    request has the records of that destination."""
    place, written = request.destination, request.options.written
    assert written is not None
    if (live := request.options.live) is not None:
        written.pin()  # a version that is only recognised has no edits that stay
    _recognise_earlier(sources, request, written)
    if request.link:
        there = None
    elif live is not None and written.settled.content == request.content:
        there = with_edits(request, written, live)
        if there is not None and not sources.must_unlink(request):
            return there
    else:
        there = among_others(request, written)
    if there is not None and sources.must_unlink(request):
        there = None
    files, fetched = there or obtain(request)
    if fetched.already_there and files is not None:
        with explained(f"write {place}"):
            recover(place, files.manifest, written)
    return files, fetched


def _recognise_earlier(
    sources: Sources, request: ResolvedRequest, written: WrittenVersions
) -> None:
    """Add to ``written`` the earlier versions of the name whose files may be at the destination.
    The trackers are asked only if the destination has no such record yet."""
    place = request.destination
    inventory = request.options.inventory or Inventory(place)
    last = inventory.version
    if last is not None and last.id not in written.manifests and inventory.is_of_this_name:
        written.add(last)  # a fetch has made or updated this copy
    if written.manifests:
        return
    if request.record is None or request.offline:
        return
    earlier: list[FileRecord] = []
    with suppress(P2PError, OSError):
        if exists(place) and not is_vacant(place):
            found = sources.trackers.versions(request.record.name, deadline_s=ASK_S)
            earlier = [one for one in reversed(found) if one.content != request.content]
    contents = {bytes(one.content) for one in earlier}
    for piece_bytes in {one.piece_bytes for one in earlier}:
        with suppress(P2PError, OSError):
            here = inventory.scan(piece_bytes, partial(_check_stop, request))
            if here.manifest.id in contents:
                written.add(here.manifest)
                return
    for record in earlier[:MANIFESTS_MAX] if place.is_dir() else ():
        with suppress(P2PError):
            if (
                not request.stopped()
                and (manifest := _manifest_of(sources, request, record)) is not None
            ):
                written.add(manifest)


def _manifest_of(
    sources: Sources, request: ResolvedRequest, earlier: FileRecord
) -> Manifest | None:
    content = earlier.content
    if (
        not sources.host.has(content)
        and not sources.trackers.peers(content, deadline_s=ASK_S).peers
    ):
        return None
    return sources.manifest(
        replace(request, content=content, record=earlier, stall_timeout_s=ASK_S)
    )


def _check_stop(request: ResolvedRequest, _done: int = 0, _total: int = 0) -> None:
    if request.stopped():
        raise LocalError("stopped")


def among_others(
    request: ResolvedRequest, written: WrittenVersions
) -> tuple[Scanned, Fetched] | None:
    """Return the version if the follower wrote it and it is intact, whatever lies beside it."""
    manifest, top = written.manifests.get(bytes(request.content)), request.destination
    inventory, stop = request.options.inventory, partial(_check_stop, request)
    if manifest is None or inventory is None or not _has_rest(manifest, top):
        return None
    try:
        if any(inventory.absent_and_different(manifest, stop, needs_all=True)):
            return None
    except LocalError:
        return None
    inventory.save_unchanged(manifest)
    return files_at(manifest, top), unmoved(top, request.content, manifest.size)


def with_edits(
    request: ResolvedRequest, written: WrittenVersions, live: Live
) -> tuple[Scanned, Fetched] | None:
    """Return the live version that the follower has delivered last, unless something must still
    arrive. An offline start takes what is there. ``live`` learns what differs."""
    manifest, top = written.manifests.get(bytes(request.content)), request.destination
    inventory, stop = request.options.inventory, partial(_check_stop, request)
    if manifest is None or inventory is None or not exists(top) or is_vacant(top):
        return None
    behind, needs_all = written.settled.behind, not request.offline
    if needs_all and (behind or len(written.manifests) > 1 or _lacks_rest(manifest, top)):
        return None
    try:
        absent, different = inventory.absent_and_different(manifest, stop, needs_all=needs_all)
    except LocalError:
        return None
    if needs_all and absent:
        return None
    live.edited = {path for path in different if written.owner_has_left(path, manifest)}
    live.missing = absent | (different - live.edited)
    inventory.save_unchanged(manifest)
    if needs_all:
        written.settle(manifest, ())  # a full disk may have prevented that before
    return files_at(manifest, top), unmoved(top, request.content, manifest.size)


def lacks_entries(manifest: Manifest, top: Path) -> bool:
    """Return whether a file, a symlink or an empty directory of ``manifest`` is gone from ``top``.
    It is not if the directory above ``top`` has gone, as it does with its disk."""
    if not os.path.lexists(top):
        return top.parent.is_dir()
    places = (f"{top}/{one.path}" for one in manifest.files if one.path)
    return _lacks_rest(manifest, top) or not all(map(os.path.lexists, places))


def _lacks_rest(manifest: Manifest, top: Path) -> bool:
    paths = (*manifest.directories, *(one.path for one in manifest.links))
    return not all(os.path.lexists(f"{top}/{path}") for path in paths)


def intact(manifest: Manifest, top: Path, stopped: Callable[[], bool]) -> Scanned | None:
    """Hash the files of ``manifest`` at ``top``, and return them unless one has changed."""
    known = KnownFiles([manifest])
    paths = (one.path for one in manifest.files)
    if _has_rest(manifest, top) and all(not stopped() and known.has(x, top / x) for x in paths):
        return files_at(manifest, top)
    return None


def _has_rest(manifest: Manifest, top: Path) -> bool:
    """Return whether ``top`` has the symlinks and the empty directories of ``manifest``."""
    if top.is_symlink() or not top.exists():
        return False
    known = KnownFiles([manifest])
    has_links = all(known.has(one.path, top / one.path) for one in manifest.links)
    return has_links and all((top / path).is_dir() for path in manifest.directories)


def files_at(manifest: Manifest, top: Path) -> Scanned:
    sources = tuple(SourceFile(str(top / one.path), one.size, None) for one in manifest.files)
    return Scanned(manifest, sources)


def unmoved(top: Path, content: bytes, size: int) -> Fetched:
    """Return the result of a fetch that found its files in place."""
    return Fetched(top, ContentId(content), size, 0.0, 0, bytes_resumed=size, already_there=True)

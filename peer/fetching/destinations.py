"""Decides whether a version goes into the folder that a request names.

Rules
-----
* A single file goes into a folder, under the last segment of its name, as with ``cp``. A directory
  takes the folder's place.
* Only a folder that the caller has named takes a file. Any other is in the way.
* The record of a version shows whether it is a single file, so no peer is needed for that.
* For a content id, a publisher has chosen the name. So the file replaces nothing under it.
"""

from __future__ import annotations

import os
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Final

from peer.content.manifest import LIMITS, FileEntry, Kind, Manifest
from peer.content.pieces import HASH_BYTES
from peer.files.destination import asked_name, check_kind, place_for
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.commands import FileRecord

FRAME_BYTES_MAX: Final = 128
"""The most bytes that the manifest of a single file has besides its hashes."""


def has_size_of_file(manifest_bytes: int, size: int, piece_bytes: int) -> bool:
    """Return whether a manifest is as long as that of a single file of ``size`` bytes. That of a
    directory with as many bytes is longer, unless it has no file."""
    hashes = -(-size // piece_bytes) * HASH_BYTES
    if not hashes < manifest_bytes <= min(hashes + FRAME_BYTES_MAX, LIMITS.manifest_bytes_max):
        return False
    file = FileEntry("", size, False, bytes(hashes))
    return len(Manifest(Kind.FILE, piece_bytes, (file,)).encode()) == manifest_bytes


def kind_of(record: FileRecord | None) -> Kind | None:
    """Return the kind of a version, or None if only its manifest can tell."""
    if record is None or not record.piece_bytes:
        return None
    if not has_size_of_file(record.manifest_bytes, record.size, record.piece_bytes):
        return Kind.TREE
    return Kind.FILE if record.size else None


def needs_name(request: FetchRequest) -> bool:
    """Return whether the request leaves the last segment of its destination to the version."""
    return request.dest is None or os.fspath(request.dest).endswith("/")


def borrows_name(request: ResolvedRequest) -> bool:
    """Return whether the trackers, and not the caller, have named the destination."""
    if asked_name(request.name) is not None:
        return False
    return request.dest is None or request.destination != Path(os.path.abspath(request.dest))  # noqa: PTH100


def place_of_file(request: FetchRequest, folder: Path, record: FileRecord | None) -> Path:
    """Return where a single file goes, given that a ``folder`` is at the request's destination.
    Raises :class:`LocalError` if a folder is in its way, and :class:`BadRequest` without a name."""
    place = folder
    if not needs_name(request):
        if record is None and asked_name(request.name) is None:
            raise BadRequest(
                f"{folder} is a directory, and the trackers know no name for this file; nothing "
                f"was fetched. Name the file itself: -o {shlex.quote(f'{folder}/NAME')} (dest)"
            )
        place = place_for(f"{folder}/", request.name, record, update=False)
    check_kind(place, tree=False)
    return place


def into_folder(request: ResolvedRequest) -> ResolvedRequest:
    """Return the request for a single file whose destination is a folder. Raises as
    :func:`place_of_file`."""
    place = place_of_file(request, request.destination, request.record)
    request = replace(request, destination=place)
    if borrows_name(request) and not request.follows:
        return replace(request, options=replace(request.options, update=False))
    return request

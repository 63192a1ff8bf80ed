"""Refuses what cannot be shared, before it is read."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from typing import Protocol

from peer.content.manifest import LIMITS, Kind, Symlink
from peer.content.pieces import HASH_BYTES
from tracker_raft.errors import BadRequest, TooLarge
from tracker_raft.protocol.batches import BATCH_FILES_MAX
from tracker_raft.protocol.fields import check_new_name
from tracker_raft.support.system.native import files as fs

ENTRY_BYTES_MIN = 6
"""The fewest bytes that a file's entry takes in a manifest, without its path and hashes."""


class ShareableFile(Protocol):
    """A local file that is checked before it is shared. :class:`peer.files.source.scan.SourceFile`
    implements it."""

    path: str
    size: int

    @property
    def flags(self) -> int: ...


def check_empty(source: ShareableFile) -> None:
    """Raise :class:`BadRequest` if a file reports a size of zero but has data. It may raise
    :class:`OSError`."""
    try:
        fd = fs.open(source.path, source.flags)
    except PermissionError:
        return  # an unreadable file without bytes does no harm
    try:
        empty = not fs.read_at(fd, 1, 0)
    except OSError:
        empty = False  # for example a file that may get data later
    finally:
        os.close(fd)
    if not empty:
        raise BadRequest(
            f"{source.path} reports no size, like the files of /proc, so it cannot be "
            f"shared. Share a copy of it instead"
        )


def check_manifest_size(
    names: Sequence[str],
    sources: Sequence[ShareableFile],
    directories: Sequence[str],
    links: Sequence[Symlink],
    piece_bytes: int,
) -> None:
    """Raise :class:`TooLarge` if the estimated size of the manifest exceeds the limit.

    This is a lower bound, so nothing that fits is refused. A manifest that is slightly too large is
    refused when it is encoded.
    """
    pieces = sum(-(-source.size // piece_bytes) for source in sources)
    size = pieces * HASH_BYTES + sum(map(len, names)) + ENTRY_BYTES_MIN * len(names)
    size += sum(map(len, directories)) + sum(len(link.path) + len(link.target) for link in links)
    if size > LIMITS.manifest_bytes_max:
        hint = "; larger pieces make it smaller" if piece_bytes < LIMITS.piece_bytes_max else ""
        raise TooLarge(
            f"its manifest would have {size} bytes or more ({pieces} pieces of {piece_bytes} in "
            f"{len(names)} files), limit {LIMITS.manifest_bytes_max}; nothing was read{hint}. "
            f"Publish fewer files under one name"
        )


def check_each(prefix: str, kind: Kind, paths: Collection[str], links: Sequence[Symlink]) -> None:
    """Raise :class:`BadRequest` unless one operation can publish each file under its own name."""
    if kind is not Kind.TREE:
        raise BadRequest(
            "the path is a single file, expected a directory; nothing was shared. Omit --each"
        )
    if links:
        raise BadRequest(
            f"{links[0].path} is a symlink, which has no content of its own; nothing was shared. "
            f"Use --follow-links to share the targets of symlinks, or leave it out with --exclude"
        )
    if not 1 <= len(paths) <= BATCH_FILES_MAX:
        raise BadRequest(
            f"{len(paths)} files, expected 1 to {BATCH_FILES_MAX}; nothing was shared. Omit --each "
            f"to share the directory under one name"
        )
    for path in paths:
        check_new_name(prefix + path)

"""Fetches to a volume that writes each file only once, from its start to its end.

Pieces arrive in any order, and an rclone mount without a write cache cannot take that. So they are
collected in a *staged* partial in the user's cache. Once that is verified, its files are copied
into the partial beside the destination, which is delivered as usual.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

from peer.content.file_filter import FileSelection
from peer.content.manifest import FileEntry, Manifest
from peer.files.destination import part_path
from peer.files.open_files import write_all
from peer.files.partials.partial import Partial
from peer.files.volume import local_volume
from tracker_raft.errors import LocalError
from tracker_raft.support.system.own_files import make_directories
from tracker_raft.support.system.user_dirs import user_cache

STAGED: Final = "staged"
"""The directory of staged partials in the user's cache."""
BLOCK_BYTES: Final = 4 * 1024 * 1024


def staged_partial(
    destination: Path, content: bytes, manifest: Manifest, selected: FileSelection
) -> Partial:
    """Return the staged partial of a fetch. Raises :class:`LocalError` if there is no cache."""
    try:
        if (cache := user_cache()) is None:
            raise OSError("this user has no home directory")
        make_directories(cache / STAGED)
    except OSError as error:
        raise LocalError(
            f"the volume of {destination} writes files only from start to end, so the pieces must "
            f"be collected in your cache first ({error}); nothing was fetched. Set XDG_CACHE_HOME "
            f"to a local directory, or mount the volume with a write cache"
        ) from None
    stand_in = cache / STAGED / hashlib.sha256(os.fsencode(destination)).hexdigest()[:16]
    return Partial(part_path(stand_in, content), stand_in, manifest, selected, local_volume())


def copy_staged(
    staged: Partial, target: Partial, files: Iterable[FileEntry], on_block: Callable[[], object]
) -> None:
    """Copy the non-empty ``files`` from ``staged`` to ``target``. ``on_block`` may raise to stop
    that. Raises :class:`OSError` and :class:`~peer.files.partials.partial.PartialChanged`."""
    target.prepare()
    for entry in (one for one in files if one.size):
        with open(staged.path_of(entry.path), "rb", buffering=0) as source:
            fd, offset = target.create_anew(entry, os.O_WRONLY), 0
            try:
                while block := source.read(min(BLOCK_BYTES, entry.size - offset)):
                    on_block()
                    write_all(fd, memoryview(block), offset)
                    offset += len(block)
            finally:
                os.close(fd)
    target.check_complete(lambda file, status: False)

"""Records the directories that options have named, so that ``uninstall`` finds them later.

Each record is a symbolic link in the user's state directory. A record only says where to look: it
does not prove that the directory still holds our files.
"""

from __future__ import annotations

import hashlib
import logging
import os
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from typing import Final

from peer.fleet.store.disk import DISK, Link
from tracker_raft.support.system.user_dirs import user_state

PLACES: Final = "places"

_log = logging.getLogger(__name__)


class Kind(StrEnum):
    STORE = "store"
    PATHS = "paths"
    SOCKET = "socket"
    HUB_CACHE = "hub"


def record(kind: Kind, place: Path) -> None:
    """Record ``place`` so that ``uninstall`` finds it. This raises nothing: the work that uses
    ``place`` goes on without the record."""
    if (state := user_state()) is None:
        return
    target = os.fspath(place.absolute())
    link = state / PLACES / f"{kind}-{hashlib.sha256(os.fsencode(target)).hexdigest()[:32]}"
    try:
        if not link.is_symlink():
            DISK.make_directories(link.parent, sync=True)
            DISK.replace(link, Link(target), sync=True)
    except OSError as error:
        _log.info("'uninstall' will not find %s by itself: %s", place, error)


def recorded(kind: Kind) -> list[Path]:
    """The places of this kind, which may be gone."""
    state = user_state()
    return [] if state is None else targets(state / PLACES, f"{kind}-*")


def targets(directory: Path, pattern: str = "*") -> list[Path]:
    """Where this user's symbolic links in ``directory`` lead. Raises nothing."""
    found = []
    with suppress(OSError):
        for link in sorted(directory.glob(pattern)):
            with suppress(OSError):
                if link.lstat().st_uid == os.geteuid():
                    found.append(directory / link.readlink())
    return found

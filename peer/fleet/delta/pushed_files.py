"""Remembers where this user's last pushes came from, so that a later one has them as its base.

``STATE_DIR/pushed/CONTENT_ID`` is a JSON list with a row for each file: its path in the content,
then the fields of :class:`SourceFile`. A record counts only while every file is unchanged, because
a patch reveals the bytes of its base. Losing a record costs only traffic. The directory also
has the listings of :mod:`peer.origins.pushing.listings`.
"""

from __future__ import annotations

import json
import logging
import os
from pathlib import Path
from typing import Final

from peer.files.source.scan import Scanned, SourceFile
from peer.transfer.delta.base import Base
from tracker_raft.errors import LocalError
from tracker_raft.support.system import own_files
from tracker_raft.support.system.user_dirs import NO_HOME, user_state

RECORDS_MAX: Final = 64
FILES_MAX: Final = 10_000
"""The most files that a pushed content may have to be remembered."""

_log = logging.getLogger(__name__)


def remember(content: bytes, scanned: Scanned) -> None:
    """Record which local files ``content`` was pushed from. A failure is only logged."""
    if len(scanned.sources) > FILES_MAX:
        return
    rows = [
        (entry.path, one.path, one.size, one.mtime_ns, (one.stamps or b"").hex(), one.linked)
        for entry, one in zip(scanned.manifest.files, scanned.sources, strict=True)
    ]
    write(content, json.dumps(rows))


def read(key: bytes) -> str:
    return own_files.read_own(_directory() / key.hex())


def write(key: bytes, record: str) -> None:
    try:
        directory = _directory()
        own_files.make_directories(directory)
        own_files.write_whole(directory / key.hex(), record.encode())
        for old in sorted(directory.iterdir(), key=os.path.getmtime)[:-RECORDS_MAX]:
            old.unlink()
    except (OSError, LocalError) as error:
        _log.info("the next push will not know these files: %s", error)


def find(content: bytes) -> Base | None:
    """Return the files that ``content`` was pushed from, if they are still the same."""
    files = []
    try:
        rows = json.loads(read(content))
        for path, place, size, mtime_ns, stamps, linked in rows:
            source = SourceFile(place, size, mtime_ns, bytes.fromhex(stamps), linked)
            source.check(Path(place).stat())
            files.append((path, source))
    except (OSError, LocalError, ValueError, TypeError) as error:
        _log.info("no base from an earlier push: %s", error)
        return None
    return Base.of(files)


def _directory() -> Path:
    if (state := user_state()) is None:
        raise LocalError(NO_HOME)
    own_files.require_own_directory(state / "pushed")
    return state / "pushed"

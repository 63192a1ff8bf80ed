"""Finds the records of this user's watched shares, and reads one."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from pathlib import Path

from peer.sharing.restart_rules import ShareRecord, decode
from tracker_raft.errors import LocalError
from tracker_raft.support.system.own_files import read_own
from tracker_raft.support.system.user_dirs import user_state


def records_directory() -> Path | None:
    """Return the directory of this user's records. It may not exist."""
    return None if (state := user_state()) is None else state.absolute() / "watched"


def watched_paths(name: str) -> set[str]:
    """Return the real paths from which this user's watched shares have published ``name``."""
    found = (
        [] if (records := records_directory()) is None else records.glob(f"{name_prefix(name)}*")
    )
    return {record.terms.path for record in map(read_record, found) if record is not None}


def name_prefix(name: str) -> str:
    return f"{hashlib.sha256(name.encode()).hexdigest()[:32]}-"


def read_record(directory: Path) -> ShareRecord | None:
    with suppress(OSError, LocalError, ValueError):
        return decode(read_own(directory / "share.json"))
    return None

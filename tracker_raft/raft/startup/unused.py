"""Looks at a data directory before its tracker starts: whether it has anything to lose."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from msgspec import Struct

from tracker_raft.raft.log import head
from tracker_raft.raft.log.directory import Directory, Storage
from tracker_raft.raft.log.segments import PREFIX
from tracker_raft.raft.snapshot import file
from tracker_raft.raft.startup.bootstrap import last_state
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.startup.stored_members import StoredMembers
from tracker_raft.raft.startup.verify import ReadOnly, identity_of


class Use(Struct, frozen=True):
    """How a cluster has used a directory."""

    is_alone: bool
    """Whether its tracker is the only voter."""
    had_identity: bool


def is_blank(data_dir: Path) -> bool:
    """Whether the directory has no entry of any cluster. A tracker may have waited in it. Raises
    the errors of a start."""
    with closing(Directory(data_dir)) as storage:
        return _is_blank(storage)


def _is_blank(storage: Storage) -> bool:
    if file.NAME in storage.names():
        return False
    if (identity := identity_of(storage)) is None:
        return True
    loaded = recover(ReadOnly(storage), identity)
    return loaded.journal.last_index <= 1 and not StoredMembers(storage, loaded).is_used


def use_of(data_dir: Path) -> Use | None:
    """Return how a cluster has used the directory, or None if none has. This replays the log.
    Raises the errors of a start."""
    with closing(Directory(data_dir)) as storage:
        if (identity := identity_of(storage)) is None:
            return None
        stored = StoredMembers(storage, recover(ReadOnly(storage), identity))
        if not stored.is_used:
            return None
        return Use(stored.is_alone, bool(last_state(storage).machine.tracker_keys()))


def forget_other_name(storage: Storage, cluster: str) -> None:
    """Delete the journal of a blank directory if it names another cluster than ``cluster``.

    The steps undo the making of a journal (:mod:`tracker_raft.raft.log.head`), so a crash leaves a
    directory that starts. Raises ``OSError``, and the errors of a start.
    """
    identity = identity_of(storage)
    if identity is None or identity.cluster in ("", cluster) or not _is_blank(storage):
        return
    if head.NAME in storage.names():
        storage.rename(head.NAME, head.NAME_NEW)
        storage.sync_names()
    for name in storage.names():
        if name.startswith(PREFIX):
            storage.delete(name)
    storage.sync_names()

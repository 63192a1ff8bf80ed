"""The file ``instance``, which says whose directory this is, and the lock on that directory."""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from peer.files.destination import explained
from peer.fleet.agent.ownership import OWNER_NAME
from peer.fleet.store.disk import BESIDE, DISK
from tracker_raft.errors import Damaged, LocalError
from tracker_raft.support.system import forks
from tracker_raft.support.system.locks import holding, try_lock
from tracker_raft.support.system.own_files import open_own, require_own_directory

FILE_NAME: Final = "instance"
_NOT_FILES: Final = frozenset({OWNER_NAME, "lost+found"})


class Record(msgspec.Struct, frozen=True):
    """What an instance remembers of itself."""

    store: str
    id: str
    token: str
    """A part of the peer id. It tells this directory from others that have had the instance's
    id."""
    era: int = 0
    """The era (:mod:`tracker_raft.fleet.machine.stores`), or 0 before the trackers have
    answered."""
    serial: int = 0

    def save(self, directory: Path) -> None:
        """Write this record durably. Raises :class:`LocalError`."""
        with explained(f"write to {directory}"):
            DISK.replace(directory / FILE_NAME, msgspec.json.encode(self) + b"\n", sync=True)


@contextmanager
def owned(directory: Path, store: str, instance: str | None) -> Iterator[Record]:
    """Be the only user of ``directory`` during the block, and yield its record. Without an
    ``instance``, the id is the recorded one, or else new. Raises :class:`LocalError`, and
    :class:`Damaged`."""
    with explained(f"use {directory} for a store"):
        DISK.make_directories(directory, sync=True)
        require_own_directory(directory)
        names = {name for name in DISK.names(directory) if not name.startswith(BESIDE)}
        if FILE_NAME not in names and (others := names - _NOT_FILES):
            raise LocalError(
                f"{directory} has other files, such as {min(others)!r}; nothing was changed. Give "
                f"the store a new or empty directory"
            )
        fd = forks.uninherited(lambda: open_own(directory / OWNER_NAME, os.O_RDWR | os.O_CREAT))
    try:
        if not try_lock(fd):
            raise LocalError(
                f"another open store uses {directory}; nothing was changed. Close that one, or "
                f"give each process a directory and an id of its own"
            )
        with holding(fd):
            yield _record_in(directory, store, instance)
    finally:
        os.close(fd)


def _record_in(directory: Path, store: str, instance: str | None) -> Record:
    file = directory / FILE_NAME
    with explained(f"read {file}"):
        text = DISK.read(file)
    if text is None:
        token = secrets.token_hex(4)
        (new := Record(store, instance or token, token)).save(directory)
        return new
    try:
        found = msgspec.json.decode(text, type=Record)
    except msgspec.DecodeError as error:
        raise Damaged(
            f"{file} is damaged: {error}; nothing was changed. Move {directory} away, and start "
            f"with an empty directory. The other instances then replace its copies"
        ) from None
    if (found.store, found.id) != (store, instance or found.id):
        raise LocalError(
            f"{directory} belongs to the instance {found.id!r} of the store {found.store!r}; "
            f"nothing was changed. Pass name={found.store!r} and id={found.id!r}, or give this "
            f"instance an empty directory"
        )
    return found

"""Records in the user's state what each watched share has published, and whether it still runs.

A record is a directory with a file and a lock, which its share holds. A name can have several, for
example one for each cluster. A write is recorded before it is sent, so the record outlasts a kill
or a power cut at any moment. A lost record only means that the next start needs ``replace``.
"""

from __future__ import annotations

import hashlib
import logging
import os
import shutil
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.content.manifest import Kind
from peer.files.listing import Listing
from peer.files.selection import Selection
from peer.transfer.watching.succession import ShareRecord, Terms, decode, obstacle
from tracker_raft.errors import LocalError
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.system import forks, locks
from tracker_raft.support.system.own_files import open_own, read_own, write_whole
from tracker_raft.support.system.this_machine import host_name
from tracker_raft.support.system.user_dirs import user_state

KEPT_S: Final = 365 * 86_400
"""How long the record of an ended share stays."""
OF_A_NAME_MAX: Final = 32
"""How many records of one name stay, apart from those of running shares."""

_log = logging.getLogger(__name__)


class Recorder:
    """Keeps the record of the share of ``listing`` under ``name``. No method raises because of the
    disk: without a record, the share still works."""

    def __init__(self, name: str, listing: Listing) -> None:
        state, selection = user_state(), listing.selection or Selection()
        self._all = None if state is None else state.absolute() / "watched"
        self._prefix = f"{hashlib.sha256(name.encode()).hexdigest()[:32]}-"
        self._top = listing.top
        terms = Terms(
            host=host_name(),
            path="",
            kind="file" if listing.kind is Kind.FILE else "directory",
            include=tuple(sorted(set(selection.include))),
            exclude=tuple(sorted(set(selection.exclude))),
            follow_links=listing.follow_links,
        )
        self._record = self._located(ShareRecord(terms, ""))
        self._held: tuple[Path, int] | None = None
        """The directory of the record, and its locked file."""
        self._writing = threading.Lock()
        self.obstacle = ""
        """Why this share does not go on from a recorded one, as a sentence, or ""."""

    def begin(self, newest: FileRecord | None) -> bool:
        """Take over the record of an ended share that is the same as this one and has published
        ``newest``, and return True. Otherwise begin a new record."""
        if self._all is None:
            return False
        is_taken_over = False
        try:
            is_taken_over = newest is not None and self._take_over(newest)
            if not is_taken_over:
                self._record = self._record._replace(version=newest.version if newest else 0)
                self._make(self._all / f"{self._prefix}{os.urandom(4).hex()}")
            self._remove_old(self._all)
        except (OSError, LocalError) as error:
            _log.info("cannot record the share of %s: %s", self._top, error)
        return is_taken_over

    def sending(self, content: bytes) -> None:
        """Record that a write of ``content`` is about to leave."""
        self._write(self._located(self._record).sending(content))

    def published(self, own: FileRecord) -> None:
        """Record that ``own`` is this share's version, and that no earlier write can follow it."""
        self._write(self._record.having(own))

    def refused(self) -> None:
        """Remove a new record, because the trackers have refused its first write."""
        if self._held is not None and not self._record.content:
            shutil.rmtree(self._held[0], ignore_errors=True)

    def close(self) -> None:
        """Mark the share as ended. It is idempotent."""
        with self._writing:
            held, self._held = self._held, None
            if held is not None:
                with suppress(OSError):
                    os.utime(held[0])
                forks.close(held[1])

    def _take_over(self, newest: FileRecord) -> bool:
        own, same = self._record.terms, None
        for directory in self._of_the_name():
            if (earlier := _read(directory)) is None:
                continue
            if not earlier.covers(newest):
                if earlier.terms == own and earlier.content and not self.obstacle:
                    self.obstacle = (
                        f"{newest.versioned} is not the version that the last watched share of "
                        f"{own.path} has published, so look at it first"
                    )
                continue
            start = f"{newest.versioned} comes from a watched share that"
            if not _has_ended(directory):
                self.obstacle = f"{start} still runs, for {earlier.terms.path}. Stop it first"
                return False
            if why := obstacle(earlier, own, is_mounted=os.path.ismount(earlier.mount)):
                self.obstacle = f"{start} {why}"
            else:
                same = directory, earlier
        if same is None or (handle := _locked(same[0])) is None:
            return False
        self._held, self._record, self.obstacle = (same[0], handle), same[1], ""
        if self._record.version != newest.version:  # it ended before it saw the reply
            self.published(newest)
        return True

    def _make(self, directory: Path) -> None:
        directory.parent.parent.mkdir(0o700, parents=True, exist_ok=True)
        directory.parent.mkdir(0o700, exist_ok=True)
        directory.mkdir(0o700)
        if (handle := _locked(directory)) is not None:
            self._held = directory, handle
            for one in (directory.parent, directory.parent.parent):
                _sync(one)

    def _write(self, record: ShareRecord) -> None:
        with self._writing:
            self._record = record
            if self._held is not None:
                try:
                    write_whole(self._held[0] / "share.json", record.encode())
                    _sync(self._held[0])
                except (OSError, LocalError) as error:
                    _log.info("cannot record the share of %s: %s", self._top, error)

    def _located(self, record: ShareRecord) -> ShareRecord:
        """Return ``record`` with what the path leads to now. A symlink may have changed."""
        path = Path(os.path.realpath(self._top))
        mount = next((one for one in (path, *path.parents) if os.path.ismount(one)), path.anchor)
        return record._replace(terms=record.terms._replace(path=str(path)), mount=str(mount))

    def _of_the_name(self) -> list[Path]:
        """The directories of the name's records, the oldest first."""
        found = [] if self._all is None else self._all.glob(f"{self._prefix}*")
        return sorted(found, key=_used_s)

    def _remove_old(self, records: Path) -> None:
        expired = [one for one in records.glob("*-*") if time.time() - _used_s(one) > KEPT_S]
        for directory in {*expired, *self._of_the_name()[:-OF_A_NAME_MAX]}:
            with suppress(OSError, LocalError):
                if (handle := _locked(directory)) is not None:
                    shutil.rmtree(directory, ignore_errors=True)
                    forks.close(handle)


def _read(directory: Path) -> ShareRecord | None:
    with suppress(OSError, LocalError, ValueError):
        return decode(read_own(directory / "share.json"))
    return None


def _locked(directory: Path) -> int | None:
    """Lock a record and return the open file, or None if its share runs."""
    handle = forks.uninherited(lambda: open_own(directory / "lock", os.O_RDWR | os.O_CREAT))
    is_locked = False
    try:
        is_locked = locks.try_lock(handle)
    finally:
        if not is_locked:
            forks.close(handle)
    return handle if is_locked else None


def _has_ended(directory: Path) -> bool:
    if (handle := _locked(directory)) is not None:
        forks.close(handle)
    return handle is not None


def _used_s(directory: Path) -> float:
    with suppress(OSError):
        return directory.stat().st_mtime
    return 0.0


def _sync(directory: Path) -> None:
    with suppress(OSError):  # some volumes cannot sync a directory
        handle = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)

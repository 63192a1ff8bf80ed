"""Resolves the names of a store, and remembers the answers for reads without the trackers.

Any instance may write any name, so a signature is checked, but no signer is pinned. Answers reach
the disk in batches, so that no read or put waits for that.
"""

from __future__ import annotations

import logging
import sqlite3
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import msgpack

from peer.files.missing import NoSuchVersion
from peer.fleet.store.store import ContentStore
from peer.transfer.protocol.replies import checked_record
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.verification import Verification
from tracker_raft.errors import LocalError, NotFound, Unavailable
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord

FILE_NAME: Final = "answers.sqlite"
UNSAVED_MAX: Final = 100_000
_SCHEMA: Final = """
    PRAGMA auto_vacuum = FULL;
    CREATE TABLE IF NOT EXISTS answers (name, reference, content, record, UNIQUE (name, reference));
    CREATE INDEX IF NOT EXISTS by_content ON answers (content);
"""
_FIND: Final = "SELECT record FROM answers WHERE name = ? AND reference = ?"
_PUT: Final = "INSERT OR REPLACE INTO answers VALUES (?, ?, ?, ?)"
_END: Final = "DELETE FROM answers WHERE name = ? AND (reference = ? OR ?)"
_FORGET: Final = "DELETE FROM answers WHERE content = ?"

_log = logging.getLogger(__name__)


class Names:
    """Resolves references for any thread, until :meth:`close`."""

    def __init__(self, client: TrackerClient, store: ContentStore) -> None:
        self._client, self._store, own = client, store, client.identity
        self._path, self._has_table = store.directory / FILE_NAME, False
        self._db: sqlite3.Connection | None = None
        self._verification = Verification(own, None, client.publisher_lists) if own else None
        self._lock = threading.RLock()
        self._unsaved: dict[str, FileRecord | None] = {}
        """The latest answers by reference, the oldest first. None means that it does not exist."""

    def resolve(self, reference: str, deadline_s: float | None) -> FileRecord:
        """Ask the trackers. Raises :class:`NotFound`, :class:`NotTrusted` and the client's
        errors."""
        try:
            record = checked_record(
                self._client.lookup(reference, deadline_s=deadline_s), reference
            )
        except NotFound as error:
            self.note(reference, None)
            raise NoSuchVersion(error.message) from None
        if self._verification is not None:
            self._verification.check(record, reference, remember=False)
        self.note(reference, record)
        return record

    def note(self, reference: str, record: FileRecord | None) -> None:
        """Remember what ``reference`` means now."""
        self._unsaved.pop(reference, None)
        self._unsaved[reference] = record
        if len(self._unsaved) > UNSAVED_MAX:  # the disk takes none
            self._unsaved = {}

    def last_known(self, reference: str) -> FileRecord:
        """Return the last answer for ``reference``. Raises :class:`Unavailable`."""
        name, row = split_reference(reference)[0], None
        self.save()
        with self._lock, suppress(sqlite3.Error):
            row = self._open().execute(_FIND, (name, reference)).fetchone()
        saved = row and FileRecord.from_wire(msgpack.unpackb(row[0], use_list=False))
        if (record := self._unsaved.get(reference, saved)) is None:
            raise Unavailable(
                f"this instance has no version of {reference!r} that it has put or read before, "
                f"and offline it asks no tracker. Read it once without offline=True"
            )
        return record

    def save(self) -> None:
        """Write the new answers. Only those whose files are here take room."""
        with self._lock:
            if (answers := self._unsaved.copy()) and self._write(partial(self._store_all, answers)):
                for reference, record in answers.items():
                    if self._unsaved.get(reference) is record:
                        self._unsaved.pop(reference, None)

    def _store_all(self, answers: Mapping[str, FileRecord | None], db: sqlite3.Connection) -> None:
        for reference, record in answers.items():
            name = reference.partition("@")[0]
            if record is not None and self._store.has(record.content):
                packed, content = msgpack.packb(record.to_wire()), bytes(record.content)
                db.executemany(
                    _PUT, [(name, o, content, packed) for o in (reference, record.versioned)]
                )
            else:
                db.execute(_END, (name, reference, record is None and reference == name))

    def forget(self, contents: Sequence[bytes]) -> None:
        """Forget the answers that lead to these contents."""
        with self._lock:
            if contents and self._path.exists():
                self._write(lambda db: db.executemany(_FORGET, [(one,) for one in contents]))

    def _write(self, change: Callable[[sqlite3.Connection], object]) -> bool:
        try:
            with self._open() as db:
                change(db)
        except (sqlite3.Error, LocalError) as error:  # a full store must go on
            _log.info("cannot write %s: %s", self._path, error)
            if type(error) is sqlite3.DatabaseError:  # it is damaged, and only a cache
                self.close()
                self._path.unlink(missing_ok=True)
            return False
        return True

    def _open(self) -> sqlite3.Connection:
        if self._db is None:
            self._db = sqlite3.connect(self._path, check_same_thread=False)
        if not self._has_table:
            self._db.executescript(_SCHEMA)
            self._has_table = True
        return self._db

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            if self._db is not None:
                self._db.close()
            self._db, self._has_table = None, False

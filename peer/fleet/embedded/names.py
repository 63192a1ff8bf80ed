"""Resolves the names of a store, and remembers the answers for reads without the trackers.

Any instance may write any name, so a signature is checked, but no signer is pinned. Answers reach
the disk in batches, so that no read or put waits for that.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence

from peer.files.missing import NoSuchVersion
from peer.fleet.store.inventory import StoredContent
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.store import ContentStore
from peer.transfer.protocol.replies import checked_record
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.verification import Verification
from tracker_raft.errors import LocalError, NotFound, Unavailable
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord

_log = logging.getLogger(__name__)


class Names:
    """Resolves references for any thread. ``cluster`` returns the ids of the cluster."""

    def __init__(
        self, client: TrackerClient, store: ContentStore, cluster: Callable[[], list[str]]
    ) -> None:
        self._client, self._store, self._cluster = client, store, cluster
        own, self._saved = client.identity, Bindings(store.directory, store.disk)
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

    def last_known(self, reference: str) -> FileRecord:
        """Return the last answer for ``reference``. Raises :class:`Unavailable`."""
        split_reference(reference)
        self.save()
        found = self._saved.newest(reference, self._cluster())
        if (record := self._unsaved.get(reference, found and found.record)) is None:
            raise Unavailable(
                f"this instance has no version of {reference!r} that it has put or read before, "
                f"and offline it asks no tracker. Read it once without offline=True"
            )
        return record

    def save(self) -> None:
        """Write the new answers. Only those whose files are here take room."""
        with self._lock:
            for reference, record in self._unsaved.copy().items():
                try:
                    if record is not None and self._store.has(record.content):
                        self._saved.remember(reference, record, self._cluster())
                    else:
                        is_gone = record is None and "@" not in reference
                        self._saved.end(reference, self._cluster(), whole_name=is_gone)
                except LocalError as error:
                    _log.info("%s", error)
                if self._unsaved.get(reference) is record:
                    self._unsaved.pop(reference, None)

    def forget(self, freed: Sequence[StoredContent]) -> None:
        """Forget the answers that lead to these contents."""
        names = {name for one in freed for name in one.names if not name.startswith("era:")}
        try:
            self._saved.forget(names, {one.content for one in freed})
        except LocalError as error:
            _log.info("%s", error)

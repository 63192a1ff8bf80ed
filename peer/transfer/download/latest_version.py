"""Follows a name: reports its present version, and each one that replaces it.

The library no longer uses this module, but :mod:`.name_watch`. It stays because earlier releases
documented it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace

from peer.tasks import Cancel
from peer.tasks.foreign import cancelled_by
from peer.transfer.download.name_watch import LOOK_S, RETRY_S, NameWatch, check_followed
from tracker_raft.client import TrackerClient
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.commands import FileRecord

__all__ = ["LOOK_S", "RETRY_S", "Changes", "Follow", "check_followed"]

Changes = NameWatch


class Follow:
    """An iterator over the present record of ``name`` or ``name@tag``, then each one that replaces
    it.

    It waits while the name does not exist, or its version is the last one :meth:`fetched`. Raises
    :class:`~tracker_raft.errors.Unavailable` when no tracker answered for ``deadline_s`` seconds,
    and :class:`BadRequest` for an invalid name.
    """

    def __init__(
        self,
        client: TrackerClient,
        name: str,
        *,
        deadline_s: float | None = None,
        retry_s: float = RETRY_S,
        on_wait: Callable[[FileRecord | None], object] | None = None,
        cancel: threading.Event | None = None,
        on_answer: Callable[[], object] = lambda: None,
    ) -> None:
        """Prepare to follow ``name``.

        ``on_wait`` is called once for each wait for another version. It gets the present version,
        or None if the name does not exist. Setting ``cancel`` ends the iteration. ``on_answer`` is
        called when a watch has begun, so the trackers answer.
        """
        self.name = check_followed(name)
        if not retry_s > 0:
            raise BadRequest(f"retry_s is {retry_s}, expected a time above 0")
        self._client = client
        self._deadline_s = deadline_s
        self._retry_s = retry_s
        self._fetched: FileRecord | None = None
        self._missed = False
        """Whether the caller failed to fetch the present version."""
        self._on_wait, self._on_answer = on_wait, on_answer
        self._cancel = cancel or Cancel()
        self.place: Place | None = None
        """The position in the trackers' log from just before the name was last looked up."""
        self._again = False
        self._seen: FileRecord | None = None
        self._notified: tuple[FileRecord | None] | None = None
        """The last argument of ``on_wait``."""

    def fetched(self, record: FileRecord) -> None:
        """Record that the reported version was fetched. Without this call it is reported again."""
        self._fetched = record

    def is_fetched(self, record: FileRecord) -> bool:
        """Tell whether the last fetched version has the files and the metadata of ``record``."""
        last = self._fetched
        return last is not None and (last.content, last.meta) == (record.content, record.meta)

    def look_again(self) -> None:
        """Look up the name again at once, because the reported version was abandoned for a newer
        one."""
        self._again = True

    def __iter__(self) -> Iterator[FileRecord]:
        return (record for record in self._follow(polls=False) if record is not None)

    def with_absences(self) -> Iterator[FileRecord | None]:
        """Iterate over the name's versions, and also yield None every ``retry_s`` while the name
        does not exist. Binding a name to an origin causes no notification."""
        return self._follow(polls=True)

    def _follow(self, *, polls: bool) -> Iterator[FileRecord | None]:
        followed = self._client, self.name, self._deadline_s
        with (
            cancelled_by(self._cancel) as cancel,
            closing(NameWatch(*followed, cancel, self._on_answer)) as watch,
        ):
            while not self._cancel.is_set():
                present = watch.look()
                self.place = watch.place
                yield from self._wanted(present)
                self._notify_wait()
                is_again, self._again = self._again, False
                if not is_again:
                    is_limited = self._missed or (polls and self._seen is None)
                    watch.wait(self._retry_s if is_limited else None)

    def _wanted(self, record: FileRecord | None) -> Iterator[FileRecord | None]:
        if record is None:
            self._seen, self._missed = None, False
            yield None
            return
        # Moved tags and passing time make no other version.
        self._seen = replace(record, tags=(), unseeded_ms=0)
        if not self.is_fetched(record):
            yield record
        self._missed = not self.is_fetched(record)

    def _notify_wait(self) -> None:
        if self._on_wait is not None and not self._missed and self._notified != (self._seen,):
            self._notified = (self._seen,)
            self._on_wait(self._seen)

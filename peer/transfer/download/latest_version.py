"""Follows a name: reports its present version, and each one that replaces it.

A notification from the trackers only triggers a lookup, so versions that were replaced during a
long fetch are skipped, and a missed notification does no harm.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace

from peer.tasks import Cancel
from peer.tasks.foreign import cancelled_by
from tracker_raft.client import TrackerClient, Watch
from tracker_raft.client.calls.watch import QUIET_WAIT_S, relax_deadline
from tracker_raft.errors import BadRequest, Compacted, NotFound
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.commands import FileRecord, split_reference
from tracker_raft.support.system import real_time as time

LOOK_S = 300.0
"""The watch begins again at this interval, because its place means nothing after a restore."""
RETRY_S = 5.0
"""A version that was not fetched is reported again after this time, or at the next change."""


def check_followed(text: object) -> str:
    """Check a name or ``name@tag``, which can change its version. Raises :class:`BadRequest`."""
    name, wanted = split_reference(text)
    if isinstance(wanted, int):
        raise BadRequest(
            f"{name}@v{wanted} never changes; fetch it instead, with 'p2p-cluster get'"
        )
    return name if wanted is None else f"{name}@{wanted}"


class Changes:
    """Waits until a name may have changed. ``on_answer`` is called when a watch has begun, so the
    trackers answer. Without ``is_strict``, the deadline serves only to notice an outage."""

    def __init__(
        self,
        client: TrackerClient,
        name: str,
        deadline_s: float | None,
        cancel: Cancel,
        on_answer: Callable[[], object],
        *,
        is_strict: bool = True,
    ) -> None:
        self._client, self._bare = client, split_reference(name)[0]
        self._deadline_s, self._is_strict = deadline_s, is_strict
        self._cancel, self._on_answer = cancel, on_answer
        self._watch: Watch | None = None
        self._ends, self._ends_at_s = ExitStack(), 0.0
        self.place: Place | None = None
        """The position in the trackers' log at the last :meth:`begin`."""

    def begin(self) -> None:
        """Call this before each look-up of the name, so that no later change is missed."""
        if self._watch is None or time.monotonic() >= self._ends_at_s:
            self.close()
            watch = self._client.watch(self._bare, deadline_s=self._deadline_s)
            self._ends.enter_context(watch)
            if not self._is_strict:
                relax_deadline(watch)
            self._ends.enter_context(self._cancel.waking(watch.close))
            self._watch, self._ends_at_s = watch, time.monotonic() + LOOK_S
            self._on_answer()
        self.place = self._watch.place

    def wait(self, most_s: float | None, until: Callable[[], bool] = lambda: False) -> None:
        """Wait for a change, for ``most_s`` at most."""
        assert self._watch is not None
        limit_s = self._ends_at_s if most_s is None else time.monotonic() + most_s
        try:
            while not self._cancel.is_set() and not until():
                if (left_s := limit_s - time.monotonic()) <= 0:
                    return
                self._watch.idle_s = min(left_s, QUIET_WAIT_S)
                change = next(self._watch, None)  # other names may keep the watch busy
                if change is not None and change.file.name == self._bare:
                    return
        except Compacted:  # the history is gone after a long fetch
            self.close()

    def close(self) -> None:
        self._watch = None
        self._ends.close()


class Follow:
    """An iterator over the present record of ``name`` or ``name@tag``, then each one that replaces
    it.

    It waits while the name does not exist, or its version is the last one :meth:`fetched`. Raises
    :class:`~tracker_raft.errors.Unavailable` when no tracker answered for ``deadline_s`` seconds,
    and :class:`BadRequest` for an invalid name.

    The library no longer uses this class. It stays because earlier releases documented its module.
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
            closing(Changes(*followed, cancel, self._on_answer)) as changes,
        ):
            while not self._cancel.is_set():
                changes.begin()
                self.place = changes.place
                yield from self._wanted()
                self._notify_wait()
                is_again, self._again = self._again, False
                if not is_again:
                    is_limited = self._missed or (polls and self._seen is None)
                    changes.wait(self._retry_s if is_limited else None)

    def _wanted(self) -> Iterator[FileRecord | None]:
        try:
            record = self._client.lookup(self.name, deadline_s=self._deadline_s)
        except NotFound:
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

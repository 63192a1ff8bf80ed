"""Follows a name: reports its present version, and each one that replaces it.

A notification from the trackers only triggers a lookup, so versions that were replaced during a
long fetch are skipped, and a missed notification does no harm.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace

from peer.tasks import Cancel
from tracker_raft.client import TrackerClient, Watch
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
        cancel: Cancel | None = None,
        on_answer: Callable[[], object] = lambda: None,
    ) -> None:
        """Prepare to follow ``name``.

        ``on_wait`` is called once for each wait for another version. It gets the present version,
        or None if the name does not exist. Setting ``cancel`` ends the iteration. ``on_answer`` is
        called when a watch has begun, so the trackers answer.
        """
        self.name = check_followed(name)
        self._bare, _ = split_reference(name)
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
        while not self._cancel.is_set():
            try:
                # The watch begins before the first lookup, so no change is missed.
                watch = self._client.watch(
                    self._bare, idle_s=self._retry_s, deadline_s=self._deadline_s
                )
                until_s = time.monotonic() + LOOK_S
                with watch, self._cancel.waking(watch.close):
                    self._on_answer()
                    while not self._cancel.is_set() and time.monotonic() < until_s:
                        self.place = watch.place
                        yield from self._wanted()
                        self._notify_wait()
                        self._wait(watch, until_s, polls=polls)
            except Compacted:
                continue  # the history is gone after a long fetch: look up again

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

    def _wait(self, watch: Watch, until_s: float, *, polls: bool) -> None:
        """Wait until the name changes; for a limited time if its version was not fetched."""
        if self._again:
            self._again = False
            return
        retry_at_s = time.monotonic() + self._retry_s
        retries = self._missed or (polls and self._seen is None)
        while not self._cancel.is_set():
            for change in watch:
                if change.file.name == self._bare:
                    return
                if retries and time.monotonic() >= retry_at_s:  # other names keep the watch busy
                    return
            if retries or time.monotonic() >= until_s:
                return

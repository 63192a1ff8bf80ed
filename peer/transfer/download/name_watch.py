"""Notices that a name or tag means another version, for subscribers and for fetches that move on.

A notification from the trackers only triggers a look-up, so versions that were replaced during a
long fetch are skipped, and a missed notification does no harm.

* Between two fetches, a caller alternates :meth:`NameWatch.look` and :meth:`NameWatch.wait`.
* During a fetch, it calls :meth:`NameWatch.poll`, which opens no watch at the trackers.
  :class:`Silence` says for how long that fetch has received nothing.

What to do about another version is the caller's decision.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress

from peer.progress import Progress
from peer.tasks import Cancel
from peer.trackers import Trackers
from tracker_raft.client.calls.watch import QUIET_WAIT_S, Watch, changes_from, relax_deadline
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import BadRequest, Compacted, NotFound
from tracker_raft.protocol.changes import Change, Place
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system import real_time as time

LOOK_S = 300.0
"""The watch begins again at this interval, because its place means nothing after a restore."""
RETRY_S = 5.0
"""A version that was not fetched is tried again after this time, or at the next change."""


def check_followed(text: object) -> str:
    """Check a name or ``name@tag``, which can change its version. Raises :class:`BadRequest`."""
    name, wanted = split_reference(text)
    if isinstance(wanted, int):
        raise BadRequest(
            f"{name}@v{wanted} never changes; fetch it instead, with 'p2p-cluster get'"
        )
    return name if wanted is None else f"{name}@{wanted}"


class NameWatch:
    """Finds out what the reference ``name`` means, and waits until that may have changed.

    ``on_answer`` is called when a watch has begun, so the trackers answer. Without ``is_strict``,
    the deadline serves only to notice an outage.
    """

    def __init__(
        self,
        client: Trackers,
        name: str,
        deadline_s: float | None = None,
        cancel: Cancel | None = None,
        on_answer: Callable[[], object] = lambda: None,
        *,
        is_strict: bool = True,
    ) -> None:
        self.client, self.name, self._bare = client, name, split_reference(name)[0]
        self._deadline_s, self._is_strict = deadline_s, is_strict
        self._cancel, self._on_answer = cancel or Cancel(), on_answer
        self._watch: Watch | None = None
        self._ends, self._ends_at_s = ExitStack(), 0.0
        self.place: Place | None = None
        """The position in the trackers' log at the last :meth:`begin`."""
        self._history_place: Place | None = None

    # -- between fetches --------------------------------------------------------------------------

    def look(self) -> FileRecord | None:
        """Return the present version, or None if there is none. A later change ends
        :meth:`wait`."""
        self.begin()
        return self.poll(self._deadline_s)

    def begin(self) -> None:
        """Watch at the trackers, so that no later change is missed."""
        if self._watch is None or time.monotonic() >= self._ends_at_s:
            self.close()
            watch = self.client.watch(self._bare, deadline_s=self._deadline_s)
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

    # -- during a fetch ---------------------------------------------------------------------------

    def poll(self, deadline_s: float | None) -> FileRecord | None:
        """Return the present version, or None if there is none."""
        with suppress(NotFound):
            return self.client.lookup(self.name, deadline_s=deadline_s)
        return None

    def successor(self, record: FileRecord, deadline_s: float) -> FileRecord | None:
        """Return the present version if it has other files than ``record``."""
        present = self.poll(deadline_s)
        return None if present is None or present.content == record.content else present

    def skip_history(self) -> None:
        """Leave the changes before the last :meth:`look` out of :meth:`history`."""
        if self.place is not None:
            self._history_place = max(self.place, self._history_place or self.place)

    def history(self, deadline: Deadline) -> Iterator[list[Change]]:
        """Give the changes of the name that were not read yet, page by page."""
        while (place := self._history_place) is not None:
            try:
                page, self._history_place = changes_from(self.client, self._bare, place, deadline)
            except Compacted as error:
                is_later = (error.oldest, 0) > place
                self._history_place = (error.oldest, 0) if is_later else None
                continue
            if not page:
                return
            yield page


class Silence:
    """Finds out from the progress reports of a fetch since when it has received nothing. Without
    ``bytes_done``, its first report counts as a sign of life."""

    def __init__(self, now_s: float, bytes_done: int | None = None) -> None:
        self.since_s, self._bytes_done = now_s, bytes_done

    def note(self, moment: Progress, now_s: float, *, awaits_data: bool) -> None:
        """Take a report. A fetch that does other work than to await data is not silent."""
        if moment.bytes_done != self._bytes_done or not awaits_data:
            self._bytes_done, self.since_s = moment.bytes_done, now_s
        elif moment.silent_s is not None:  # a piece may take minutes
            self.since_s = max(self.since_s, now_s - moment.silent_s)

"""Watches what a followed name means while a version of it is fetched.

:mod:`peer.following.catching_up` has the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from peer.following.catching_up import Pace, goes_back, was_taken_back
from peer.following.options import HasHalted
from peer.progress import Progress
from peer.tasks import Cancel, interrupted_by
from peer.transfer.download.downloader import Cancelled
from tracker_raft.client import TrackerClient
from tracker_raft.client.calls.watch import changes_from
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    Compacted,
    NotFound,
    P2PError,
)
from tracker_raft.protocol.changes import Change, Place
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.system import real_time as time

LOOK_S: Final = 1.0
"""A fetch looks up its name at this interval."""
ASK_S: Final = 2.0
"""The time limit for one look-up of the followed name, during which the fetch reports no
progress."""
OUTAGE_S: Final = 5.0
"""The interval between look-ups of the followed name while the trackers do not answer."""
CONFIRM_S: Final = 10.0
"""The time limit for the last look-up before a version is delivered. Without an answer, it is
delivered anyway."""


class History:
    """The changes of a followed name, each of which is read once."""

    def __init__(self, client: TrackerClient, reference: str) -> None:
        self._client, self._name = client, reference.partition("@")[0]
        self._place: Place | None = None

    def skip_to(self, place: Place | None) -> None:
        """Leave out the changes before ``place``."""
        if place is not None:
            self._place = max(place, self._place or place)

    def read(self, deadline: Deadline) -> Iterator[list[Change]]:
        """Give the new changes, page by page."""
        while self._place is not None:
            try:
                page, self._place = changes_from(self._client, self._name, self._place, deadline)
            except Compacted as error:
                is_later = (error.oldest, 0) > self._place
                self._place = (error.oldest, 0) if is_later else None
                continue
            if not page:
                return
            yield page


class CancelWhenSuperseded(Cancel):
    """A cancellation token that is also the progress callback of one fetch of a follower. It ends
    the fetch when the follower ends or gives up the version.

    ``record`` is None for a read at an origin, which is given up only if it is stalled. ``linked``
    gives the version of this host's link, if that decides.
    """

    def __init__(
        self,
        client: TrackerClient,
        name: str,
        record: FileRecord | None,
        cancel: Cancel | None = None,
        progress: Callable[[Progress], object] | None = None,
        clock: Callable[[], float] = time.monotonic,
        *,
        pace: Pace,
        history: History,
        has_halted: HasHalted,
        linked: Callable[[], FileRecord | None] = lambda: None,
    ) -> None:
        super().__init__(*([] if cancel is None else [cancel]))
        self._client, self._name, self._record = client, name, record
        self._progress, self._clock, self._linked = progress, clock, linked
        self._pace, self._history, self._has_halted = pace, history, has_halted
        pace.begin(record)
        self.present = record
        """The version that the name stood for at the last look-up, or None if it had none."""
        self._earlier: set[bytes] | None = None
        self._is_taken_back = self._was_taken_back = False
        self._bytes_done = 0
        self._alive_at_s = clock()
        self._look_at_s = self._alive_at_s + LOOK_S

    def __call__(self, moment: Progress) -> None:
        if self._progress is not None:
            self._progress(moment)
        now_s = self._clock()
        if moment.bytes_done != self._bytes_done or moment.phase not in ("fetching", "waiting"):
            self._bytes_done, self._alive_at_s = moment.bytes_done, now_s
        elif moment.silent_s is not None:  # a piece may take minutes
            self._alive_at_s = max(self._alive_at_s, now_s - moment.silent_s)
        if now_s < self._look_at_s or self.is_set():
            return
        is_answered = self._look(ASK_S)
        self._look_at_s = self._clock() + (LOOK_S if is_answered else OUTAGE_S)
        if is_answered or self._is_taken_back:
            self._decide(now_s - self._alive_at_s)

    def confirm(self) -> None:
        """Look once more, just before the delivery. Raises :class:`Cancelled` if the version was
        taken back, or the follower has ended."""
        if self._record is not None and not self.is_set():
            self._look(CONFIRM_S)
            if self._is_taken_back:
                self._decide()
        if self.is_set():
            raise Cancelled(f"cancelled; this version of {self._name} was not delivered")

    def _decide(self, silent_s: float = 0.0) -> None:
        if self._pace.gives_up(self.present, is_taken_back=self._is_taken_back, silent_s=silent_s):
            self.set()

    def _look(self, seconds: float) -> bool:
        """Find out what the name means now. Returns False if the trackers do not answer."""
        record, deadline = self._record, Deadline(seconds)
        if (linked := self._linked()) is not None:
            self.present = linked
            self._is_taken_back = record is not None and goes_back(record, linked, ())
            return True
        try:
            with interrupted_by(self):
                present = self._client.lookup(self._name, deadline_s=deadline.rest())
                self.present, self._is_taken_back = present, False
                if record is not None and present.content != record.content:
                    self._judge(record, present, deadline)
        except NotFound:
            self.present, self._is_taken_back = None, True
        except P2PError:
            return False
        return True

    def _judge(self, record: FileRecord, present: FileRecord, deadline: Deadline) -> None:
        """Find out whether ``record`` was taken back, also if a later release has followed."""
        is_older = goes_back(record, present, ())
        if is_older or self._has_halted(self._client, self._name, record, deadline):
            self._is_taken_back = True
            return
        if self._earlier is None:
            self._earlier = {*self._pace.delivered, *self._kept_before(record, deadline)}
        for page in self._history.read(deadline):
            self._was_taken_back = was_taken_back(
                self._name, record, page, self._earlier, so_far=self._was_taken_back
            )
        self._is_taken_back = self._was_taken_back or goes_back(record, present, self._earlier)

    def _kept_before(self, record: FileRecord, deadline: Deadline) -> list[bytes]:
        with suppress(NotFound):
            kept = self._client.versions(record.name, deadline_s=deadline.rest())
            return [one.content for one in kept if one.version < record.version]
        return []

"""Watches what a followed name means while a version of it is fetched.

:mod:`peer.following.catching_up` has the rules.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from peer.following.catching_up import Pace, goes_back, was_taken_back
from peer.progress import Progress
from peer.tasks import Cancel, interrupted_by
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.name_watch import NameWatch, Silence
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system import real_time as time

LOOK_S: Final = 1.0
"""A fetch looks up its name at this interval."""
STARVED_LOOK_S: Final = 0.2
"""The interval while one version after another lacks a file, because the next edit may follow a
version within a second."""
ASK_S: Final = 2.0
"""The time limit for one look-up of the followed name, during which the fetch reports no
progress."""
OUTAGE_S: Final = 5.0
"""The interval between look-ups of the followed name while the trackers do not answer."""
CONFIRM_S: Final = 10.0
"""The time limit for the last look-up before a version is delivered. Without an answer, it is
delivered anyway."""


class CancelWhenSuperseded(Cancel):
    """A cancellation token that is also the progress callback of one fetch of a subscriber. It ends
    the fetch when the subscriber ends or gives up the version.

    ``record`` is None for a read at an origin, which is given up only if it is stalled. ``linked``
    gives the version of this host's link, if that decides.
    """

    def __init__(
        self,
        watch: NameWatch,
        record: FileRecord | None,
        cancel: Cancel | None = None,
        progress: Callable[[Progress], object] | None = None,
        clock: Callable[[], float] = time.monotonic,
        *,
        pace: Pace,
        has_halted: Callable[[str, FileRecord, Deadline], bool],
        linked: Callable[[], FileRecord | None] = lambda: None,
    ) -> None:
        super().__init__(*([] if cancel is None else [cancel]))
        self._watch, self._name, self._record = watch, watch.name, record
        self._progress, self._clock, self._linked = progress, clock, linked
        self._pace, self._has_halted = pace, has_halted
        pace.begin(record)
        self.present = record
        """The version that the name stood for at the last look-up, or None if it had none."""
        self._earlier: set[bytes] | None = None
        self._is_taken_back = self._was_taken_back = False
        self._silence = Silence(clock(), bytes_done=0)
        self._look_at_s = self._silence.since_s + LOOK_S

    def __call__(self, moment: Progress) -> None:
        if self._progress is not None:
            self._progress(moment)
        now_s = self._clock()
        self._silence.note(moment, now_s, awaits_data=moment.phase in ("fetching", "waiting"))
        if now_s < self._look_at_s or self.is_set():
            return
        is_answered = self._look(ASK_S)
        is_starved = bool(moment.lacking) and self._record is not None
        pause_s = STARVED_LOOK_S if is_starved and self._pace.was_starved else LOOK_S
        self._look_at_s = self._clock() + (pause_s if is_answered else OUTAGE_S)
        if is_answered or self._is_taken_back:
            self._decide(now_s - self._silence.since_s, is_starved=is_starved)

    def confirm(self) -> None:
        """Look once more, just before the delivery. Raises :class:`Cancelled` if the version was
        taken back, or the subscriber has ended."""
        if self._record is not None and not self.is_set():
            self._look(CONFIRM_S)
            if self._is_taken_back:
                self._decide()
        if self.is_set():
            raise Cancelled(f"cancelled; this version of {self._name} was not delivered")

    def _decide(self, silent_s: float = 0.0, *, is_starved: bool = False) -> None:
        if self._pace.gives_up(
            self.present,
            is_taken_back=self._is_taken_back,
            silent_s=silent_s,
            is_starved=is_starved,
        ):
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
                present = self._watch.poll(deadline.rest())
                self.present, self._is_taken_back = present, present is None
                if record is not None and present is not None and present.content != record.content:
                    self._judge(record, present, deadline)
        except NotFound:  # it was removed a moment later
            self.present, self._is_taken_back = None, True
        except P2PError:
            return False
        return True

    def _judge(self, record: FileRecord, present: FileRecord, deadline: Deadline) -> None:
        """Find out whether ``record`` was taken back, also if a later release has followed."""
        is_older = goes_back(record, present, ())
        if is_older or self._has_halted(self._name, record, deadline):
            self._is_taken_back = True
            return
        if self._earlier is None:
            self._earlier = {*self._pace.delivered, *self._kept_before(record, deadline)}
        for page in self._watch.history(deadline):
            self._was_taken_back = was_taken_back(
                self._name, record, page, self._earlier, so_far=self._was_taken_back
            )
        self._is_taken_back = self._was_taken_back or goes_back(record, present, self._earlier)

    def _kept_before(self, record: FileRecord, deadline: Deadline) -> list[bytes]:
        with suppress(NotFound):
            kept = self._watch.client.versions(record.name, deadline_s=deadline.rest())
            return [one.content for one in kept if one.version < record.version]
        return []

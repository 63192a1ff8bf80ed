"""Keeps the time limit and the cancellation of a push.

All clock reads and pauses of a push are here, except those for its base (:mod:`.left_base`).
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

from peer.fetching.cancelling import cancellable, reading_until
from peer.fleet.pushing.decisions import (
    MORE_TIME,
)
from peer.fleet.pushing.request import NotPushed
from peer.tasks import Cancel
from peer.tasks.foreign import interrupted_after
from peer.trackers import is_outage
from peer.transfer.download import time_limits
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.outages import Trouble
from tracker_raft.errors import (
    Busy,
    P2PError,
)
from tracker_raft.fleet.client.waiting import OUTAGE_S, is_unreachable, note_outage
from tracker_raft.support.system import real_time as time

RETRY_S: Final = 1.0
"""The pause before a call is repeated that the trackers have not answered."""
CANCELLED: Final = "the push was cancelled; no tag was moved"

_log = logging.getLogger(__name__)
_T = TypeVar("_T")


class PushClock:
    """The time of one job, which its trial pushes share. It may take ``deadline_s``."""

    def __init__(
        self, client: TrackerClient, deadline_s: float | None, cancel: threading.Event | None
    ) -> None:
        self._client, self._event, self._cancel = client, cancel, cancel or Cancel()
        self.limit = None if deadline_s is None else Deadline(deadline_s)
        self.limit_s = math.inf if self.limit is None else self.limit.seconds
        self._began_s = time.monotonic()
        self._trouble = Trouble(_log, "push")

    def now_s(self) -> float:
        return time.monotonic()

    @property
    def until_s(self) -> float:
        return self._began_s + self.limit_s

    @property
    def passed_s(self) -> float:
        return time.monotonic() - self._began_s

    def sleep(self, seconds: float) -> None:
        """Wait for this long, or until the push is cancelled."""
        self._cancel.wait(seconds)

    def patiently(self, call: Callable[[], _T]) -> _T:
        """Repeat ``call`` while the trackers are slow or absent: until the time limit, or without
        one for :data:`OUTAGE_S`. A push that has never reached a tracker does not wait."""
        until_s = self.until_s
        if self.limit is None:
            until_s = time.monotonic() + OUTAGE_S
        while True:
            try:
                return call()
            except P2PError as error:
                if not is_outage(error) or is_unreachable(self._client, error):
                    raise
                _log.info("the push waits for the trackers: %s", error)
                if not isinstance(error, Busy):
                    note_outage(self._trouble, until_s - time.monotonic())
                self._cancel.wait(max(0, min(RETRY_S, until_s - time.monotonic())))
                self.check_cancelled()
                if time.monotonic() >= until_s:
                    raise

    @contextmanager
    def interruptible(self, outcome: str = CANCELLED) -> Iterator[None]:
        """Let a cancellation interrupt the block's reads from the trackers. Writes stay outside it,
        so that a cancelled push knows what it has done."""
        with cancellable(self._event) as (cancel, _), reading_until(cancel, outcome):
            yield

    @contextmanager
    def until_late(self) -> Iterator[Cancel]:
        """Calls to the trackers in this block raise :class:`LocalError` at the time limit."""
        with interrupted_after(self.left_s()) as late:
            yield late

    def left_s(self) -> float | None:
        limit = self.limit
        return None if limit is None else max(limit.left_s(), time_limits.TRACKERS_MIN_S)

    def pause(self, seconds: float) -> None:
        self._cancel.wait(max(min(seconds, self.until_s - time.monotonic()), 0))
        if self.is_late():
            raise NotPushed(f"the time limit has passed; nothing was published. {MORE_TIME}")

    def is_over(self) -> bool:
        return self._cancel.is_set() or time.monotonic() >= self.until_s

    def is_late(self) -> bool:
        """Return whether the push's time limit has passed. Raises :class:`Cancelled` if the push
        was cancelled."""
        self.check_cancelled()
        return time.monotonic() >= self.until_s

    def check_cancelled(self) -> None:
        if self._cancel.is_set():
            raise Cancelled(CANCELLED)

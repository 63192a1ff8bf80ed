"""Helps loops that run for ever to outlast trouble, and to log its start and its end once each."""

from __future__ import annotations

import logging
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from tracker_raft.errors import OutcomeUnknown, Unavailable
from tracker_raft.support.output.units import duration
from tracker_raft.support.system import real_time as time

NO_ANSWER: Final = Unavailable, OutcomeUnknown
"""The errors that say only that the trackers could not serve a call."""
RETRY_S: Final = 0.5
"""The pause of a loop after such an error."""

_is_reported: ContextVar[bool] = ContextVar("outages_are_reported", default=False)


@contextmanager
def reporting_outages() -> Iterator[None]:
    """Mark the calls in the block as those of a background loop. They log no outage, because their
    caller reports it. They are patient with a slow tracker, and dial rarely during an outage."""
    before = _is_reported.set(True)
    try:
        yield
    finally:
        _is_reported.reset(before)


def are_reported() -> bool:
    return _is_reported.get()


class Trouble:
    """Logs one kind of trouble of ``subject``. Both lines are warnings, so that a log which shows
    the start also shows the end."""

    def __init__(self, log: logging.Logger, subject: str) -> None:
        self._log, self._subject = log, subject
        self._since: tuple[float, Hashable] | None = None

    def began(self, text: str, cause: Hashable = None, traced: BaseException | None = None) -> None:
        """Log ``text``, unless the trouble already lasts for the same ``cause``."""
        if self._since is None or self._since[1] != cause:
            self._log.warning("%s: %s", self._subject, text, exc_info=traced)
            self._since = time.monotonic() if self._since is None else self._since[0], cause

    def ended(self, text: str) -> None:
        """Log ``text`` if there was trouble."""
        since, self._since = self._since, None
        if since is not None:
            took = duration(time.monotonic() - since[0])
            self._log.warning("%s: %s, %s after the warning", self._subject, text, took)


class Outage(Trouble):
    """Logs that the trackers do not serve ``subject``, and that they are back."""

    def failed(self, why: object) -> None:
        self.began(f"waiting for the trackers until they are back ({why})")

    def answered(self) -> None:
        self.ended("the trackers answer again")

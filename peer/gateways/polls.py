"""Tells a reader that polls one object from a load, which must keep its version. Pure.

Rules
-----
* A reader polls as long as it asks for one path only, and reads no mere part of it.
* It gets the present version with a request for the whole object or for its size, once its own
  version has been out of date for a minute. The ranks of a job may all begin with the same file.
* A read that follows a request for the size gets the bytes to which that size belongs.
"""

from __future__ import annotations

import math
from enum import Enum, auto
from typing import Final

from msgspec import Struct

OUTDATED_S: Final = 60.0
"""A poller keeps its version for this long after that was last seen to be the present one."""
POLL_S: Final = 5.0
"""Requests within this time belong to one poll."""


class Ask(Enum):
    """What a request wants to know of a path."""

    WHOLE = auto()
    SIZE = auto()
    RANGE = auto()
    """Bytes that the reader has chosen by what it knows of its version, perhaps all of them."""
    LISTING = auto()


class Poll(Struct):
    """What one reader has asked of its version."""

    path: str | None = None
    is_load: bool = False
    unread_files: int = 0
    """The number of open files that have not been read to their end."""
    sized_s: float | None = None
    """When the reader first learned the size since its last read."""
    present_s: float = math.inf
    """When its version was last seen to be the present one."""
    due_s: float = math.inf
    """The time from which a poll gets the present version. It is infinite unless the reader is
    behind."""

    def note(self, path: str, ask: Ask, now_s: float) -> None:
        self.is_load |= self.path not in (None, path)
        self.path = path
        if ask in (Ask.WHOLE, Ask.RANGE):
            self.sized_s = None
        elif self.sized_s is None:
            self.sized_s = now_s

    def note_version(self, is_behind: bool, now_s: float) -> None:
        if not is_behind:
            self.present_s, self.due_s = now_s, math.inf
        elif self.due_s == math.inf:  # one long read is no series of polls
            self.due_s = max(min(self.present_s, now_s) + OUTDATED_S, now_s + POLL_S)

    def is_due(self, path: str, ask: Ask, now_s: float) -> bool:
        """Return whether this request of a reader that is behind gets the present version."""
        if self.is_load or self.unread_files or path != self.path:
            return False
        if self.sized_s is None:
            begins_poll = ask in (Ask.WHOLE, Ask.SIZE)
        else:
            begins_poll = ask is Ask.SIZE and now_s - self.sized_s >= POLL_S
        return begins_poll and now_s >= self.due_s

"""Expects the next run of a connection to have changed like those before it. Pure.

An outline costs more CPU time than a plain piece does, so most are left out while runs are alike.

Rules
-----
* Moved bytes are tried in the base at once. A wrong guess costs a hash, and no traffic.
* While patches in place are small, more are requested without outlines.
* Runs that came whole despite their outlines earn a guess for every :data:`RUNS_PER_GUESS` in a
  row. So wrong guesses add little to the bytes that had to travel.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

GUESSES_MAX: Final = 15
"""Between two outlines. These also keep the connection from being closed as idle."""
RUNS_PER_GUESS: Final = 8
MISSES_MAX: Final = 3
"""After this many wrong guesses, the receiver stops omitting outlines because of small patches."""


class Change(Enum):
    """What has happened to the bytes of a run since the base."""

    MOVED = auto()
    """All of them are in the base."""
    IN_PLACE = auto()
    """They are similar to those at their old place."""
    NEW = auto()
    UNKNOWN = auto()
    """Only an outline can show it."""


class Trend:
    """Of one connection."""

    def __init__(self) -> None:
        self._change = Change.UNKNOWN
        self._runs = self._guesses = self._misses = 0
        self._is_patched = False

    def outlined(self, change: Change) -> None:
        """An outline has shown this change."""
        self._runs = self._runs + 1 if change is self._change else 1
        self._change = change

    def patched(self, *, is_small: bool, was_guessed: bool) -> None:
        """A piece that was requested in place has arrived."""
        if was_guessed and self._is_patched and not is_small:
            self._misses += 1
            self._change = Change.UNKNOWN
        self._is_patched = is_small

    def guess(self, *, saves_bytes: bool) -> Change:
        """The change of the next run. ``saves_bytes``: traffic matters more than CPU time."""
        change = self._change
        if change is Change.IN_PLACE and self._is_patched and self._misses < MISSES_MAX:
            return change
        if change is Change.MOVED:
            allowed = GUESSES_MAX
        elif change is Change.UNKNOWN or saves_bytes:
            allowed = 0
        else:
            allowed = min((self._runs - self._guesses) // RUNS_PER_GUESS, GUESSES_MAX)
        if self._guesses >= allowed:
            self._guesses = 0
            return Change.UNKNOWN
        self._guesses += 1
        self._runs += 1
        return change

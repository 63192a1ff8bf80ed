"""Predicts how the next run of pieces differs from the old version, from the runs before it. Pure.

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
"""The most runs whose change is guessed between two outlines. The outlines also keep the connection
from being closed as idle."""
RUNS_PER_GUESS: Final = 8
MISSES_MAX: Final = 3
"""The number of wrong guesses after which small patches no longer make the receiver omit
outlines."""


class Change(Enum):
    """The way in which a run of pieces differs from the old version."""

    MOVED = auto()
    """All bytes of the run are somewhere in the old version."""
    IN_PLACE = auto()
    """The run's bytes resemble those at the same place in the old version."""
    NEW = auto()
    UNKNOWN = auto()
    """The change is not known, so an outline must be requested."""


class Trend:
    """Predicts how the next run on one connection differs from the old version."""

    def __init__(self) -> None:
        self._change = Change.UNKNOWN
        self._runs = self._guesses = self._misses = 0
        self._is_patched = False

    def outlined(self, change: Change) -> None:
        """Record the kind of change that the latest outline showed."""
        self._runs = self._runs + 1 if change is self._change else 1
        self._change = change

    def patched(self, *, is_small: bool, was_guessed: bool) -> None:
        """Record whether the patch was small for a piece that was expected to have changed in
        place."""
        if was_guessed and self._is_patched and not is_small:
            self._misses += 1
            self._change = Change.UNKNOWN
        self._is_patched = is_small

    def guess(self, *, saves_bytes: bool) -> Change:
        """Predict how the next run has changed. ``saves_bytes`` says that traffic matters more than
        CPU time."""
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

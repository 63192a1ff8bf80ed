"""Names whose newest version no peer has whole, so nobody can fetch it. Pure.

They are found by passes over all names, a slice at a time.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.machine.swarm.overview import Overview

SLICE: Final = 50
"""Names examined by one call, which takes about 0.2 ms."""
RESTS: Final = 50
"""Calls that do nothing after a pass."""
SHOWN: Final = 20


class UnseededNames:
    """The result of the last complete pass."""

    def __init__(self) -> None:
        self.count: int | None = None
        """None: the first pass goes on."""
        self.names: list[str] = []
        """The first ones."""
        self._rests = 0
        self._after = ""
        self._found = 0
        self._first: list[str] = []

    def look(self, overview: Overview) -> None:
        """Examine the next names. Called ten times a second."""
        if self._rests:
            self._rests -= 1
            return
        names = overview.names_after(self._after, SLICE)
        found = [name for name in names if not overview.is_seeded(name)]
        self._found += len(found)
        self._first = (self._first + found)[:SHOWN]
        if len(names) == SLICE:
            self._after = names[-1]
        else:
            self.count, self.names = self._found, self._first
            self._after, self._found, self._first = "", 0, []
            self._rests = RESTS

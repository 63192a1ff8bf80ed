"""Names whose newest version no peer has whole, so nobody can fetch it. Pure.

They are found by passes over all names, a slice at a time.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.machine.swarm.overview import Overview

SLICE: Final = 50
"""The number of names that one step of the scan examines, which takes about 0.2 ms."""
RESTS: Final = 50
"""The number of steps that are skipped between two scans of all names."""
SHOWN: Final = 20


class UnseededNames:
    """Scans for names whose newest version has no seeder, and holds the result of the last complete
    scan."""

    def __init__(self) -> None:
        self.count: int | None = None
        """The number of names without a seeder, or None until the first scan has ended."""
        self.names: list[str] = []
        """The first few names that have no seeder."""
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

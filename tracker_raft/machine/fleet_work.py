"""Lets the fleet begin and end an entry only if it can have work in it. Pure.

The fleet has work in an entry for one of three reasons:

* A table that follows names and swarms has a row (:attr:`.other_parts.Fleet.dependents`).
* A time has come that it has named as its next expiry.
* An operation of the entry may call it (:meth:`FleetWork.wake`).

In all other entries its steps would change nothing, so the state does not depend on this module.
"""

from __future__ import annotations

import math
from collections.abc import Sequence, Sized

from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.changes import Place


class FleetWork(TimedPart):
    """Stands for the fleet's timed ``parts`` among the parts of the state."""

    def __init__(self, parts: Sequence[TimedPart], dependents: Sequence[Sized]) -> None:
        self.parts = parts
        self.rests_until_ms: float = 0
        """The logical time before which the fleet has no work. Each entry in which it works asks
        its tables for this time again. Callers only read it."""
        self._dependents = dependents

    def tables(self) -> tuple[Table, ...]:
        return tuple(table for part in self.parts for table in part.tables())

    def wake(self) -> None:
        """Let the fleet work in the entry that is about to begin."""
        self.rests_until_ms = 0

    def rest(self, time_ms: int) -> None:
        """Ask the tables how long they need no entry, after the one at ``time_ms``."""
        due_ms = 0 if any(self._dependents) else self.next_expiry_ms(time_ms)
        self.rests_until_ms = math.inf if due_ms is None else due_ms

    def expire(self, now_ms: int) -> None:
        if now_ms >= self.rests_until_ms:
            for part in self.parts:
                part.expire(now_ms)

    def end_entry(self, now_ms: int, place: Place) -> None:
        if now_ms >= self.rests_until_ms or any(self._dependents):
            for part in self.parts:
                part.end_entry(now_ms, place)
            self.rest(now_ms)

    def is_due(self, time_ms: int, now_ms: int) -> bool:
        return now_ms >= self.rests_until_ms and super().is_due(time_ms, now_ms)

    def next_expiry_ms(self, time_ms: int) -> int | None:
        times = (part.next_expiry_ms(time_ms) for part in self.parts)
        return min((due_ms for due_ms in times if due_ms is not None), default=None)

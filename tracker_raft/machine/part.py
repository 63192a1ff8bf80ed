"""Defines the interface that each part of the replicated state implements. Pure."""

from __future__ import annotations

from abc import ABC, abstractmethod

from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.changes import Place


class StatePart(ABC):
    """One or more tables that change together. Each reports every change to the digest."""

    @abstractmethod
    def tables(self) -> tuple[Table, ...]:
        """Return the descriptions of how this part's rows are written, checked and loaded, in
        snapshot order."""

    def end_entry(self, now_ms: int, place: Place) -> None:  # noqa: B027 most need none
        """Finish an entry after its operations. ``place`` is the first log position behind theirs.
        Only the parts in :attr:`Tables.ending` are called."""


class TimedPart(StatePart):
    """A part that changes with logical time. The leader logs an entry when one is due."""

    def expire(self, now_ms: int) -> None:
        """End what has expired. Called before the operations of each entry."""

    @abstractmethod
    def next_expiry_ms(self, time_ms: int) -> int | None:
        """Return the logical time at which this part next needs a log entry, after one at
        ``time_ms``. None means never."""

    def is_due(self, time_ms: int, now_ms: int) -> bool:
        """Whether :meth:`next_expiry_ms` is at ``now_ms`` or earlier."""
        due_ms = self.next_expiry_ms(time_ms)
        return due_ms is not None and due_ms <= now_ms

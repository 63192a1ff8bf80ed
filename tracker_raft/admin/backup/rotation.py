"""Which backups in a directory are superfluous, and when the next one is due. Pure.

Rules
-----
* Only backups of one history are ever removed. If the directory has others as well, all stay. A
  cluster that lost its data and began again under the same name would else replace the backups of
  that data within a day.
* A history shows in the headers: one cluster name, and log positions that never go back.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from tracker_raft.support.structs import dataclass


@dataclass(frozen=True, slots=True)
class StoredBackup:
    """A backup in the directory, as its header describes it."""

    name: str
    cluster: str
    made_s: float
    """Unix time."""
    index: int
    """The last log entry included."""


def of_another_history(stored: Sequence[StoredBackup]) -> StoredBackup | None:
    """A backup that the newest one does not continue; None: all are of one history."""
    for older, newer in pairwise(_by_time(stored)):
        if older.cluster != newer.cluster or older.index > newer.index:
            return older
    return None


def superfluous(stored: Sequence[StoredBackup], keep: int) -> list[StoredBackup]:
    """All but the newest ``keep`` backups, oldest first; none if they are of several histories."""
    return [] if of_another_history(stored) else _by_time(stored)[:-keep]


def due_in_s(stored: Sequence[StoredBackup], every_s: float, now_s: float) -> float:
    """Time until the next backup, at most ``every_s``; 0: now. So a restart takes none too early.

    One from the future, by a clock that was wrong, does not count.
    """
    past = [one.made_s for one in stored if one.made_s <= now_s]
    return max(0.0, max(past) + every_s - now_s) if past else 0.0


def _by_time(stored: Sequence[StoredBackup]) -> list[StoredBackup]:
    return sorted(stored, key=lambda one: (one.made_s, one.index))

"""Which backups in a directory are superfluous, and when the next one is due. Pure.

Rules
-----
* Only backups with the cluster name of the newest one are removed. A restored cluster has another
  name, so the backups from before the restore stay.
* They must be of one history, or all stay. A cluster that lost its data and began again under the
  same name would else replace the backups of that data within a day.
* In one history, log positions never go back, and each authority descends from the one before.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from msgspec import Struct


class StoredBackup(Struct, frozen=True):
    """A backup in the directory, as its header describes it."""

    name: str
    cluster: str
    made_s: float
    """The Unix time at which the backup was made."""
    index: int
    """The last log entry included."""
    authority: str = ""
    """The id of the trackers' authority; empty: unknown."""
    lineage: frozenset[str] = frozenset()
    """The ids of the backup's authority and of its predecessors, if they are saved beside the
    backups."""


def of_another_history(stored: Sequence[StoredBackup]) -> StoredBackup | None:
    """A backup that the newest one does not continue, though both have one cluster name."""
    for older, newer in pairwise(_of_newest_name(stored)):
        is_unrelated = older.authority and newer.lineage and older.authority not in newer.lineage
        if is_unrelated or older.index > newer.index:
            return older
    return None


def superfluous(stored: Sequence[StoredBackup], keep: int) -> list[StoredBackup]:
    """All but the newest ``keep`` backups of the newest one's cluster, oldest first; none if they
    are of several histories."""
    return [] if of_another_history(stored) else _of_newest_name(stored)[:-keep]


def due_in_s(stored: Sequence[StoredBackup], every_s: float, now_s: float) -> float:
    """Time until the next backup, at most ``every_s``; 0: now. So a restart takes none too early.

    One from the future, by a clock that was wrong, does not count.
    """
    past = [one.made_s for one in stored if one.made_s <= now_s]
    return max(0.0, max(past) + every_s - now_s) if past else 0.0


def _of_newest_name(stored: Sequence[StoredBackup]) -> list[StoredBackup]:
    by_time = sorted(stored, key=lambda one: (one.made_s, one.index))
    return [one for one in by_time if one.cluster == by_time[-1].cluster]

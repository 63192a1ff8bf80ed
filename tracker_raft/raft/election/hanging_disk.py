"""Decides when a tracker's disk hangs, and when its leader gives way for that. Pure.

Rules
-----
* A disk *hangs* while one sync takes much longer than its syncs usually do.
* A leader gives way only if the others would do better: they are a majority without it, and have
  synced an entry that it has not, in a fraction of the time. So equally slow disks cause no
  election, and neither does a hanging disk that the cluster cannot do without.

Safety does not depend on these times.
"""

from __future__ import annotations

import math
from typing import Final

HANG_S: Final = 1.0
"""No shorter sync counts as hanging."""
FACTOR: Final = 4.0
"""A hanging sync takes this many times as long as a usual one, or as those of the others."""
BEHIND_MAX_S: Final = 15.0
"""The longest that a leader stays behind the others. They may have been absent, and not slow."""


class HangingDisk:
    """Watches the running sync of one journal. Times are in seconds of one monotonic clock."""

    def __init__(self) -> None:
        self._begun_s = math.inf
        self._written_s = math.inf
        """The earliest time at which a record of the running or next sync may have been added."""
        self._overtaken_s = math.inf

    def sync_begun(self, now_s: float) -> None:
        self._begun_s, self._written_s = now_s, min(self._written_s, now_s)

    def sync_ended(self, *, has_more: bool) -> None:
        """Record the end of the sync. ``has_more`` says that records were added meanwhile."""
        self._written_s = self._begun_s if has_more else math.inf
        self._begun_s = self._overtaken_s = math.inf

    def idle(self) -> None:
        """Record that every record is durable."""
        self._written_s = math.inf

    def overtaken(self, now_s: float) -> None:
        """Record that a majority of others has synced an entry that this leader has not."""
        self._overtaken_s = min(self._overtaken_s, now_s)

    def hangs_s(self, now_s: float, usual_s: float) -> float:
        """Return how long the running sync has taken if it hangs, and otherwise 0."""
        took_s = now_s - self._begun_s
        return took_s if took_s >= max(HANG_S, FACTOR * usual_s) else 0.0

    def is_slowest(self, now_s: float) -> bool:
        """Return whether the others have synced so much faster that one of them should lead."""
        if now_s < self._overtaken_s:
            return False
        theirs_s = self._overtaken_s - self._written_s
        return now_s - self._overtaken_s >= min((FACTOR - 1) * theirs_s, BEHIND_MAX_S)

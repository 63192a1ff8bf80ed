"""How often the leader changed, and why, as one node saw it. Pure."""

from __future__ import annotations

from collections import Counter, deque
from dataclasses import dataclass
from enum import StrEnum

RECENT_S = 900.0
FLAPPING = 4
"""The number of unplanned leader changes within :data:`RECENT_S` that causes a warning. Either
trackers crash, or the time-out is too short for their machines."""
WARN_EVERY_S = 300.0


class Reason(StrEnum):
    """Why there was an election. The values appear in ``status``."""

    SILENT = "silent"
    """The leader was silent for a time-out."""
    GONE = "gone"
    """The leader's process had ended."""
    STEPPED_DOWN = "stepped_down"
    """The leader lost contact with a majority, had no room on its disk, or met a higher term."""
    HANDED_OVER = "handed_over"
    NO_LEADER = "no_leader"
    """No leader was known before."""
    UNKNOWN = "unknown"
    """This node noticed nothing until the new leader sent an append."""


@dataclass(frozen=True, slots=True)
class Changes:
    """The counts of leader changes since this process started."""

    total: int
    recent: int
    """The number of leader changes in the last :data:`RECENT_S` seconds."""
    reasons: dict[str, int]
    flapping: bool
    """Whether at least :data:`FLAPPING` of the recent leader changes were not planned transfers."""


class LeaderChanges:
    """Counts the leader changes: all elections that this process knows of, except the first."""

    def __init__(self) -> None:
        self._reasons: Counter[Reason] = Counter()
        self._recent: deque[tuple[float, Reason]] = deque(maxlen=1000)
        self._warned_s = float("-inf")

    def changed(self, reason: Reason, now_s: float) -> str | None:
        """Count one change. Returns the warning to log now, if any."""
        self._reasons[reason] += 1
        self._recent.append((now_s, reason))
        seen = self.seen(now_s)
        if not seen.flapping or now_s < self._warned_s + WARN_EVERY_S:
            return None
        self._warned_s = now_s
        return (
            f"the leader changed {seen.recent} times in {RECENT_S / 60:.0f} minutes "
            f"(since the start: {', '.join(f'{n} {reason}' for reason, n in seen.reasons.items())})"
            "; if no tracker crashes, their machines or disks are too slow for the election "
            "time-out"
        )

    def seen(self, now_s: float) -> Changes:
        recent = [reason for at_s, reason in self._recent if at_s > now_s - RECENT_S]
        unasked = len(recent) - recent.count(Reason.HANDED_OVER)
        reasons = {reason.value: count for reason, count in self._reasons.most_common()}
        return Changes(self._reasons.total(), len(recent), reasons, unasked >= FLAPPING)

"""Decides when a host that reads an origin for others offers its part to them. Pure.

It applies :mod:`tracker_raft.support.lateness`. The reader measures for those who wait, because
only it sees bytes within a piece, and knows whether the origin has asked for a pause. If its whole
process stands still, its claims lapse within seconds.

Rules
-----
* A reader is late only while any other host would wait for this one alone: no part is free, and no
  other host has read anything for one patience.
* A late reader gives its claim back, and goes on with its piece. If no other host takes the part,
  it claims that again, and has lost nothing.
* A host makes one offer at a time. The patience doubles with the offers of all hosts, so an origin
  that is slow for all sees few of them.
* If others read two pieces before the offering reader has its own, the spare has won. This host
  then offers all its parts, and reads no more while the others do.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from tracker_raft.support.lateness import PATIENCE_S, is_slow, time_for

WINNING_PIECES: Final = 2
DOUBLINGS_MAX: Final = 8


class Reading(NamedTuple):
    """What one reader of this host has done with its part."""

    age_s: float
    silent_s: float
    got_bytes: int
    rest_bytes: int
    repeats: int
    """How often the origin's parts have been claimed beyond once each, on average."""
    is_pausing: bool = False
    is_offered: bool = False

    @property
    def patience_s(self) -> float:
        return PATIENCE_S * (1 << min(self.repeats, DOUBLINGS_MAX))

    @property
    def is_late(self) -> bool:
        """No other host reads, so one patience stands for the time of a sibling."""
        rest_s = time_for(self.rest_bytes, self.got_bytes / self.age_s if self.age_s else 0)
        is_behind = self.age_s >= self.patience_s and is_slow(rest_s, self.patience_s)
        return is_behind or self.silent_s >= self.patience_s


def to_offer(readings: Sequence[Reading], waited_s: float, *, is_beaten: bool) -> list[int]:
    """Return the places in ``readings`` of the readers that offer their parts now. Other hosts have
    waited for this one alone for ``waited_s``."""
    if any(one.is_pausing for one in readings):
        return []
    if is_beaten:
        return [at for at, one in enumerate(readings) if not one.is_offered]
    if waited_s < PATIENCE_S or any(one.is_offered for one in readings):
        return []
    return [at for at, one in enumerate(readings) if one.is_late][:1]

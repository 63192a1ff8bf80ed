"""Measures a seeder's uplink, and decides how many runs of pieces it sends at a time. Pure.

A peer can pass on only complete pieces. If many runs share a slow uplink, they all arrive late, so
a seeder should send few at a time. But if the receivers are slower than the uplink, it must send
many to fill it. The seeder cannot see which end limits a run, so it compares its runs, as TCP Vegas
compares round trips: when more runs at a time make each of them slower, the uplink is full.

A run's *share* is the time that it would have taken alone on a full uplink: a second beside three
other runs is a share of a quarter second.

Rules, each tested under its name (``tests/unit/peer/transfer/upload/test_uplink.py``):

* **one at first**: the first run goes alone, to show what the uplink can do. Runs that are too
  short to measure do not keep it at one.
* **few on a slow uplink**: afterwards it sends :data:`SENDING_MIN` runs at a time.
* **more on a fast uplink**: it sends as many as end within :data:`SENDING_S`, up to
  :data:`SENDING_MAX`. They cover the pauses between runs.
* **more to slow receivers**: while long runs are as fast as the fastest one so far, their number
  grows by :data:`GROWTH`. It falls back when they slow each other down.
* **a late run makes room**: a run whose share is :data:`LATE_FACTOR` times what the fastest one
  would have needed has a slow receiver, and no longer counts.
"""

from __future__ import annotations

from peer.limits import DEFAULT_TUNING

SENDING_MIN, SENDING_MAX = 2, DEFAULT_TUNING.turns_max
"""The number of runs that are sent at a time on a saturated uplink, if it is slow and if it is
fast."""
SENDING_S = DEFAULT_TUNING.turn_s
GROWTH = 1.5
LATE_FACTOR = 2.0
MEASURED_BYTES_MIN = 256 * 1024
"""The smallest run that is used to measure the uplink. A shorter run fits into the socket's buffer,
so its time says nothing about the uplink."""


class Uplink:
    """Decides how many runs a seeder sends at a time, from their speed since it was last idle."""

    def __init__(self) -> None:
        self.runs_at_once = 1
        self._best_bytes_s: float | None = None
        """The rate of the fastest run. The uplink carries at least that."""

    def measured(self, size: int, seconds: float, share_s: float) -> None:
        """Adjust the number of runs at a time after one of ``size`` bytes took ``seconds``.
        ``share_s`` is that time divided among the runs that were sent meanwhile."""
        if size < MEASURED_BYTES_MIN or share_s <= 0:
            if self._best_bytes_s is None:
                self.runs_at_once = min(self.runs_at_once + 1, SENDING_MAX)
            return
        bytes_s = size / seconds
        self._best_bytes_s = max(bytes_s, self._best_bytes_s or 0.0)
        wanted = min(int(SENDING_S / share_s), SENDING_MAX)
        if seconds > SENDING_S:
            beside = min(seconds / share_s, self.runs_at_once)
            wanted = max(wanted, round(GROWTH * beside * bytes_s / self._best_bytes_s))
        self.runs_at_once = max(wanted, SENDING_MIN)

    def late_share_s(self, size: int) -> float:
        """Return the seconds of the uplink that a run of ``size`` bytes may use before it counts as
        late."""
        if self._best_bytes_s is None:
            return SENDING_S
        return LATE_FACTOR * size / self._best_bytes_s

"""Decides when work that others wait for is *late*, so that a *spare* attempt begins. Pure.

A sick host seldom says so, and a lease takes a minute. So progress is measured, by one rule for
copies, reads of an origin, a job's agent and the hosts of a rollout.

Rules
-----
* Work is late if it has shown no progress for one *patience*. That is longer where bytes move
  slowly, because a full link also delays the signs of progress.
* It is also late if its rest will take four times as long as a sibling needs for the whole, and two
  seconds more. Where all are slow, none is late.
* Lateness takes nothing away. The late attempt goes on, and the first one to finish wins.
* Only a spare that wins *marks* the late host, which is then passed over for a while.
"""

from __future__ import annotations

import math
from typing import Final

PATIENCE_S: Final = 2.5
PATIENCE_MAX_S: Final = 10.0
PATIENCE_BYTES: Final = 2 * 1024 * 1024
BEAT_S: Final = 1.0
"""The interval at which work shows that it progresses."""
FACTOR: Final = 4
MARGIN_S: Final = 2.0


def patience_s(bytes_s: float) -> float:
    """Return how long work that has last moved at this rate may be silent."""
    return min(max(time_for(PATIENCE_BYTES, bytes_s), PATIENCE_S), PATIENCE_MAX_S)


def is_slow(rest_s: float, sibling_s: float) -> bool:
    return rest_s > max(FACTOR * sibling_s, sibling_s + MARGIN_S)


def time_for(amount: float, per_s: float) -> float:
    """Return how long ``amount`` takes at this rate, which may be 0."""
    return amount / per_s if per_s else math.inf if amount else 0.0

"""Decides from measured rates whether deltas or plain pieces are faster for a download. Pure.

Rules
-----
* Deltas come first. They hide the rate of the link, so one plain run then measures it.
  That run is at most :data:`TRIAL_PART` of the download, so a small one always takes deltas.
* Plain pieces must be :data:`FASTER` times as fast, because they cost traffic. Both ways are
  measured whenever they are used, so a link that slows down gets deltas again.
* A few plain runs have the link to themselves, while all deltas share the cores. So together they
  must also reach :data:`TOGETHER_MIN` of the rate of all deltas.
* Plain bytes on their way grow only with those that have arrived. So a link that only seemed fast,
  because of a burst or a buffer, costs a few pieces.
"""

from __future__ import annotations

import math
from collections import deque
from typing import Final

TRIAL_PART: Final = 1 / 250
TRIAL_BYTES_MIN: Final = 1024 * 1024
"""A smaller run says little about the link."""
DELTA_BYTES_FIRST: Final = 16 * 1024 * 1024
"""Of pieces that come by deltas before the link is measured."""
FASTER: Final = 1.25
TOGETHER_MIN: Final = 1 / 3
DOUBT_BYTES: Final = 6 * 1024 * 1024
DOUBT: Final = 1 / 2
"""Until :data:`DOUBT_BYTES` have come plain, this part of the rate of deltas earns another try."""
RUNS_KEPT: Final = 16
RUNS_MIN_TO_TRIM: Final = 4


class _Way:
    """The latest runs that came one way."""

    def __init__(self) -> None:
        self.bytes = 0
        self._runs = deque[tuple[float, float, int]](maxlen=RUNS_KEPT)

    def took(self, size: int, seconds: float, now_s: float) -> None:
        self.bytes += size
        self._runs.append((seconds, now_s, size))

    def rates(self) -> tuple[float, float]:
        """Bytes per second of one connection, and of all together. The longest run is left out: it
        may have waited for the base to be hashed."""
        runs = sorted(self._runs)
        if len(runs) >= RUNS_MIN_TO_TRIM:
            runs.pop()
        busy_s, until_s = 0.0, -math.inf
        for began_s, end_s in sorted((end_s - seconds, end_s) for seconds, end_s, _ in runs):
            busy_s += max(end_s - max(began_s, until_s), 0.0)
            until_s = max(until_s, end_s)
        size, sum_s = sum(size for *_, size in runs), sum(seconds for seconds, *_ in runs)
        return size / max(sum_s, 1e-9), size / max(busy_s, 1e-9)


class Choice:
    """For a download that lacks ``missing_bytes``. Sizes are those of whole pieces."""

    def __init__(self, missing_bytes: int) -> None:
        self._trial_bytes_max = TRIAL_PART * missing_bytes
        self._delta, self._plain = _Way(), _Way()
        self._plain_asked = 0

    def took(self, size: int, seconds: float, now_s: float, *, is_plain: bool) -> None:
        """A run has kept its connection for ``seconds``."""
        (self._plain if is_plain else self._delta).took(size, seconds, now_s)

    def takes_plain(self, size: int) -> bool:
        """Whether to request a run plain. If so, it counts as requested."""
        plain, delta = self._plain, self._delta
        if asked := self._plain_asked:
            needed = DOUBT if asked < DOUBT_BYTES else FASTER
            (plain_one, plain_all), (delta_one, delta_all) = plain.rates(), delta.rates()
            is_fast = plain_one >= needed * delta_one and plain_all >= TOGETHER_MIN * delta_all
            takes = is_fast and asked < 2 * plain.bytes
        else:
            is_due = delta.bytes >= DELTA_BYTES_FIRST
            takes = is_due and TRIAL_BYTES_MIN <= size <= self._trial_bytes_max
        if takes:
            self._plain_asked += size
        return takes

"""Limits log lines that others can cause, and counts what was left out. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable

EVERY_S = 10.0
KEYS_MAX = 256


class RareLog:
    """Decides when a line about ``key`` is due. ``clock`` gives seconds that never go back."""

    def __init__(self, clock: Callable[[], float], every_s: float = EVERY_S) -> None:
        self._clock = clock
        self._every_s = every_s
        self._next_s: dict[str, float] = {}
        self._left_out: dict[str, int] = {}
        self._room_s = -math.inf
        """No key ends before this time."""

    def due(self, key: str) -> str | None:
        """Return None if a line about ``key`` must not be logged now. Otherwise return text to
        append to the line, which says how many were left out before it."""
        now_s = self._clock()
        if key not in self._next_s and len(self._next_s) >= KEYS_MAX:
            if now_s >= self._room_s:
                self._forget_ended(now_s)
            if len(self._next_s) >= KEYS_MAX:
                key = ""  # all further keys share one line
        if now_s < self._next_s.get(key, now_s):
            self._left_out[key] = self._left_out.get(key, 0) + 1
            return None
        self._next_s[key] = now_s + self._every_s
        left_out = self._left_out.pop(key, 0)
        return f" ({left_out} more like it before)" if left_out else ""

    def _forget_ended(self, now_s: float) -> None:
        self._next_s = {known: at_s for known, at_s in self._next_s.items() if at_s > now_s}
        self._left_out = {known: n for known, n in self._left_out.items() if known in self._next_s}
        self._room_s = min(self._next_s.values(), default=now_s)

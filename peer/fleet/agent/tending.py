"""Runs the checks of the placed paths after something has changed, and otherwise rests.

A change says only that some link or path may be wrong. So the loop then checks them all, a few in
each pass. It never does more work than a loop that does not rest. While changes keep coming, it
cannot rest, and so it renews the kernel's watches only after them.
"""

from __future__ import annotations

import math
from typing import Final

from peer.fleet.agent.paths import LOOK_S, PlacedPaths
from peer.fleet.agent.wakeups import Wakeups
from peer.tasks import Scope

WATCHED_MAX: Final = 1024
"""The most files and directories that the kernel watches. A user may have only 8,192 watches."""


class Tending:
    """A loop in ``scope`` that calls :meth:`PlacedPaths.tend`."""

    def __init__(self, scope: Scope, paths: PlacedPaths, wakeups: Wakeups) -> None:
        self._scope, self._paths, self._wakeups = scope, paths, wakeups
        self._covered: set[str] | None = set()
        self._has_changed = self._had_changed = False
        self._next_s = -math.inf
        self._watch = scope.watch_paths(self.notice)
        self._loop = scope.every("agent-paths", self._step, first_s=None)
        paths.on_change = self.notice
        self._loop.wake()

    def notice(self) -> None:
        """Check all paths, because they or the store may have changed. Any thread may call it."""
        self._has_changed = True
        self._loop.wake(max(self._next_s - self._scope.now_s(), LOOK_S / 2))

    def _step(self, now_s: float) -> float:
        paths, self._next_s = self._paths, now_s + LOOK_S
        has_changed, self._has_changed = self._has_changed, False
        is_busy, self._had_changed = has_changed and self._had_changed, has_changed
        before, self._covered = self._covered, None
        if not is_busy:
            self._covered = paths.watched(WATCHED_MAX)
            self._watch.cover(self._covered or ())
        if has_changed or self._covered != before or paths.is_checked:
            paths.check_all()
        is_watched = self._covered is not None and self._watch.sees
        pause_s = paths.tend(now_s, self._wakeups, once=is_watched)
        self._next_s = now_s + pause_s
        is_done = paths.is_checked and paths.is_sound and self._covered is not None
        if is_done and self._covered == paths.watched(WATCHED_MAX):
            return self._watch.pause_s(pause_s)
        return pause_s

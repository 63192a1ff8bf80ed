"""Keeps the reserve of a store's disk free while other programs fill that disk."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from tracker_raft.errors import P2PError
from tracker_raft.support.output.units import size

LOOK_S: Final = 10.0
"""The interval at which the free disk space is checked. With enough space, a check costs two
``statvfs`` calls."""
RETRY_MAX_S: Final = 40.0
"""While the reserve stays short, the pause between two attempts doubles up to this."""
WARN_AGAIN_S: Final = 6 * 3600.0


class ReserveWatch:
    """The watch evicts from ``store`` in each :meth:`step` of a loop. ``on_event`` receives log
    lines for people."""

    def __init__(self, store: ContentStore, on_event: Callable[[str], object]) -> None:
        self._store, self._on_event = store, on_event
        self._pause_s, self._warn_at_s = 0.0, -math.inf

    def step(self, now_s: float) -> float:
        """Evict if the reserve is short. Return the pause until the next step."""
        store = self._store
        try:
            evicted, short = store.keep_reserve()
            if evicted:
                self._on_event(
                    f"evicted {size(evicted)} from {store.directory} to keep "
                    f"{size(store.reserve_bytes())} of its disk free"
                )
            if not short:
                self._pause_s = 0.0
                return LOOK_S
            problem = (
                f"the disk of {store.directory} lacks {size(short)} of its reserve of "
                f"{size(store.reserve_bytes())}, and nothing more can be evicted now. Free disk "
                f"space, or lower the agent's --reserve"
            )
        except P2PError as error:
            problem = f"the reserve of free space was not checked: {error}"
        # Not at the first attempt: a version that was just used may go at the second.
        if self._pause_s and now_s >= self._warn_at_s:
            self._warn_at_s = now_s + WARN_AGAIN_S
            self._on_event(f"warning: {problem}")
        self._pause_s = min(2 * self._pause_s or LOOK_S, RETRY_MAX_S)
        return self._pause_s


def watch_reserve(store: ContentStore, scope: Scope, on_event: Callable[[str], object]) -> None:
    """Run a :class:`ReserveWatch` until ``scope`` closes."""
    scope.every("store-reserve", ReserveWatch(store, on_event).step, first_s=LOOK_S)

"""Tells the loops of a process that its store has changed, so that none of them polls it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from tracker_raft.errors import P2PError

LOOK_S: Final = 2.0
"""Listeners hear of a change within this time. All changes of that time share one call."""


class StoreWatch:
    """A loop in ``scope`` that calls its listeners when any process has changed the
    :meth:`~ContentStore.revision` of ``store``, and when the store begins or ceases to be
    unreadable. Reads and arriving pieces are no changes."""

    def __init__(self, scope: Scope, store: ContentStore) -> None:
        self._store = store
        self._listeners: tuple[Callable[[], object], ...] = ()
        self._revision: int | None = -1
        directories: list[Path] = []
        notice = scope.on_changes(
            "store-watch", self._step, lambda: directories, LOOK_S, first_s=LOOK_S
        )
        directories += store.watch_revision(notice)

    def listen(self, listener: Callable[[], object]) -> None:
        """Call ``listener`` after each later change. It runs in this loop, and must not block."""
        self._listeners += (listener,)

    def _step(self, _now_s: float) -> float | None:
        before = self._revision
        try:
            self._revision = self._store.revision()
        except P2PError:  # the listeners meet the error too
            self._revision = None
        if self._revision != before:
            for listener in self._listeners:
                listener()
        return LOOK_S if self._revision is None else None

"""Resolves the names of simultaneous requests, a few at a time.

Each look-up needs a connection to a tracker, and a client keeps only a few. Without a limit, 256
readers would cause as many TLS handshakes, again and again.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import Final

from peer.reading.interfaces import Backend
from peer.tasks import Cancel, Scope, Slots
from peer.transfer.download.request import Resolved
from tracker_raft.errors import Unavailable

AT_ONCE_MAX: Final = 4


class Lookups:
    """Resolves names, with a limit on how many look-ups run at once. Any thread may use it."""

    def __init__(self, backend: Backend, scope: Scope) -> None:
        self._backend, self._scope = backend, scope
        self._places = Slots(AT_ONCE_MAX)
        self._lock = threading.Lock()
        self._outage = Cancel(scope.cancel)
        """A token that is set if no tracker answered the last look-up. It lifts the limit, so that
        no look-up queues behind the time-outs of others."""

    def first(self, names: Sequence[str], *, fresh: bool) -> Resolved:
        """Resolve the first of these names that exists."""
        has_place = self._places.acquire(self._outage)
        silent = False
        try:
            found = self._backend.resolve_first(names, fresh=fresh)
            silent = found.is_local
            return found
        except Unavailable:
            silent = True
            raise
        finally:
            with self._lock:
                if silent:
                    self._outage.set()
                elif self._outage.is_set():
                    self._outage = Cancel(self._scope.cancel)
            if has_place:
                self._places.release()

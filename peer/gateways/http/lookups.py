"""Resolves the names of simultaneous requests, a few at a time.

Each look-up needs a connection to a tracker, and a client keeps only a few. Without a limit, 256
readers would cause as many TLS handshakes, again and again.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import Final

from peer.node import Peer
from peer.transfer.fetcher.resolver import Resolved
from tracker_raft.errors import Unavailable

AT_ONCE_MAX: Final = 4
LOOK_S: Final = 0.5


class Lookups:
    """Any thread."""

    def __init__(self, peer: Peer) -> None:
        self._peer = peer
        self._places = threading.Semaphore(AT_ONCE_MAX)
        self._in_outage = False
        """No tracker answered the last look-up. Then each waits for its time-out, so none queues
        behind the others."""

    def first(self, names: Sequence[str], *, fresh: bool) -> Resolved:
        """See :meth:`peer.node.Peer.resolve_first`."""
        has_place = False
        while not has_place and not self._in_outage:
            has_place = self._places.acquire(timeout=LOOK_S)
        silent = False
        try:
            found = self._peer.resolve_first(names, fresh=fresh)
            silent = found.is_local
            return found
        except Unavailable:
            silent = True
            raise
        finally:
            self._in_outage = silent
            if has_place:
                self._places.release()

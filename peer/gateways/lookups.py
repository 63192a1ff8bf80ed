"""Resolves the names of simultaneous requests, a few at a time.

Each look-up needs a connection to a tracker, and a client keeps only a few. Without a limit, 256
readers would cause as many TLS handshakes, again and again.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from typing import Final

from peer.fetching.fetcher import Fetcher
from peer.tasks import Cancel, Scope, Slots
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved
from tracker_raft.errors import Unavailable
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.support.system import real_time as time

AT_ONCE_MAX: Final = 4
HURRIED_S: Final = 2.0


class Lookups:
    """Resolves names, with a limit on how many look-ups run at once. Any thread may use it."""

    def __init__(self, fetcher: Fetcher, scope: Scope) -> None:
        self._fetcher, self._scope = fetcher, scope
        self._places = Slots(AT_ONCE_MAX)
        self._lock = threading.Lock()
        self._outage = Cancel(scope.cancel)
        """A token that is set if no tracker answered the last look-up. It lifts the limit, so that
        no look-up queues behind the time-outs of others."""

    def first(self, names: Sequence[str], *, fresh: bool, is_hurried: bool = False) -> Resolved:
        """Resolve the first of these names that exists. A look-up that ``is_hurried`` soon takes a
        cached resolution, or fails."""
        has_place = self._places.acquire(self._outage)
        silent = False
        try:
            found = self._resolve(names, fresh, is_hurried)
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

    def _resolve(self, names: Sequence[str], fresh: bool, is_hurried: bool) -> Resolved:
        offline = self._fetcher.sources.is_offline and not fresh
        options = DownloadOptions(until_s=time.monotonic() + HURRIED_S if is_hurried else None)
        request = FetchRequest(names[0], options, fresh=fresh, offline=offline)
        if parse_content_hex(request.name) is not None:
            return self._fetcher.resolver.resolve(request)
        return self._fetcher.resolver.first(request, names)

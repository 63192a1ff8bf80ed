"""Serves the files of seeding fetches, each until its result is closed.

Fetches of one content to one path share a hold of the service. So a program that repeats its fetch
and closes nothing uses no more memory for that.
"""

from __future__ import annotations

import threading
from collections.abc import Hashable
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

from peer.files.source.scanned import Scanned
from peer.progress import Seeding
from peer.transfer.announce.service import SharingService
from peer.transfer.download.request import ResolvedRequest


class _Hold:
    def __init__(self) -> None:
        self.results = 0
        """The number of results that are not closed."""


class Seeds:
    """The seeding fetches of one peer. Any thread may use it."""

    def __init__(self, service: SharingService) -> None:
        self._service = service
        self._lock = threading.RLock()
        self._holds = WeakValueDictionary[tuple[bytes, Path], _Hold]()

    def serve(self, files: Scanned, request: ResolvedRequest) -> Seeding:
        """Serve the ``files`` that ``request`` has brought. Raises what the service raises."""
        content, service = bytes(request.content), self._service
        if request.will_move:  # an agent serves them again, in the peer's own name
            service.serve(files, request.on_withdrawn, will_move=True)
            return self.of_peer(content)
        with self._lock:
            hold = self._holds.get(key := (content, request.destination))
            if hold is None or not (hold.results and service.holds(content, hold)):
                hold = self._holds[key] = _Hold()
            hold.results += 1
        seeding = self._seeding(content, hold, hold)
        try:
            service.serve(files, request.on_withdrawn, holder=hold)
        except BaseException:
            seeding.end()
            raise
        return seeding

    def of_peer(self, content: bytes) -> Seeding:
        """Return the seeding of a content that the peer serves in its own name."""
        hold = _Hold()
        hold.results = 1
        return self._seeding(bytes(content), hold, None)

    def _seeding(self, content: bytes, hold: _Hold, holder: Hashable) -> Seeding:
        is_held, is_open = partial(self._service.holds, content, holder), True

        def end() -> None:
            nonlocal is_open
            if self._service.is_inherited:
                return
            with self._lock:
                hold.results -= is_open
                is_last, is_open = is_open and not hold.results, False
            if is_last:
                self._service.release(content, holder)

        return Seeding(lambda: is_open and is_held(), end)

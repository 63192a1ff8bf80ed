"""A blob that does not fit into the store goes straight from upstream to its caller."""

from __future__ import annotations

import threading
from collections.abc import Callable

from peer.gateways.http.responses import OpenedFile
from peer.store.room import NoRoom
from tracker_raft.support.http.messages import Part


class OrUnstored(OpenedFile):
    """The response body of a whole blob, which switches to upstream if the queued fetch finds no
    room in the store. ``unstored`` returns that body."""

    def __init__(self, arriving: OpenedFile, unstored: Callable[[], OpenedFile]) -> None:
        self.size, self._arriving, self._unstored = arriving.size, arriving, unstored
        self._rest: OpenedFile | None = None
        self._lock = threading.Lock()

    def read(self, position: int, count: int) -> Part:
        with self._lock:
            if self._rest is None:
                try:
                    return self._arriving.read(position, count)
                except NoRoom:
                    if position:
                        raise
                    self._rest = self._unstored()
            return self._rest.read(position, count)

    def leave(self, complete: bool) -> None:
        self._arriving.leave(complete)

    def close(self) -> None:
        self._arriving.close()
        with self._lock:
            if self._rest is not None:
                self._rest.close()

"""A blob that does not fit into the store goes straight from upstream to its caller."""

from __future__ import annotations

import threading
from collections.abc import Callable

from peer.fleet.store.room import NoRoom
from peer.gateways.http.responses import OpenedFile
from peer.gateways.pull_through.bodies import RESERVE_BYTES
from tracker_raft.errors import Damaged
from tracker_raft.support.http.messages import Part


class OrUnstored(OpenedFile):
    """The response body of a blob from ``start`` on, which switches to upstream if the queued fetch
    finds no room in the store. ``unstored`` returns that body."""

    def __init__(
        self, arriving: OpenedFile, start: int, unstored: Callable[[], OpenedFile]
    ) -> None:
        self._start, self._head = start, bytearray()
        """The first bytes that were sent. A waiting response sends a few, to keep its caller."""
        self.size, self._arriving, self._unstored = arriving.size, arriving, unstored
        self._rest: OpenedFile | None = None
        self._lock = threading.Lock()

    def read(self, position: int, count: int) -> Part:
        with self._lock:
            if self._rest is None:
                try:
                    part = self._arriving.read(position, count)
                    self._head += part[: RESERVE_BYTES - len(self._head)]
                    return part
                except NoRoom:
                    if position != self._start + len(self._head):
                        raise
                    self._rest = self._unstored()
                    self._skip_head(self._rest)
            return self._rest.read(position, count)

    def _skip_head(self, rest: OpenedFile) -> None:
        again = bytearray()
        while len(again) < len(self._head):
            again += rest.read(self._start + len(again), len(self._head) - len(again))
        if again != self._head:
            raise Damaged("wrong bytes were sent")

    def leave(self, complete: bool) -> None:
        self._arriving.leave(complete)

    def close(self) -> None:
        self._arriving.close()
        with self._lock:
            if self._rest is not None:
                self._rest.close()

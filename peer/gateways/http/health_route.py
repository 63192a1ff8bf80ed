"""The route of the agent's socket that says whether its store takes writes.

:mod:`peer.fleet.agent_socket.health` asks it. One write at a time answers all who ask. A disk
that writes other data meanwhile is busy, and does not hang.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from typing import Final

from peer.fleet.agent.stalls import BUSY_BYTES
from peer.fleet.agent_socket.health import HANGS_STATUS, ROUTE, Sickness
from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.messages import Request, Response, said
from tracker_raft.support.http.port import Handler
from tracker_raft.support.lateness import PATIENCE_S
from tracker_raft.support.system import real_time as time

WRITE_S: Final = 0.8 * PATIENCE_S
"""It is shorter than the patience of those who ask."""


class HealthRoute:
    """A handler that passes all other requests on to ``other``."""

    def __init__(self, other: Handler, store: ContentStore, scope: Scope) -> None:
        self._other, self._store, self._scope = other, store, scope
        self._meter: Callable[[], int] = lambda: 0
        with suppress(OSError):
            self._meter = store.disk.write_meter(store.directory)
        self._write: Future[None] | None = None
        self._late_s, self._busy_until_s, self._written = 0.0, 0.0, 0

    async def __call__(self, request: Request, connection: HttpConnection) -> Response:
        if request.path != ROUTE:
            return await self._other(request, connection)
        if (write := self._write) is None or write.done():
            self._late_s, self._written = time.monotonic() + WRITE_S, self._meter()
            write = self._write = self._scope.spawn("agent-health", self._touch, abandon=True)
        if (left_s := self._late_s - time.monotonic()) > 0:
            await asyncio.wait([asyncio.wrap_future(write)], timeout=left_s)
        if not write.done() and (written := self._meter()) - self._written >= BUSY_BYTES:
            self._written, self._busy_until_s = written, time.monotonic() + WRITE_S
        if write.done() or time.monotonic() < self._busy_until_s:
            return said(200, "well")
        return said(HANGS_STATUS, Sickness.HANGS)

    def _touch(self) -> None:
        with suppress(OSError):  # an error is an answer
            self._store.disk.set_time(self._store.directory)

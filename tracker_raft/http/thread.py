"""An HTTP port for a process without an event loop: it has one, in a thread of its own."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
import threading
from collections.abc import Callable
from typing import Final

from tracker_raft.boundary import Boundary
from tracker_raft.config import Address
from tracker_raft.errors import LocalError
from tracker_raft.http.port import USUAL, Handler, HttpPort, PortLimits
from tracker_raft.net import sockets

START_S: Final = 10.0

log = logging.getLogger(__name__)


class HttpThread:
    """Serves ``handle`` at ``bind`` until :meth:`close`; port 0 picks a free one. ``bind`` may also
    be a socket that listens already. ``tls`` as for :class:`~tracker_raft.http.port.HttpPort`; with
    ``needs_tls`` nothing else is accepted.

    Raises :class:`LocalError` if it cannot listen there.
    """

    def __init__(
        self,
        bind: Address | socket.socket,
        handle: Handler,
        boundary: Boundary,
        *,
        tls: Callable[[], ssl.SSLContext | None] = lambda: None,
        needs_tls: bool = False,
        limits: PortLimits = USUAL,
    ) -> None:
        self._bind = bind
        self._limits = limits
        self._handle = handle
        self._boundary = boundary
        self._tls = tls
        self._needs_tls = needs_tls
        self._problems: list[OSError] = []
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop = asyncio.Event()
        self._started = threading.Event()
        self._thread = threading.Thread(target=self._run, name="http", daemon=True)
        self._thread.start()
        self._started.wait(START_S)
        if self._problems:
            reason = self._problems[0].strerror or self._problems[0]
            raise LocalError(f"cannot listen on HTTP address {bind}: {reason}")

    def _run(self) -> None:
        try:
            asyncio.run(self._serve())
        except OSError as error:
            self._problems.append(error)
        except Exception as error:  # noqa: BLE001 the boundary: the process goes on without HTTP
            self._boundary.met("the HTTP port", error)
        finally:
            self._started.set()

    @property
    def address(self) -> Address:
        """With the real port. Not for a socket that the caller has made."""
        assert isinstance(self._bind, Address)
        return self._bind

    async def _serve(self) -> None:
        if isinstance(self._bind, Address):
            listening = await sockets.listeners(self._bind)
            self._bind = Address(self._bind.host, listening[0].getsockname()[1])
        else:
            listening = [self._bind]
        port = self._port = HttpPort(
            self._handle,
            self._boundary,
            tls=self._tls,
            clear=lambda: not self._needs_tls,
            limits=self._limits,
        )
        port.serve(listening)
        self._loop = asyncio.get_running_loop()
        self._started.set()
        try:
            await self._stop.wait()
        finally:
            port.close()
            await asyncio.sleep(0)

    def set_limits(self, limits: PortLimits) -> None:
        """Apply ``limits`` from the next connection on. Any thread."""
        if self._loop is not None and self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._port.set_limits, limits)

    def close(self) -> None:
        """Close the port. Idempotent."""
        if self._loop is not None and self._thread.is_alive():
            self._loop.call_soon_threadsafe(self._stop.set)
        self._thread.join()

    def __repr__(self) -> str:
        return f"<HttpThread at {self._bind}>"

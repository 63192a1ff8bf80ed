"""A relay on loopback that lets the replies of a server drip."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from socketserver import BaseRequestHandler
from typing import Self
from urllib.parse import urlsplit

from closing_server import ClosingServer

PAUSE_S = 0.01
"""After each byte that drips."""


class Dripping:
    """Stands before the server of ``url``; :attr:`url` is the same through the relay."""

    def __init__(self, url: str) -> None:
        self.target = urlsplit(url)
        self.dripped = 0
        """The number of connections that began to drip."""
        self.dripping: set[socket.socket] = set()
        """The connections that drip now."""
        self._plan: tuple[bytes, int, float] = (b"", 0, 0)
        self._lock, self.closed = threading.Lock(), threading.Event()
        self._server = ClosingServer(_Relay)
        self._server.relay = self
        self.host = f"127.0.0.1:{self._server.server_port}"
        self.url = self.target._replace(netloc=self.host).geturl()
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self._thread.start()

    def drip(self, *, after: int = 0, request: bytes = b"", times: float = 1) -> None:
        """So many connections drip for ever, ``after`` that many bytes of the reply to a request
        that contains ``request``."""
        self._plan = request, after, self.dripped + times

    def quick_bytes(self, request: bytes) -> int | None:
        wanted, after, _ = self._plan
        return after if wanted in request else None

    def begins(self) -> bool:
        with self._lock:
            drips = self.dripped < self._plan[2]
            self.dripped += drips
        return drips

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.closed.set()
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


class _Relay(BaseRequestHandler):
    left: int | None = None

    def handle(self) -> None:
        target = self.server.relay.target
        with socket.create_connection((target.hostname, target.port)) as server:
            asking = threading.Thread(target=self._ask, args=(server,))
            asking.start()
            with suppress(OSError):
                self._answer(server)
            self.server.relay.dripping.discard(self.request)
            with suppress(OSError):
                self.request.shutdown(socket.SHUT_RDWR)
            asking.join()

    def _ask(self, server: socket.socket) -> None:
        with suppress(OSError):
            while data := self.request.recv(65536):
                self.left = self.server.relay.quick_bytes(data)
                server.sendall(data)
        with suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)

    def _answer(self, server: socket.socket) -> None:
        relay = self.server.relay
        while data := server.recv(65536):
            if self.left is not None and len(data) > self.left and relay.begins():
                relay.dripping.add(self.request)
                self.request.sendall(data[: self.left])
                rest = data[self.left :]
                while rest and not relay.closed.wait(PAUSE_S):
                    self.request.sendall(rest[:1])
                    rest = rest[1:] or server.recv(65536)
                return
            if self.left is not None:
                self.left = max(self.left - len(data), 0)
            self.request.sendall(data)

"""HTTP replies that fail if they only trickle (:mod:`least_rate`).

The check lies just above the socket. So it covers the status line, the headers, the body with its
framing, and a proxy's answer to ``CONNECT``. Python already limits a TLS handshake as a whole.
"""

from __future__ import annotations

import functools
import http.client
import io
import socket
import ssl
from typing import TYPE_CHECKING, Any

from tracker_raft.support.net.least_rate import PROGRESS_BYTES, Lag, too_slow
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    import urllib3


class Trickle(OSError):
    """A server sends, but too little. It is no time-out, whose text urllib3 would replace."""


class PacedResponse(http.client.HTTPResponse):
    """An HTTP response that fails if it arrives too slowly. It is the ``response_class`` of a
    connection with a time-out. The headers may fall behind the least rate by that time, and then so
    may the body."""

    def __init__(self, sock: socket.socket, *arguments: Any, **options: Any) -> None:
        super().__init__(sock, *arguments, **options)
        self._reader = _PacedReader(self.fp.detach(), sock)
        self.fp = io.BufferedReader(self._reader)

    def begin(self) -> None:
        super().begin()
        self._reader.begin_anew()


class ProxySocket(ssl.SSLSocket):
    """The ``sslsocket_class`` for a proxy with TLS. urllib3 reads a handshake or record inside that
    TLS with many calls of :meth:`recv`, which here share one time-out."""

    _until_s: float | None = None

    def settimeout(self, value: float | None) -> None:
        self._until_s = time.monotonic() + value if value else None
        super().settimeout(value)

    def recv(self, buflen: int = 1024, flags: int = 0) -> bytes:
        if self._until_s is None:
            return super().recv(buflen, flags)
        if (left_s := self._until_s - time.monotonic()) <= 0:
            raise TimeoutError("timed out")
        whole_s = self.gettimeout()
        super().settimeout(left_s)
        try:
            return super().recv(buflen, flags)
        finally:
            super().settimeout(whole_s)


def make_paced(pools: urllib3.PoolManager) -> urllib3.PoolManager:
    """Make the replies of ``pools`` fail if they arrive below a least rate, whatever kind of pools
    they are."""
    kinds = pools.pool_classes_by_scheme
    pools.pool_classes_by_scheme = {scheme: _paced(kind) for scheme, kind in kinds.items()}
    return pools


@functools.cache
def _paced(pool: Any) -> Any:
    plain = pool.ConnectionCls
    connection = type(plain.__name__, (plain,), {"response_class": PacedResponse})
    return type(pool.__name__, (pool,), {"ConnectionCls": connection})


class _PacedReader(io.RawIOBase):
    def __init__(self, raw: Any, sock: socket.socket) -> None:
        self._raw, self._sock = raw, sock
        limit_s = sock.gettimeout()
        assert limit_s is not None  # every request has a time-out
        self._limit_s = self._timeout_s = limit_s
        self._is_nested = not isinstance(sock, socket.socket)
        """Whether the connection is TLS inside the TLS connection to a proxy
        (:class:`ProxySocket`)."""
        self.begin_anew()

    def begin_anew(self) -> None:
        self._lag = Lag(PROGRESS_BYTES / self._limit_s)

    def readinto(self, buffer: Any) -> int:
        lag = self._lag
        if (left_s := self._limit_s - lag.seconds) <= 0:
            raise Trickle(too_slow(self._limit_s))
        if left_s != self._timeout_s or self._is_nested:  # a fast reply saves this system call
            self._sock.settimeout(left_s)
            self._timeout_s = left_s
        begun_s = time.monotonic()
        try:
            got: int = self._raw.readinto(buffer)
        except TimeoutError:
            if lag.seconds:
                raise Trickle(too_slow(self._limit_s)) from None
            raise
        lag.add(time.monotonic() - begun_s, got)
        return got

    def readable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._sock.fileno()

    def close(self) -> None:
        super().close()
        self._raw.close()

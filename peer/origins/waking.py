"""Lets the token of :func:`~tracker_raft.support.system.cancel.interrupted_by` end the wait for a
silent origin."""

from __future__ import annotations

import functools
import socket
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from typing import Any
from weakref import WeakKeyDictionary

import urllib3
from urllib3.connection import HTTPConnection
from urllib3.util.ssltransport import SSLTransport

from peer.tasks import Scope
from peer.tasks.foreign import call_aside
from peer.tasks.scope import Closing
from tracker_raft.support.system.cancel import interrupting

_sockets: WeakKeyDictionary[urllib3.BaseHTTPResponse, Any] = WeakKeyDictionary()
"""The socket of each reply. It is kept here, because a connection forgets its socket after its last
reply."""


def make_wakeable(pools: urllib3.PoolManager) -> urllib3.PoolManager:
    """Change ``pools`` so that a cancellation interrupts the wait for a connection or a reply."""
    kinds = pools.pool_classes_by_scheme
    pools.pool_classes_by_scheme = {scheme: _wakeable(kind) for scheme, kind in kinds.items()}
    return pools


def reading(reply: urllib3.BaseHTTPResponse) -> AbstractContextManager[None]:
    """Return a context in which a cancellation interrupts a read of the body with
    :class:`OSError`."""
    return _waiting(_sockets.get(reply) if reply.connection is not None else None)


class _Wakeable(HTTPConnection):
    def connect(self) -> None:
        """Connect in another thread, because nothing wakes a name server or a handshake."""
        connect = super().connect
        if (cancel := interrupting()) is None:
            connect()
            return

        def attempt() -> Exception | None:
            try:
                connect()
            except Exception as error:  # noqa: BLE001 the caller's thread raises it
                return error
            finally:
                if cancel.is_set():
                    self.close()
            return None

        error = None
        with suppress(Closing), Scope(cancel=cancel) as scope:
            error = call_aside(scope, "origin-connect", attempt)
        if cancel.is_set():
            raise ConnectionAbortedError("this peer stops reading")
        if error is not None:
            raise error

    def getresponse(self) -> urllib3.HTTPResponse:  # type: ignore[override]  # as in urllib3
        sock = self.sock
        with ExitStack() as unwanted:
            with _waiting(sock):  # it may raise after the reply is here
                reply = unwanted.enter_context(super().getresponse())
            unwanted.pop_all()
        _sockets[reply] = sock
        return reply


@functools.cache
def _wakeable(pool: Any) -> Any:
    connection = type(pool.ConnectionCls.__name__, (_Wakeable, pool.ConnectionCls), {})
    return type(pool.__name__, (pool,), {"ConnectionCls": connection})


@contextmanager
def _waiting(sock: Any) -> Iterator[None]:
    if sock is None or (cancel := interrupting()) is None:
        yield
        return
    with cancel.waking(functools.partial(_shut, sock)):
        yield
    if cancel.is_set():  # else the end of the socket could pass for that of the reply
        raise ConnectionAbortedError("this peer stops reading")


def _shut(sock: Any) -> None:
    # Not the method of an SSLSocket: after that, its reader would get the encrypted bytes.
    with suppress(OSError):
        plain = sock.socket if isinstance(sock, SSLTransport) else sock
        socket.socket.shutdown(plain, socket.SHUT_RDWR)

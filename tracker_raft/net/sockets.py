"""TCP options for short messages with low latency. Linux.

:func:`prompt` must be called before ``connect`` or ``listen``: a connection that starts with BBR
stays paced even if another congestion control is chosen later.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from tracker_raft.config import Address
from tracker_raft.net.tls import TlsTransport
from tracker_raft.system import syscalls

Made = TypeVar("Made", bound=asyncio.BufferedProtocol)

CONGESTION_CONTROLS = (b"cubic", b"reno")
"""Tried in this order. BBR paces by the measured rate. Between two trackers that exchange only
heartbeats that is very low, and the first messages of an election waited for 50 to 150 ms. Linux
lets every user choose reno."""

RTO_MIN_US = 50_000
"""Minimum time before a lost segment is sent again, instead of 200 ms. It must exceed the delay of
an acknowledgement (40 ms), or each delayed one would count as a loss. A link recovers sooner after
a short interruption."""


def prompt(endpoint: socket.socket) -> None:
    """Disable Nagle's algorithm and pacing, and retransmit early.

    Call it before ``connect`` or ``listen``; accepted connections inherit the options.
    """
    endpoint.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    syscalls.set_tcp_option(endpoint, "TCP_RTO_MIN_US", RTO_MIN_US)  # Linux 6.16 and later
    for name in CONGESTION_CONTROLS:
        if syscalls.set_tcp_option(endpoint, "TCP_CONGESTION", name):
            return


async def listeners(address: Address, *, backlog: int = 128) -> list[socket.socket]:
    """Listening sockets for each address of the host, with the options of :func:`prompt`.

    ``[::]`` includes IPv4. Raises ``OSError``.
    """
    loop = asyncio.get_running_loop()
    found = await loop.getaddrinfo(
        address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )
    made: list[socket.socket] = []
    problem: OSError | None = None
    try:
        for family, kind, protocol, _, place in dict.fromkeys(found):
            try:
                made.append(_listener(family, kind, protocol, place, backlog))
            except OSError as error:
                if error.errno not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                    raise
                problem = error  # this machine may lack one of several addresses
    except BaseException:
        for listener in made:
            listener.close()
        raise
    if not made:
        raise problem or OSError(errno.EADDRNOTAVAIL, f"{address} has no address")
    return made


def _listener(family: int, kind: int, protocol: int, place: Any, backlog: int) -> socket.socket:
    listener = socket.socket(family, kind, protocol)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            only = place[0] != "::"
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, only)
        prompt(listener)
        listener.setblocking(False)
        listener.bind(place)
        listener.listen(backlog)
    except BaseException:
        listener.close()
        raise
    return listener


async def connect(
    factory: Callable[[], Made], address: Address, tls: ssl.SSLContext | None = None
) -> Made:
    """Connect with the options of :func:`prompt`, and by TLS if ``tls`` is given. Raises
    ``OSError`` when no address accepts, :class:`ssl.SSLError` when the handshake fails."""
    loop = asyncio.get_running_loop()
    problem = OSError(f"{address} has no address")
    try:
        found = await loop.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
    except UnicodeError as error:
        raise OSError(f"{address} is not a valid address: {error}") from error
    for family, kind, protocol, _, target in found:
        endpoint = socket.socket(family, kind, protocol)
        try:
            endpoint.setblocking(False)
            prompt(endpoint)
            await loop.sock_connect(endpoint, target)
            made = await _open(factory, endpoint, tls)
        except OSError as error:
            problem = error
            endpoint.close()
        except BaseException:
            endpoint.close()
            raise
        else:
            return made
    raise problem


async def _open(
    factory: Callable[[], Made], endpoint: socket.socket, tls: ssl.SSLContext | None
) -> Made:
    loop = asyncio.get_running_loop()
    if tls is None:
        return (await loop.create_connection(factory, sock=endpoint))[1]
    made, shaken = factory(), loop.create_future()

    def settle(error: Exception | None) -> None:
        if shaken.done():
            return
        if error is None:
            shaken.set_result(None)
        else:
            shaken.set_exception(error)

    transport = TlsTransport(tls, made, settle, server_side=False)
    await loop.create_connection(lambda: transport, sock=endpoint)
    try:
        await shaken
    except BaseException:
        transport.abort()
        raise
    return made


def acknowledge_now(connection: socket.socket) -> None:
    """Acknowledge received data at once instead of after up to 40 ms.

    After an interruption the congestion window is one segment, and stays so while there is little
    traffic. Each short message then waits for the acknowledgement of the one before.
    """
    syscalls.set_tcp_option(connection, "TCP_QUICKACK", 1)

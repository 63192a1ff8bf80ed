"""Peers within one machine use TLS for their handshake only. Trackers always keep it.

There is no network that somebody could listen to, and the same cores would encrypt and decrypt. So
both sides show their certificates, end TLS, and continue on the same TCP connection.

The sides agree on that in the handshake (ALPN), which covers what was offered and chosen. The name
of the protocol has a hash of the machine's boot id: a program that passes a connection on to
another machine also looks like a neighbour, but the other machine does not know that name.
"""

from __future__ import annotations

import hashlib
import secrets
import socket
import ssl
from functools import cache
from typing import Final

from tracker_raft.support.address import is_loopback
from tracker_raft.support.system.this_machine import boot_id

CLEAR: Final = "p2p-clear"
"""The ALPN name that ends TLS after the handshake, wherever the other side is. Peers offer it if
their settings say so."""
ENCRYPTED: Final = "p2p-crypt"


@cache
def _boot() -> bytes:
    """Return this machine's boot id, or without one random bytes that only this process knows."""
    return boot_id() or secrets.token_bytes(16)


@cache
def clear_here() -> str:
    """Return the ALPN name that ends TLS after the handshake between processes of this machine."""
    return f"p2p-clear-{hashlib.sha256(_boot()).hexdigest()[:16]}"


def offers(is_near: bool) -> tuple[str, ...]:
    """Return the ALPN names to offer in a handshake, the preferred one first. ``is_near`` says that
    both sides are on this machine, and may know what the other one receives."""
    return (clear_here(), ENCRYPTED) if is_near else (ENCRYPTED,)


def ends_tls(secure: ssl.SSLSocket | ssl.SSLObject) -> bool:
    """Whether both sides have agreed to end TLS after the handshake."""
    return secure.selected_alpn_protocol() in (CLEAR, clear_here())


def stays_here(connection: socket.socket) -> bool:
    """Whether both ends are on this machine. False if the connection is broken."""
    try:
        here, there = connection.getsockname()[0], connection.getpeername()[0]
    except OSError, IndexError:
        return False
    return bool(here == there) or is_loopback(str(there))

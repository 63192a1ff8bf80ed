"""Puts a tracker's id into the first message of its TLS connections, the only one that the proxy
between the trackers can read. It uses the field in which browsers name the web site (SNI)."""

from __future__ import annotations

import ssl
from contextlib import suppress
from typing import Any

HEADER_BYTES = 5
"""The size of a TLS record's header. Its last two bytes give the length of the rest."""


def with_sender(context: ssl.SSLContext, sender: str) -> ssl.SSLContext:
    """Make the asyncio connections of ``context`` send ``sender`` as their TLS server name, and
    return ``context``."""
    wrap_bio = context.wrap_bio

    def wrap_named(*arguments: Any, **named: Any) -> ssl.SSLObject:
        return wrap_bio(*arguments, **{**named, "server_hostname": sender})

    setattr(context, "wrap_bio", wrap_named)  # noqa: B010 mypy refuses the assignment
    return context


def sender_of(first: bytes) -> str:
    """Return the server name (SNI) in the first TLS message, which names the sender. A tracker that
    the test has started by itself sends none, and gets the empty name."""
    names: list[str | None] = []
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.sni_callback = lambda connection, name, found: names.append(name)
    incoming = ssl.MemoryBIO()
    incoming.write(first)
    with suppress(ssl.SSLError):  # there is no certificate to go on with
        context.wrap_bio(incoming, ssl.MemoryBIO(), server_side=True).do_handshake()
    return (names[0] if names else None) or ""

"""Asks the HTTP ports of trackers and peers."""

from __future__ import annotations

import json
import ssl
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from typing import Any

from waiting import LIMIT_S

WAIT_S = LIMIT_S


def get(
    address: str,
    path: str,
    tls: ssl.SSLContext | None = None,
    headers: Mapping[str, str] | None = None,
    name: str | None = None,
) -> tuple[int, str]:
    """Status and body. ``name``: the one that the certificate must have. Raises ``OSError``."""
    with closing(HTTPConnection(address, timeout=WAIT_S)) as connection:
        if tls is not None:
            connection.connect()
            connection.sock = tls.wrap_socket(connection.sock, server_hostname=name)
        connection.request("GET", path, headers=dict(headers or {}))
        reply = connection.getresponse()
        return reply.status, reply.read().decode()


def stats(address: str) -> dict[str, Any]:
    status, body = get(address, "/stats")
    assert status == 200, body
    document: dict[str, Any] = json.loads(body)
    return document


@contextmanager
def events(address: str, tls: ssl.SSLContext | None = None) -> Iterator[Iterator[dict[str, Any]]]:
    """The documents of ``/events`` as they come."""
    with closing(HTTPConnection(address, timeout=WAIT_S)) as connection:
        if tls is not None:
            connection.connect()
            connection.sock = tls.wrap_socket(connection.sock)
        connection.request("GET", "/events")
        reply = connection.getresponse()
        assert reply.status == 200
        yield (json.loads(line[5:]) for line in reply if line.startswith(b"data:"))

"""Ports for the servers that a test starts."""

from __future__ import annotations

import socket
from collections import deque
from contextlib import suppress

HELD_MAX = 256
"""More than one test uses; the oldest is given back then."""
_held: deque[socket.socket] = deque()


def free_port() -> int:
    """A port of 127.0.0.1 that the system gives to nobody else.

    A socket that does not listen keeps it. Trackers can listen there all the same, as both sides
    set ``SO_REUSEADDR``; until one does, connections are refused.
    """
    return _hold(0)


def free_pair() -> int:
    """A port as of :func:`free_port`, whose successor is kept too."""
    while True:
        port = free_port()
        with suppress(OSError, OverflowError):
            with socket.socket() as probe:  # without SO_REUSEADDR, it meets every other holder
                probe.bind(("127.0.0.1", port + 1))
            return _hold(port + 1) - 1


def _hold(port: int) -> int:
    _held.append(held := socket.socket())
    if len(_held) > HELD_MAX:
        _held.popleft().close()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", port))
    return int(held.getsockname()[1])

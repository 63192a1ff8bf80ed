"""Ports for the servers that a test starts."""

from __future__ import annotations

import socket
import sys
from collections import deque
from contextlib import suppress
from itertools import count, islice

from tracker_raft.config import HTTP_PORT_OFFSET, Address
from tracker_raft.identity import own_clusters
from tracker_raft.support.system import port_range

HELD_MAX = 256
"""More than one test uses; the oldest is given back then."""
_held: deque[socket.socket] = deque()
_turns = count()


def free_port() -> int:
    """A port of 127.0.0.1 that the system gives to nobody else.

    A socket that does not listen keeps it. Trackers can listen there all the same, as both sides
    set ``SO_REUSEADDR``; until one does, connections are refused. A tracker's default HTTP port is
    kept too, because the tracker would take it even from another test.

    On Windows a tracker shares its port with no socket. There nothing keeps the port: it is the
    next free one of this process's own range.
    """
    return _hold_with(HTTP_PORT_OFFSET)


def free_pair() -> int:
    """A port as of :func:`free_port`, whose successor is kept too."""
    return _hold_with(1, HTTP_PORT_OFFSET)


def _hold_with(*offsets: int) -> int:
    """Skip the ports of stopped clusters, because clients would use their identity there."""
    choose = _next_free_with if sys.platform == "win32" else _any_free_with
    for _ in port_range.chosen():
        if not own_clusters.is_remembered(Address("127.0.0.1", port := choose(*offsets))):
            return port
    raise AssertionError("each free port belongs to a stopped cluster")


def _any_free_with(*offsets: int) -> int:
    while True:
        port = _hold(0)
        with suppress(OSError, OverflowError):
            for offset in offsets:
                with socket.socket() as probe:  # without SO_REUSEADDR, it meets every other holder
                    probe.bind(("127.0.0.1", port + offset))
                _hold(port + offset)
            return port


def _next_free_with(*offsets: int) -> int:
    # Every second port, and none that is the HTTP port of another.
    ports = [one for one in port_range.chosen()[::2] if one // HTTP_PORT_OFFSET % 2]
    for turn in islice(_turns, len(ports)):
        port = ports[turn % len(ports)]
        with suppress(OSError):
            for offset in (0, *offsets):
                with socket.socket() as probe:
                    probe.bind(("127.0.0.1", port + offset))
            return port
    raise AssertionError(f"no port of {port_range.chosen()} is free")


def _hold(port: int) -> int:
    _held.append(held := socket.socket())
    if len(_held) > HELD_MAX:
        _held.popleft().close()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", port))
    return int(held.getsockname()[1])

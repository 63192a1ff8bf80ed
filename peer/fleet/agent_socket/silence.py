"""Remembers an agent that has not answered, so that a process waits for it only once.

The process leaves one question open at that agent. While that has no answer, requests fail at once.
An answer ends the silence, and so does the end of the agent.
"""

from __future__ import annotations

import atexit
import os
import select
import socket
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from peer.fleet.agent_socket.location import connect
from tracker_raft.support.lateness import BEAT_S
from tracker_raft.support.system import real_time as time

_QUESTION: Final = b"GET /agent HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"

_open: dict[tuple[int, Path], tuple[socket.socket, float]] = {}
"""The connection of each open question and the end of its patience, by process and socket."""


def note_silence(place: Path, patience_s: float = BEAT_S) -> None:
    """Requests wait ``patience_s`` for the answer, as an agent may have been slow with only one."""
    if (key := (os.getpid(), place)) not in _open:
        with suppress(OSError), ExitStack() as unused:
            connection = unused.enter_context(connect(place, BEAT_S))
            connection.sendall(_QUESTION)
            question = connection, time.monotonic() + patience_s
            if _open.setdefault(key, question) is question:
                unused.pop_all()


def is_silent(place: Path) -> bool:
    if (question := _open.get(key := (os.getpid(), place))) is None:
        return False
    connection, until_s = question
    with suppress(OSError, ValueError):  # another thread has seen the answer
        (poller := select.poll()).register(connection, select.POLLIN)
        if not poller.poll(max(until_s - time.monotonic(), 0.0) * 1000):
            return True
    if _open.get(key) is question:
        _open.pop(key, None)
    connection.close()
    return False


@atexit.register
def _close() -> None:
    while _open:
        _open.popitem()[1][0].close()

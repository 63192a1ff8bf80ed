"""Finds the agent of this user on this machine.

Its socket is in a directory of the user, but that alone proves nothing: the kernel says who listens
there, and an agent of another user is never asked.
"""

from __future__ import annotations

import logging
import math
import os
import socket
from pathlib import Path
from typing import Final

from tracker_raft.settings import NO_AGENT
from tracker_raft.support.system import forks
from tracker_raft.support.system.syscalls import listening_user
from tracker_raft.support.system.user_dirs import user_runtime

SOCKET_NAME: Final = "agent.sock"
ANSWER_S: Final = 10.0
"""How long a program waits for the next bytes of the agent's answer, before it takes the agent for
stopped or stuck."""

_log = logging.getLogger(__name__)


def sockets_of(named: str | None) -> list[Path]:
    """Return the sockets at which the agent may listen, the preferred one first. ``named`` is the
    setting ``agent``."""
    if named == NO_AGENT:
        return []
    return [Path(named)] if named else [place / SOCKET_NAME for place in user_runtime()]


def find_socket(named: str | None) -> Path | None:
    """The socket of the running agent, if there is one. Raises nothing, and logs a warning if a
    ``named`` one does not answer."""
    for place in sockets_of(named):
        if place.is_socket():
            try:
                connect(place).close()
            except OSError:
                continue  # that of an agent that was killed, or of another user
            return place
    if named and named != NO_AGENT:
        _log.warning("no agent answers at %s; fetching without it", named)
    return None


def connect(place: Path, answer_s: float = math.inf) -> socket.socket:
    """Connect to the agent's Unix socket at ``place``. Raises :class:`OSError`, also if another
    user listens there."""
    connection = forks.new_socket(socket.AF_UNIX)
    try:
        connection.settimeout(min(answer_s, ANSWER_S))
        connection.connect(os.fspath(place))
        if (user := listening_user(connection)) != os.geteuid():
            raise PermissionError(f"{place} belongs to an agent of user {user}")
    except BaseException:
        connection.close()
        raise
    return connection

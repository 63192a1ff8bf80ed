"""Finds the user of a local connection where the kernel does not name one, as on macOS.

A user may list the sockets of their own processes, and root those of all. So the caller is the
owner of the process that has the other end, and a caller who cannot be found is not served.
"""

from __future__ import annotations

import sys

assert sys.platform != "win32"

import os
import socket
from typing import Final

from tracker_raft.support.system.native.posix.callers import Callers, User
from tracker_raft.support.system.native.socket_ends import End, end_of

ATTEMPTS: Final = 5
"""macOS fails to list a process's sockets if it reuses the descriptor of one meanwhile."""


class CallersByProcess(Callers):
    """Searches the processes, which takes some milliseconds."""

    is_slow = True

    def open(self) -> None:
        """It needs no connection to the kernel."""

    def trusts(self, user: User | None) -> bool:
        return user is not None and super().trusts(user)

    def ask(self, connection: socket.socket) -> User | None:
        try:
            wanted = end_of(connection.getpeername()), end_of(connection.getsockname())
        except OSError:
            return None
        return _user_with(wanted)


def _user_with(ends: tuple[End, End]) -> int | None:
    import psutil  # slow to import

    # Most callers are this process, or have started a moment ago.
    for number in dict.fromkeys([os.getpid(), *reversed(psutil.pids())]):
        if (user := _user_if_connected(number, ends)) is not None:
            return user
    return None


def _user_if_connected(number: int, ends: tuple[End, End]) -> int | None:
    import psutil

    for _ in range(ATTEMPTS):
        try:
            process = psutil.Process(number)
            connected = (one for one in process.net_connections("tcp") if one.raddr)
            has_it = any((end_of(one.laddr), end_of(one.raddr)) == ends for one in connected)
            return int(process.uids().effective) if has_it else None
        except psutil.Error, RuntimeError:  # it is another user's, or has no descriptors
            return None
        except OSError:
            continue
    return None

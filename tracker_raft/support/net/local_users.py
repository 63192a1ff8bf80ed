"""Which user of this machine opened a connection, so that one cannot use the share of all, nor read
what others send each other.

The kernel tells it, not the other side: by ``sock_diag`` of Linux, or else in ``/proc``, as under
gVisor. It does not for connections that begin in another network namespace, such as those of a
container.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Self

from tracker_raft.support.net.admission import is_local
from tracker_raft.support.net.same_machine import stays_here

_INET_DIAG = 4
"""The number of the netlink protocol that asks Linux about sockets."""
_BY_FAMILY, _REQUEST = 20, 1
_HEADER = struct.Struct("=IHHII")
"""The layout of a netlink header: length, type, flags, sequence number and port."""
_WANTED = struct.Struct("=BBBxI")
"""The start of a ``sock_diag`` request: family, protocol, extensions and states."""
_OWNER = struct.Struct("=II")
"""The layout of a socket's user id and inode in a ``sock_diag`` reply."""
_OWNER_AT = _HEADER.size + 4 + 48 + 12
"""The offset of the user id in a ``sock_diag`` reply. It follows the states, the id of the socket
and three numbers."""
_ANY_COOKIE = b"\xff" * 8
_WAIT_S = 0.05
TABLES = Path("/proc/net")
ROOT = " (user 0)"
_LOOPBACK = struct.pack("=I", 1)
"""The index of the loopback device. A question with it also finds a socket that is bound to it."""
_CLOSED = -1
"""Stands for the user of a socket that was closed. The kernel gives 0 then."""


def for_other_user(what: str, caller: str) -> str:
    """Return the text with which a private tracker or peer refuses ``caller``."""
    return (
        f"this {what} has no identity, so it serves only its own user and root, and not {caller}. "
        f"To let every user of its machine do everything, start the trackers with --insecure, or "
        f"with insecure=True in Python. To choose who may connect, give the cluster an identity"
    )


def is_own_user(source: str) -> bool:
    """Whether a connection of this :meth:`~LocalUsers.source_of` belongs to the user of this
    process, or to root."""
    return is_local(source) and (" (" not in source or source.endswith(ROOT))


def _user_in_tables(connection: socket.socket) -> int | None:
    """Find the other end of a connection in the kernel's table of TCP sockets."""
    with suppress(OSError, ValueError):
        ends = [
            _as_in_table(connection.family, *one[:2])
            for one in (connection.getpeername(), connection.getsockname())
        ]
        table = TABLES / ("tcp6" if connection.family == socket.AF_INET6 else "tcp")
        for fields in map(str.split, table.read_text(encoding="ascii").splitlines()):
            if fields[1:3] == ends:
                user, _, inode = map(int, fields[7:10])
                return user if inode else _CLOSED
    return None


def _as_in_table(family: int, host: str, port: int) -> str:
    words = struct.iter_unpack("=I", socket.inet_pton(family, host))
    return "".join(f"{word:08X}" for (word,) in words) + f":{port:04X}"


class LocalUsers:
    """Asks the kernel which user of this machine opened each connection to a port."""

    def __init__(self) -> None:
        self._kernel: socket.socket | None = None

    def open(self) -> None:
        """Open the netlink socket to the kernel. Until then, and where the system has no such
        service, the slower tables in ``/proc`` answer."""
        with suppress(OSError, AttributeError):  # another system
            self._kernel = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _INET_DIAG)
            self._kernel.settimeout(_WAIT_S)

    def source_of(self, connection: socket.socket, source: str) -> str:
        """Return the address ``source``. For a local connection of another or an unknown user, add
        that user."""
        if not is_local(source):
            return source
        user = self.user_of(connection)
        if user == os.geteuid():
            return source
        return f"{source} (user {'unknown' if user is None else user})"

    def user_of(self, connection: socket.socket) -> int | None:
        """The user who opened an accepted connection on this machine; None: it is not known."""
        return None if (user := self._ask(connection)) == _CLOSED else user

    def other_user(self, connection: socket.socket) -> str:
        """Name the caller of an accepted connection, if that is neither this user nor root. Return
        empty text if it is, or if the kernel names none.

        Anybody could send a request and hang up before the kernel is asked, so that counts too.
        """
        user = self._ask(connection)
        try:
            connection.getpeername()
        except OSError:  # it was reset
            user = _CLOSED
        if user in (None, 0, os.geteuid()):
            return ""
        return "a caller who has hung up" if user == _CLOSED else f"user {user}"

    def _ask(self, connection: socket.socket) -> int | None:
        kernel = self._kernel
        if kernel is None:
            return _user_in_tables(connection)
        try:
            here, there = connection.getsockname(), connection.getpeername()
            addresses = (
                socket.inet_pton(connection.family, host).ljust(16, b"\0")
                for host in (there[0], here[0])
            )
            ports = struct.pack("!HH", there[1], here[1])
            meant = ports + b"".join(addresses) + _LOOPBACK + _ANY_COOKIE
            wanted = _WANTED.pack(connection.family, socket.IPPROTO_TCP, 0, 0xFFFFFFFF) + meant
            size = _HEADER.size + len(wanted)
            kernel.send(_HEADER.pack(size, _BY_FAMILY, _REQUEST, 0, 0) + wanted)
            reply = kernel.recv(4096)
        except OSError as error:
            if error.errno not in (errno.ENOTCONN, errno.EINVAL):
                self.close()  # it may be late, and then answer the next question
                self.open()
            return None
        if _HEADER.unpack_from(reply)[1] != _BY_FAMILY:
            return None
        user, inode = _OWNER.unpack_from(reply, _OWNER_AT)
        return int(user) if inode else _CLOSED

    def is_own(self, connection: socket.socket) -> bool:
        """Whether a process of this user opened an accepted connection on this machine."""
        return stays_here(connection) and self.user_of(connection) == os.geteuid()

    def close(self) -> None:
        if self._kernel is not None:
            self._kernel.close()
            self._kernel = None

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<LocalUsers {'off' if self._kernel is None else 'on'}>"

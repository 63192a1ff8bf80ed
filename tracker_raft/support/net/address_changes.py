"""Tells a waiting thread that the addresses or routes of this machine have changed.

Linux announces each change on a netlink socket. The announcements are not decoded: the caller looks
at what it depends on. Where the system gives no such socket, the caller looks at intervals.
"""

from __future__ import annotations

import errno
import socket
from typing import Final

from tracker_raft.support.system import forks

_LINKS: Final = 0x1
_ADDRESSES: Final = 0x10 | 0x100
_ROUTES: Final = 0x40 | 0x400
"""The multicast groups of ``rtnetlink(7)``, each for IPv4 and IPv6."""
_READS_MAX: Final = 1_024


class AddressChanges:
    """A descriptor that is readable after a change. Open it before the first look, so that no
    change is missed."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock

    @classmethod
    def open(cls, *, routes: bool = False) -> AddressChanges | None:
        """Subscribe to changes of addresses, and with ``routes`` also to those of routes and links.
        Return None if the system does not announce them."""
        try:
            sock = forks.new_socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        except AttributeError, OSError:
            return None
        try:
            sock.setblocking(False)
            sock.bind((0, _ADDRESSES | (_ROUTES | _LINKS if routes else 0)))
        except OSError:
            sock.close()
            return None
        return cls(sock)

    def fileno(self) -> int:
        return self._sock.fileno()

    def take(self) -> bool:
        """Return whether something has changed since the last call. It never waits."""
        for count in range(_READS_MAX):
            try:
                self._sock.recv(1)  # the system drops the rest of the announcement
            except OSError as error:
                if error.errno != errno.ENOBUFS:  # that one stands for lost announcements
                    return count > 0
        return True

    def close(self) -> None:
        self._sock.close()

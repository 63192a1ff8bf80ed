"""Which user of this machine opened a connection, so that one cannot use the share of all, nor read
what others send each other.

The kernel tells it, not the other side. It does not for connections that begin in another network
namespace, such as those of a container.
"""

from __future__ import annotations

import socket
from typing import Self

from tracker_raft.support.net.admission import is_local
from tracker_raft.support.net.same_machine import stays_here
from tracker_raft.support.system.native import waiting

ROOT = " (user 0)"


def for_other_user(what: str, caller: str) -> str:
    """Return the text with which a private tracker or peer refuses ``caller``."""
    return (
        f"this {what} has no identity, so it serves only its own user, and not {caller}. "
        f"To let every user of its machine do everything, start the trackers with --insecure, or "
        f"with insecure=True in Python. To choose who may connect, give the cluster an identity"
    )


def is_own_user(source: str) -> bool:
    """Whether a connection of this :meth:`~LocalUsers.source_of` belongs to the user of this
    process, or to root."""
    return is_local(source) and (" (" not in source or source.endswith(ROOT))


class LocalUsers:
    """Asks the kernel which user of this machine opened each connection to a port."""

    def __init__(self) -> None:
        self._callers = waiting.Callers()
        self.is_slow = self._callers.is_slow
        """Whether an answer takes too long for an event loop. Any thread may ask then."""

    def open(self) -> None:
        """Take a descriptor for quicker answers, where the system has a use for one."""
        self._callers.open()

    def source_of(self, connection: socket.socket, source: str) -> str:
        """Return the address ``source``. For a local connection of another or an unknown user, add
        that user."""
        if not is_local(source):
            return source
        user = self.user_of(connection)
        if user == self._callers.own():
            return source
        return f"{source} (user {'unknown' if user is None else user})"

    def user_of(self, connection: socket.socket) -> waiting.User | None:
        """The user who opened an accepted connection on this machine; None: it is not known."""
        return None if (user := self._callers.ask(connection)) == waiting.HUNG_UP else user

    def other_user(self, connection: socket.socket) -> str:
        """Name the caller of an accepted connection, if that is neither this user nor root. Return
        empty text if it is, or if Linux names none. Other systems name none for other users.

        Anybody could send a request and hang up before the kernel is asked, so that counts too.
        """
        user = self._callers.ask(connection)
        try:
            connection.getpeername()
        except OSError:  # it was reset
            user = waiting.HUNG_UP
        if self._callers.trusts(user):
            return ""
        if user is None:
            return "another user"
        return "a caller who has hung up" if user == waiting.HUNG_UP else f"user {user}"

    def is_own(self, connection: socket.socket) -> bool:
        """Whether a process of this user opened an accepted connection on this machine."""
        return stays_here(connection) and self.user_of(connection) == self._callers.own()

    def close(self) -> None:
        self._callers.close()

    def __enter__(self) -> Self:
        self.open()
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

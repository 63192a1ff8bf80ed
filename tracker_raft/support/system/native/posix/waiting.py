"""Sockets and waits on Linux, macOS and other POSIX systems."""

from __future__ import annotations

import sys

assert sys.platform != "win32"

import errno
import io
import os
import resource
import select
import selectors
import socket
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from tracker_raft.support.system.native.posix.callers import (
    HUNG_UP,
    User,
    listening_process,
    listening_user,
)

if sys.platform == "linux":
    from tracker_raft.support.system.native.posix.callers import Callers
else:
    from tracker_raft.support.system.native.posix.callers_by_process import (
        CallersByProcess as Callers,
    )

if TYPE_CHECKING:
    import ssl

    import psutil


__all__ = [
    "HUNG_UP",
    "KERNEL_WAITS",
    "PORT_TAKEN",
    "READABLE",
    "URGENT",
    "WITHOUT_WAITING",
    "WRITABLE",
    "Callers",
    "Poll",
    "Selector",
    "User",
    "Waker",
    "address_announcements",
    "claim_address",
    "connect_by_name",
    "connect_error",
    "descriptor_limit",
    "descriptors_in_use",
    "expect_refusal",
    "finish_tls",
    "is_abandoned",
    "listen_by_name",
    "listening_process",
    "listening_user",
    "more_follows",
    "new_poll",
    "new_selector",
    "raise_descriptor_limit",
    "send_file",
    "set_tcp_option",
    "set_time_limits",
    "shut_down",
    "wake_after",
]

type Poll = select.poll

READABLE: Final = select.POLLIN
WRITABLE: Final = select.POLLOUT
URGENT: Final = select.POLLPRI
"""The events of a :func:`new_poll`."""
KERNEL_WAITS: Final[bool] = True
"""Whether a connection may block in the kernel: :func:`set_time_limits` leaves it usable, and
:func:`shut_down` ends the call. Otherwise it must never block, and a :func:`new_poll` waits."""
WITHOUT_WAITING: Final[int] = socket.MSG_DONTWAIT
"""The flag of ``send`` and ``recv`` that raises :class:`BlockingIOError` instead of waiting."""
PORT_TAKEN: Final = frozenset({errno.EADDRINUSE})
"""The errors of ``bind`` after which another port may work."""
Selector = selectors.DefaultSelector
"""The selector of an event loop. It takes any number of sockets."""

_LINUX_TCP_OPTIONS = {"TCP_CONGESTION": 13, "TCP_NOTSENT_LOWAT": 25, "TCP_RTO_MIN_US": 45}
"""Options that the kernel may have although Python has no constant for them."""
_TIMEVAL = struct.Struct("@ll")
_LINKS: Final = 0x1
_ADDRESSES: Final = 0x10 | 0x100
_ROUTES: Final = 0x40 | 0x400
"""The multicast groups of ``rtnetlink(7)``, each for IPv4 and IPv6."""


# -- waiting --------------------------------------------------------------------------------------


def new_selector() -> selectors.BaseSelector:
    """Return a :data:`Selector`, or what gevent has put in its place by now."""
    return selectors.DefaultSelector()


def new_poll() -> Poll:
    """Return an object like :func:`select.poll`, for a few sockets and wakers. A connection that
    has failed is ready, and so is a socket after :func:`shut_down`. Signals are not held up."""
    return select.poll()


class Waker:
    """A descriptor for a poll that another thread makes readable. No method waits."""

    def __init__(self) -> None:
        """Raises :class:`OSError` if the process has no descriptor left."""
        if hasattr(os, "eventfd"):  # one descriptor instead of two
            ends = [os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)]
            self._reading = self._writing = io.FileIO(ends[0], "r+")
        else:
            ends = [*os.pipe()]
            self._reading, self._writing = io.FileIO(ends[0], "r"), io.FileIO(ends[1], "w")
            for end in ends:
                os.set_blocking(end, False)

    def fileno(self) -> int:
        return self._reading.fileno()

    def wake(self) -> None:
        self._writing.write((1).to_bytes(8, sys.byteorder))

    def clear(self) -> None:
        self._reading.read(4096)

    def close(self) -> None:
        self._reading.close()
        self._writing.close()


def shut_down(endpoint: socket.socket) -> None:
    """End a connection in both directions, and with it each poll of ``endpoint``. Any thread may
    call it, and the owner closes the socket. It keeps the state of TLS, which another thread may be
    using. Only Linux also wakes a thread in ``accept``."""
    with suppress(OSError):  # not connected
        socket.socket.shutdown(endpoint, socket.SHUT_RDWR)


def finish_tls[T](secure: ssl.SSLSocket, step: Callable[[], T], twin: socket.socket | None) -> T:
    """Call ``step``, a method of ``secure``, which waits within the socket's time-out. It fails
    after a :func:`shut_down` of ``twin``, which is another socket of the same connection."""
    return step()


def wake_after(connection: socket.socket, size: int) -> bool:
    """Let a poll report ``connection`` only once ``size`` bytes have arrived, and return whether
    that works here. Only Linux is known to make room for them, and to wake a reader if it
    cannot."""
    if sys.platform != "linux":
        return False
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)
    return True


def is_abandoned(connection: socket.socket) -> bool:
    """Whether the other side of a connection that does not block has closed it. Only Linux shows
    that behind unread data."""
    poll = select.poll()
    poll.register(connection, getattr(select, "POLLRDHUP", select.POLLHUP))
    return bool(poll.poll(0))


def address_announcements(
    new_socket: Callable[[int, int, int], socket.socket], *, routes: bool
) -> socket.socket | None:
    """Return a socket that never blocks, and gets a message when an address of this machine
    changes, with ``routes`` also a route or link. None means that the system has no such socket."""
    try:
        made = new_socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
    except AttributeError, OSError:
        return None
    try:
        made.setblocking(False)
        made.bind((0, _ADDRESSES | (_ROUTES | _LINKS if routes else 0)))
    except OSError:
        made.close()
        return None
    return made


# -- listening and connecting ---------------------------------------------------------------------


def claim_address(listener: socket.socket) -> None:
    """Call it before ``bind``. Lingering connections of an earlier process are no obstacle then,
    and no other socket can listen at the same address."""
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def expect_refusal(endpoint: socket.socket) -> None:
    """Call it before a ``connect`` to loopback, so that a closed port is reported at once. POSIX
    systems always do that."""


def connect_error(endpoint: socket.socket) -> OSError | None:
    """Return why the ``connect`` of a socket has failed, after a poll has found it writable."""
    number = endpoint.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    return OSError(number, os.strerror(number)) if number else None


def listen_by_name(
    name: str, backlog: int, new_socket: Callable[[int], socket.socket]
) -> socket.socket | None:
    """Listen for this user's processes on this machine. Return None if another socket has ``name``,
    which is free again when that is closed or its process ends. Raises :class:`OSError`, also where
    the system has no abstract Unix sockets."""
    listener = new_socket(socket.AF_UNIX)
    try:
        listener.bind(_abstract(name))
        listener.listen(backlog)
    except OSError as error:
        listener.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return listener


def connect_by_name(
    name: str, timeout_s: float, new_socket: Callable[[int], socket.socket]
) -> socket.socket:
    """Connect to a :func:`listen_by_name`, and return the socket with that time-out. Raises
    :class:`ConnectionRefusedError` if none listens, and :class:`PermissionError` if another user
    does."""
    made = new_socket(socket.AF_UNIX)
    try:
        made.settimeout(timeout_s)
        made.connect(_abstract(name))
        if listening_user(made) != os.getuid():
            raise PermissionError("another user has taken the name")
    except BaseException:
        made.close()
        raise
    return made


def _abstract(name: str) -> str:
    return f"\0p2p-cluster/{os.getuid()}/{name}"


# -- connections ----------------------------------------------------------------------------------


def set_tcp_option(endpoint: socket.socket, name: str, value: int | bytes) -> bool:
    """Set an option that only tunes a connection. False: this system or user does not have it."""
    number = getattr(socket, name, None)
    if number is None and sys.platform == "linux":
        number = _LINUX_TCP_OPTIONS.get(name)
    if number is not None:
        with suppress(OSError):
            endpoint.setsockopt(socket.IPPROTO_TCP, number, value)
            return True
    return False


def set_time_limits(connection: socket.socket, receive_s: float, send_s: float) -> None:
    """Set the kernel's limits for one ``recv`` and one ``send``, which then fail with EAGAIN."""
    for option, seconds in ((socket.SO_RCVTIMEO, receive_s), (socket.SO_SNDTIMEO, send_s)):
        whole = int(seconds)
        packed = _TIMEVAL.pack(whole, int((seconds - whole) * 1_000_000))
        connection.setsockopt(socket.SOL_SOCKET, option, packed)


def more_follows() -> int:
    """The flag of ``send`` that holds a short message back until the rest follows."""
    return getattr(socket, "MSG_MORE", 0)


def send_file(connection: socket.socket, fd: int, offset: int, size: int) -> int:
    """Send up to ``size`` bytes of a file, and return how many; 0 at its end."""
    return os.sendfile(connection.fileno(), fd, offset, size)


# -- descriptors ----------------------------------------------------------------------------------


def descriptor_limit(most: int) -> int:
    """Return how many files and sockets this process may open, but at most ``most``."""
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return most if soft == resource.RLIM_INFINITY else min(soft, most)


def raise_descriptor_limit(wanted: int) -> int:
    """Raise the soft limit to ``wanted`` or the hard limit, and return the resulting limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    infinite = resource.RLIM_INFINITY
    aim = wanted if hard == infinite else min(wanted, hard)
    if soft != infinite and soft < aim:
        with suppress(OSError, ValueError):  # not permitted here
            resource.setrlimit(resource.RLIMIT_NOFILE, (aim, hard))
            soft = aim
    return wanted if soft == infinite else soft


def descriptors_in_use(process: psutil.Process) -> int:
    """Return how many files and sockets ``process`` has open."""
    return process.num_fds()

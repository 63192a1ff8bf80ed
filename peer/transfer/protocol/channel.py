"""The bytes of one TCP connection between peers, in the clear or with TLS.

**In the clear**, sockets stay in blocking mode: ``MSG_WAITALL`` then fills a whole piece in one
call. A Python time-out would make the socket non-blocking and prevent that, so time limits are set
in the kernel: ``SO_RCVTIMEO`` and ``SO_SNDTIMEO``. Files go out by ``sendfile``.

**With TLS** all of that is different:

* OpenSSL allows one thread at a time on a connection, for both directions together. Each call takes
  a lock. A thread that waits for requests waits without it, so that another one can send.
* The time limits of the kernel do nothing, and ``sendfile`` would send clear text. Files are read
  into a buffer, which is sent with one call: that costs much less than one call for each record.
* ``pending`` bytes were received and decrypted already: no poll reports them.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import ssl
import struct
import threading
import time
from collections.abc import Iterator

from tracker_raft.identity.principal import Principal
from tracker_raft.net.same_machine import stays_here
from tracker_raft.system import syscalls

FILE_BYTES = 256 * 1024
"""Read from a file and encrypted with one call."""
RECORD_BYTES = 16 * 1024
"""The most that TLS sends at once without blocking."""
_TIMEVAL = struct.Struct("@ll")


def set_timeouts(connection: socket.socket, receive_s: float, send_s: float) -> None:
    """Set the kernel's limits for one ``recv`` and one ``send``, which then fail with EAGAIN."""
    for option, seconds in ((socket.SO_RCVTIMEO, receive_s), (socket.SO_SNDTIMEO, send_s)):
        whole = int(seconds)
        packed = _TIMEVAL.pack(whole, int((seconds - whole) * 1_000_000))
        connection.setsockopt(socket.SOL_SOCKET, option, packed)


def close(connection: socket.socket) -> None:
    """Close the connection and wake a thread that is blocked on it."""
    shut(connection)
    connection.close()


def shut(connection: socket.socket) -> None:
    """Wake a thread that is blocked on the socket, also in ``accept``. Its owner closes it."""
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


class Channel:
    """A connection in the clear. Its methods raise :class:`OSError` if it is broken, and
    :class:`BlockingIOError` when a time limit is reached.

    One thread receives. One at a time sends. Any thread may call :meth:`abort`.
    """

    def __init__(self, connection: socket.socket, principal: Principal | None = None) -> None:
        """``connection``: connected and blocking; this object owns it. ``principal``: who is at the
        other end, if that is known."""
        self.connection = connection
        """The TCP connection. With TLS, nothing may be sent or received there."""
        self.principal = principal

    def set_timeouts(self, receive_s: float, send_s: float) -> None:
        """Limit the time of each call that receives or sends."""
        set_timeouts(self.connection, receive_s, send_s)

    # -- receiving --------------------------------------------------------------------------------

    def receive(self, size: int, *, wait: bool = True) -> bytes:
        """Up to ``size`` bytes, as soon as there are any; empty: the other side has closed the
        connection. ``wait``: else only what is here already."""
        return self.connection.recv(size, 0 if wait else socket.MSG_DONTWAIT)

    def receive_into(self, view: memoryview) -> int:
        """Fill ``view``. Returns less if the time limit is reached or the connection was closed,
        and 0 if nothing came before that."""
        return self.connection.recv_into(view, 0, socket.MSG_WAITALL)

    @property
    def pending(self) -> bool:
        """Whether there is data that a poll does not report."""
        return False

    # -- sending ----------------------------------------------------------------------------------

    def send(self, data: bytes | memoryview, *, more: bool = False) -> None:
        """Send all of ``data``. ``more``: further data follows at once."""
        self.connection.sendall(data, syscalls.more_follows() if more else 0)

    def send_now(self, data: bytes) -> int:
        """Send what the other side accepts without waiting, and return its size. The next call that
        sends begins with the rest."""
        return self.connection.send(data, socket.MSG_DONTWAIT)

    def send_file(self, fd: int, offset: int, size: int) -> int:
        """Send up to ``size`` bytes of a file, and return how many; 0 at its end."""
        return os.sendfile(self.connection.fileno(), fd, offset, size)

    # -- the connection ---------------------------------------------------------------------------

    @property
    def stays_here(self) -> bool:
        """Whether both ends are on this machine."""
        return stays_here(self.connection)

    def fileno(self) -> int:
        """For polling."""
        return self.connection.fileno()

    def moved(self) -> Channel:
        """The same connection for another owner. This object is closed."""
        return Channel(self._taken(), self.principal)

    def _taken(self) -> socket.socket:
        return socket.socket(fileno=self.connection.detach())

    def say_last(self, data: bytes, wait_s: float, bytes_max: int) -> None:
        """Send ``data``, and wait until the other side has received it and closed the connection:
        closing with unread bytes would reset it and lose ``data``."""
        self.send(data)
        until_s, received = time.monotonic() + wait_s, 0
        self.connection.shutdown(socket.SHUT_WR)
        while received < bytes_max and (left_s := until_s - time.monotonic()) > 0:
            self.connection.settimeout(left_s)
            if not (more := self.connection.recv(65536)):
                return
            received += len(more)

    def abort(self) -> None:
        """Make every call fail, now and later. Any thread."""
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        close(self.connection)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} to {self.principal or 'somebody'}>"


class TlsChannel(Channel):
    """A connection with TLS. ``secure`` is the same connection after its handshake."""

    def __init__(
        self, connection: socket.socket, secure: ssl.SSLSocket, principal: Principal
    ) -> None:
        super().__init__(connection, principal)
        self._secure = secure
        self._lock = threading.Lock()
        """Held during every call into OpenSSL."""
        self._receive_s = self._send_s = 0.0
        self._buffer = memoryview(b"")

    def set_timeouts(self, receive_s: float, send_s: float) -> None:
        """The second limit is also that of each record in :meth:`receive_into`."""
        self._receive_s = receive_s
        if send_s != self._send_s:
            self._send_s = send_s
            self._secure.settimeout(send_s)

    def receive(self, size: int, *, wait: bool = True) -> bytes:
        poll = select.poll()
        poll.register(self._secure.fileno(), select.POLLIN)
        until_s = time.monotonic() + (self._receive_s if wait else 0.0)
        while True:
            try:
                with self._at_once():
                    return self._secure.recv(size)
            except ssl.SSLWantReadError:
                left_s = until_s - time.monotonic()
                if left_s <= 0 or not poll.poll(left_s * 1000):
                    raise BlockingIOError("nothing came within the time limit") from None

    def receive_into(self, view: memoryview) -> int:
        filled, until_s = 0, time.monotonic() + self._receive_s
        with self._lock:
            while filled < len(view) and time.monotonic() < until_s:
                try:
                    got = self._secure.recv_into(view[filled:])
                except TimeoutError:
                    break
                if not got:
                    return filled
                filled += got
        if not filled:
            raise BlockingIOError("nothing came within the time limit")
        return filled

    @property
    def pending(self) -> bool:
        with self._lock:
            return self._secure.pending() > 0

    def send(self, data: bytes | memoryview, *, more: bool = False) -> None:
        with self._lock:
            self._secure.sendall(data)

    def send_now(self, data: bytes) -> int:
        try:
            with self._at_once():
                return self._secure.send(data[:RECORD_BYTES])
        except ssl.SSLWantWriteError:
            raise BlockingIOError("the other side accepts no data now") from None

    def send_file(self, fd: int, offset: int, size: int) -> int:
        if not self._buffer:
            self._buffer = memoryview(bytearray(FILE_BYTES))
        got = syscalls.read_into(fd, self._buffer[:size], offset)
        if got:
            self.send(self._buffer[:got])
        return got

    @contextlib.contextmanager
    def _at_once(self) -> Iterator[None]:
        """Inside the ``with``, calls into OpenSSL do not wait."""
        with self._lock:
            if self._is_closed:
                raise ConnectionAbortedError("this connection was closed")
            self._secure.settimeout(0)
            try:
                yield
            finally:
                self._secure.settimeout(self._send_s)

    def moved(self) -> Channel:
        assert self.principal is not None
        return TlsChannel(self._taken(), self._secure, self.principal)

    def close(self) -> None:
        self.abort()  # so that nobody holds the lock for long
        with self._lock:
            if not self._is_closed:
                self._secure.close()
                self.connection.close()

    @property
    def _is_closed(self) -> bool:
        """Also if it has moved: then the other object uses OpenSSL."""
        return self.connection.fileno() < 0

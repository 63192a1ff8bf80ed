"""TLS for connections of the event loop.

Used instead of asyncio's own TLS, with which limits on connections would not hold: it does not
count encrypted bytes that the kernel has not taken, allocates 256 KiB for each connection, and
waits for the other side when it closes one.

How it works
------------
:class:`TlsTransport` is the protocol of the socket's transport, and the transport of the
application's protocol, which shares its receive buffer. Everything that one read of the socket
brings is decrypted and handed over at once, so nothing is left when the application pauses reading.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from tracker_raft.support.net.blocking_tls import refusal
from tracker_raft.support.net.handshake_time import HandshakeTime

RECORD_BYTES_MAX = 16 * 1024 + 512
"""The largest size of a TLS record, with its header. Part of one may be left from the last read."""
HELLO_BYTES_MAX = 16 * 1024
"""The longest TLS client hello that is kept for a second try with the fallback context. That of a
browser has about 2 KiB."""
NO_SIGNATURE = ("NO_SHARED_SIGNATURE_ALGORITHMS", "NO_SUITABLE_SIGNATURE_ALGORITHM")


class FallbackContext(ssl.SSLContext):
    """A server's context with another one for clients that cannot verify its kind of key.

    OpenSSL can choose among several keys too, but :mod:`ssl` cannot tell it which one to prefer.
    """

    fallback: ssl.SSLContext | None = None


def explain(error: Exception) -> str:
    """Why there is no TLS connection, as a clause about the other side."""
    reason = refusal(error) if isinstance(error, OSError) else ""
    return f"it {reason}" if reason else str(error)


class TlsTransport(asyncio.Transport, asyncio.BufferedProtocol):
    """One TLS connection. ``protocol`` gets ``connection_made`` after the handshake.

    Its ``get_buffer`` must always return the same writable :class:`memoryview`, of more than
    :data:`RECORD_BYTES_MAX`. ``shaken`` is called once: with None after the handshake, or with the
    error if there was none. ``time`` may put the steps of the handshake off.
    """

    def __init__(
        self,
        context: ssl.SSLContext,
        protocol: asyncio.BufferedProtocol,
        shaken: Callable[[Exception | None], object],
        *,
        server_side: bool,
        time: HandshakeTime | None = None,
    ) -> None:
        super().__init__()
        self._time = time
        self._is_put_off = False
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=server_side)
        self._records: Any = self._tls
        """What encrypts and decrypts. After the handshake it is the built-in object, to which
        :class:`ssl.SSLObject` only passes these calls on."""
        self._fallback = context.fallback if isinstance(context, FallbackContext) else None
        self._hello = bytearray()
        """The bytes of the client's hello, kept while the handshake may still begin again with the
        fallback context."""
        self._protocol = protocol
        self._buffer = memoryview(protocol.get_buffer(-1))
        self._encrypted = self._buffer[: len(self._buffer) - RECORD_BYTES_MAX]
        """Where the socket's data arrives. It is decrypted into the whole buffer."""
        self._shaken = shaken
        self._server_side = server_side
        self._ready = False
        """Whether the handshake is complete, so that the application's protocol has the
        connection."""
        self._error: Exception | None = None
        self._aborted = False
        self._closing = True
        """There is no socket yet, or it is being closed."""
        self._transport: asyncio.Transport | None = None

    # -- the protocol of the socket --------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        if self._aborted:
            transport.abort()
        else:
            self._closing = False
            self._shake()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._encrypted

    def buffer_updated(self, nbytes: int) -> None:
        self._incoming.write(self._encrypted[:nbytes])
        if not self._ready:
            if self._fallback is not None:
                self._hello += self._encrypted[:nbytes]
            if self._time is None:
                self._go_on()
            elif not self._time.run(self._go_on):
                self._is_put_off = True
                self.pause_reading()
        elif not self._closing:
            self._read()

    def _go_on(self) -> None:
        """Take the next step of the handshake, and pass on what has arrived behind it."""
        if self._closing:
            return
        if self._is_put_off:
            self._is_put_off = False
            self.resume_reading()
        self._shake()
        if self._ready and not self._closing:
            self._read()

    def _shake(self) -> None:
        """Continue the handshake as far as the received data allows."""
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            if self._outgoing.pending or len(self._hello) > HELLO_BYTES_MAX:
                self._fallback, self._hello = None, bytearray()
            self._flush()
        except ssl.SSLError as error:
            if self._fallback is not None and error.reason in NO_SIGNATURE:
                self._begin_again(self._fallback)
            else:
                self._fail(error)
        else:
            self._flush()
            self._ready = True
            self._records = getattr(self._tls, "_sslobj", self._tls)
            self._shaken(None)
            self._protocol.connection_made(self)

    def _begin_again(self, context: ssl.SSLContext) -> None:
        """Answer the client's hello with ``context``. Nothing was sent yet."""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._incoming.write(self._hello)
        self._fallback, self._hello = None, bytearray()
        self._shake()

    def _read(self) -> None:
        buffer, size, over = self._buffer, 0, False
        try:
            # To read until there is nothing more would end in an exception, which costs as much.
            while self._incoming.pending and not over:
                count = self._records.read(len(buffer) - size, buffer[size:] if size else buffer)
                size += count
                over = not count  # the other side closes
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            self._fail(error)
            return
        if self._outgoing.pending:
            self._flush()
        if size:
            self._protocol.buffer_updated(size)
        if over:
            self.close()

    def _flush(self) -> None:
        if self._transport is not None:
            self._transport.write(self._outgoing.read())

    def _fail(self, error: Exception) -> None:
        """Tell the other side by an alert, and close."""
        self._error = error
        self._flush()
        self._closing = True
        if self._transport is not None:
            self._transport.close()

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closing = True
        error = self._error or exc
        if self._ready:
            self._protocol.connection_lost(error)
        else:
            self._shaken(error or ConnectionResetError("the other side closed the connection"))

    # -- the transport of the application --------------------------------------------------------

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._closing or self._transport is None:
            return
        written = self._records.write(data)
        if written < len(data):
            rest = memoryview(data)
            while written < len(data):
                written += self._records.write(rest[written:])
        self._transport.write(self._outgoing.read())

    def get_write_buffer_size(self) -> int:
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        if self._transport is not None:
            self._transport.set_write_buffer_limits(high, low)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return ``peercert`` as :meth:`ssl.SSLSocket.getpeercert` does, ``ssl_object`` as
        asyncio's own transports do, and any other item from the socket's transport."""
        if name == "peercert":
            return self._tls.getpeercert()
        if name == "ssl_object":
            return self._tls
        return default if self._transport is None else self._transport.get_extra_info(name, default)

    def pause_reading(self) -> None:
        if self._transport is not None:
            self._transport.pause_reading()

    def resume_reading(self) -> None:
        if self._transport is not None:
            self._transport.resume_reading()

    def is_closing(self) -> bool:
        return self._closing or (self._transport is not None and self._transport.is_closing())

    def close(self) -> None:
        """Send what is pending, and close without waiting for the other side."""
        if self._transport is not None and not self._closing:
            with suppress(ssl.SSLError):  # it would wait for the answer
                self._tls.unwrap()
            self._flush()
            self._closing = True
            self._transport.close()

    def abort(self) -> None:
        self._aborted = self._closing = True
        if self._transport is not None:
            self._transport.abort()

    def __repr__(self) -> str:
        return f"<TlsTransport {'ready' if self._ready else 'shaking'} {self._transport!r}>"

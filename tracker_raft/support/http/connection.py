"""One HTTP connection: h11 decodes its requests, one at a time.

Received data waits undecoded until the port gives the connection a turn
(:mod:`tracker_raft.support.http.port`), and nothing more is read meanwhile. Each :class:`Stage` has
a deadline.
"""

from __future__ import annotations

import asyncio
import math
import ssl
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from enum import Enum, auto
from http import HTTPStatus
from typing import Final, Protocol, cast

import h11

from tracker_raft.errors import BadRequest, Busy, P2PError
from tracker_raft.support.http.messages import Part, Request, Response, said
from tracker_raft.support.http.streams import HELLO, EventStream
from tracker_raft.support.net.admission import ConnectionSlot

HEAD_BYTES_MAX: Final = 4096
"""The largest size of a request line with all headers. A browser sends about 700 bytes."""
REQUEST_S: Final = 5.0
"""The time limit from the first byte of a request to its last."""
READ_S: Final = 10.0
"""The time that a client has to read a response."""
PART_S: Final = 300.0
"""The time that a client has to read one part of a long response. It is long because the client may
have something else to do."""
REST_S: Final = 75.0
"""The time that a connection may be idle between two requests."""
OVER_S: Final = 1.0
OVER_BYTES_MAX: Final = 256 * 1024
"""The most bytes that are read and ignored after an error response, before the connection is
closed."""


class Stage(Enum):
    """The states of an HTTP connection."""

    REQUEST = auto()
    """The connection waits for a request, or for the rest of one."""
    ANSWER = auto()
    """The response is being made. Nothing is read."""
    RESPONSE = auto()
    """The client reads the response. Nothing is read from it."""
    EVENTS = auto()
    """The response continues as a stream of server-sent events."""
    PARTS = auto()
    """The response goes on with parts that are made one by one."""
    OVER = auto()
    """An error was sent. What still comes is ignored, until the client closes it."""


class HttpHost(Protocol):
    """The interface of the HTTP port that its connections use."""

    loop: asyncio.AbstractEventLoop
    view: memoryview
    """The receive buffer. All connections share it, and copy their data before the next read."""
    head_bytes_max: int
    body_bytes_max: int
    """The largest body of a POST request. 0 means that POST is refused."""
    method_refusal: Response | None

    def take_turn(self, connection: HttpConnection) -> None:
        """Schedule a call of :meth:`HttpConnection.handle`, which decodes what the connection has
        received."""

    def greet(self, connection: HttpConnection) -> None:
        """Admit a connection that has sent its first whole request. Raises :class:`Busy` if the
        port is full."""

    def answer(self, connection: HttpConnection, request: Request) -> None:
        """Answer ``request`` by calling :meth:`HttpConnection.respond` once, now or later."""

    def look_by(self, due_s: float) -> None:
        """Look for late connections at this time, or soon after it."""

    def lost(self, connection: HttpConnection) -> None: ...


def _headers(request: h11.Request) -> dict[str, str]:
    found: dict[str, str] = {}
    for key, value in request.headers:
        name, text = key.decode("ascii"), value.decode("ascii", "replace")
        found[name] = f"{found[name]}, {text}" if name in found else text
    return found


class HttpConnection(asyncio.BufferedProtocol):
    """The server's side of one client's HTTP connection."""

    def __init__(self, host: HttpHost, place: ConnectionSlot) -> None:
        self.place = place
        self.certificate: dict[str, object] | None = None
        """The client's verified certificate, or None if it has shown none."""
        self.certificate_ends_s = math.inf
        """The Unix time at which the client's certificate expires."""
        self.tls_context: ssl.SSLContext | None = None
        """The TLS context of the connection, or None if it does not use TLS."""
        self._host = host
        self.due_s = host.loop.time() + REQUEST_S
        self._stage = Stage.REQUEST
        self._parser = h11.Connection(h11.SERVER, max_incomplete_event_size=host.head_bytes_max)
        self._received = 0
        """The bytes received since the connection entered its present state."""
        self._request: h11.Request | None = None
        self._body = bytearray()
        self._asked_s = -math.inf
        self._stream: EventStream | None = None
        self._sender: asyncio.Task[None] | None = None
        """The task that makes and sends the parts of a long response."""
        self._read = asyncio.Event()
        """An event that is set while the client has read everything that was sent."""
        self._transport: asyncio.Transport | None = None

    @property
    def due_s(self) -> float:
        """The deadline at which the connection is closed, unless it makes progress before."""
        return self._due_s

    @due_s.setter
    def due_s(self, due_s: float) -> None:
        self._due_s = due_s
        self._host.look_by(due_s)

    # -- the connection --------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        transport.set_write_buffer_limits(high=0)
        if (tls := transport.get_extra_info("ssl_object")) is not None:
            self.tls_context = tls.context
        if certificate := transport.get_extra_info("peercert"):
            self.certificate = certificate
            self.certificate_ends_s = ssl.cert_time_to_seconds(certificate["notAfter"])
        if self.place.left:  # it was given to another connection in the meantime
            transport.abort()
        self.place.holder = self

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._host.view

    def buffer_updated(self, nbytes: int) -> None:
        transport = self._open_transport()
        if transport is None:
            return
        if not self._received and self._stage is Stage.REQUEST:
            self.due_s = self._host.loop.time() + REQUEST_S
        self._received += nbytes
        if self._stage is Stage.REQUEST:
            transport.pause_reading()
            limit = self._host.head_bytes_max + self._host.body_bytes_max
            if self._received > limit:
                status = 431 if self._request is None else 413
                self._refuse(status, f"a request has at most {limit} bytes")
            else:
                self._parser.receive_data(bytes(self._host.view[:nbytes]))
                self._host.take_turn(self)
        elif self._stage is not Stage.OVER or self._received > OVER_BYTES_MAX:
            self.abort()

    def eof_received(self) -> bool:
        return False

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        if self._stream is not None:
            self._stream.leave(self)
        if self._sender is not None:
            self._sender.cancel()
        self._host.lost(self)

    def _open_transport(self) -> asyncio.Transport | None:
        """Return the transport, or None if the connection is closed or closing."""
        transport = self._transport
        return None if transport is None or transport.is_closing() else transport

    # -- its place -------------------------------------------------------------------------------

    def idle_since_s(self) -> float | None:
        """Return the time of the connection's last request, or None while one is being answered."""
        return self._asked_s if self._stage is Stage.REQUEST else None

    def has_asked(self) -> bool:
        return self._asked_s > -math.inf

    def give_up(self, error: P2PError) -> None:
        """Close the connection, because another one needs its slot or its deadline has passed."""
        if self._stage is not Stage.REQUEST:
            self.abort()
        elif self._received or isinstance(error, Busy):
            self._refuse(503 if isinstance(error, Busy) else 408, error.message)
        else:
            self.close()

    def close(self) -> None:
        """Close the connection once the buffered data is sent."""
        if self._transport is not None:
            self._transport.close()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    # -- requests --------------------------------------------------------------------------------

    def handle(self) -> None:
        """Decode what was received, and have a whole request answered."""
        transport = self._open_transport()
        if transport is None or self._stage is not Stage.REQUEST:
            return
        try:
            while self._stage is Stage.REQUEST:
                match self._parser.next_event():
                    case h11.Request() as request:
                        self._take_head(transport, request)
                    case h11.Data(data=data):
                        self._take_body(data)
                    case h11.EndOfMessage():
                        self._ask()
                    case _:
                        transport.resume_reading()
                        return
        except h11.RemoteProtocolError as error:
            self._refuse(error.error_status_hint, f"no HTTP request: {str(error)[:200]!a}")
        except BadRequest as error:
            self._refuse(400, error.message)
        except Busy as error:
            self._refuse(503, error.message)

    def _take_head(self, transport: asyncio.Transport, request: h11.Request) -> None:
        self._request = request
        allowed = ("GET", "HEAD", "POST") if self._host.body_bytes_max else ("GET", "HEAD")
        if request.method.decode("ascii") not in allowed:
            text = f"only {', '.join(allowed[:-1])} and {allowed[-1]} are served; nothing was done"
            self._refuse_with(
                self._host.method_refusal or said(405, text, Allow=", ".join(allowed))
            )
        elif request.method == b"POST" and self._parser.they_are_waiting_for_100_continue:
            go_on = h11.InformationalResponse(status_code=100, reason="Continue", headers=[])
            transport.write(self._parser.send(go_on))

    def _take_body(self, data: bytes) -> None:
        assert self._request is not None
        self._body += data
        if self._request.method != b"POST":
            self._refuse(413, "a request has no body here")
        elif len(self._body) > self._host.body_bytes_max:
            self._refuse(413, f"a body has at most {self._host.body_bytes_max} bytes")

    def _ask(self) -> None:
        assert self._request is not None
        named = _headers(self._request)
        host, origin = named.get("host", ""), named.get("origin", "")
        target = self._request.target.decode("ascii", "replace")
        site, part = named.get("sec-fetch-site", ""), named.get("range", "")
        request = replace(
            Request.parse(target, host, origin, site=site, range=part),
            method=self._request.method.decode("ascii"),
            headers=named,
            body=bytes(self._body),
            source=self.place.source,
        )
        if not self.has_asked():
            self._host.greet(self)
        self._asked_s = self._host.loop.time()
        self._stage, self.due_s = Stage.ANSWER, math.inf
        self._host.answer(self, request)

    def _refuse(self, status: int, text: str) -> None:
        self._refuse_with(said(status, text))

    def _refuse_with(self, response: Response) -> None:
        """Send an error, and read nothing more: what follows cannot be decoded, or is not
        wanted."""
        self._stage, self._received = Stage.OVER, 0
        self.due_s = self._host.loop.time() + OVER_S
        self._send(replace(response, headers=(("Connection", "close"), *response.headers)))
        self._end()

    # -- responses -------------------------------------------------------------------------------

    def respond(self, response: Response) -> None:
        """Send the response to the last request."""
        transport = self._open_transport()
        if transport is None or self._stage is not Stage.ANSWER:
            return
        self._stage, self.due_s = Stage.RESPONSE, self._host.loop.time() + READ_S
        goes_on = self._send(response)
        if goes_on and response.stream is not None:
            self._begin(transport, response.stream)
        elif not goes_on:
            self._sent(transport)

    def _sent(self, transport: asyncio.Transport) -> None:
        """Close the connection or go on to the next request, now that the response is written. The
        client may not have read it yet."""
        if self._parser.our_state is not h11.DONE:  # the client wants it closed
            self._stage, self._received = Stage.OVER, 0
            self._end()
        elif not transport.get_write_buffer_size():
            self._next()

    def _send(self, response: Response) -> bool:
        """Write a response, and return whether its body continues with events or parts."""
        wants_body = self._request is None or self._request.method != b"HEAD"
        goes_on = wants_body and (response.stream is not None or response.parts is not None)
        headers = response.all_headers()
        reason = HTTPStatus(response.status).phrase
        events: list[h11.Event] = [
            h11.Response(status_code=response.status, reason=reason, headers=headers)
        ]
        if wants_body and response.body:
            events.append(h11.Data(data=response.body))
        if not goes_on:
            events.append(h11.EndOfMessage())
        if self._transport is not None:
            self._transport.write(b"".join(self._parser.send(event) or b"" for event in events))
        return goes_on

    def _end(self) -> None:
        """Close, but let the client read the response first. Closing with unread data could discard
        it, so some is read."""
        if self._transport is None or self.tls_context is not None:
            self.close()
        elif not self._transport.get_write_buffer_size():  # else again when it is empty
            with suppress(OSError):  # the client has closed it; reading will tell
                self._transport.write_eof()
            self._transport.resume_reading()

    def pause_writing(self) -> None:
        """Note that the client has not read everything yet. No further request is read until it
        has."""
        self._read.clear()

    def resume_writing(self) -> None:
        self._read.set()
        if self._stage is Stage.RESPONSE:
            self._next()
        elif self._stage is Stage.OVER:
            self._end()

    def _next(self) -> None:
        """The response was read: go on with the next request, which may be here already."""
        transport = self._open_transport()
        if transport is None:
            return
        self._stage, self._request, self._body = Stage.REQUEST, None, bytearray()
        self._parser.start_next_cycle()
        waiting, _ = self._parser.trailing_data
        self._received = len(waiting)
        self.due_s = self._host.loop.time() + (REQUEST_S if waiting else REST_S)
        if waiting:
            self._host.take_turn(self)
        else:
            transport.resume_reading()

    # -- parts -----------------------------------------------------------------------------------

    async def send_parts(self, parts: AsyncGenerator[Part]) -> None:
        """Send the parts of the last response, each when the client has read the one before. Ends
        when the connection does. Raises what ``parts`` raises; the response is then incomplete."""
        transport, clock = self._open_transport(), self._host.loop.time
        async with aclosing(parts):
            if transport is None or self._parser.our_state is not h11.SEND_BODY:
                return  # it was lost, or only the headers were wanted
            self._stage, self._received, self._sender = Stage.PARTS, 0, asyncio.current_task()
            transport.resume_reading()  # to notice when it is closed
            try:
                await self._read_by(clock() + PART_S)
                async for part in parts:
                    self._write_part(transport, part)
                    del part  # it may keep a larger buffer alive while a slow client reads
                    await self._read_by(clock() + PART_S)
            except asyncio.CancelledError:
                if self._transport is None:
                    return
                raise
            finally:
                self._sender = None
        self._stage, self.due_s = Stage.RESPONSE, clock() + READ_S
        transport.pause_reading()
        transport.write(self._parser.send(h11.EndOfMessage()) or b"")
        self._sent(transport)

    def _write_part(self, transport: asyncio.Transport, part: Part) -> None:
        """Write one part of a response's body. It is copied only if it is sent as a chunk."""
        frames = self._parser.send_with_data_passthrough(h11.Data(data=cast("bytes", part))) or []
        transport.write(frames[0] if len(frames) == 1 else b"".join(frames))

    async def _read_by(self, due_s: float) -> None:
        """Wait until the client has read what was sent."""
        if self.unread_bytes():
            self.due_s = due_s
            await self._read.wait()
        self.due_s = math.inf

    # -- events (EventReader) --------------------------------------------------------------------

    def _begin(self, transport: asyncio.Transport, stream: EventStream) -> None:
        self._stage, self.due_s, self._received = Stage.EVENTS, math.inf, 0
        self._stream = stream
        transport.resume_reading()  # to notice when it is closed
        self.push(HELLO)
        stream.join(self)

    def unread_bytes(self) -> int:
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def push(self, data: bytes) -> None:
        if self._transport is not None:
            self._transport.write(self._parser.send(h11.Data(data=data)) or b"")

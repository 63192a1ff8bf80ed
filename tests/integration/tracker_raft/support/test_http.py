"""The HTTP port: whatever is sent there, others get their answers, and the loop has time."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

import pytest

from tracker_raft.config import Address
from tracker_raft.errors import NotFound
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.http import connection, port
from tracker_raft.support.http.connection import HEAD_BYTES_MAX, HttpConnection
from tracker_raft.support.http.messages import EVENTS, Request, Response, said
from tracker_raft.support.http.port import DATA, TURN_EVERY_S, HttpPort
from tracker_raft.support.http.streams import UNREAD_BYTES_MAX, EventStream, event
from tracker_raft.support.net import sockets

WAIT_S = 60.0
PATIENT = port.PortLimits(hello_s=WAIT_S)
PARTS, PART = 200, 256 * 1024
GET = b"GET /a HTTP/1.1\r\nHost: localhost\r\n\r\n"


class Served:
    """A port with three paths: ``/a`` answers, ``/raises`` fails, ``/events`` goes on."""

    def __init__(self) -> None:
        self.boundary = Boundary()
        self.stream = EventStream()
        self.port = HttpPort(self._respond, self.boundary)
        self.asked: list[Request] = []
        self.parts = 0
        self.ended = asyncio.Event()
        self._writers: list[asyncio.StreamWriter] = []

    async def _respond(self, request: Request, connection: HttpConnection) -> Response:
        self.asked.append(request)
        if request.path == "/raises":
            raise ValueError("a defect")
        if request.path == "/large":
            return Response(200, bytes(8 << 20))
        if request.path == "/events":
            return Response(200, event(b"first"), EVENTS, stream=self.stream)
        if request.path.startswith("/parts"):
            _, _, failing = request.path.partition("-")
            self.parts = 0
            parts = self._parts(fails=bool(failing))
            return Response(200, parts=parts, length=PARTS * PART, end=self.ended.set)
        return said(200, f"answer to {request.path}")

    async def _parts(self, *, fails: bool) -> AsyncGenerator[bytes]:
        while self.parts < PARTS:
            if fails and self.parts == 3:
                raise NotFound("the rest is gone")
            self.parts += 1
            yield bytes(PART)

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection(*self.address, limit=4 << 20)
        self._writers.append(writer)
        return reader, writer

    @property
    def address(self) -> tuple[str, int]:
        host, number = self.port._acceptor.sockets[0].getsockname()
        return host, number

    async def ask(self, sent: bytes) -> bytes:
        """All that the port sends until it closes the connection."""
        reader, writer = await self.connect()
        writer.write(sent)
        async with asyncio.timeout(WAIT_S):
            return await reader.read()

    async def turns(self, count: int) -> None:
        """Let the port take so many turns."""
        for _ in range(count):
            done = asyncio.Event()
            self.port.loop.call_at(self.port.loop.time() + TURN_EVERY_S, done.set)
            await done.wait()

    async def close(self) -> None:
        self.port.close()
        for writer in self._writers:
            writer.transport.abort()
            with suppress(OSError):
                await writer.wait_closed()


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "REQUEST_S", WAIT_S)
    monkeypatch.setattr(connection, "READ_S", WAIT_S)
    monkeypatch.setattr(connection, "OVER_S", WAIT_S)


@asynccontextmanager
async def serving() -> AsyncIterator[Served]:
    served = Served()
    served.port.set_limits(PATIENT)
    served.port.serve(await sockets.listeners(Address("127.0.0.1", 0)))
    try:
        yield served
    finally:
        await served.close()


def run(story: Callable[[Served], Awaitable[None]]) -> None:
    """Tell ``story``; afterwards the port must still answer, and no exception was met."""

    async def told() -> None:
        async with serving() as served:
            await story(served)
            assert (await served.ask(CLOSING)).endswith(b"answer to /last\n")
            served.boundary._places.pop("an HTTP document", None)  # the story's own
            assert served.boundary.counts == {}

    asyncio.run(told())


CLOSING = b"GET /last HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"


async def response(reader: asyncio.StreamReader) -> bytes:
    """The body of the next response."""
    async with asyncio.timeout(WAIT_S):
        head = await reader.readuntil(b"\r\n\r\n")
        size = next(line for line in head.split(b"\r\n") if line.startswith(b"Content-Length"))
        return await reader.readexactly(int(size.partition(b": ")[2]))


def test_a_connection_serves_several_requests() -> None:
    """Broken: a scraper connects anew each time, or gets its answers in the wrong order."""

    async def story(served: Served) -> None:
        reader, writer = await served.connect()
        writer.write(GET + GET.replace(b"/a", b"/b?x=1&x=2"))
        assert await response(reader) == b"answer to /a\n"
        assert await response(reader) == b"answer to /b\n"
        assert served.asked[1].query == {"x": ["1", "2"]}
        writer.write(GET.replace(b"GET", b"HEAD"))
        head = await reader.readuntil(b"\r\n\r\n")
        assert b"Content-Length: 13\r\n" in head
        writer.write(GET)
        assert await response(reader) == b"answer to /a\n"

    run(story)


def test_a_request_may_arrive_byte_by_byte() -> None:
    """Broken: a request that is split into several packets is not understood."""

    async def story(served: Served) -> None:
        reader, writer = await served.connect()
        for byte in GET:
            writer.write(bytes([byte]))
            await asyncio.sleep(0)
        assert await response(reader) == b"answer to /a\n"

    run(story)


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"POST /a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi", b"405"),
        (b"GET /a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi", b"413"),
        (b"GET /a HTTP/1.1\r\nHost: x\r\nX: " + bytes([65]) * HEAD_BYTES_MAX, b"431"),
        (b"GET /a HTTP/1.1\r\n\r\n", b"400"),
        (b"GET a HTTP/1.1\r\nHost: x\r\n\r\n", b"400"),
        (b"GET /?" + b"&".join([b"a=1"] * 40) + b" HTTP/1.1\r\nHost: x\r\n\r\n", b"400"),
        (b"\x00\x00\x00\x07\x81\xa2op\xa4ping" * 9, b"400"),
        (b"GET /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello", b"413"),
        (b"\r\n\r\n\r\n\r\nx\r\n\r\n", b"400"),
    ],
)
def test_requests_that_are_refused(sent: bytes, status: bytes) -> None:
    """Broken: somebody changes something by HTTP, or holds memory, or is left without a reason."""

    async def story(served: Served) -> None:
        reply = await served.ask(sent)
        assert reply.split()[1] == status
        assert served.asked == []

    run(story)


def test_requests_that_are_sent_ahead() -> None:
    """Broken: a client that does not wait for its answers ends in an exception."""

    async def story(served: Served) -> None:
        for count in (2, 50, 500):
            reader, writer = await served.connect()
            for _ in range(3):
                writer.write(GET * count)
                await served.turns(3)
            assert await response(reader) in (b"answer to /a\n", TOO_LONG)
            one, other = await served.connect(), await served.connect()
            one[1].write(GET * count)
            other[1].write(b"x" * count * 10)
            for _, gone in (one, other):  # closed with unread data, by a reset
                gone.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
                await asyncio.sleep(0)
                gone.transport.abort()

    run(story)


TOO_LONG = f"a request has at most {HEAD_BYTES_MAX} bytes\n".encode()
RESET = struct.pack("ii", 1, 0)


def test_a_defect_in_a_document_is_an_answer() -> None:
    """Broken: an exception in a document ends the tracker, or leaves its reader waiting."""

    async def story(served: Served) -> None:
        reader, writer = await served.connect()
        writer.write(GET.replace(b"/a", b"/raises"))
        assert b"internal error in an HTTP document" in await response(reader)
        writer.write(GET)
        assert await response(reader) == b"answer to /a\n"
        assert served.boundary.counts == {"an HTTP document": 1}

    run(story)


def test_half_requests_are_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: connections that never finish their request (slowloris) keep others out."""
    monkeypatch.setattr(port, "LOOK_S", 0.05)

    async def story(served: Served) -> None:
        first = await served.connect()
        first[1].write(GET)
        assert await response(first[0]) == b"answer to /a\n"
        monkeypatch.setattr(connection, "REQUEST_S", 0.2)
        served.port.set_limits(port.PortLimits(hello_s=0.2))
        first[1].write(GET[:20])
        half = [first, *[await served.connect() for _ in range(200)]]
        for _, writer in half[1:]:
            writer.write(GET[:20])
        async with asyncio.timeout(WAIT_S):
            for reader, writer in half:
                with suppress(ConnectionError):
                    reply = await reader.read()
                    assert not reply or reply.startswith(b"HTTP/1.1 408 ")
                writer.close()
            while served.port.connections:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
        monkeypatch.setattr(connection, "REQUEST_S", WAIT_S)
        served.port.set_limits(PATIENT)

    run(story)


def test_a_client_that_does_not_read_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: responses that nobody reads fill the memory of a tracker."""
    monkeypatch.setattr(connection, "READ_S", 0.2)
    monkeypatch.setattr(port, "LOOK_S", 0.05)

    async def story(served: Served) -> None:
        idle = socket.create_connection(served.address)
        idle.sendall(GET.replace(b"/a", b"/large"))
        async with asyncio.timeout(WAIT_S):
            while not served.asked or served.port.connections:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
        idle.close()
        monkeypatch.setattr(connection, "READ_S", WAIT_S)

    run(story)


@pytest.mark.full
def test_a_long_response_is_made_while_it_is_read() -> None:
    """Broken: a file is read into memory for a client that does not read, or one request after it
    gets the wrong answer."""

    async def story(served: Served) -> None:
        reader, writer = await served.connect()
        writer.write(GET.replace(b"/a", b"/parts"))
        async with asyncio.timeout(WAIT_S):
            assert b"Content-Length: %d\r\n" % (PARTS * PART) in await reader.readuntil(b"\r\n\r\n")
            assert served.parts < PARTS  # the buffers between them hold less
            assert await reader.readexactly(PARTS * PART) == bytes(PARTS * PART)
            await served.ended.wait()
        writer.write(GET)
        assert await response(reader) == b"answer to /a\n"
        served.ended.clear()
        writer.write(GET.replace(b"GET /a", b"HEAD /parts"))
        async with asyncio.timeout(WAIT_S):
            await reader.readuntil(b"\r\n\r\n")
            await served.ended.wait()
        writer.write(GET)
        assert await response(reader) == b"answer to /a\n"

    run(story)


@pytest.mark.parametrize("path", [b"/parts", b"/parts-failing"])
def test_a_long_response_that_ends_early(path: bytes) -> None:
    """Broken: a client takes a part of a file for all of it, or what it no longer reads is held for
    ever."""

    async def story(served: Served) -> None:
        reader, writer = await served.connect()
        writer.write(GET.replace(b"/a", path))
        async with asyncio.timeout(WAIT_S):
            await reader.readuntil(b"\r\n\r\n")
            if path == b"/parts":
                writer.close()
            else:
                with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
                    await reader.readexactly(PARTS * PART)
            await served.ended.wait()
        assert served.parts < PARTS
        assert served.boundary.counts == {}

    run(story)


def test_events_reach_all_listeners_but_slow_ones_are_dropped() -> None:
    """Broken: a page stands still, or one that nobody looks at fills the memory of a tracker."""

    async def story(served: Served) -> None:
        asking = GET.replace(b"/a", b"/events")
        slow = socket.create_connection(served.address)
        slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        slow.sendall(asking)
        reader, writer = await served.connect()
        writer.write(asking)
        async with asyncio.timeout(WAIT_S):
            while len(served.stream.listeners) < 2:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
            assert b"data: first\n\n" in await reader.readuntil(b"first\n\n")
            count = 0
            while not served.stream.dropped:
                count += 1
                data = event(str(count).encode() + bytes([65]) * (UNREAD_BYTES_MAX // 8))
                served.stream.push(data)
                await reader.readuntil(b"A\n\n")
            assert len(served.stream.listeners) == 1
            writer.close()
            while served.stream.listeners:  # noqa: ASYNC110
                await asyncio.sleep(0.005)
        slow.close()

    run(story)


@pytest.mark.full
def test_thousands_of_connections() -> None:
    """Broken: whoever opens many connections makes a tracker unobservable."""

    async def story(served: Served) -> None:
        address = served.address
        held = []
        for _ in range(2000):
            one = socket.socket()
            one.setblocking(False)
            one.connect_ex(address)
            held.append(one)
            if len(held) > 500:
                held.pop(0).close()
            await asyncio.sleep(0)
        reader, writer = await served.connect()
        writer.write(GET)
        assert await response(reader) == b"answer to /a\n"
        assert len(served.port.connections) <= port.CONNECTIONS_MAX + port.PENDING_MAX
        for one in held:
            one.close()

    run(story)


def test_a_port_for_files_takes_small_bodies() -> None:
    def post(length: int, more: bytes = b"") -> bytes:
        return b"POST /a%%2Fb HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n%b\r\n" % (length, more)

    async def story(served: Served) -> None:
        served.port.set_limits(DATA)
        reader, writer = await served.connect()
        writer.write(post(2, b"X: 1\r\nx: 2\r\n") + b"hi" + GET)
        assert await response(reader) == b"answer to /a/b\n"
        assert await response(reader) == b"answer to /a\n"
        writer.write(post(3, b"Expect: 100-continue\r\n"))
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 100")
        writer.write(b"yes")
        await response(reader)
        assert [(one.method, one.body) for one in served.asked] == [
            ("POST", b"hi"),
            ("GET", b""),
            ("POST", b"yes"),
        ]
        assert (served.asked[0].target, served.asked[0].headers["x"]) == ("/a%2Fb", "1, 2")
        too_long = DATA.body_bytes_max + 1
        assert (await served.ask(post(too_long) + bytes(too_long))).split()[1] == b"413"

    run(story)


def test_a_port_without_deadlines_sets_no_timer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: an idle process wakes every second."""
    monkeypatch.setattr(port, "LOOK_S", 0.01)

    async def story(served: Served) -> None:
        assert served.port._look is None
        reader, writer = await served.connect()
        writer.write(GET.replace(b"/a", b"/events"))
        await reader.readuntil(b"first")
        served.port.look_by(0.0)
        async with asyncio.timeout(WAIT_S):
            while served.port._look_at_s < float("inf"):
                await served.turns(1)
        assert len(served.port.connections) == 1

    run(story)

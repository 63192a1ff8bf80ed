"""TLS on connections of the event loop, against the blocking sockets of clients."""

from __future__ import annotations

import asyncio
import gc
import itertools
import random
import select
import socket
import ssl
import struct
import warnings
from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from typing import Any

import pytest
from authorities import Authorities

from tracker_raft.config import Address
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.support.net import blocking_tls, sockets
from tracker_raft.support.net.same_machine import offers
from tracker_raft.support.net.tls import TlsTransport

WAIT_S = 60.0
BUFFER = memoryview(bytearray(64 * 1024))


class App(asyncio.BufferedProtocol):
    """Keeps what it receives."""

    def __init__(self) -> None:
        self.received = bytearray()
        self.reads: list[int] = []
        self.lost: asyncio.Future[Exception | None] = asyncio.get_running_loop().create_future()
        self.made: asyncio.Future[asyncio.Transport] = asyncio.get_running_loop().create_future()
        self.may_write = True
        self.pauses = False
        """Whether it pauses reading after each read."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.made.set_result(transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return BUFFER

    def buffer_updated(self, nbytes: int) -> None:
        self.received += BUFFER[:nbytes]
        self.reads.append(nbytes)
        if self.pauses:
            self.made.result().pause_reading()

    def pause_writing(self) -> None:
        self.may_write = False

    def resume_writing(self) -> None:
        self.may_write = True

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost.set_result(exc)


class Ends:
    """A connection: ``app`` at its tracker, ``client`` at the other end."""

    def __init__(self, authorities: Authorities) -> None:
        self.authorities = authorities
        self.server = authorities.credentials(AccessRole.TRACKER, "n1").server(Trust.CLIENTS)
        ann = authorities.credentials(AccessRole.READER, "ann")
        self.context = ann.client(Trust.TRACKERS)
        self.shaken: list[Exception | None] = []

    async def open(self) -> tuple[App, TlsTransport, socket.socket]:
        """An accepted connection, and the socket of the other side, without a handshake."""
        loop = asyncio.get_running_loop()
        with socket.create_server(("127.0.0.1", 0)) as listener:
            client = socket.create_connection(listener.getsockname(), WAIT_S)
            accepted, _ = listener.accept()
        accepted.setblocking(False)
        app = App()
        transport = TlsTransport(self.server, app, self.shaken.append, server_side=True)
        await loop.connect_accepted_socket(lambda: transport, accepted)
        return app, transport, client

    async def connect(self) -> tuple[App, TlsTransport, ssl.SSLSocket]:
        app, transport, client = await self.open()
        secure = await asyncio.to_thread(self.context.wrap_socket, client)
        await app.made
        return app, transport, secure


@pytest.fixture(scope="module")
def authorities(tmp_path_factory: pytest.TempPathFactory) -> Authorities:
    return Authorities(tmp_path_factory.mktemp("authorities"))


def run(authorities: Authorities, story: Callable[[Ends], Coroutine[Any, Any, None]]) -> None:
    asyncio.run(asyncio.wait_for(story(Ends(authorities)), WAIT_S))


def test_every_byte_arrives_in_order_whatever_the_sizes(authorities: Authorities) -> None:
    """Broken: frames are torn or mixed under TLS."""
    chance = random.Random(5)
    sizes = [chance.choice((1, 17, 16_384, 16_385, 50_000, 300_000)) for _ in range(40)]
    data = [chance.randbytes(size) for size in sizes]

    async def story(ends: Ends) -> None:
        app, transport, client = await ends.connect()
        assert Principal.of(transport.get_extra_info("peercert")).name == "ann"
        back = bytearray()

        def talk() -> None:
            for part in data:
                client.sendall(part)
            while len(back) < sum(sizes):
                back.extend(client.recv(65536))
            client.close()

        talking = asyncio.create_task(asyncio.to_thread(talk))
        for part in data:
            transport.write(part)
        await talking
        assert await app.lost is None
        assert app.received == b"".join(data) == back

    run(authorities, story)


@pytest.mark.parametrize(("accepts", "dials"), [((), ()), (offers(True), ()), ((), offers(True))])
def test_links_stay_encrypted_also_with_a_tracker_that_offers_to_end_tls(
    authorities: Authorities, accepts: tuple[str, ...], dials: tuple[str, ...]
) -> None:
    """Broken: no link is made with a tracker of release 0.2.0 on the same machine."""

    async def story(ends: Ends) -> None:
        n1, n2 = (authorities.credentials(AccessRole.TRACKER, name) for name in ("n1", "n2"))
        loop = asyncio.get_running_loop()
        listener = socket.create_server(("127.0.0.1", 0))
        listener.setblocking(False)

        async def accept() -> App:
            accepted, _ = await loop.sock_accept(listener)
            app = App()
            context = n1.server(Trust.TRACKERS, offers=accepts)
            transport = TlsTransport(context, app, ends.shaken.append, server_side=True)
            await loop.connect_accepted_socket(lambda: transport, accepted)
            return app

        accepting = asyncio.create_task(accept())
        address = Address("127.0.0.1", listener.getsockname()[1])
        calling = await sockets.connect(App, address, n2.client(Trust.TRACKERS, offers=dials))
        called = await accepting
        for app, other, name in ((calling, called, "n1"), (called, calling, "n2")):
            transport = await app.made
            assert Principal.of(transport.get_extra_info("peercert")).name == name
            assert transport.get_extra_info("ssl_object").selected_alpn_protocol() is None
            transport.write(name.encode())
            while not other.received:  # noqa: ASYNC110 nobody tells
                await asyncio.sleep(0.001)
            assert other.received == name.encode()
        calling.made.result().abort()
        assert await called.lost is None
        listener.close()

    run(authorities, story)


def test_nothing_comes_while_reading_is_paused(authorities: Authorities) -> None:
    """Broken: a client whose requests must wait gets more and more of them into memory."""

    async def story(ends: Ends) -> None:
        app, transport, client = await ends.connect()
        app.pauses = True
        data = random.Random(6).randbytes(2_000_000)
        sending = asyncio.create_task(asyncio.to_thread(client.sendall, data))
        while len(app.received) < len(data):
            seen = len(app.reads)
            for _ in range(20):
                await asyncio.sleep(0)
            assert len(app.reads) <= seen + 1
            transport.resume_reading()
        await sending
        assert app.received == data
        assert max(app.reads) <= len(BUFFER)
        transport.abort()
        client.close()

    run(authorities, story)


@pytest.mark.full
def test_all_bytes_that_wait_are_counted(authorities: Authorities) -> None:
    """Broken: a client that reads no replies fills the memory, and no limit notices."""

    async def story(ends: Ends) -> None:
        app, transport, client = await ends.connect()
        transport.set_write_buffer_limits(high=1000, low=0)
        for _ in range(10):
            transport.write(bytes(2_000_000))
        assert transport.get_write_buffer_size() > 10_000_000
        assert not app.may_write
        read = 0
        while not app.may_write:
            read += len(await asyncio.to_thread(client.recv, 65536))
        assert transport.get_write_buffer_size() == 0
        transport.close()
        while more := await asyncio.to_thread(client.recv, 65536):
            read += len(more)
        assert read == 20_000_000
        assert await app.lost is None
        client.close()

    run(authorities, story)


def test_a_connection_that_ends_in_its_handshake_never_was_one(authorities: Authorities) -> None:
    """Broken: the protocol of a stranger's connection is told of it, or its place stays taken."""

    async def story(ends: Ends) -> None:
        for data in (b"", b"\x16\x03\x01", b"\x16" + bytes(300), b"no TLS at all"):
            app, transport, client = await ends.open()
            client.sendall(data)
            client.shutdown(socket.SHUT_WR)
            while len(ends.shaken) < 1:  # noqa: ASYNC110 nobody tells
                await asyncio.sleep(0.001)
            assert isinstance(ends.shaken.pop(), OSError)
            assert transport.is_closing()
            assert not app.made.done() and not app.lost.done()
            client.close()

    run(authorities, story)


def test_the_other_side_learns_why_its_certificate_is_refused(authorities: Authorities) -> None:
    """Broken: a user whose certificate is of another cluster sees a connection that breaks."""

    async def story(ends: Ends) -> None:
        stranger = authorities.credentials(AccessRole.TRACKER, "n2").client(Trust.TRACKERS)
        app, _, client = await ends.open()

        def talk() -> None:
            with stranger.wrap_socket(client) as secure:
                secure.sendall(b"hello")
                secure.recv(1)

        with pytest.raises(ssl.SSLError, match="UNKNOWN_CA"):
            await asyncio.to_thread(talk)
        assert isinstance(ends.shaken[0], ssl.SSLCertVerificationError)
        assert not app.made.done()

    run(authorities, story)


def test_an_abort_before_the_socket_is_ready_ends_the_connection(authorities: Authorities) -> None:
    """Broken: a half handshake whose place went to another one stays for ever."""

    async def story(ends: Ends) -> None:
        transport = TlsTransport(ends.server, App(), ends.shaken.append, server_side=True)
        transport.abort()
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        await asyncio.get_running_loop().connect_accepted_socket(lambda: transport, ours)
        assert await asyncio.to_thread(theirs.recv, 1) == b""
        theirs.close()

    run(authorities, story)


@pytest.mark.full
def test_a_connection_that_was_reset_before_its_handshake_is_closed() -> None:
    """Broken: each tracker that dies while a client connects leaves it with an open descriptor."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sock = socket.create_connection(listener.getsockname())
        accepted, _ = listener.accept()
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        accepted.close()  # with a reset
    assert select.select([sock], [], [], WAIT_S)[0], "the reset has arrived"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    gc.collect()  # what other tests left would be among the warnings
    with warnings.catch_warnings(record=True) as said:
        warnings.simplefilter("always")
        with pytest.raises(OSError):
            blocking_tls.handshake(sock, context, WAIT_S, Principal.of)
        gc.collect()
    assert sock.fileno() == -1
    assert said == []


@pytest.mark.parametrize("as_streams", [False, True])
def test_a_dial_that_is_cancelled_at_any_turn_leaves_its_descriptor_usable(authorities, as_streams):
    """Broken: after a probe has timed out, a tracker accepts no connection for half a minute."""
    ends = Ends(authorities)

    async def dial(address):
        if as_streams:
            _, writer = await sockets.streams(address, ends.context)
            writer.transport.abort()
        else:
            (await sockets.connect(App, address, ends.context)).made.result().abort()

    async def story():
        loop, accepted = asyncio.get_running_loop(), []

        def serve():
            accepted.append(TlsTransport(ends.server, App(), lambda _: None, server_side=True))
            return accepted[-1]

        async with await loop.create_server(serve, "127.0.0.1") as server:
            address = Address(*server.sockets[0].getsockname())
            try:
                for turns in itertools.count():
                    dialling = asyncio.create_task(dial(address))
                    for _ in range(turns):
                        await asyncio.sleep(0)
                    if not dialling.cancel():
                        dialling.result()
                        return turns
                    await asyncio.wait([dialling])
                    with ExitStack() as opened:
                        for _ in range(10):  # these get the lowest free descriptors
                            loop.remove_reader(opened.enter_context(socket.socket()))
            finally:
                await asyncio.sleep(0)
                for one in accepted:
                    one.abort()

    assert asyncio.run(asyncio.wait_for(story(), WAIT_S)) > 3

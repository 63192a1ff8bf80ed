"""The accept loop of a tracker, with real sockets."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import select
import socket
import ssl
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from copy import replace
from itertools import pairwise
from typing import Any
from unittest.mock import patch

import pytest

from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.support.net import acceptor as acceptor_module
from tracker_raft.support.net import local_users
from tracker_raft.support.net.acceptor import NEW_AT_ONCE, Acceptor
from tracker_raft.support.net.admission import Admission, AdmissionLimits, ConnectionSlot, is_local
from tracker_raft.support.net.local_users import LocalUsers

WAIT_S = 60.0


class Echo(asyncio.Protocol):
    """Says hello with its first byte, and says again what it is told."""

    def __init__(self, port: Port, place: ConnectionSlot) -> None:
        self.port, self.place = port, place
        place.holder = self
        port.made.append(self)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        try:
            self.port.acceptor.greet(self.place)
        except P2PError as error:
            self.give_up(error)
        else:
            self.transport.write(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.port.acceptor.leave(self.place)

    def idle_since_s(self) -> float | None:
        return None

    def has_asked(self) -> bool:
        return True

    def give_up(self, error: P2PError) -> None:
        self.transport.write(error.code.encode())
        self.transport.close()


class Port:
    def __init__(self, limits: AdmissionLimits) -> None:
        self.made: list[Echo] = []
        self.acceptor = Acceptor(
            Admission(limits),
            lambda place: Echo(self, place),
            what="test port",
            says=lambda error: error.code.encode(),
        )


@asynccontextmanager
async def listening(**limits: Any) -> AsyncIterator[Port]:
    port = Port(AdmissionLimits(**{"places_max": 9, "pending_max": 9, "hello_s": 3600.0, **limits}))
    await port.acceptor.listen(Address("127.0.0.1", 0))
    try:
        yield port
    finally:
        port.acceptor.close()
        for made in port.made:
            made.transport.abort()
        await asyncio.sleep(0)


async def dial(port: Port) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await asyncio.open_connection(*port.acceptor.sockets[0].getsockname()[:2])


def run(story: Callable[[], Awaitable[None]]) -> None:
    async def timed() -> None:
        await asyncio.wait_for(story(), WAIT_S)

    asyncio.run(timed())


async def until(condition: Callable[[], object]) -> None:
    while not condition():  # noqa: ASYNC110 nobody tells
        await asyncio.sleep(0.001)


def test_nothing_is_made_of_a_connection_before_its_first_byte() -> None:
    """Broken: silent connections cost more than a descriptor."""

    async def story() -> None:
        async with listening() as port:
            reader, writer = await dial(port)
            await until(lambda: port.acceptor.admission.pending == 1)
            assert not port.made
            writer.write(b"\0hello")
            assert await reader.readexactly(6) == b"\0hello"
            assert (port.acceptor.admission.greeted, len(port.made)) == (1, 1)
            writer.close()
            await until(lambda: port.acceptor.admission.greeted == 0)
            gone, gone_writer = await dial(port)
            gone_writer.close()
            await until(lambda: port.acceptor.admission.pending == 0)
            assert len(port.made) == 1 and gone is not None

    run(story)


def test_a_place_can_be_lost_while_the_protocol_is_made() -> None:
    """Broken: in a flood the socket of one connection is closed under the transport of another one
    that got its number."""
    problems = list[dict[str, Any]]()

    async def story() -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda loop, context: problems.append(context))
        async with listening() as port:
            made, acceptor = port.acceptor._factory, port.acceptor

            def evicted(place: ConnectionSlot) -> asyncio.BaseProtocol:
                pending = place.holder
                echo = made(place)
                loop.call_soon(acceptor.leave, place)
                loop.call_soon(pending.give_up, BadRequest("its place went to another one"))
                return echo

            acceptor._factory = evicted
            reader, writer = await dial(port)
            writer.write(b"\0")
            await until(lambda: port.made and hasattr(port.made[0], "transport"))
            assert port.made[0].place.left
            port.made[0].transport.abort()
            with suppress(ConnectionError):
                assert await reader.read() in (b"", b"\0")  # it may have answered
            writer.close()

    run(story)
    assert problems == []


def test_a_connection_that_is_opened_as_the_port_closes_is_closed() -> None:
    """Broken: its socket stays open until the collector finds it, and its place stays taken."""

    async def story() -> None:
        async with listening() as port:
            acceptor, sockets = port.acceptor, list[socket.socket]()

            def closing(place: ConnectionSlot) -> asyncio.BaseProtocol:
                sockets.append(place.holder.socket)
                asyncio.get_running_loop().call_soon(acceptor.close)
                return asyncio.Protocol()

            acceptor._factory = closing
            _, writer = await dial(port)
            writer.write(b"\0")
            await until(lambda: sockets and not acceptor._tasks)
            writer.close()
            with sockets[0] as accepted:
                assert (accepted.fileno(), acceptor.admission.pending) == (-1, 0)

    run(story)


def test_who_is_silent_is_told_and_closed_in_time_and_who_is_too_much_at_once() -> None:
    """Broken: silent connections stay, or newcomers are kept out by them."""

    async def story() -> None:
        async with listening(pending_max=2, hello_s=0.2) as port:
            silent = [await dial(port) for _ in range(4)]
            said = await asyncio.gather(*(reader.read() for reader, _ in silent))
            assert said == [b"bad_request"] * 4
            admission = port.acceptor.admission
            admission.limits = replace(admission.limits, hello_s=WAIT_S)
            reader, writer = await dial(port)
            writer.write(b"\0")
            assert await reader.readexactly(1) == b"\0"
            for _, one in silent:
                one.close()
            writer.close()

    run(story)


@pytest.mark.parametrize(("every_s", "most"), [(3600.0, 1), (1e-9, NEW_AT_ONCE)])
def test_a_crowd_is_opened_a_few_at_a_time(
    monkeypatch: pytest.MonkeyPatch, every_s: float, most: int
) -> None:
    """Broken: many connections whose first bytes arrive together hold the loop, and heartbeats and
    other clients are late."""
    monkeypatch.setattr(acceptor_module, "NEW_EVERY_S", every_s)
    crowd = 5 * NEW_AT_ONCE

    async def story() -> None:
        async with listening(places_max=crowd, pending_max=crowd) as port:
            writers = [(await dial(port))[1] for _ in range(crowd)]
            await until(lambda: port.acceptor.admission.pending == crowd)
            for writer in writers:
                writer.write(b"\0hello")
            made = [0]
            while made[-1] < crowd:
                await asyncio.sleep(0)
                made.append(len(port.made))
            assert max(after - before for before, after in pairwise(made)) == most
            await until(lambda: port.acceptor.admission.greeted == crowd)
            for writer in writers:
                writer.close()

    run(story)


def test_who_finds_no_place_is_told_busy() -> None:
    """Broken: a full tracker leaves clients to wait for an answer."""

    async def story() -> None:
        async with listening(places_max=1) as port:
            first, first_writer = await dial(port)
            first_writer.write(b"\0")
            await first.readexactly(1)
            second, second_writer = await dial(port)
            second_writer.write(b"\0")
            assert await second.read() == b"busy"
            first_writer.close()
            second_writer.close()

    run(story)


def test_a_system_that_has_nothing_left_is_left_alone_and_asked_again(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: the loop spins, the log fills the disk, or the port stays closed for good."""
    monkeypatch.setattr(acceptor_module, "PAUSE_MIN_S", 0.001)
    monkeypatch.setattr(acceptor_module, "PAUSE_MAX_S", 0.002)

    class Short:
        """A listener of a process without descriptors."""

        def __init__(self, listener: socket.socket) -> None:
            self.listener, self.asked, self.error = listener, 0, errno.EMFILE

        def accept(self) -> Any:
            self.asked += 1
            if self.error:
                raise OSError(self.error, "nothing left")
            return self.listener.accept()

        def fileno(self) -> int:
            return self.listener.fileno()

        def close(self) -> None:
            self.listener.close()

    async def story() -> None:
        async with listening() as port:
            loop = asyncio.get_running_loop()
            (listener,) = port.acceptor.sockets
            short: Any = Short(listener)
            loop.remove_reader(listener)
            port.acceptor.sockets = [short]
            loop.add_reader(short, port.acceptor._ready, short)
            reader, writer = await asyncio.open_connection(*listener.getsockname())
            for code in (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EBADFD):
                short.error, asked = code, short.asked
                await until(lambda asked=asked: short.asked >= asked + 4)
            short.error = 0
            writer.write(b"\0")
            assert await reader.readexactly(1) == b"\0"
            writer.close()

    run(story)
    lines = [one for one in caplog.records if one.levelno >= logging.WARNING]
    assert len(lines) == 1 and "cannot accept connections" in lines[0].getMessage()
    assert not lines[0].exc_info


def test_a_connection_that_cannot_be_made_costs_itself_alone() -> None:
    """Broken: an exception in one connection ends the loop for all."""

    async def story() -> None:
        async with listening() as port:
            made, port.acceptor._factory = port.acceptor._factory, None  # type: ignore[assignment]
            broken, broken_writer = await dial(port)
            broken_writer.write(b"\0")
            with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
                await broken.readexactly(1)
            port.acceptor._factory = made
            reader, writer = await dial(port)
            writer.write(b"\0")
            assert await reader.readexactly(1) == b"\0"
            assert port.acceptor.admission.pending == 0
            writer.close()
            broken_writer.close()

    run(story)


def test_a_connection_that_the_loop_cannot_watch_leaves_nothing_behind() -> None:
    async def story() -> None:
        async with listening() as port:
            full = OSError(errno.ENOSPC, "too many epoll watches")
            with patch.object(asyncio.get_running_loop(), "add_reader", side_effect=full):
                reader, writer = await dial(port)
                assert await reader.read() == b""
            writer.close()
            assert port.acceptor.admission.pending == 0

    run(story)


FEW = """
import asyncio, os, resource, socket, sys
from tracker_raft.support.net.acceptor import Acceptor
from tracker_raft.support.net.admission import Admission, AdmissionLimits
from tracker_raft.config import Address

class Hold(asyncio.Protocol):
    def __init__(self, place):
        self.place = place
        place.holder = self
    def connection_made(self, transport):
        self.transport = transport
    def connection_lost(self, exc):
        port.leave(self.place)
    def data_received(self, data):
        self.transport.write(data)
    def idle_since_s(self):
        return None

async def main():
    global port
    port = Acceptor(Admission(AdmissionLimits(999, 999, hello_s=3600)), Hold, what="port")
    await port.listen(Address("127.0.0.1", 0))
    print(port.sockets[0].getsockname()[1], flush=True)
    # all that this process may still open
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(os.listdir("/proc/self/fd")) + 4,) * 2)
    await asyncio.Event().wait()

asyncio.run(main())
"""


def test_a_process_without_descriptors_goes_on_and_serves_when_some_are_free() -> None:
    """Broken: EMFILE ends the listener, spins, or fills the log."""
    with subprocess.Popen(
        [sys.executable, "-c", FEW], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as child:
        try:
            assert child.stdout is not None and child.stderr is not None
            address = ("127.0.0.1", int(child.stdout.readline()))
            crowd = [socket.create_connection(address, timeout=WAIT_S) for _ in range(20)]
            beyond = crowd[6:]  # what there are no descriptors for
            told = select.select(beyond, [], [], WAIT_S)[0]
            assert told and told[0].recv(1) == b"", "who is first in line is told by hanging up"
            for one in crowd:
                one.shutdown(socket.SHUT_WR)
            for one in crowd:  # none of them takes a descriptor any more, or waits for one
                with one:
                    assert one.recv(1) == b""
            with socket.create_connection(address, timeout=WAIT_S) as late:
                late.sendall(b"\0")
                assert late.recv(1) == b"\0"
        finally:
            child.kill()
        assert child.stderr.read().count(b"cannot accept") <= 1


def test_users_are_told_apart_after_a_late_answer() -> None:
    """Broken: once the kernel was late, every user of the machine counts as the operator."""
    with (
        LocalUsers() as users,
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()),
        listener.accept()[0] as accepted,
        patch.object(os, "geteuid", lambda: os.getuid() + 1),
    ):
        kernel = users._callers._kernel
        assert kernel is not None
        kernel.close()  # any error of the socket has the same effect
        assert users.source_of(accepted, "127.0.0.1") == "127.0.0.1 (user unknown)"
        assert users.source_of(accepted, "127.0.0.1") == f"127.0.0.1 (user {os.getuid()})"


def test_users_of_this_machine_are_told_apart() -> None:
    """Broken: one user of a tracker's machine floods it, and its operator cannot connect there."""
    users = LocalUsers()
    users.open()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()) as own:
            accepted = listener.accept()[0]
            assert users.source_of(accepted, "127.0.0.1") == "127.0.0.1"
            assert users.source_of(accepted, "10.0.0.1") == "10.0.0.1"
            with patch.object(os, "geteuid", lambda: os.getuid() + 1):
                other = users.source_of(accepted, "127.0.0.1")
            assert other == f"127.0.0.1 (user {os.getuid()})" and is_local(other)
        # It is closed, so nobody knows whose it was.
        assert users.source_of(accepted, "127.0.0.1") == "127.0.0.1 (user unknown)"
        assert own.fileno() == -1
        accepted.close()
    users.close()


def test_without_sock_diag_the_tables_name_the_user_or_it_counts_as_a_stranger(tmp_path) -> None:
    from tracker_raft.support.system.native.posix import callers

    users = LocalUsers()  # it is not opened
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()),
        listener.accept()[0] as accepted,
    ):
        assert users.user_of(accepted) == os.geteuid()
        with patch.object(callers, "TABLES", tmp_path):
            assert not local_users.is_own_user(users.source_of(accepted, "127.0.0.1"))


def test_no_handshake_begins_with_a_client_that_has_given_up() -> None:
    async def story() -> None:
        async with listening() as port:
            port.acceptor._tls = lambda: ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            with socket.create_connection(port.acceptor.sockets[0].getsockname()) as gone:
                gone.sendall(acceptor_module.TLS_FIRST_BYTE)
            reader, writer = await dial(port)
            writer.write(b"\0")
            await reader.readexactly(1)
            await until(lambda: port.acceptor.admission.pending == 0)
            writer.close()
            assert len(port.made) == 1

    run(story)

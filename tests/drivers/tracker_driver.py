"""One whole tracker on the loop of a test, and clients that send it what they like."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgpack
from ports import free_port
from replica_driver import LIMITS, TIMING
from waiting import LIMIT_S

from tracker_raft.config import MIB, Address, Member, NodeConfig
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.protection import Protection
from tracker_raft.node.tracker import TrackerServices
from tracker_raft.protocol import wire
from tracker_raft.raft.log.directory import Directory, ThreadWriter
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.membership.known_identities import KnownIdentities
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.transport.link_tls import LinkTls
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.server.admin import Admin
from tracker_raft.server.backups import Backups
from tracker_raft.server.own_identity import OwnIdentity
from tracker_raft.server.server import Server
from tracker_raft.support.boundary import Boundary
from tracker_raft.versions import NEWEST

WAIT_S = LIMIT_S
HELLO = {"id": 0, "op": "hello", "protocol": 1}


@dataclass
class Serving:
    """The tracker under test; ``fatal``: why it stopped, if it did."""

    config: NodeConfig
    replica: Replica
    server: Server
    boundary: Boundary
    backups: Backups
    fatal: list[str]
    clients: list[Client] = field(default_factory=list)

    async def connect(self, source: str = "127.0.0.1", tls: ssl.SSLContext | None = None) -> Client:
        """One that has not said hello, from this address of the machine."""
        streams = await asyncio.open_connection(
            "127.0.0.1",
            self.config.client_bind.port,
            local_addr=(source, 0),
            ssl=tls,
            server_hostname=None if tls is None else "",
        )
        client = Client(*streams)
        self.clients.append(client)
        return client

    async def client(self, source: str = "127.0.0.1", tls: ssl.SSLContext | None = None) -> Client:
        client = await self.connect(source, tls)
        client.send(HELLO)
        reply = await client.reply()
        assert "ok" in reply, reply
        return client


class Client:
    """Frames out, frames in."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._number = 0

    def send(self, *messages: dict[str, Any]) -> None:
        for message in messages:
            body: bytes = msgpack.packb(message)
            self._writer.write(wire.HEADER.pack(len(body)) + body)

    async def reply(self) -> wire.Message:
        """Raises IncompleteReadError or ConnectionError when the tracker hung up."""
        length = wire.frame_length(await self._reader.readexactly(4), 8 * MIB)
        return wire.decode_body(await self._reader.readexactly(length))

    async def ask(self, **message: Any) -> wire.Message:
        """The reply, or the refusal of the connection."""
        self._number += 1
        self.send({"id": self._number, **message})
        while True:
            reply = await self.reply()
            if reply["id"] in (message.get("id", self._number), self._number, 0):
                return reply

    async def session(self, **fields: Any) -> int:
        number: int = (await self.ask(op="open_session", **fields))["ok"]["session"]
        return number

    async def hung_up(self) -> bool:
        try:
            return await self._reader.read(1) == b""
        except ConnectionError:
            return True

    async def close(self) -> None:
        self._writer.transport.abort()
        with suppress(OSError):
            await self._writer.wait_closed()


@asynccontextmanager
async def serving(
    directory: Path,
    credentials: Credentials | None = None,
    is_revoked: Callable[[str], bool] = lambda key: False,
) -> AsyncIterator[Serving]:
    """A cluster of one that leads, is at the newest version and has logged its own key, if it has
    one. It must not stop meanwhile."""
    client, raft = (Address("127.0.0.1", free_port()) for _ in range(2))
    member = Member("n1", raft)
    config = NodeConfig(
        "n1", directory, (member,), client, raft, client, timing=TIMING, limits=LIMITS
    )
    loop = asyncio.get_running_loop()
    boundary, fatal = Boundary(), list[str]()
    loop.set_exception_handler(
        lambda loop, context: fatal.append(f"the loop: {context.get('exception') or context}")
    )
    storage = Directory(directory)
    protection = Protection(credentials)
    tls = LinkTls(protection, is_revoked)
    links = TcpLinks(config, "boot", "birth", KnownIdentities(storage), tls=tls)
    writer = ThreadWriter(loop.call_soon_threadsafe)
    replica = Replica(
        config,
        recovered=recover(storage, Identity(config.cluster, "n1", "birth")),
        storage=storage,
        writer=writer,
        links=links,
        scheduler=loop,
        on_fatal=fatal.append,
        boundary=boundary,
    )
    links.owner = replica
    identity = OwnIdentity(directory / "identity", protection, replica, links, boundary)
    control = Admin(config, "boot", replica, links, identity)
    server = Server(
        config,
        replica=replica,
        trackers=lambda: [str(client)],
        admin=control.request,
        services=TrackerServices(),
        boundary=boundary,
        protection=protection,
        is_revoked=is_revoked,
    )
    await server.start()
    await links.start()
    identity.start()
    tracker = Serving(config, replica, server, boundary, control._backups, fatal)
    try:
        while replica.machine.version < NEWEST or (
            credentials is not None and not replica.machine.has_certificate("n1")
        ):
            assert not fatal, fatal
            await asyncio.sleep(0.005)
        yield tracker
    finally:
        for one in tracker.clients:  # also after a failure: open sockets would fail a later test
            await one.close()
        identity.close()
        replica.close()
        await server.close()
        await links.close()
        control.close()
        writer.close()
        storage.close()
    assert fatal == []

"""Runs the links between trackers, and a stranger that connects to them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

from journal_driver import Memory
from ports import free_port
from replica_driver import WAIT_S

from tracker_raft.config import MIB, Address, Member, NodeConfig, WireLimits
from tracker_raft.protocol import wire
from tracker_raft.raft.membership.known_identities import KnownIdentities
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.versions import NEWEST, OLDEST, SOFTWARE

LIMITS = WireLimits(hello_timeout_s=3600.0, link_frame_bytes_max=MIB)
without_pings = patch("tracker_raft.raft.transport.links.PING_PERIOD_S", 3600.0)
"""For tests that play a member, and expect the next frame or none."""


class Owner:
    """Remembers what the links reported, in order."""

    def __init__(self) -> None:
        self.told: list[tuple[Any, ...]] = []
        self.read: list[str] = []

    def link_up(self, node: str, *, other_run: bool) -> None:
        self.told.append(("up", node, other_run))

    def link_down(self, node: str) -> None:
        self.told.append(("down", node))

    def link_message(self, node: str, message: dict[str, Any]) -> None:
        self.told.append(("message", node, message))

    def link_read(self, node: str) -> None:
        self.read.append(node)


def configs(directory: Path, *nodes: str) -> list[NodeConfig]:
    members = tuple(Member(node, Address("127.0.0.1", free_port())) for node in nodes)
    return [
        NodeConfig(
            member.node,
            directory,
            members,
            Address("127.0.0.1", 1),
            member.raft,
            Address("127.0.0.1", 1),
            cluster="test",
            limits=LIMITS,
        )
        for member in members
    ]


def links_of(config: NodeConfig, boot: str) -> TcpLinks:
    return TcpLinks(config, boot, f"birth of {config.node}", KnownIdentities(Memory()))


@asynccontextmanager
async def running(config: NodeConfig, boot: str = "first") -> AsyncIterator[tuple[TcpLinks, Owner]]:
    links, owner = links_of(config, boot), Owner()
    links.owner = owner
    await links.start()
    try:
        yield links, owner
    finally:
        await links.close()


class Stranger:
    """A plain connection to a node's Raft port."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    def say(self, message: dict[str, Any]) -> None:
        self.writer.write(wire.encode(message, 64 * MIB))

    async def hear(self) -> dict[str, Any]:
        async with asyncio.timeout(WAIT_S):
            length = wire.frame_length(await self.reader.readexactly(4), MIB)
            return wire.decode_body(await self.reader.readexactly(length))

    async def hung_up(self) -> bool:
        """Whether the other side breaks the connection, without another word."""
        async with asyncio.timeout(WAIT_S):
            try:
                return await self.reader.read(1) == b""
            except ConnectionError:
                return True


@asynccontextmanager
async def stranger(config: NodeConfig) -> AsyncIterator[Stranger]:
    reader, writer = await asyncio.open_connection("127.0.0.1", config.raft_bind.port)
    try:
        yield Stranger(reader, writer)
    finally:
        writer.transport.abort()


def hello(node: str = "n2", **more: Any) -> dict[str, Any]:
    return {
        "type": "hello",
        "protocol": 1,
        "cluster": "test",
        "node": node,
        "birth": f"birth of {node}",
        "members": ("n1", "n2"),
        "boot": "b",
        "endpoint": "127.0.0.1:9",
        "probe": False,
        "software": SOFTWARE,
        "versions": (OLDEST, NEWEST),
        **more,
    }

"""The network between the instances of a service: a process that carries the library's connections.

The library in an instance tells the proxy each port at which it listens, and asks before it dials
(:mod:`.inside`). If the port is another instance's, the answer is the proxy's own port. So each
connection has a known source and target, whatever its protocol, and every address stays as it is.

As on a real network, a port where nothing listens refuses at once, unless the link is cut. The
proxy ends with the test's process, and then kills the instances that are left.
"""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from tracker_raft.support.net.own_addresses import is_here
from tracker_raft.testing.conditions import Conditions
from tracker_raft.testing.proxy import HOST, Proxy, Streams, serve
from tracker_raft.testing.service.family import end_instances

PIECES = "/pieces"
"""A direction whose ends have this suffix concerns only the connections between peers."""
ACCEPT_S = 0.1
"""How long an instance waits to learn whether a port refuses. That of a paused instance stops to
answer once its queue is full."""


class Dialled(NamedTuple):
    """A connection that an instance has announced. ``streams`` lead to the target, if it has
    accepted by now."""

    source: str
    target: str
    address: tuple[str, int]
    streams: Streams | None


class ServiceProxy(Proxy):
    """Carries the connections between instances. ``run`` is the directory of their test."""

    def __init__(self, run: Path) -> None:
        super().__init__()
        self._directory = run
        self._trackers: dict[int, str] = {}
        self._peers: dict[int, str] = {}
        self._obeying: set[str] = set()
        self._dialled: dict[int, Dialled] = {}
        """The announced connections that have not arrived yet, by the port that they come from."""
        self._port = 0

    async def begin(self) -> None:
        self._server = await asyncio.start_server(self._carry, HOST, 0, backlog=1024)
        self._port = self._server.sockets[0].getsockname()[1]

    def end(self) -> None:
        end_instances(self._directory, is_recent=True)

    def of(self, source: str, target: str) -> Conditions:
        whole = super().of(source.removesuffix(PIECES), target.removesuffix(PIECES))
        return whole if whole.cut else self._conditions.get((source, target), whole)

    async def answer(self, request: dict[str, Any]) -> dict[str, Any]:
        match request:
            case {"instance": instance, "tracker": ports}:
                self._trackers |= dict.fromkeys(ports, instance)
            case {"instance": instance, "listens": port} if self._trackers.get(port) == instance:
                self._obeying.add(instance)
            case {"instance": instance, "listens": port}:
                self._trackers.pop(port, None)  # that of an instance which was removed
                self._peers[port] = instance
            case {"instance": instance, "dials": [host, port], "from_port": own}:
                return await self._way(instance, host, port, own)
            case {"obeying": _}:
                return {"instances": sorted(self._obeying)}
            case _:
                return await super().answer(request)
        return {}

    async def _way(self, source: str, host: str, port: int, own_port: int) -> dict[str, Any]:
        """Say how ``source`` reaches an address: by the proxy's ``port``, directly, or not."""
        target = self._trackers.get(port) or self._peers.get(port)
        if target is None or target == source or not is_here(host):
            return {}
        if port not in self._trackers:
            source, target = source + PIECES, target + PIECES
        streams = None
        if not (self.of(source, target).cut or self.of(target, source).cut):
            try:
                with suppress(TimeoutError):
                    async with asyncio.timeout(ACCEPT_S):
                        streams = await asyncio.open_connection(host, port)
            except OSError:
                return {"refused": True}
        self._dialled[own_port] = Dialled(source, target, (host, port), streams)
        return {"port": self._port}

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Relay an announced connection, until both directions have ended."""
        try:
            source, target, address, streams = self._dialled.pop(
                writer.get_extra_info("peername")[1]
            )
            if streams is None:
                await self.open(source, target)
                await self.open(target, source)
                streams = await asyncio.open_connection(*address)
        except OSError, KeyError, TypeError:  # its target or its source has gone
            writer.transport.abort()
            return
        await self.relay(source, (reader, writer), target, streams)


if __name__ == "__main__":
    asyncio.run(serve(ServiceProxy(Path(sys.argv[1]).parent), sys.argv[1]))

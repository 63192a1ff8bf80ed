"""The attackers of ``bench attack``: one kind in one process, for a time, against loopback alone.

``python -m bench.tracker.attackers KIND SOURCE SECONDS CLUSTER CONTENT ADDRESS...`` reads lines of
JSON: ``true`` begins the attack, ``false`` ends it. It says one line when it is ready, and one when
each of these is done: an attack has begun when each connection was answered or refused once, and is
over when the other ends have closed all connections too. It ends after SECONDS or when its input is
closed, whichever is first. It comes from SOURCE, an IPv4 address of its own, and runs only while a
processor is idle: the real one would not share their machine.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import resource
import socket
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path

import msgpack

from peer.limits import PEER_PROTOCOL_VERSION
from peer.transfer.protocol.messages import FEATURES
from tracker_raft.config import PROTOCOL_VERSION, Address, is_loopback
from tracker_raft.protocol import wire

IDLE_CONNECTIONS = 500
"""At each address; of the other kinds:"""
HALF_FRAMES = 64
HALF_FRAME_BYTES = 1024 * 1024
UNREAD = 32
BURSTS = 4
BURST_REQUESTS = 1000
LISTINGS = 4
SESSIONS = 4
SESSIONS_TOGETHER = 200
WATCHES = 32
WATCHES_TOGETHER = 64
STRANGERS = 32
SLOW_PEERS = 64
SLOW_READ_S = 0.5
PAUSE_S = 0.25
"""Before a connection that was refused or closed is tried again."""
LOOK_S = 0.01
SENT_BYTES_MAX = 4 * 1024**3
"""Of one attacker; then it stops by itself."""

HELLO = {"id": 0, "op": "hello", "protocol": PROTOCOL_VERSION}


def frames(*messages: dict[str, object]) -> bytes:
    return b"".join(wire.frame(msgpack.packb(one), HALF_FRAME_BYTES) for one in messages)


@dataclass(slots=True)
class Attack:
    """Where to, from where, for how long; and what was done so far."""

    source: str
    addresses: list[Address]
    content: bytes
    """A content that the seeder has."""
    until_s: float
    cluster: str = ""
    sent_bytes: int = 0
    numbers: itertools.count[int] = field(default_factory=lambda: itertools.count(1))
    ports: set[int] = field(default_factory=set)
    """Own ones of all connections since the attack began."""

    @property
    def over(self) -> bool:
        return time.monotonic() >= self.until_s or self.sent_bytes >= SENT_BYTES_MAX

    def requests(self, asked: dict[str, object], count: int) -> bytes:
        """So many frames that ask the same."""
        return frames(*({"id": next(self.numbers), **asked} for _ in range(count)))


class Caller:
    """One connection of an attack."""

    def __init__(
        self,
        attack: Attack,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        answered: asyncio.Event,
    ) -> None:
        self.attack, self.writer = attack, writer
        self._reader, self._answered = reader, answered

    async def send(self, data: bytes) -> None:
        self.attack.sent_bytes += len(data)
        self.writer.write(data)
        await self.writer.drain()

    async def read(self, most: int) -> bytes:
        data = await self._reader.read(most)
        self._answered.set()
        return data


One = Callable[[Attack, Caller], Awaitable[None]]
"""What one connection does, from its first byte until it is closed."""


async def idle(attack: Attack, caller: Caller) -> None:
    await caller.send(frames(HELLO))
    while await caller.read(65536):
        pass


async def half_frames(attack: Attack, caller: Caller) -> None:
    await caller.send(frames(HELLO))
    await caller.read(4096)
    await caller.send(wire.HEADER.pack(HALF_FRAME_BYTES) + bytes(HALF_FRAME_BYTES * 3 // 4))
    await caller.read(1)


async def unread(attack: Attack, caller: Caller) -> None:
    asked = {"op": "list", "limit": 1000, "level": "local"}
    await caller.send(frames(HELLO))
    await caller.read(4096)
    caller.writer.transport.pause_reading()  # type: ignore[attr-defined]  # asyncio has no other
    while not attack.over:
        await caller.send(attack.requests(asked, 50))
        await asyncio.sleep(0.01)


async def bursts(attack: Attack, caller: Caller) -> None:
    asked = {"op": "lookup", "name": "attack/0", "level": "local"}
    packet = frames(*({"id": number, **asked} for number in range(1, BURST_REQUESTS + 1)))
    await caller.send(frames(HELLO))
    while not attack.over:
        await caller.send(packet)
        await caller.read(1 << 20)


async def listings(attack: Attack, caller: Caller) -> None:
    asked = {"op": "list", "limit": 1000, "level": "linearizable"}
    await caller.send(frames(HELLO))
    while not attack.over:
        await caller.send(attack.requests(asked, 4))
        if not await caller.read(1 << 20):
            return


async def sessions(attack: Attack, caller: Caller) -> None:
    await caller.send(frames(HELLO))
    while not attack.over:
        await caller.send(attack.requests({"op": "open_session"}, SESSIONS_TOGETHER))
        if not await caller.read(1 << 20):
            return


async def watches(attack: Attack, caller: Caller) -> None:
    await caller.send(frames(HELLO))
    asked = {"op": "watch", "index": 2**40, "wait_ms": 60_000, "deadline_ms": 60_000}
    while not attack.over:
        await caller.send(attack.requests(asked, WATCHES_TOGETHER))
        if not await caller.read(65536):
            return


async def strangers(attack: Attack, caller: Caller) -> None:
    number = next(attack.numbers)
    hello = {"type": "hello", "protocol": PROTOCOL_VERSION, "cluster": attack.cluster,
             "node": f"s{number}", "boot": "x", "endpoint": "127.0.0.1:1", "birth": f"b{number}",
             "members": (), "probe": False, "index": 1 << 40, "joining": False, "raft": "",
             "versions": (1, 2)}  # fmt: skip
    await caller.send(frames(hello))
    vote = {"type": "request_vote", "term": 1 << 30, "last_log_index": 1 << 30}
    await caller.send(frames({**vote, "last_log_term": 1 << 30}))
    await caller.read(4096)


async def slow_peers(attack: Attack, caller: Caller) -> None:
    peer = f"slow{next(attack.numbers)}"
    hello = {"id": 0, "op": "hello", "protocol": PEER_PROTOCOL_VERSION, "peer": peer,
             "features": [*FEATURES]}  # fmt: skip
    asked = {"op": "request", "content": attack.content, "first": 0, "count": 4}
    await caller.send(frames(hello, *({"id": number, **asked} for number in range(1, 9))))
    while not attack.over and await caller.read(1):  # noqa: ASYNC110 a byte now and then
        await asyncio.sleep(SLOW_READ_S)


KINDS: dict[str, tuple[One, int]] = {
    "idle": (idle, IDLE_CONNECTIONS),
    "half_frames": (half_frames, HALF_FRAMES),
    "unread": (unread, UNREAD),
    "bursts": (bursts, BURSTS),
    "listings": (listings, LISTINGS),
    "sessions": (sessions, SESSIONS),
    "watches": (watches, WATCHES),
    "strangers": (strangers, STRANGERS),
    "slow_peers": (slow_peers, SLOW_PEERS),
}
"""What one connection does, and how many there are at each address."""


async def _connection(attack: Attack, one: One, address: Address, answered: asyncio.Event) -> None:
    while not attack.over:
        writer = None
        try:
            reader, writer = await asyncio.open_connection(
                address.host, address.port, local_addr=(attack.source, 0), limit=1 << 16
            )
            attack.ports.add(writer.get_extra_info("sockname")[1])
            await one(attack, Caller(attack, reader, writer, answered))
        except OSError:
            pass
        finally:
            answered.set()
            if writer is not None:
                writer.transport.abort()
        await asyncio.sleep(PAUSE_S)


def held(connections: str, source: str, ports: set[int]) -> bool:
    """Whether the other end of a connection from one of these ports is open, by the text of
    ``/proc/net/tcp``. Without a process it has no inode."""
    host = socket.inet_aton(source)[::-1].hex().upper()
    ends = {f"{host}:{port:04X}" for port in ports}
    rows = [line.split() for line in connections.splitlines()]
    return any(row[2] in ends and row[9] != "0" for row in rows)


def _connections() -> str:
    return Path("/proc/net/tcp").read_text(encoding="ascii")


async def _end(attack: Attack, under_way: list[asyncio.Task[None]]) -> None:
    """Close all connections, and wait until the other ends are closed."""
    for task in under_way:
        task.cancel()
    for ended in await asyncio.gather(*under_way, return_exceptions=True):
        if isinstance(ended, Exception):
            raise ended
    while held(_connections(), attack.source, attack.ports):  # noqa: ASYNC110 it has no event
        await asyncio.sleep(LOOK_S)
    attack.ports.clear()


async def _run(attack: Attack, kind: str) -> None:
    """Begin and end the attack as the input says."""
    one, count = KINDS[kind]
    orders = asyncio.StreamReader()
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(orders), sys.stdin)
    print(json.dumps({"kind": kind}), flush=True)
    under_way: list[asyncio.Task[None]] = []
    while line := await orders.readline():
        await _end(attack, under_way)
        targets = attack.addresses * count if json.loads(line) else []
        answered = [asyncio.Event() for _ in targets]
        under_way = [
            loop.create_task(_connection(attack, one, address, event))
            for address, event in zip(targets, answered, strict=True)
        ]
        for event in answered:
            await event.wait()
        print(json.dumps({"attacks": bool(targets)}), flush=True)


def main() -> None:
    kind, source, seconds, cluster, content, *addresses = sys.argv[1:]
    targets = [Address.parse(address) for address in addresses]
    if not all(is_loopback(host) for host in (source, *(one.host for one in targets))):
        raise SystemExit("attackers are for loopback alone")
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    until_s = time.monotonic() + float(seconds)
    attack = Attack(source, targets, bytes.fromhex(content), until_s, cluster)
    with contextlib.suppress(TimeoutError):
        asyncio.run(asyncio.wait_for(_run(attack, kind), float(seconds)))


if __name__ == "__main__":
    main()

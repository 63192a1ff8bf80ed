"""Replicas on one loop with real links, directories and writers, and what a test asks of them."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from pathlib import Path
from typing import Any

from ports import free_port
from waiting import LIMIT_S

from tracker_raft.config import Address, Member, NodeConfig, RaftTiming, SnapshotPolicy, WireLimits
from tracker_raft.errors import P2PError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.operation import Level
from tracker_raft.raft.log.directory import Directory, ThreadWriter
from tracker_raft.raft.log.journal import SEGMENT_BYTES
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.proposals.pending import Position, opened
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.startup.stored_members import StoredMembers
from tracker_raft.raft.transport.links import TcpLinks

Answered = tuple[dict[str, Any], Position]
OPEN = pack_operation(0, 0, 0, {"op": "open_session"})
WAIT_S = LIMIT_S
TIMING = RaftTiming(election_timeout_s=2.0)
LIMITS = WireLimits(hello_timeout_s=LIMIT_S, progress_timeout_s=LIMIT_S)


def story(run: Callable[[Path], Awaitable[None]]) -> Callable[[Path], None]:
    """Run a test on a loop of its own, its docstring and name kept."""

    def test(tmp_path: Path) -> None:
        asyncio.run(asyncio.wait_for(_run(tmp_path), WAIT_S * 2))

    async def _run(tmp_path: Path) -> None:
        await run(tmp_path)

    test.__name__, test.__doc__ = run.__name__, run.__doc__
    return test


class Node:
    """One replica with its parts, and why it stopped if it did."""

    def __init__(
        self, config: NodeConfig, segment_bytes: int = SEGMENT_BYTES, storage_id: str | None = None
    ) -> None:
        """``storage_id``: of a directory that is new."""
        config.data_dir.mkdir(exist_ok=True)
        self.config = config
        loop = asyncio.get_running_loop()
        self.name = config.node
        self.fatal: list[str] = []
        self.storage = Directory(config.data_dir)
        self.memory = Directory(config.data_dir)
        identity = Identity("test", config.node, storage_id or f"birth of {config.node}")
        self.recovered = recover(self.storage, identity, segment_bytes=segment_bytes)
        self.journal = self.recovered.journal
        stored = StoredMembers(self.memory, self.recovered)
        config = stored.applied_to(config)
        storage_id = self.journal.identity.storage_id
        self.links = TcpLinks(config, f"boot of {config.node}", storage_id, stored.known)
        self.writer = ThreadWriter(loop.call_soon_threadsafe)
        self.replica = Replica(
            config,
            recovered=replace(self.recovered, stored_history=stored.history),
            storage=self.storage,
            writer=self.writer,
            links=self.links,
            scheduler=loop,
            on_fatal=self.fatal.append,
        )
        self.links.owner = self.replica

    @property
    def machine(self) -> TrackerMachine:
        return self.replica.machine

    @property
    def behind(self) -> bool:
        """Whether something was added to the journal that is not durable yet."""
        return self.journal.durable < self.journal.position

    @property
    def leads(self) -> bool:
        return self.replica.engine.leads

    async def write(self, packed: bytes = OPEN, seconds: float = WAIT_S) -> Answered:
        done: asyncio.Future[Answered] = asyncio.get_running_loop().create_future()
        deadline_s = asyncio.get_running_loop().time() + seconds
        self.replica.submit(
            packed, deadline_s, lambda reply, at: done.set_result((opened(reply), at))
        )
        return await done

    async def read(self, level: Level = Level.LINEARIZABLE, seconds: float = WAIT_S) -> None:
        """Return when the machine may be queried, raise what the replica says otherwise."""
        done: asyncio.Future[P2PError | None] = asyncio.get_running_loop().create_future()
        self.replica.read(level, 0, asyncio.get_running_loop().time() + seconds, done.set_result)
        error = await done
        if error is not None:
            raise error

    async def close(self) -> None:
        self.replica.close()
        await self.links.close()
        self.writer.close()
        self.storage.close()
        self.memory.close()


@asynccontextmanager
async def cluster(
    directory: Path,
    size: int,
    *,
    snapshots: SnapshotPolicy | None = None,
    segment_bytes: int = SEGMENT_BYTES,
) -> AsyncIterator[list[Node]]:
    members = tuple(
        Member(f"n{number}", Address("127.0.0.1", free_port())) for number in range(1, size + 1)
    )
    async with AsyncExitStack() as stack:
        nodes = []
        for member in members:
            config = NodeConfig(
                member.node,
                directory / member.node,
                members,
                Address("127.0.0.1", 1),
                member.raft,
                Address("127.0.0.1", 1),
                cluster="test",
                timing=TIMING,
                limits=LIMITS,
                snapshots=snapshots or SnapshotPolicy(),
            )
            node = Node(config, segment_bytes)
            stack.push_async_callback(node.close)
            await node.links.start()
            nodes.append(node)
        electing = asyncio.create_task(elect_at_once(nodes))
        stack.callback(electing.cancel)
        yield nodes


async def elect_at_once(nodes: list[Node]) -> None:
    """Spare new nodes the time-out for which they wait for a leader that may be there: the first
    one campaigns as soon as all are linked."""
    while any(len(node.links.connected) < len(nodes) - 1 for node in nodes):  # noqa: ASYNC110
        await asyncio.sleep(0.002)
    policies = [node.replica._elections._elections for node in nodes]
    for policy in policies:
        policy._grace_until_s = -math.inf
    if all(node.replica.term == 0 for node in nodes):
        policies[0]._campaign_at(asyncio.get_running_loop().time())
        nodes[0].replica.kick()


async def until(condition: Callable[[], Any]) -> Any:
    """What ``condition`` gives once it is true; fails when it does not become so."""
    async with asyncio.timeout(WAIT_S):
        while not (found := condition()):  # noqa: ASYNC110 any condition, not one event
            await asyncio.sleep(0.002)
    return found


async def leader_of(nodes: list[Node]) -> Node:
    """One that leads, and has synced what it became leader with."""
    found = await until(lambda: [node for node in nodes if node.leads and not node.behind])
    leader: Node = found[0]
    return leader

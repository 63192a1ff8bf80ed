"""Replicas that come back, or catch up, from a snapshot and the log behind it."""

from __future__ import annotations

from pathlib import Path

import pytest
from machine_driver import publish
from replica_driver import Node, cluster, leader_of, story, until

from tracker_raft.config import SnapshotPolicy
from tracker_raft.protocol.entries import pack_operation

OFTEN = SnapshotPolicy(
    log_bytes_min=4096,
    entries_kept=5,
    slice_rows=20,
    slice_pause_s=0.001,
    part_bytes=512,
    offer_period_s=0.1,
)


def numbered(session: int, seq: int) -> bytes:
    return pack_operation(session, seq, seq, publish(f"f{seq}", "x"))


class Client:
    """One session, every write in an entry of its own."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.session = self.seq = 0

    async def write(self, count: int) -> None:
        if not self.session:
            reply, _ = await self.node.write()
            self.session = reply["ok"]["session"]
        for _ in range(count):
            self.seq += 1
            reply, _ = await self.node.write(numbered(self.session, self.seq))
            assert "ok" in reply


@story
async def test_a_node_comes_back_from_its_snapshot_and_the_log_behind_it(tmp_path: Path) -> None:
    """Broken: a restart loses what was acknowledged, or the log is never shorter."""
    async with cluster(tmp_path, 1, snapshots=OFTEN, segment_bytes=2048) as (node,):
        await leader_of([node])
        client = Client(node)
        while node.replica.snapshots.made < 3:
            await client.write(20)
        await client.write(3)
        before = node.machine.counts(), node.machine.applied, node.machine.state_hash
        assert node.journal.first_index > 20
        assert node.replica.status().snapshot > node.journal.first_index
    async with cluster(tmp_path, 1, snapshots=OFTEN, segment_bytes=2048) as (node,):
        assert node.recovered.snapshot is not None
        assert before[1] >= node.recovered.snapshot.index > 20  # the log has the rest
        await until(lambda: node.machine.applied >= before[1])
        await leader_of([node])
        assert node.machine.counts() == before[0]
        client.node = node
        await client.write(1)


@story
async def test_the_time_to_apply_entries_leads_to_a_snapshot(tmp_path: Path) -> None:
    async with cluster(tmp_path, 1, snapshots=SnapshotPolicy(replay_s_min=1e-9)) as (node,):
        await leader_of([node])
        await Client(node).write(20)
        await until(lambda: node.replica.snapshots.made > 0)


@pytest.mark.full
@story
async def test_a_node_that_lags_behind_the_log_catches_up_by_snapshot(tmp_path: Path) -> None:
    """Broken: a tracker that was down for a while never comes back, or with another state."""
    async with cluster(tmp_path, 3, snapshots=OFTEN, segment_bytes=2048) as nodes:
        leader = await leader_of(nodes)
        lagging = next(node for node in nodes if node is not leader)
        client = Client(leader)
        await client.write(5)
        await lagging.close()
        others = [node for node in nodes if node is not lagging]
        ends = lagging.journal.last_index
        while min(node.journal.first_index for node in others) <= ends:
            client.node = await leader_of(others)
            await client.write(20)
        again = Node(lagging.config, segment_bytes=2048)
        try:
            await again.links.start()
            client.node = await leader_of(others)
            await until(lambda: again.replica.snapshots.installs)
            await client.write(5)
            newest = client.node.machine.applied
            await until(lambda: again.machine.applied >= newest)
            assert again.machine.applied == newest
            assert again.machine.state_hash == client.node.machine.state_hash
            assert again.journal.first_index > ends
            assert again.fatal == []
            # Its acknowledgements count: with it and one other there is a majority.
            gone = next(node for node in others if node is not client.node)
            await gone.close()
            await client.write(5)
        finally:
            await again.close()

"""Replicas whose states differ: who finds out, who stops, and who goes on."""

from __future__ import annotations

import logging
from pathlib import Path

import pytest
from replica_driver import Node, cluster, leader_of, story, until

from tracker_raft.protocol.wire import Message
from tracker_raft.raft.divergence import CHECK_EVERY

A, B, C = "a" * 64, "b" * 64, "c" * 64


async def past_a_check(nodes: list[Node]) -> None:
    """Write until every node that goes on is past the next entry at which all compare."""
    goal = max(node.machine.applied for node in nodes) + CHECK_EVERY
    leader = await leader_of(nodes)
    while leader.machine.applied < goal:
        await leader.write()
    await until(lambda: all(node.machine.applied >= goal or node.fatal for node in nodes))


@pytest.mark.full
@story
async def test_a_replica_whose_state_was_changed_stops_and_names_the_entry(tmp_path: Path) -> None:
    """Broken: a replica that diverged answers reads, and one day leads."""
    async with cluster(tmp_path, 3) as nodes:
        leader = await leader_of(nodes)
        await past_a_check(nodes)
        assert [node.fatal for node in nodes] == [[], [], []]
        victim = next(node for node in nodes if node is not leader)
        victim.machine._sessions.opened += 1
        applied = victim.machine.applied
        await past_a_check(nodes)
        await until(lambda: victim.fatal)
        (reason,) = victim.fatal
        entry = (applied // CHECK_EVERY + 1) * CHECK_EVERY
        assert f"at entry {entry}, but 2 of 3 members have" in reason
        assert "this replica has diverged" in reason
        others = [node for node in nodes if node is not victim]
        reply, _ = await (await leader_of(others)).write()
        assert "ok" in reply
        assert [node.fatal for node in others] == [[], []]


@story
async def test_two_that_differ_are_reported_and_go_on(tmp_path: Path) -> None:
    """Broken: a divergence that nobody can judge is not even told."""
    records: list[str] = []

    class Records(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            records.append(record.getMessage())

    handler = Records()
    logging.getLogger("tracker_raft.raft").addHandler(handler)
    try:
        async with cluster(tmp_path, 3) as nodes:
            leader = await leader_of(nodes)
            others = [node for node in nodes if node is not leader]
            await others[0].close()
            others[1].machine._sessions.opened += 1
            await past_a_check([leader, others[1]])
            await until(lambda: any("members differ" in text for text in records))
            assert [leader.fatal, others[1].fatal] == [[], []]
    finally:
        logging.getLogger("tracker_raft.raft").removeHandler(handler)


NONSENSE: list[Message] = [
    {"type": "state"},
    {"type": "state", "index": float("inf"), "hash": A},
    {"type": "state", "index": "64", "hash": A},
    {"type": "state", "index": 64, "hash": b"a" * 64},
    {"type": "state", "index": 64, "hash": "a" * 65},
    {"type": "snapshot_get", "sha256": bytes(32), "offset": float("inf")},
    {"type": "snapshot_offer", "index": 9},
]


@pytest.mark.parametrize("message", NONSENSE, ids=str)
def test_a_state_that_makes_no_sense_costs_the_link_and_no_more(
    tmp_path: Path, message: Message
) -> None:
    """Broken: a member with a defect stops this tracker, or fills its memory."""

    async def run(path: Path) -> None:
        async with cluster(path, 1) as (node,):
            dropped: list[str] = []
            node.links.drop = lambda node, reason: dropped.append(reason)  # type: ignore[method-assign]  # a spy for this test
            node.links.may_lead = lambda node: True  # type: ignore[method-assign]  # n2 may say it
            node.replica.link_message("n2", message)
            assert len(dropped) == 1
            assert str(message["type"]) in dropped[0]
            assert node.fatal == []

    story(run)(tmp_path)

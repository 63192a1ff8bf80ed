"""Linked replicas: why a leader was elected, and which version the cluster rises to."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock, patch

from replica_driver import WAIT_S, Node, cluster, leader_of, story, until

from tracker_raft import versions
from tracker_raft.server import admin
from tracker_raft.versions import SERVED


@story
async def test_a_node_alone_says_so(tmp_path: Path) -> None:
    """Broken: the status of a cluster of one explains its leader by nothing."""
    async with cluster(tmp_path, 1) as (node,):
        await leader_of([node])
        sight = node.replica.status().elections
        assert sight.election is not None
        assert (sight.election.leader, sight.election.reason) == ("n1", "alone")
        assert (sight.leader_silent_s, sight.behind) == (0.0, {})


@story
async def test_an_election_says_why_it_was(tmp_path: Path) -> None:
    """Broken: after an incident nobody can tell why the leader changed, or when."""
    async with cluster(tmp_path, 3) as nodes:
        first = await leader_of(nodes)
        election = first.replica.status().elections.election
        assert election is not None
        assert (election.leader, election.reason) == (first.name, "no leader was known")
        await until(lambda: all(node.replica.leader == first.name for node in nodes))
        seen = [node.replica.status().elections.election for node in nodes]
        assert {(e.leader, e.term) for e in seen if e} == {(first.name, election.term)}

        await first.close()
        others = [node for node in nodes if node is not first]
        second = await leader_of(others)
        won = second.replica.status().elections
        assert won.election is not None
        assert won.election.leader == second.name
        gone = f"leader {first.name} "
        assert won.election.reason.startswith((f"{gone}is gone (", f"{gone}silent for 2."))
        assert won.election_ago_s is not None and 0 <= won.election_ago_s < 60
        assert won.behind is not None and set(won.behind) == {n.name for n in nodes} - {second.name}

        third = next(node for node in others if node is not second)
        third.replica.kick()
        second.replica.transfer_leadership(third.name, WAIT_S, lambda leader, error: None)
        await leader_of([third])
        election = third.replica.status().elections.election
        assert election is not None
        assert election.reason == f"leadership transferred by {second.name}"
        await until(
            lambda: (e := second.replica.status().elections.election) and e.leader == third.name
        )


@story
async def test_a_leader_that_stops_waits_for_no_successor_once_all_are_gone(tmp_path: Path) -> None:
    """Broken: to stop a whole cluster takes four election time-outs."""
    async with cluster(tmp_path, 3) as nodes:
        leader = await leader_of(nodes)
        leader.links.send = lambda node, message: True  # nobody hears that it is to campaign
        with patch.object(admin, "TRANSFER_TIMEOUTS", 3600.0):
            control = admin.Admin(leader.config, "boot", leader.replica, leader.links, Mock())
            leaving = asyncio.create_task(control.leave())
            await until(lambda: leader.replica._transfer.waits)
            assert not leaving.done()
            for node in nodes:
                if node is not leader:
                    await node.close()
            await leaving
        control.close()


@story
async def test_the_version_rises_once_all_members_are_there(tmp_path: Path) -> None:
    """Broken: a cluster stays at the old version, or rises while a member may still be old."""
    async with cluster(tmp_path, 3) as nodes:
        await until(lambda: [n.machine.version for n in nodes] == [versions.NEWEST] * 3)


@story
async def test_the_version_stays_while_one_member_is_old(tmp_path: Path) -> None:
    """Broken: a member of the release before is stopped by an upgrade that is not done yet."""
    async with cluster(tmp_path, 3) as nodes:
        for node in nodes:
            of = node.links.newest_version
            node.links.newest_version = lambda name, of=of: SERVED if name == "n3" else of(name)
        old = next(node for node in nodes if node.name == "n3")
        old.links.newest_version = lambda name: SERVED
        leader: Node = await leader_of(nodes)
        for _ in range(5):
            await leader.write()
        assert [node.machine.version for node in nodes] == [SERVED] * 3

"""A node is an id, not an address: one that moves is found again by all, also by who was away."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from copy import replace
from pathlib import Path

import pytest
from ports import free_port
from replica_driver import LIMITS, TIMING, WAIT_S, Node, elect_at_once, story, until

from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.raft.reconfiguration import leader as reconfiguration

CLIENTS = Address("127.0.0.1", 1)


class Town:
    """Three nodes whose settings name the places where all were at first."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        names = ("n1", "n2", "n3")
        self.founding = tuple(Member(name, Address("127.0.0.1", free_port())) for name in names)
        self.nodes: dict[str, Node] = {}

    async def start(self, name: str, *, elsewhere: bool = False) -> Node:
        """With the founding list; ``elsewhere``: but for its own place, which is another."""
        (own,) = (member for member in self.founding if member.node == name)
        if elsewhere:
            own = replace(own, raft=Address("127.0.0.1", free_port()))
        members = tuple(own if one.node == name else one for one in self.founding)
        directory = self.directory / name
        here = NodeConfig(
            name,
            directory,
            members,
            CLIENTS,
            own.raft,
            CLIENTS,
            cluster="test",
            timing=TIMING,
            limits=LIMITS,
        )
        node = self.nodes[name] = Node(here)
        await node.links.start()
        return node

    async def stop(self, name: str) -> None:
        await self.nodes.pop(name).close()

    async def lead(self, name: str) -> None:
        """Let ``name`` lead."""
        leader = await self.leader()
        if leader.name != name:
            told: list[object] = []
            leader.replica.transfer_leadership(name, WAIT_S, lambda node, error: told.append(error))
            await until(lambda: told and self.nodes[name].leads)

    async def leader(self) -> Node:
        found = await until(lambda: [node for node in self.nodes.values() if node.leads])
        leader: Node = found[0]
        return leader

    async def all_know(self, moved: Node) -> None:
        """All nodes that run have it written down, settled, and the leader has nothing to add."""
        place, name = moved.links.me.raft, moved.name

        def known() -> bool:
            rolls = [node.replica.membership for node in self.nodes.values()]
            members = [roll.in_force.member(name) for roll in rolls if roll.is_settled]
            found = [member.raft for member in members if member is not None]
            return found == [place] * len(self.nodes)

        await until(known)

    def linked(self, one: str, other: str) -> bool:
        return self.nodes[one].links.linked(other) and self.nodes[other].links.linked(one)


@asynccontextmanager
async def town(directory: Path) -> AsyncIterator[Town]:
    """At a cluster version at which members may be written down."""
    it = Town(directory)
    try:
        for member in it.founding:
            await it.start(member.node)
        await elect_at_once([*it.nodes.values()])
        await until(lambda: all(node.machine.version >= 2 for node in it.nodes.values()))
        yield it
    finally:
        for name in list(it.nodes):
            await it.stop(name)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconfiguration, "LOOK_S", 0.05)
    monkeypatch.setattr(reconfiguration, "MOVED_S", 0.2)


@story
async def test_a_new_address_is_written_down_without_another_change(tmp_path: Path) -> None:
    """Broken: only those who were there when a node moved know where it is."""
    async with town(tmp_path) as it:
        await it.stop("n2")
        moved = await it.start("n2", elsewhere=True)
        await it.all_know(moved)
        leader = await it.leader()
        index = leader.replica.membership.index
        assert [member.votes for member in leader.replica.membership.in_force.members] == [True] * 3
        for _ in range(20):
            await leader.write()
        assert leader.replica.membership.index == index, "once is enough"


@pytest.mark.full
@story
async def test_who_was_away_and_has_moved_finds_a_leader_that_has_moved(tmp_path: Path) -> None:
    """Broken: of two that moved at different times neither knows where the other is, and the one
    that could tell all is the one that cannot be reached."""
    async with town(tmp_path) as it:
        await it.stop("n3")
        await it.stop("n1")
        moved = await it.start("n1", elsewhere=True)
        await it.lead("n1")
        await it.all_know(moved)
        await it.start("n3", elsewhere=True)
        await until(lambda: it.linked("n1", "n3"))
        await it.all_know(it.nodes["n3"])
        await it.all_know(moved)


@pytest.mark.full
@story
async def test_two_that_move_at_once_find_each_other(tmp_path: Path) -> None:
    """Broken: a follower is told of a move only by the log of a leader that it does not reach."""
    async with town(tmp_path) as it:
        await it.stop("n3")
        await it.stop("n1")
        reconfiguration.MOVED_S = 1e6
        await it.start("n1", elsewhere=True)
        await it.lead("n1")
        await it.start("n3", elsewhere=True)
        await until(lambda: it.linked("n2", "n3"))
        assert not it.linked("n1", "n3")
        reconfiguration.MOVED_S = 0.2
        await until(lambda: it.linked("n1", "n3"))
        for name in ("n1", "n3"):
            await it.all_know(it.nodes[name])

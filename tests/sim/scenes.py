"""A simulated cluster whose faults a test scripts step by step."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from tests.sim.cluster import SimCluster, SimNode
from tests.sim.invariants import Watch
from tests.sim.run import library_globals
from tests.sim.workload import SimClient
from tests.sim.world import World
from tracker_raft.raft.engine.engine import Role


class Scene:
    """A cluster with clients at work, and whoever leads it."""

    def __init__(self, seed: int, nodes: int = 3) -> None:
        self.world = World(seed)
        self.cluster = SimCluster(self.world, [f"n{number}" for number in range(1, nodes + 1)])
        self.watch = Watch(self.cluster)
        self.world.after_event = self.watch.look
        self.clients: list[SimClient] = []

    def begin(self) -> SimNode:
        """Everybody up and linked, clients at work; the leader."""
        self.cluster.start()
        others = len(self.cluster.ids) - 1
        assert self.until(
            lambda: (
                self.leader() is not None
                and all(len(node.links.connected) == others for node in self.up() if node.links)
            )
        )
        self.clients = [SimClient(self.cluster, self.watch, f"c{n}", 1e9) for n in range(3)]
        self.wait(0.5)
        return self.led()

    def up(self) -> list[SimNode]:
        return [node for node in self.cluster.nodes.values() if node.replica is not None]

    def leader(self) -> SimNode | None:
        """The one that leads in the newest term and may propose."""
        leading = [
            (node.replica.engine.raftCurrentTerm, node.node)
            for node in self.up()
            if node.replica is not None and node.replica.engine.role is Role.LEADER
        ]
        node = self.cluster.nodes[max(leading)[1]] if leading else None
        return node if node and node.replica and node.replica.engine.leads else None

    def led(self) -> SimNode:
        leader = self.leader()
        assert leader is not None, self.cluster.nodes
        return leader

    def followers(self) -> list[SimNode]:
        return [node for node in self.cluster.nodes.values() if node is not self.leader()]

    def until(self, condition: Callable[[], bool], limit_s: float = 5.0) -> bool:
        self.world.run_until(self.world.now_s + limit_s, stop=condition)
        return condition()

    def wait(self, seconds: float) -> None:
        self.world.run_until(self.world.now_s + seconds)

    def cut(self, one: SimNode, two: SimNode) -> None:
        for pair in ((one.node, two.node), (two.node, one.node)):
            self.cluster.network.begin_cut(pair)

    def acknowledged(self) -> int:
        return len(self.watch.acknowledged)


@contextmanager
def scene(seed: int, nodes: int = 3) -> Iterator[Scene]:
    with library_globals():
        yield Scene(seed, nodes)


def steady(it: Scene, leader: SimNode, elections: int) -> None:
    """The same leader in the same term, and it is of use."""
    before = it.acknowledged()
    assert it.until(lambda: it.acknowledged() > before), "no write goes through"
    assert it.led() is leader and it.watch.elections == elections, "deposed for nothing"

"""Trackers are replaced one at a time, and each name leads to the old address for a while."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from tests.sim.network import Network
from tests.sim.scenes import Scene, scene
from tracker_raft.admin.monitoring.health import missing_links

STALE_S = 4.0
PAUSE_MAX_S = 2.0


def has_caught_up(it: Scene, name: str) -> bool:
    node, leader = it.cluster.nodes[name], it.leader()
    if node.replica is None or leader is None or node.replica.leader != leader.node:
        return False
    return node.replica.engine.raftLastApplied >= leader.replica.engine.raftCommitIndex


def is_ready(it: Scene, name: str) -> bool:
    if not has_caught_up(it, name):
        return False
    links, leader = it.cluster.nodes[name].links, it.led()
    return leader.node == name or not missing_links(
        [other for other in links.others if not links.linked(other)],
        leader=leader.node,
        leader_links=leader.links.connected,
    )


def stalls(it: Scene, order: list[str], ready=is_ready) -> list[str]:
    """Replaces each tracker once the one before is ready. Returns those that stopped writes."""
    found = []
    for name in order:
        # It stays away, so the others must serve alone.
        it.cluster.nodes[name].kill()
        it.wait(0.05)
        before = it.acknowledged()
        if not it.until(lambda before=before: it.acknowledged() > before, PAUSE_MAX_S):
            found.append(name)
        it.cluster.nodes[name].replace(STALE_S)
        assert it.until(lambda name=name: ready(it, name), 2 * STALE_S), f"{name} is never ready"
    return found


@pytest.mark.full
@pytest.mark.parametrize(("seed", "nodes"), [(0, 3), (1, 3), (2, 3), (0, 5)])
def test_replacing_each_tracker_when_the_last_is_ready_keeps_the_majority(seed, nodes) -> None:
    """Broken: evictions that the disruption budget allows stop all writes."""
    with scene(seed, nodes) as it:
        it.begin()
        assert stalls(it, it.world.random.sample(it.cluster.ids, nodes)) == []


@pytest.mark.full
def test_the_majority_is_lost_if_only_the_greater_id_dials() -> None:
    """Broken: the stale names of the simulation keep nobody apart."""

    def one_way(network: Network, a: str, b: str) -> bool:
        return not network.is_stale(min(a, b))

    with scene(0) as it, patch.object(Network, "can_connect", one_way):
        it.begin()
        it.cluster.nodes["n2"].replace(STALE_S)
        assert it.until(lambda: it.cluster.nodes["n2"].up)
        assert stalls(it, ["n1"], has_caught_up) == ["n1"]


@pytest.mark.full
def test_the_majority_is_lost_if_readiness_ignores_links() -> None:
    """Broken: the simulation would pass without the check of links."""
    with scene(0) as it:
        last = it.begin().node
        order = [*(name for name in it.cluster.ids if name != last), last]
        assert stalls(it, order, has_caught_up) == [last]


def test_a_member_that_is_down_leaves_the_others_ready() -> None:
    """Broken: one dead machine takes all trackers out of service."""
    with scene(0) as it:
        it.begin()
        it.cluster.nodes["n1"].kill()
        assert it.until(lambda: is_ready(it, "n2") and is_ready(it, "n3"))

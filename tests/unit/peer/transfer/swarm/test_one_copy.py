"""A publisher sends about one copy to two or three hosts that fetch at the same time."""

import random

import pytest

from bench.swarm_sim.scenario import MBIT, MIB, Kind, Scenario
from bench.swarm_sim.world import simulate
from peer.content.pieces import PieceMap
from peer.content.ranges import Ranges
from peer.transfer.swarm.decisions import RequestRun, Wait
from peer.transfer.swarm.scheduler import PieceScheduler

PIECE = MIB // 2


@pytest.mark.full
@pytest.mark.parametrize(
    ("hosts", "pieces", "mbit"),
    [(2, 100, 200), (3, 100, 200), (3, 400, 1000), (3, 1024, 10_000)],
)
def test_the_bytes_that_a_publisher_sends(hosts, pieces, mbit):
    host = Kind(1.0, mbit * MBIT, mbit * MBIT)
    push = Scenario("push", hosts, pieces, PIECE, kinds=(host,), seeder=host)
    assert 1.0 <= simulate(push, 1).seeder_copies <= 1.15


def swarm_with(other: Ranges | None, distance: int = 1) -> PieceScheduler:
    swarm = PieceScheduler(random.Random(1))
    swarm.described(PieceMap([64 * PIECE], PIECE))
    swarm.connected("publisher", distance=distance)
    swarm.connected("other", other)
    return swarm


def deliver(swarm: PieceScheduler, peer: str, seconds: float) -> None:
    run = swarm.next(peer, 0.0).run
    swarm.arrived(peer, run, run.first, run.count, seconds)
    swarm.ended(peer, run)


def test_another_fetcher_makes_a_crowd_unless_the_seeder_is_far():
    assert swarm_with(Ranges()).in_crowd
    assert not swarm_with(None).in_crowd
    assert not swarm_with(Ranges(), distance=2).in_crowd
    swarm = swarm_with(Ranges())
    swarm.connected("busy", Ranges(), distance=4)  # a late answer looks like a long way
    assert swarm.in_crowd


def test_each_proposal_is_used_and_is_for_one_block():
    swarm = swarm_with(Ranges())
    swarm.proposed("publisher", 0)
    deliver(swarm, "publisher", 0.001)
    swarm.proposed("publisher", 10)
    swarm.proposed("publisher", 20)  # on the second connection
    runs = [swarm.next("publisher", 0.001).run for _ in range(2)]
    assert [(run.first, run.count) for run in runs] == [(20, 1), (10, 1)]


@pytest.mark.parametrize(
    ("proposes", "other_s", "decision"),
    [(True, 0.15, Wait), (True, 0.3, RequestRun), (False, 0.15, RequestRun)],
)
def test_one_copy_from_the_publisher(proposes, other_s, decision):
    swarm = swarm_with(Ranges((0, 63)))
    swarm.proposed("publisher", 63 if proposes else None)
    deliver(swarm, "publisher", 0.1)
    deliver(swarm, "other", other_s)
    assert isinstance(swarm.next("publisher", 0.3), decision)


def test_the_publisher_is_asked_again_when_the_other_fetcher_stalls():
    swarm = swarm_with(Ranges((0, 63)))
    swarm.proposed("publisher", 63)
    deliver(swarm, "publisher", 0.1)
    deliver(swarm, "other", 0.1)
    assert isinstance(swarm.next("other", 0.1), RequestRun)
    assert isinstance(swarm.next("publisher", 0.1), Wait)
    assert isinstance(swarm.next("publisher", 0.5), RequestRun)

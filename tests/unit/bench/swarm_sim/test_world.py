"""The decisions of peers, in whole swarms on a simulated network."""

from __future__ import annotations

import pytest

from bench.swarm_sim.processors import Costs
from bench.swarm_sim.scenario import MBIT, MIB, SCENARIOS, UNEQUAL, Degrading, Scenario
from bench.swarm_sim.world import Outcome, simulate

SMALL = Scenario("small", peers=12, pieces=24, piece_bytes=MIB)


RUNS = {
    "flash": SMALL,
    "unequal": SMALL.but(kinds=UNEQUAL),
    "racks": SMALL.but(racks=3),
    "churn": SMALL.but(kinds=UNEQUAL, arrive_s=2.0, stay=False, lifetime_s=4.0, back_s=1.0),
    "gone": SMALL.but(kinds=UNEQUAL, lifetime_s=4.0, back_s=None),
    "degrading": SMALL.but(kinds=UNEQUAL, degrading=Degrading(0.5, until_s=2.0)),
    "sources": SMALL.but(seeders=8, seeder_kinds=UNEQUAL, degrading=Degrading(0.5, until_s=1.0)),
}


def essence(outcome: Outcome) -> tuple[object, ...]:
    return outcome.ends_s, outcome.events, outcome.seeder_copies, outcome.tracker.by_second()


@pytest.mark.full
@pytest.mark.parametrize("name", RUNS)
@pytest.mark.parametrize(("choice", "seed"), [("rate", 5), ("learning", 3)])
def test_everybody_gets_everything(name: str, choice: str, seed: int) -> None:
    """Broken: a run would end, or be stuck, with peers that lack pieces nobody brings."""
    outcome = simulate(RUNS[name].but(choice=choice), seed)
    fetchers = outcome.nodes[RUNS[name].seeders :]
    done = [node for node in fetchers if node.done]
    assert len(done) == len(outcome.times_s)
    assert all(node.here.count == RUNS[name].pieces for node in done)
    assert len(done) == len(fetchers) or RUNS[name].back_s is None
    # Nobody got a byte twice that was not asked for twice, and nobody one that was not sent.
    assert 1.0 <= outcome.sent_copies < 1.6 or name in ("gone", "churn")


@pytest.mark.full
def test_a_seed_replays_a_run() -> None:
    """Broken: what a simulated swarm did could not be looked at again."""
    churn = RUNS["churn"]
    assert essence(simulate(churn, 7)) == essence(simulate(churn, 7))
    assert essence(simulate(churn, 7)) != essence(simulate(churn, 8))


@pytest.mark.full
def test_a_fleet_on_slow_uplinks_needs_little_more_than_one_copy_each() -> None:
    """Broken: rules with fixed times take every piece for late, and hosts send much twice."""
    fleet = SCENARIOS["fleet-16x10"]
    outcome = simulate(fleet, 1)
    one_copy_s = fleet.size / (10 * MBIT)
    assert outcome.last_s <= 1.2 * one_copy_s
    assert outcome.sent_copies <= 1.05


def test_hosts_wait_for_a_processor_only_if_they_share_it():
    costly = SMALL.but(pieces=4, costs=Costs(release_s=1.0))
    assert 1.0 < simulate(costly, 1).last_s < 2.0
    assert simulate(costly.but(shared_cores=2), 1).last_s >= SMALL.peers / 2
    assert simulate(costly.but(costs=Costs(tracker_release_s=1.0)), 1).last_s >= SMALL.peers

"""Each byte enters a zone once, in whole swarms on a simulated network."""

import pytest

from bench.swarm_sim.scenario import MBIT, MIB, Kind, Scenario
from bench.swarm_sim.world import World, simulate

pytestmark = pytest.mark.full

ZONES = Scenario("zones", 12, 64, MIB // 2, racks=3, oversubscribed=0.01)
THIN = Kind(1.0, 40 * MBIT, 40 * MBIT)


@pytest.mark.parametrize(
    "scenario",
    [
        ZONES,
        ZONES.but(pieces=1),
        ZONES.but(pieces=4, arrive_s=0.05),
        ZONES.but(arrive_s=1.0),
        ZONES.but(seeder=THIN),
        ZONES.but(kinds=(THIN,), seeder=THIN),
        ZONES.but(peers=60, racks=2, pieces=8),
    ],
    ids=["plain", "one piece", "small", "late hosts", "slow seeder", "slow hosts", "large zones"],
)
def test_one_copy_enters_each_zone(scenario):
    assert 1.0 <= simulate(scenario, 1).crossed_copies <= 1.1


def test_a_thin_trunk_carries_one_copy_in_little_more_than_its_time():
    outcome = simulate(scenario := ZONES.but(racks=2, oversubscribed=150), 1)
    assert outcome.crossed_copies <= 1.1
    assert outcome.last_s <= 1.15 * scenario.size / outcome.uplinks[0]


@pytest.mark.parametrize(("racks", "more_s"), [(13, 0.03), (3, 0.25)])
def test_zones_cost_little_time_where_only_the_hosts_links_count(racks, more_s):
    scenario = ZONES.but(racks=racks, pieces=128)
    assert simulate(scenario, 1).last_s <= more_s + simulate(scenario.but(zones=False), 1).last_s


def test_no_zone_starves_while_others_fill_the_slots_of_the_seeder():
    outcome = simulate(scenario := ZONES.but(peers=44, racks=22, pieces=32, seeder=THIN), 1)
    assert outcome.last_s <= 1.5 * scenario.size / THIN.up_bytes_s


@pytest.mark.parametrize("fault", ["dead", "frozen", "slow sender", "slow receiver"])
def test_a_sick_importer_costs_seconds(fault):
    world = World(ZONES.but(racks=2, oversubscribed=15, back_s=None), 1, lambda world: None)
    sick = []

    def strike(_):
        (node,) = (one for one in world.fetchers if one.rack and one.brain.crossing.imports)
        sick.append(node)
        if fault == "dead":
            world._break_off(node)
            return
        world.left -= 1  # the run does not wait for it
        node._finish = lambda: None
        link = node.down if fault == "slow receiver" else node.up
        world.network.change(link, 1.0 if fault == "frozen" else 2 * MBIT)
        world._settle(None)

    world.after(0.2, strike, None)
    outcome = world.run()
    assert all(one.done for one in world.fetchers if one not in sick)
    assert outcome.last_s < 6.0
    assert sum(one.crossed_bytes for one in world.fetchers if one not in sick) <= 1.2 * ZONES.size

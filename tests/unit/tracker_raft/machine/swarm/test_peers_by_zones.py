"""The trackers name the peers of a caller's zone first."""

import random

import pytest
from machine_driver import Driver, content, join

from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.swarm import Peers


def page(driver, zone, **more):
    return driver.query(Peers(content("x"), zone=zone, **more))["peers"]


def names(driver, zone, **more):
    return [one["peer"] for one in page(driver, zone, **more)]


def test_the_zone_comes_first_with_its_fetching_peers_in_the_order_of_their_joins():
    driver = Driver()
    for peer, zone in ("z", "a"), ("b1", "b"), ("y", "a"), ("none", ""), ("x", "a"), ("z", "a"):
        driver.ok(join(peer, "x", zone=zone))
    driver.ok(join("seeder", "x", zone="b", complete=True))
    driver.ok(join("y", "x", zone="a", complete=True))
    for skip in range(6):
        assert names(driver, "a", skip=skip)[:3] == ["y", "z", "x"]
        assert len(set(names(driver, "a", skip=skip))) == 6
    assert driver.query(Peers(content("x"), zone="a"))["zone"] == "a"
    assert "zone" not in driver.query(Peers(content("x")))


@pytest.mark.parametrize("near_seeders", [0, 1, 100])
def test_a_page_of_a_large_swarm_has_the_first_of_the_zone_and_a_way_out(near_seeders):
    driver, seen = Driver(), set()
    for number in reversed(range(100)):
        driver.ok(join(f"a{number:02}", "x", zone="a"))
        driver.ok(join(f"b{number:02}", "x", zone="b"))
    for number in range(near_seeders):
        driver.ok(join(f"whole{number}", "x", zone="a", complete=True))
    driver.ok(join("seeder", "x", complete=True))
    for skip in random.Random(1).sample(range(10_000), 60):
        found = page(driver, "a", skip=skip)
        fetching = [one["peer"] for one in found if one["zone"] == "a" and not one["complete"]]
        assert len(found) == len({one["peer"] for one in found}) == 50
        assert fetching[:4] == ["a99", "a98", "a97", "a96"] and fetching == sorted(fetching)[::-1]
        assert any(one["complete"] for one in found)
        assert (found[0]["complete"] and found[0]["zone"] == "a") is bool(near_seeders)
        seen |= {one["peer"] for one in found}
    assert len(seen) > 180


@pytest.mark.parametrize("seed", range(3))
def test_the_index_agrees_with_the_swarm_whatever_peers_do(seed):
    driver, chance = Driver(), random.Random(seed)
    for step in range(300):
        peer, label = f"p{chance.randrange(8)}", chance.choice("xy")
        zone, complete = chance.choice(["a", "a", "b", ""]), chance.random() < 0.3
        driver.run(
            chance.choice(
                [
                    *3 * [join(peer, label, zone=zone, complete=complete, lease_ms=1000)],
                    {"op": "complete", "peer": peer, "content": content(label)},
                    {"op": "leave", "peer": peer, "content": content(label)},
                    {"op": "leave", "peer": peer},
                ]
            )
        )
        if step % 5 == 0:
            driver.tick(driver.machine.time_ms + 300)
        if step % 50 == 0:
            driver.machine = TrackerMachine.restore(driver.machine.snapshot())
        everybody, found = page(driver, ""), page(driver, "a", skip=step)
        assert sorted(found, key=str) == sorted(everybody, key=str)
        kinds = [0 if one["zone"] != "a" else 1 + one["complete"] for one in found]
        assert kinds == sorted(kinds, reverse=True)

"""When an agent may evict the last copy of a version."""

import pytest
from fleet.rollout_driver import BARE, Hosts
from machine_driver import content, publish

from tracker_raft.fleet.machine.copies.eviction import NAMES_MAX
from tracker_raft.fleet.protocol.copies import Drain, ReleaseCopies
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.fleet.protocol.staging import EndStage, Stage
from tracker_raft.protocol.retention import Tag


def may_evict(hosts, label):
    return not hosts.ok(ReleaseCopies("a", (content(label),)))["needed"]


def halted(version=4, running=""):
    """The rollout of ``version`` has halted at host a, after the hosts ``running`` took it."""
    hosts = Hosts(version=8)
    hosts.tag(version)
    for peer in running:
        assert hosts.asks(peer)
        hosts.running[peer] = version
        hosts.say(peer, "done")
    assert hosts.asks("a")
    hosts.fail("a")
    return hosts


def push_fix(hosts):
    hosts.ok(Stage(BARE, content("fix"), 1, size=100, tags=("stable",), copies=1))


def test_a_halted_version_may_go_only_while_its_fix_is_pushed():
    hosts = halted()
    assert not may_evict(hosts, "4")
    push_fix(hosts)
    assert may_evict(hosts, "4")
    hosts.ok(EndStage(BARE, content("fix"), 1, False))
    assert not may_evict(hosts, "4")


def test_a_push_does_not_free_a_version_that_has_not_halted():
    hosts = halted()
    hosts.ok(Tag(BARE, "other", 3))
    push_fix(hosts)
    assert not may_evict(hosts, "3")


def test_a_halted_version_stays_if_a_host_runs_it():
    hosts = halted(running="b")
    push_fix(hosts)
    assert not may_evict(hosts, "4")


@pytest.mark.parametrize("version", [3, 4])
@pytest.mark.parametrize("reference", [BARE, f"{BARE}@v4", f"{BARE}@other"])
def test_a_halted_version_stays_if_another_placement_means_it(reference, version):
    hosts = halted(version)
    hosts.ok(Tag(BARE, "other", 4))
    hosts.ok(AddPlacement(reference))
    push_fix(hosts)
    assert may_evict(hosts, str(version)) == (version != 4)


@pytest.mark.parametrize("name", [BARE, "a", "z"])
def test_a_halted_version_stays_if_another_version_has_its_content(name):
    hosts = halted(3)
    hosts.driver.ok(publish(name, "3", replace=True))
    push_fix(hosts)
    assert not may_evict(hosts, "3")


@pytest.mark.parametrize(("reference", "staying"), [(BARE, "4"), (f"{BARE}@v3", "3")])
def test_the_last_copy_of_a_placed_version_stays_without_a_tag(reference, staying):
    hosts = Hosts()
    hosts.ok(AddPlacement(reference))
    assert [label for label in "234" if not may_evict(hosts, label)] == [staying]


def test_a_content_with_too_many_names_to_search_stays():
    hosts = Hosts()
    for number in range(NAMES_MAX + 1):
        assert may_evict(hosts, "x")
        hosts.driver.ok(publish(f"name{number}", "x"))
    assert not may_evict(hosts, "x")


def test_a_copy_on_a_draining_host_allows_no_eviction():
    hosts = Hosts()
    hosts.ok(Tag(BARE, "other", 3))
    hosts.mark("b", 3)
    assert may_evict(hosts, "3")
    hosts.ok(Drain("b"))
    assert not may_evict(hosts, "3")

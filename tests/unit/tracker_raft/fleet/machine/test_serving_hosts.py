"""The limit protects servers that serve, and the way back is short."""

import pytest
from fleet.rollout_driver import BARE, Hosts

from tracker_raft.fleet.protocol.copies import Drain
from tracker_raft.protocol.retention import SetOwnRetention


@pytest.mark.parametrize(("version", "begin"), [(7, "x"), (8, "xyz")])
def test_new_hosts_load_the_good_version_side_by_side(version, begin):
    hosts = Hosts("a", version=version)
    for peer in "xyz":
        hosts.register(peer)
    assert hosts.granted("xyz") == begin


def test_new_hosts_take_turns_for_a_new_version():
    hosts = Hosts("a", version=8)
    hosts.tag(2)
    for peer in "xy":
        hosts.register(peer)
    assert hosts.granted("xya") == "x"
    hosts.fail("x", down=True)
    assert hosts.halted_at() == "x"


def test_a_host_that_cannot_load_the_good_version_judges_nothing():
    hosts = Hosts("ab", version=8)
    hosts.register("x")
    for version in (1, 2):
        hosts.tag(version)
        assert hosts.asks("x", down=version == 2)
        hosts.fail("x", down=True)
    hosts.switch("a", "b")
    assert (hosts.rollout()["last_good"], hosts.row("x")["state"]) == (2, "failed")


@pytest.mark.parametrize("ends_first", [True, False])
def test_one_new_server_makes_up_for_one_lost_server(ends_first):
    hosts = Hosts("abcd", version=8, at_once=2)
    hosts.tag(2)
    for peer in hosts.granted("ab"):
        hosts.fail(peer, down=True)
        if ends_first:
            hosts.lose(peer)
    hosts.register("x")
    assert hosts.asks("x", 1)
    hosts.succeed("x", 1)
    hosts.restart_tracker()
    for peer in "" if ends_first else "ab":
        hosts.lose(peer)
    assert hosts.halted_at() == "a"
    hosts.tag(3)
    assert hosts.granted("cdx") == "c"


@pytest.mark.parametrize("end", [Hosts.lose, Hosts.fail])
def test_a_host_that_is_drained_in_its_turn_halts_nothing(end):
    hosts = Hosts("ab", version=8)
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.ok(Drain("host-a"))
    end(hosts, "a")
    hosts.switch("b")
    assert hosts.rollout()["last_good"] == 2


def test_a_version_is_good_once_every_server_has_loaded_it_at_some_time():
    hosts = Hosts("ab", version=8, at_once=2)
    hosts.tag(2)
    assert hosts.asks("b")
    for version in (3, 4):
        hosts.switch("a")
        hosts.tag(version)
    hosts.restart_tracker()
    assert hosts.rollout()["undo"] == 1
    hosts.succeed("b", 2)
    assert hosts.rollout()["undo"] == 2


def test_retention_keeps_what_an_undo_needs():
    hosts = Hosts("a", version=8)
    hosts.release(2)
    hosts.release(4)
    assert hosts.ok(SetOwnRetention(BARE, 1))["dropped"] == [1, 3]
    assert hosts.rollout()["undo"] == 2


@pytest.mark.parametrize("steps", [[8], [7, 8]])
@pytest.mark.parametrize(("last", "undo"), [(1, None), (3, 2)])
def test_an_upgrade_assumes_the_cautious_history(steps, last, undo):
    hosts = Hosts("a", version=6)
    hosts.release(2)
    hosts.release(last)
    for version in steps:
        hosts.raise_to(version)
    assert (hosts.rollout().get("undo"), hosts.row("a")["server"]) == (undo, True)

"""Absence is no evidence, and a host that a release took out of service stays counted."""

import pytest
from fleet.rollout_driver import BARE, NAME, Hosts

from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.protocol.copies import Drain
from tracker_raft.fleet.protocol.placements import EndPlacement
from tracker_raft.fleet.protocol.releases import RELEASES_KEPT
from tracker_raft.fleet.protocol.rollouts import ReportRunning
from tracker_raft.protocol.retention import SetOwnRetention


def says(hosts, peer, presence, **more):
    runs = hosts.running.get(peer, 0)
    hosts.ok(ReportRunning(peer, hosts.runs[peer], NAME, runs, presence=presence, **more))


def joins(hosts, peer):
    hosts.register(peer)
    assert hosts.asks(peer, 1, presence="waiting")
    hosts.succeed(peer, 1)


def loses(hosts, peer):
    assert hosts.asks(peer)
    hosts.fail(peer, down=True)
    says(hosts, peer, "absent", down=True)


def test_absent_hosts_take_no_room_and_follow_the_proof():
    hosts = Hosts("abc", version=10)
    hosts.tag(2)
    assert not any(hosts.asks(peer, presence="absent") for peer in "ab")
    hosts.restart_tracker()
    hosts.switch("c")
    assert hosts.rollout()["last_good"] == 2
    assert all(hosts.asks(peer, presence="absent") for peer in "ab")


def test_a_release_without_any_server_waits_for_a_restart_and_then_stays_pending():
    hosts = Hosts("a", version=10)
    says(hosts, "a", "absent")
    hosts.tag(2)
    assert "unproven" not in hosts.rollout()
    hosts.wait(AWAY_MS)
    assert (hosts.rollout()["unproven"], hosts.rollout()["last_good"]) == (True, 1)


def test_a_version_that_halted_after_a_proof_needs_a_new_one():
    hosts = Hosts("ab", version=10)
    hosts.tag(2)
    hosts.switch("a")
    assert hosts.asks("b")
    hosts.fail("b")
    hosts.release(1)
    for peer in "ab":
        says(hosts, peer, "absent")
    hosts.tag(2)
    assert hosts.rollout()["last_good"] == 1


@pytest.mark.parametrize("comes", ["before the release", "before the loss", "after the loss"])
def test_a_replacement_began_after_the_release_and_counts_once(comes):
    hosts = Hosts("abcd", version=10, at_once=2)
    for moment, then in (
        ("before the release", lambda: hosts.tag(2)),
        ("before the loss", lambda: [hosts.fail(one, down=True) for one in hosts.granted("ab")]),
        ("after the loss", hosts.restart_tracker),
    ):
        if moment == comes:
            joins(hosts, "x")
        then()
    hosts.tag(3)
    assert hosts.granted("cdx") == ("" if comes == "before the release" else "c")


@pytest.mark.parametrize("meanwhile", [None, "it switches", "the first is repaired"])
def test_a_host_that_only_comes_and_goes_replaces_no_second_one(meanwhile):
    hosts = Hosts("abc", version=10)
    hosts.tag(2)
    loses(hosts, "a")
    joins(hosts, "x")
    hosts.tag(3)
    if meanwhile == "it switches":
        hosts.switch("x")
    elif meanwhile:
        says(hosts, "a", "serving")
    says(hosts, "x", "absent")
    hosts.restart_tracker()
    hosts.tag(4)
    loses(hosts, "b")
    says(hosts, "x", "serving")
    hosts.tag(2)
    assert hosts.asks("c") == bool(meanwhile)


def test_a_recurring_script_replaces_only_one_of_the_hosts_that_vanish():
    hosts = Hosts("abc", version=10)
    joins(hosts, "x")
    for number, peer in enumerate("ab", 2):
        says(hosts, "x", "absent")
        hosts.tag(number)
        loses(hosts, peer)
        hosts.lose(peer)
        hosts.wait(AWAY_MS)
        hosts.restart_tracker()
        says(hosts, "x", "serving")
    hosts.tag(4)
    assert not hosts.asks("c")


def test_a_standby_replaces_again_while_a_host_that_another_replaced_is_down():
    hosts = Hosts("abcd", version=10)
    for number, lost, new in (4, "d", "y"), (2, "a", "x"):
        hosts.tag(number)
        loses(hosts, lost)
        joins(hosts, new)
    hosts.tag(3)
    says(hosts, "a", "serving")
    says(hosts, "x", "absent")
    hosts.tag(4)
    loses(hosts, "b")
    says(hosts, "x", "serving")
    hosts.tag(2)
    assert hosts.asks("c")


def test_only_a_later_server_replaces_one_that_fell_sick_between_releases():
    hosts = Hosts("a", version=10)
    joins(hosts, "b")
    says(hosts, "a", "crashing", down=True)
    hosts.tag(2)
    assert not hosts.asks("b")
    joins(hosts, "c")
    assert hosts.asks("b")


def test_a_server_that_restarts_replaces_nobody():
    hosts = Hosts("ab", version=10)
    hosts.tag(2)
    loses(hosts, "a")
    for version in (1, 3):
        says(hosts, "b", "absent")
        hosts.tag(version)
        says(hosts, "b", "serving")
    assert not hosts.asks("b")


@pytest.mark.parametrize("end", ["unplace", "relabel", "drain"])
def test_a_lost_host_stops_counting_when_it_leaves_the_service(end):
    hosts = Hosts("ab", version=10, on="pool=a", at_once=1)
    hosts.place(on="pool=b")
    for peer in "ab":
        hosts.register(peer, f"pool={peer}")
    hosts.switch("a", "b")
    hosts.tag(2)
    loses(hosts, "a")
    hosts.tag(3)
    assert not hosts.asks("b")
    if end == "relabel":
        hosts.register("a")
    else:
        hosts.ok(Drain("host-a") if end == "drain" else EndPlacement(NAME, "pool=a"))
    assert hosts.asks("b")


def test_a_host_that_fell_sick_between_releases_stops_counting_when_it_goes():
    hosts = Hosts("ab", version=10)
    says(hosts, "a", "crashing", down=True)
    hosts.lose("a")
    hosts.tag(2)
    assert hosts.asks("b")


@pytest.mark.parametrize(("version", "limit"), [(9, 4), (10, 2)])
def test_a_percentage_counts_servers(version, limit):
    hosts = Hosts("abcdefghi", version=version, at_once_percent=50)
    for peer in "ab":
        says(hosts, peer, "", no_command=True)
    says(hosts, "c", "absent")
    hosts.lose("d")
    assert hosts.rollout()["at_once"] == limit


def test_a_rollback_waits_for_no_host_that_has_gone():
    hosts = Hosts("ab", version=10)
    hosts.release(2)
    hosts.lose("a")
    hosts.release(1)
    assert hosts.rollout()["release"]["state"] == "complete"


def test_a_host_that_vanished_in_its_turn_leaves_room_for_a_rollback():
    hosts = Hosts("ab", version=10)
    hosts.tag(2)
    hosts.switch("a")
    assert hosts.asks("b")
    hosts.lose("b")
    hosts.release(1)
    assert (hosts.rollout()["release"]["state"], hosts.row("b")["state"]) == ("complete", "gone")


def test_a_first_release_that_killed_a_server_leaves_room_for_its_fix():
    hosts = Hosts("", version=10)
    for peer in "ab":
        hosts.register(peer)
    loses(hosts, "a")
    hosts.tag(2)
    assert hosts.asks("b")


def test_an_agent_that_keeps_dying_before_it_asks_again_loses_its_turn():
    hosts = Hosts("ab", version=10)
    hosts.tag(2)
    assert hosts.asks("a")
    for _ in range(3):
        hosts.restart("a")
    assert hosts.halted_at() == "a"


def test_a_soak_outlasts_its_placement_and_a_restore():
    hosts = Hosts("a", version=10)
    hosts.place(on="pool=old", soak_ms=0)
    hosts.ok(EndPlacement(NAME, "pool=old"))
    hosts.restore_backup()
    assert hosts.rollout()["soak_ms"] == 0
    assert "soak_ms" not in hosts.place(at_once=1)["placement"]


def test_a_host_that_has_linked_the_target_without_its_server_hears_of_a_halt():
    hosts = Hosts("ab", version=10)
    hosts.tag(2)
    hosts.switch("a")
    says(hosts, "a", "absent")
    assert hosts.asks("b")
    hosts.woken()
    hosts.fail("b")
    assert "a" in hosts.woken()


@pytest.mark.parametrize("version", [6, 7, 9])
def test_an_upgrade_takes_no_old_server_for_a_replacement(version):
    hosts = Hosts("ab", version=version)
    hosts.tag(2)
    assert hosts.asks("b")
    hosts.fail("b", down=True)
    hosts.raise_to(10)
    hosts.tag(3)
    assert not hosts.asks("a")


@pytest.mark.parametrize(
    ("version", "untested", "stays"), [(9, 3, False), (10, 3, True), (10, RELEASES_KEPT + 1, False)]
)
def test_the_last_proved_version_outlasts_untested_releases_for_a_while(version, untested, stays):
    hosts = Hosts("a", version=version)
    says(hosts, "a", "", no_command=True)
    hosts.ok(SetOwnRetention(BARE, 1))
    for number in range(5, 5 + untested):
        hosts.publish(str(number))
        hosts.tag(number)
        hosts.running["a"] = number
        hosts.mark("a", number)
        says(hosts, "a", "", no_command=True)
        assert hosts.rollout()["last_good"] == number
    assert (1 in hosts.versions()) == stays
    says(hosts, "a", "waiting")
    assert (hosts.rollout().get("undo") == 1) == stays

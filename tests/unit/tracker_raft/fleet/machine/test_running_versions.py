"""What runs is not taken away: by retention, by removal, by a release or by a drain."""

from __future__ import annotations

import pytest
from fleet.rollout_driver import BARE, NAME, Hosts
from machine_driver import content, publish

from tracker_raft.fleet.protocol.copies import Drain, ReleaseCopies
from tracker_raft.fleet.protocol.placements import EndPlacement
from tracker_raft.fleet.protocol.rollouts import ReportRunning
from tracker_raft.protocol.files import Remove
from tracker_raft.protocol.retention import SetRetention, Untag
from tracker_raft.protocol.swarm import Leave


def half_way(**placement):
    """Version 1 is the last good one, a runs 2, b switches to 3, and the tag names 4."""
    hosts = Hosts("ab", **placement)
    hosts.tag(2)
    hosts.switch("a")
    hosts.tag(3)
    assert hosts.asks("b")
    hosts.tag(4)
    return hosts


def test_retention_spares_the_versions_that_run_until_they_are_replaced():
    hosts = half_way()
    hosts.ok(SetRetention(versions_kept=1))
    hosts.publish("5")
    assert hosts.versions() == [1, 2, 3, 4, 5]
    hosts.succeed("b", 3)
    hosts.release(5)
    hosts.publish("6")
    assert hosts.versions() == [5, 6]


def test_retention_is_as_released_without_a_limit():
    hosts = half_way(on="")
    hosts.ok(SetRetention(versions_kept=1))
    hosts.publish("5")
    assert hosts.versions() == [4, 5]


def test_the_sweep_spares_running_versions_that_no_peer_serves():
    hosts = half_way()
    hosts.publish("5")
    for peer in "ab":
        hosts.ok(Leave(peer))
    hosts.ok(SetRetention(remove_unsourced_after_ms=1_000))
    hosts.wait(2_000)
    assert hosts.versions() == [1, 2, 3, 4]


def test_retention_spares_the_version_that_an_undo_would_return_to_in_a_halt():
    hosts = Hosts("a")
    hosts.ok(SetRetention(versions_kept=1))
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.fail("a", down=True)
    hosts.publish("5")
    assert hosts.rollout()["undo"] == 1 and hosts.versions() == [1, 2, 5]


def test_removing_the_last_good_version_makes_the_one_before_the_last_good():
    hosts = Hosts()
    hosts.release(2)
    hosts.tag(3)
    hosts.ok(Remove(f"{BARE}@v2"))
    assert (hosts.rollout()["last_good"], hosts.row("a")["runs"]) == (1, 2)


@pytest.mark.parametrize("removal", [Remove(BARE), Untag(BARE, "stable")], ids=str)
def test_hosts_keep_their_link_until_unplace_when_the_reference_names_nothing(removal):
    hosts = Hosts()
    hosts.ok(removal)
    assert hosts.held("a") == [NAME] and not hosts.placed()
    hosts.ok(EndPlacement(NAME))
    assert hosts.held("a") == []


def test_agents_are_woken_when_one_entry_ends_a_placement_and_removes_the_tag():
    hosts = Hosts()
    hosts.place(on="host=host-a")
    hosts.woken()
    hosts.together(EndPlacement(NAME, "host=host-a"), Untag(BARE, "stable"))
    assert hosts.woken() == {*"abc"}


def test_a_joining_host_is_woken_when_its_fallback_is_removed():
    hosts = Hosts()
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.fail("a")
    hosts.register("d")
    assert "fallback" in hosts.assignment("d")
    hosts.woken()
    hosts.ok(Remove(f"{BARE}@v1"))
    assert "d" in hosts.woken() and "fallback" not in hosts.assignment("d")


def test_without_a_limit_a_removal_takes_the_link_away_as_released():
    hosts = Hosts(on="")
    hosts.ok(Remove(BARE))
    assert hosts.held("a") == []


def test_a_name_that_begins_again_at_version_1_is_a_new_version():
    hosts = Hosts()
    hosts.ok(Remove(BARE))
    hosts.driver.ok(publish(BARE, "other"))
    hosts.tag(1)
    assert "last_good" not in hosts.rollout()
    assert all(row["state"] != "has" for row in hosts.rollout()["hosts"])


def test_a_release_does_not_move_a_placement_to_hosts_that_hold_the_new_files():
    hosts = Hosts("abcd", copies=2, at_once=1)
    chosen = hosts.placed()
    for peer in sorted({*"abcd"} - {*chosen}):
        hosts.mark(peer, 2, fetch_only=True)
    hosts.tag(2)
    hosts.wait(5_000)
    assert hosts.placed() == chosen


def drained():
    """Returns the hosts, the drained one and its successor."""
    hosts = Hosts("ab", copies=1, at_once=1)
    (before,) = hosts.placed()
    hosts.ok(Drain(f"host-{before}"))
    hosts.wait(1_000)
    (after,) = hosts.placed()
    assert after != before
    return hosts, before, after


def test_a_drained_host_keeps_its_link_and_its_files_until_its_successor_runs():
    hosts, before, after = drained()
    release = ReleaseCopies(before, (content("1"),))
    assert hosts.asks(after)
    assert hosts.held(before) == [NAME] and hosts.ok(release)["needed"]
    hosts.woken()
    hosts.succeed(after)
    assert hosts.held(before) == [] and before in hosts.woken()
    assert not hosts.ok(release)["needed"]


def test_a_drained_host_keeps_its_link_when_its_successor_fails():
    hosts, before, after = drained()
    assert hosts.asks(after)
    hosts.fail(after, down=True)
    assert hosts.held(before) == [NAME]


def test_a_drained_host_keeps_its_link_when_its_agent_restarts():
    hosts, before, _ = drained()
    hosts.lose(before)
    hosts.restart(before)
    assert hosts.held(before) == [NAME]


def test_a_host_that_was_drained_and_stopped_is_neither_shown_nor_counted():
    hosts = Hosts()
    hosts.ok(ReportRunning("a", 1, NAME, runs=1, down=True))
    hosts.ok(Drain("host-a"))
    hosts.lose("a")
    hosts.tag(2)
    assert [row["peer"] for row in hosts.rollout()["hosts"]] == ["b", "c"]
    assert hosts.asks("b")

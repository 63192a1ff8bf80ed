"""Rollouts at cluster version 6: releases take at most N servers out of service."""

from __future__ import annotations

import pytest
from audited_machine import Audited
from fleet.rollout_driver import BARE, NAME, Hosts
from machine_driver import publish

from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.rollouts.transitions import INTERRUPTED, SILENT
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.fleet.protocol.rollouts import Preheat, ReportRunning, SkipHost
from tracker_raft.fleet.protocol.turns import RetryRollout
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.signatures import Signature

both_agents = pytest.mark.parametrize("old", ["", "abcd"], ids=["new agents", "agents of 0.4.0"])


def halted(peers="abc", *, down=False, old="", **placement):
    """Version 2 has failed on host a."""
    hosts = Hosts(peers, old=old, **placement)
    hosts.tag(2)
    assert hosts.asks("a")
    assert hosts.fail("a", down=down)["halted"]
    return hosts


# -- what the trackers record ---------------------------------------------------------------------


@both_agents
def test_a_version_becomes_the_last_good_one_when_all_hosts_run_it(old):
    hosts = Hosts(old=old)
    hosts.tag(2)
    hosts.switch("a", "b")
    assert [hosts.row(peer)["runs"] for peer in "abc"] == [2, 2, 1]
    assert (hosts.rollout()["last_good"], hosts.rollout()["undo"]) == (1, 1)
    hosts.switch("c")
    assert (hosts.rollout()["last_good"], hosts.rollout()["undo"]) == (2, 1)


def test_a_version_that_no_host_runs_does_not_become_the_last_good_one():
    hosts = Hosts("a")
    hosts.lose("a")
    hosts.tag(2)
    assert hosts.rollout()["last_good"] == 1


def test_a_rollout_shows_how_long_a_host_has_been_switching():
    hosts = Hosts()
    hosts.tag(2)
    hosts.wait(500)
    assert hosts.granted("ab") == "a"
    hosts.wait(7_000)
    assert hosts.row("a")["switching_ms"] == 7_000
    assert "switching_ms" not in hosts.row("b")


def test_the_events_name_each_switch_and_halt_once():
    hosts = Hosts("ab")
    events = hosts.machine.placements.rollouts.current.events
    events.clear()
    hosts.tag(2)
    hosts.switch("a")
    assert hosts.asks("b") and hosts.asks("b")
    hosts.fail("b")
    assert [(one.what, one.host) for one in events] == [
        ("began", "host-a"),
        ("switched", "host-a"),
        ("began", "host-b"),
        ("halted", "host-b"),
    ]


def test_a_report_that_was_overtaken_changes_nothing():
    hosts = Hosts()
    hosts.ok(ReportRunning("a", 1, NAME, runs=1, serial=9))
    assert "down" not in hosts.ok(ReportRunning("a", 1, NAME, 1, True, serial=8))["turn"]
    assert hosts.refused(ReportRunning("a", 2, NAME, 1, True, serial=10))[0] == "conflict"


# -- the limit ------------------------------------------------------------------------------------


@both_agents
def test_a_new_version_is_tried_only_on_the_host_that_is_down(old):
    hosts = halted(down=True, old=old)
    for version in (3, 4):
        hosts.tag(version)
        assert hosts.granted("bc") == ""
        assert hosts.asks("a", down=True)
        assert hosts.granted("bc") == ""
        hosts.fail("a", down=True)


@both_agents
def test_the_others_follow_once_a_command_succeeds_on_the_host_that_was_down(old):
    hosts = halted(down=True, old=old)
    hosts.tag(3)
    assert not hosts.asks("b") and hosts.asks("a", down=True)
    hosts.woken()
    hosts.succeed("a")
    assert "b" in hosts.woken() and hosts.hint("b")["may_ask"]
    assert hosts.granted("cb") == "b"


def test_a_host_that_is_down_goes_first_although_the_limit_has_room():
    hosts = halted(down=True, at_once=2)
    hosts.tag(3)
    assert hosts.granted("bc") == ""


def test_a_host_that_has_returned_does_not_count():
    hosts = halted()
    hosts.tag(3)
    assert hosts.granted("bac") == "b"


def test_a_host_that_switches_to_a_superseded_version_still_counts():
    hosts = Hosts()
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.tag(3)
    assert hosts.granted("bc") == ""


@both_agents
def test_a_restart_of_the_agent_keeps_its_turn(old):
    hosts = Hosts(old=old)
    hosts.tag(2)
    assert hosts.granted("ab") == "a"
    hosts.lose("a")
    assert not hosts.asks("b")
    hosts.restart("a")
    hosts.wait(2 * AWAY_MS)
    assert hosts.granted("ba") == "a"


def test_a_restart_does_not_let_an_old_mark_say_that_a_host_is_in_service():
    hosts = Hosts()
    hosts.ok(ReportRunning("a", 1, NAME, runs=1, down=True))
    hosts.restart("a")
    assert hosts.hint("a").get("down")


def test_the_lowest_limit_of_a_reference_holds_for_all_its_placements():
    hosts = Hosts(on="host=host-a", at_once=1)
    hosts.place(on="host=host-b", at_once=3)
    assert hosts.place()["placement"]["at_once"] == 1
    hosts.tag(2)
    assert hosts.granted("cba") == "c"


def test_a_share_counts_each_host_once():
    hosts = Hosts("abcd", at_once_percent=50)
    hosts.place(on="host=host-a")
    hosts.place(on="host=host-b")
    hosts.tag(2)
    assert hosts.granted("abcd") == "ab"


def test_unplacing_the_selector_with_the_limit_keeps_the_limit_and_the_halt():
    hosts = halted(on="host=host-a", at_once=1)
    hosts.place()
    hosts.ok(EndPlacement(NAME, "host=host-a"))
    assert (hosts.rollout()["at_once"], hosts.halted_at()) == (1, "a")
    assert hosts.granted("bc") == ""


def test_limits_that_end_together_leave_the_same_limit_on_a_restarted_tracker():
    def limit_left(*, restart):
        hosts = Hosts(on="host=host-c")
        hosts.place(on="host=host-b", at_once=2, ttl_ms=1_000)
        hosts.place(on="host=host-a", at_once=1, ttl_ms=1_000)
        if restart:
            hosts.restart_tracker()
        hosts.wait(1_000)
        return hosts.rollout()["at_once"]

    assert limit_left(restart=True) == limit_left(restart=False)


def test_a_label_takes_neither_the_halt_nor_a_host_that_is_down_out_of_the_count():
    hosts = Hosts("", on="gpu=a", at_once=1)
    for peer in "abc":
        hosts.register(peer, "gpu=a")
    hosts.release(1)
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.fail("a", down=True)
    hosts.register("a", "gpu=b")
    assert hosts.halted_at() == "a"
    hosts.tag(3)
    assert hosts.granted("bc") == ""
    assert "it has left the placement" in hosts.rollout()["blocked"]["message"]


def test_the_last_limit_cannot_be_removed_in_a_halt():
    assert halted().refused(AddPlacement(NAME))[0] == "conflict"


def test_a_preheat_in_place_of_the_limited_placement_keeps_the_limit_for_the_others():
    hosts = Hosts(on="host=host-a", at_once=1)
    hosts.place()
    hosts.switch("b", "c")
    hosts.ok(Preheat(NAME, "host=host-a"))
    hosts.tag(2)
    assert hosts.granted("bc") == "b"


@both_agents
def test_without_a_limit_a_failure_holds_up_no_host(old):
    hosts = Hosts(old=old, on="")
    hosts.tag(2)
    assert hosts.granted("ab") == "ab"
    assert "halted" not in hosts.fail("a", down=True)
    assert hosts.asks("c")
    hosts.wait(10 * AWAY_MS)
    assert hosts.hint("a")["state"] == "failed"


# -- silence --------------------------------------------------------------------------------------


@both_agents
def test_a_host_that_dies_in_its_turn_halts_the_rollout_and_stays_down(old):
    hosts = Hosts(old=old)
    hosts.tag(2)
    assert hosts.granted("ab") == "a"
    hosts.lose("a")
    hosts.wait(AWAY_MS)
    assert hosts.rollout()["halted"]["message"] == SILENT
    hosts.tag(3)
    assert hosts.granted("bc") == ""
    assert "its agent is gone" in hosts.rollout()["blocked"]["message"]


def test_a_host_that_is_lost_outside_its_turn_halts_nothing():
    hosts = Hosts()
    hosts.tag(2)
    assert hosts.granted("abc") == "a"
    hosts.lose("b")
    hosts.wait(AWAY_MS)
    hosts.succeed("a")
    hosts.switch("c")
    assert hosts.rollout()["last_good"] == 2


@pytest.mark.parametrize("by_restart", [True, False])
def test_the_third_interruption_halts_the_rollout(by_restart):
    hosts = Hosts()
    hosts.tag(2)
    for before in range(3):
        assert hosts.halted_at() is None and hosts.asks("a", down=before > 0)
        if by_restart:
            hosts.restart("a")
        else:
            hosts.say("a", "done", interrupted=True, down=True)
    assert hosts.rollout()["halted"]["message"] == INTERRUPTED


def test_a_host_that_has_missed_its_grant_does_not_begin_after_a_halt():
    hosts = Hosts(at_once=2)
    hosts.tag(2)
    assert hosts.granted("ab") == "ab"
    assert hosts.fail("a")["halted"]
    assert not hosts.asks("b")


def test_the_third_restart_during_a_return_ends_the_turn():
    hosts = Hosts()
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.say("a", "returning", message="no such layer", down=True)
    for _ in range(3):
        assert hosts.row("a")["switch"] == "returning"
        hosts.restart("a")
    assert (hosts.row("a")["switch"], hosts.row("a")["down"]) == ("failed", True)


# -- sick hosts -----------------------------------------------------------------------------------


def test_a_failure_on_the_last_good_version_is_tried_again_after_growing_pauses():
    hosts = Hosts()
    hosts.register("d")
    for pause_ms in (5_000, 10_000, 20_000):
        assert hosts.asks("d")
        assert "halted" not in hosts.fail("d", down=True)
        hosts.wait(pause_ms - 1)
        assert hosts.row("d")["retries"] and not hosts.asks("d", down=True)
        hosts.wait(1)
        assert hosts.hint("d")["may_ask"]


@both_agents
def test_a_rollback_goes_past_a_sick_host(old):
    hosts = Hosts(old=old)
    hosts.tag(2)
    hosts.switch("a")
    assert hosts.asks("b")
    hosts.fail("b", down=True)
    hosts.tag(1)
    assert hosts.asks("b", down=True)
    assert "halted" not in hosts.fail("b", down=True)
    assert hosts.asks("a")


def test_an_undo_of_a_completed_rollout_goes_past_a_host_that_was_sick_before():
    hosts = Hosts()
    hosts.release(2)
    hosts.ok(ReportRunning("a", 1, NAME, runs=2, down=True))
    hosts.tag(hosts.rollout()["undo"])
    assert hosts.asks("a", down=True)
    assert "halted" not in hosts.fail("a", down=True)
    assert hosts.granted("bc") == "b"


def test_a_rollback_is_announced_to_a_host_whose_superseded_command_hangs():
    hosts = Hosts()
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.tag(3)
    assert "back" not in hosts.hint("a")
    hosts.woken()
    hosts.tag(1)
    assert hosts.hint("a")["back"] and "a" in hosts.woken()


@both_agents
def test_a_rollout_completes_without_a_skipped_host(old):
    hosts = halted(down=True, old=old)
    assert hosts.skip("a") == 1
    hosts.switch("b", "c")
    assert hosts.rollout()["last_good"] == 2 and hosts.row("a")["skipped"]


def test_a_skip_lasts_until_the_host_works_again():
    hosts = halted(down=True)
    hosts.skip("a")
    hosts.tag(3)
    assert hosts.asks("a", down=True)
    assert "halted" not in hosts.fail("a", down=True)
    hosts.tag(4)
    hosts.switch("a")
    assert "skipped" not in hosts.row("a")


def test_skipping_a_host_whose_command_hangs_frees_its_turn():
    hosts = Hosts()
    hosts.tag(2)
    assert hosts.granted("ab") == "a"
    hosts.skip("a")
    assert hosts.granted("bc") == "b"


def test_a_skipped_host_that_succeeds_is_in_service_again():
    hosts = Hosts(old="a")
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.skip("a")
    hosts.succeed("a")
    assert not {"down", "skipped"} & hosts.row("a").keys()


def test_a_skip_needs_a_placement_a_limit_and_a_host():
    hosts = halted()
    assert hosts.refused(SkipHost(BARE, "host-a"))[0] == "not_found"
    code, message = hosts.refused(SkipHost(NAME, "host-z"))
    assert code == "not_found" and "host-a" in message
    assert Hosts(on="").refused(SkipHost(NAME, "host-a"))[0] == "conflict"
    assert Hosts().skip("a") == 0


def test_a_retry_begins_at_the_host_that_failed():
    hosts = halted()
    assert hosts.granted("bc") == ""
    assert hosts.ok(RetryRollout(NAME)) == {"cleared": 1}
    assert hosts.granted("bca") == "a"


# -- hosts that join ------------------------------------------------------------------------------


def test_a_host_that_joins_during_a_halt_gets_the_last_good_version():
    hosts = halted()
    hosts.register("d")
    assert hosts.assignment("d")["fallback"]["version"] == 1
    assert "fallback" not in hosts.assignment("b")
    assert not hosts.asks("d", 2) and hosts.asks("d", 1)
    hosts.succeed("d", 1)
    assert hosts.row("d")["runs"] == 1 and hosts.halted_at() == "a"


@pytest.mark.parametrize("is_tag_signed", [True, False])
def test_a_signed_fallback_is_offered_only_with_the_earlier_signature_of_the_tag(is_tag_signed):
    def signed(time_ms, version):
        return Signature(time_ms, bytes(16), bytes(32), version, bytes(64)).packed()

    hosts = Hosts("a", driver=Audited())
    hosts.driver.ok(publish(BARE, "5", replace=True, signature=signed(1, 5)))
    pointer = signed(2, 5) if is_tag_signed else b""
    hosts.ok(Tag(BARE, "stable", 5, pointer=pointer))
    hosts.switch("a")
    hosts.ok(Tag(BARE, "stable", 2, pointer=signed(3, 2)))
    assert hosts.rollout()["last_good"] == 5 and hosts.asks("a")
    hosts.fail("a")
    hosts.register("d")
    offered = hosts.assignment("d").get("fallback")
    assert offered["pointer"] == pointer if is_tag_signed else offered is None


def test_a_host_that_runs_nothing_is_woken_when_the_rollout_halts():
    hosts = Hosts()
    hosts.tag(2)
    hosts.register("d")
    assert hosts.asks("a")
    hosts.woken()
    hosts.fail("a")
    assert "d" in hosts.woken() and "fallback" in hosts.assignment("d")


# -- preheats -------------------------------------------------------------------------------------


def preheated(old=""):
    hosts = Hosts("ab", old=old, on="host=host-a", at_once=1)
    assert hosts.ok(Preheat(NAME))["placement"]["fetch_only"]
    hosts.tag(2)
    return hosts


@both_agents
def test_a_preheated_host_gets_no_turn_and_holds_up_no_rollout(old):
    hosts = preheated(old)
    assert hosts.assignment("b")["fetch_only"] and "fetch_only" not in hosts.assignment("a")
    assert not hosts.asks("b")
    hosts.switch("a")
    assert hosts.rollout()["last_good"] == 2


def test_a_preheated_host_has_the_version_without_running_it():
    hosts = preheated()
    hosts.mark("b", 2, fetch_only=True)
    assert hosts.row("b")["state"] == "has" and "runs" not in hosts.row("b")


def test_a_preheat_alone_makes_no_version_the_last_good_one():
    hosts = Hosts("a")
    hosts.ok(Preheat(NAME))
    hosts.tag(2)
    hosts.mark("a", 2)
    assert hosts.rollout()["last_good"] == 1


def test_an_old_agent_that_waits_in_a_preheat_may_switch_once_it_is_placed():
    hosts = preheated("b")
    assert not hosts.asks("b")
    hosts.woken()
    hosts.place()
    assert "b" in hosts.woken() and "state" not in hosts.hint("b")
    assert hosts.asks("b")

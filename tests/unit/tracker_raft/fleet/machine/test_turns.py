"""Turns: up to N hosts switch at a time, and the first failure halts the rollout."""

from __future__ import annotations

import pytest
from audited_machine import ANN, BOB, Audited
from machine_driver import Driver, content, publish

from tracker_raft.errors import BadRequest, Damaged, Unsupported
from tracker_raft.fleet.machine.legacy.rollouts5 import turns
from tracker_raft.fleet.machine.legacy.rollouts5.rows import TurnRow
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReportCopies
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement, ReadRollout
from tracker_raft.fleet.protocol.turns import ReadSwitches, ReportTurn, RetryRollout, parse_at_once
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.placed_repos import repo_name
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.retention import Tag

NAME = "team/m@stable"
RETRY = RetryRollout(NAME).to_wire()


class Hosts:
    """Agents of a placement of ``NAME``, which refers to version 2 of 3."""

    def __init__(self, peers="abc", driver=None, **pace):
        self.driver = driver = driver or Driver()
        self.machine = driver.machine
        driver.raw(0, 0, 0, {"op": "raise_version", "version": 5})
        for version in "123":
            driver.ok(publish("team/m", version, replace=True))
        self.tag(2)
        for peer in peers:
            self.register(peer)
        self.place(**(pace or {"at_once": 1}))

    def tag(self, version):
        self.driver.ok(Tag("team/m", "stable", version).to_wire())

    def place(self, **fields):
        return self.driver.ok(AddPlacement(NAME, **fields).to_wire())

    def register(self, peer, labels="", run=1, lease_ms=60_000):
        said = RegisterAgent(peer, f"host-{peer}", labels, lease_ms=lease_ms, run=run)
        self.driver.ok(said.to_wire())

    def say(self, peer, step="ask", version=2, run=1, **more):
        return self.driver.ok(turn(peer, step, version, run, **more))["turn"]

    def gets(self, peer, version=2, **more):
        return self.say(peer, version=version, **more).get("granted", False)

    def hint(self, peer):
        return self.machine.placements.assignments(peer)["assignments"][0].get("turn", {})

    def rollout(self):
        return self.driver.query(ReadRollout(NAME))

    def switches(self):
        return {row["peer"]: row["switch"] for row in self.rollout()["hosts"] if "switch" in row}


def turn(peer, step="ask", version=2, run=1, **more):
    return ReportTurn(peer, run, NAME, version, content(str(version)), step, **more).to_wire()


def test_a_free_place_wakes_the_next_host_and_no_other():
    hosts = Hosts("abcd")
    assert [hosts.gets(peer) for peer in "acbd"] == [True, False, False, False]
    assert hosts.gets("a"), "a repeated ask"
    hosts.machine.placements.take_affected()
    hosts.say("a", "done")
    assert [*hosts.machine.placements.take_affected()] == ["a", "c"]
    assert [peer for peer in "abcd" if hosts.hint(peer).get("may_ask")] == ["c"]
    assert [hosts.gets(peer) for peer in "bc"] == [False, True]


def test_a_refused_ask_changes_the_assignments():
    """Broken: a host that saw "ask now", and was refused, sleeps through the next "ask now"."""
    hosts = Hosts()
    assert [hosts.gets(peer) for peer in "ab"] == [True, False]
    hosts.say("a", "done")
    before = hosts.hint("b")
    hosts.say("c", "failed")
    assert not hosts.gets("b")
    hosts.driver.ok(RETRY)
    hosts.say("c", "done")
    assert before["may_ask"] and hosts.hint("b")["may_ask"] and hosts.hint("b") != before


def test_a_failure_halts_until_a_retry_also_when_its_host_is_forgotten():
    hosts = Hosts("bc")
    hosts.register("a", lease_ms=1_000)
    assert hosts.gets("a")
    hosts.say("a", "returning", message="shape mismatch", previous=1)
    halt = {"peer": "a", "host": "host-a", "message": "shape mismatch", "previous": 1}
    assert hosts.rollout()["halted"] == halt
    assert hosts.rollout()["hosts"][0].items() >= {**halt, "state": "failed"}.items()
    for time_ms in 2_000, 4_000_000, 4_000_001:
        hosts.driver.tick(time_ms)
    hosts.driver.session = hosts.driver.open()
    hosts.register("b")
    assert "a" not in [row["peer"] for row in hosts.rollout()["hosts"]]
    assert hosts.say("b")["halted"] and not hosts.gets("b")
    assert hosts.driver.query(ReadSwitches())["rollouts"] == [
        {"name": NAME, "version": 2, "at_once": 1, "queued": 1, "switching": 0, "failed": 1}
        | {"halted": True, "failure": halt}
    ]
    assert hosts.driver.ok(RETRY) == {"cleared": 1}
    assert hosts.gets("b")


@pytest.mark.parametrize("by", ["retry", "tag"])
def test_a_host_that_still_returns_keeps_its_turn_and_halts_no_new_rollout(by):
    hosts = Hosts()
    assert hosts.gets("a")
    hosts.say("a", "returning", message="no")
    if by == "retry":
        hosts.driver.ok(RETRY)
    else:
        hosts.tag(1)
        hosts.tag(2)
    assert "halted" not in hosts.rollout() and not hosts.gets("b")
    assert hosts.switches() == {"a": "switching", "b": "queued"}
    hosts.say("a", "failed")
    assert [hosts.gets(peer) for peer in "ba"] == [False, True]


def test_a_retry_begins_with_the_host_that_failed():
    """Broken: each retry of a broken version takes another healthy server down."""
    hosts = Hosts()
    assert [hosts.gets(peer) for peer in "cab"] == [True, False, False]
    hosts.say("c", "failed")
    hosts.driver.ok(RETRY)
    assert [peer for peer in "abc" if hosts.hint(peer).get("may_ask")] == ["c"]
    assert [hosts.gets(peer) for peer in "abc"] == [False, False, True]


def test_a_halted_rollout_keeps_its_limit():
    """Broken: a script that repeats a plain ``place`` sends the broken version to all hosts."""
    hosts = Hosts()
    hosts.say("a", "failed")
    code, message = hosts.driver.refused(AddPlacement(NAME).to_wire())
    assert code == "conflict" and "halted at host-a" in message
    hosts.place(at_once=3)
    assert not hosts.gets("b")
    hosts.tag(1)
    assert "at_once" not in hosts.place()["placement"]


def test_a_switch_to_an_older_version_counts_but_its_failure_halts_nothing():
    hosts = Hosts()
    assert [hosts.gets(peer) for peer in "ab"] == [True, False]
    hosts.tag(3)
    assert hosts.switches() == {"a": "switching"}
    assert not (hosts.gets("a") or hosts.gets("a", 3) or hosts.gets("c", 2) or hosts.gets("b", 3))
    hosts.say("a", "failed", message="no")
    assert hosts.gets("b", 3)


def test_a_turn_outlasts_a_restart_but_not_the_lease():
    hosts = Hosts("bc")
    hosts.register("a", lease_ms=1_000)
    assert [hosts.gets(peer, serial=9) for peer in "abc"] == [True, False, False]
    hosts.register("a", run=2, lease_ms=1_000)
    hosts.register("b", run=2)
    assert hosts.switches() == {"a": "switching", "c": "queued"}
    assert hosts.driver.refused(turn("a", "done"))[0] == "conflict"
    assert hosts.gets("a", run=2, serial=1)
    hosts.driver.tick(1_000)
    assert hosts.driver.refused(turn("a", run=2))[0] == "not_found"
    assert hosts.gets("c", serial=10)


def test_a_late_report_frees_no_turn_that_is_in_use():
    hosts = Hosts()
    assert hosts.gets("a", serial=1) and hosts.gets("a", serial=3)
    hosts.say("a", "done", serial=2)
    assert not hosts.gets("b")


def test_a_host_without_a_pace_needs_no_place_and_does_not_try_again():
    hosts = Hosts(at_once=0)
    assert hosts.hint("a") == {} and hosts.gets("a")
    hosts.say("a", "failed", message="no")
    assert [hosts.gets(peer) for peer in "abc"] == [False, True, True]
    assert not {"halted", "at_once"} & hosts.rollout().keys()


def test_placing_again_keeps_the_turns_and_unplacing_clears_them():
    hosts = Hosts(at_once=0)
    assert hosts.gets("a")
    assert hosts.place(at_once=2)["placement"]["at_once"] == 2
    assert [hosts.gets(peer) for peer in "bc"] == [True, False]
    hosts.say("a", "failed")
    hosts.driver.ok(EndPlacement(NAME).to_wire())
    assert hosts.driver.query(ReadSwitches())["rollouts"] == []
    assert hosts.driver.refused(RETRY)[0] == "not_found"


def test_a_ready_mark_does_not_count_while_the_host_switches_away():
    """Broken: after a quick rollback the wait ends while a host loads the other version."""
    hosts = Hosts("a")
    mark = hosts.machine.placements.due((NAME, "")).mark
    revision = hosts.machine.placements.assignments("a")["copies"]
    hosts.driver.ok(ReportCopies("a", revision, (content("2"),), ready=mark).to_wire())
    hosts.tag(3)
    assert hosts.gets("a", 3)
    hosts.tag(2)
    assert hosts.rollout()["hosts"][0]["state"] != "has"
    hosts.say("a", "done", 3)
    assert hosts.rollout()["hosts"][0]["state"] == "has"


def test_only_hosts_of_the_placement_can_halt_it_and_only_publishers_retry():
    driver = Audited(ANN)
    driver.ok({"op": "create_namespace", "namespace": "team"})
    hosts = Hosts("", driver, on="gpu=a", at_once_percent=25)
    hosts.register("a", "gpu=a")
    hosts.register("other", "gpu=b")
    driver.ok({"op": "close_namespace", "namespace": "team", "closed": True})
    assert hosts.say("other", "failed") == {} and hosts.gets("a")
    hosts.say("a", "failed")
    driver.become(BOB)
    hosts.register("stranger", "gpu=a")
    assert hosts.say("stranger", "failed") == hosts.say("stranger") == {}
    assert driver.refused(RETRY)[0] == "forbidden"
    assert hosts.machine.query(ReadSwitches(), Actor(*BOB))["rollouts"] == []
    driver.become(ANN)
    assert driver.ok(RETRY) == {"cleared": 1}
    rows = hosts.machine.newest_actions(10, 0)
    details = {row["action"]: row["detail"] for row in rows}
    assert details["place"] == "all copies on gpu=a, 25% at once"
    assert details["retry_rollout"] == "1 failed host" and "turn" not in details


def test_a_restored_backup_keeps_the_pace_and_the_halt():
    hosts = Hosts(at_once=2)
    assert [hosts.gets(peer) for peer in "abc"] == [True, True, False]
    hosts.say("a", "returning", message="no")
    restored = TrackerMachine.restore(hosts.machine.for_new_cluster(1_000).snapshot())
    (found,) = restored.query(ReadSwitches())["rollouts"]
    assert [found[key] for key in ("at_once", "queued", "switching", "failed")] == [2, 0, 0, 1]
    assert found["halted"]


def test_a_full_table_refuses_more_hosts_but_lets_a_rollout_go_on_and_halt(monkeypatch):
    monkeypatch.setattr(turns, "TURNS_MAX", 0)
    hosts = Hosts()
    assert hosts.gets("a")
    assert hosts.driver.refused(turn("b"))[0] == "limit_reached"
    assert hosts.say("b", "failed")["halted"]
    assert hosts.driver.refused(turn("c", "failed"))[0] == "limit_reached"


def test_an_older_cluster_refuses_a_pace_and_names_the_cure():
    driver = Driver()
    driver.raw(0, 0, 0, {"op": "raise_version", "version": 4})
    driver.ok(publish("m", "1"))
    code, message = driver.refused(AddPlacement("m", at_once=1).to_wire())
    assert code == "unsupported" and "Upgrade all trackers to release 0.4.0" in message
    assert driver.refused(turn("a"))[0] == "unsupported"
    with pytest.raises(Unsupported):
        driver.query(ReadSwitches())


@pytest.mark.parametrize("value", [0, -1, True, 1.5, "", "0%", "101%", "2.5%", "x", 10_001])
def test_an_invalid_pace_is_refused(value):
    with pytest.raises(BadRequest, match="from 1% to 100%"):
        parse_at_once(value)


def test_a_pace_is_hosts_or_a_share_of_a_name_with_versions():
    assert [*map(parse_at_once, (3, "3", "25%"))] == [(3, 0), (3, 0), (0, 25)]
    with pytest.raises(BadRequest, match="one of them"):
        AddPlacement("m", at_once=1, at_once_percent=1)
    with pytest.raises(BadRequest, match="hf://org/model"):
        AddPlacement(repo_name("hf://org/model"), at_once=1)


@pytest.mark.parametrize("field", TurnRow._fields)
@pytest.mark.parametrize("odd", [None, -1, 1.5, "\x1b[2J", b"x", ()])
def test_a_snapshot_with_an_invalid_turn_is_damaged(field, odd):
    """The row is in the digest too, so only its check can refuse it."""
    hosts = Hosts()
    assert hosts.gets("a")
    table = hosts.machine.placements.rollouts.version5
    row = table.get(NAME, "a")
    table._rows[NAME, "a"] = forged = row._replace(**{field: odd})
    hosts.machine._digest.remove("turn", *row)
    hosts.machine._digest.add("turn", *(forged if odd != () else row))
    with pytest.raises(Damaged):
        TrackerMachine.restore(hosts.machine.snapshot())


def test_a_pace_within_a_wider_one_adds_nothing_to_the_shown_limit():
    hosts = Hosts(on="gpu=a", at_once=1)
    hosts.place(on="gpu=b", at_once=2)
    assert hosts.rollout()["at_once"] == 3
    hosts.place(at_once=2)
    assert hosts.rollout()["at_once"] == 2
    hosts.place(at_once=2, copies=2)
    assert hosts.rollout()["at_once"] == 5

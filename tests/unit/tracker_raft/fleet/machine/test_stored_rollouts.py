"""The rows of rollouts: across the rise to cluster version 6, in backups, and at their limits."""

from __future__ import annotations

import msgpack
import pytest
from audited_machine import ANN, BOB, Audited
from fleet.placement_driver import BOSS
from fleet.rollout_driver import NAME, Hosts
from machine_driver import content, publish

from tracker_raft.config import MachineLimits, WireLimits
from tracker_raft.errors import Damaged, NotFound
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.copies.table import TO_FETCH_MAX
from tracker_raft.fleet.machine.rollouts import stored, table
from tracker_raft.fleet.protocol.copies import KeepVersion, RegisterAgent, ReportCopies, ready_mark
from tracker_raft.fleet.protocol.placements import (
    AddPlacement,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.rollouts import Preheat, ReportRunning, ReportSwitch, SkipHost
from tracker_raft.fleet.protocol.turns import ReadSwitches
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.fields import NAME_BYTES_MAX
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.namespaces import CloseNamespace, CreateNamespace
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.signatures import Signature

# -- the rise from version 5 ----------------------------------------------------------------------


def switching(version=6, **placement):
    """Host a switches to version 2, and c and b wait in this order."""
    hosts = Hosts(version=version, **placement)
    hosts.tag(2)
    assert hosts.granted("acb") == "a"
    return hosts


@pytest.mark.parametrize(
    "operation",
    [
        ReportSwitch("a", 1, NAME, 1, content("1"), "ask"),
        ReportRunning("a", 1, NAME),
        SkipHost(NAME, "a"),
        Preheat(NAME),
    ],
    ids=lambda operation: operation.op,
)
def test_version_5_refuses_the_new_operations(operation):
    assert Hosts(version=5).refused(operation)[0] == "unsupported"


def test_the_rise_keeps_the_turn_and_the_order_of_the_queue():
    hosts = switching(5)
    hosts.raise_to(6)
    assert hosts.granted("bca") == "a"
    hosts.succeed("a")
    assert hosts.granted("bc") == "c"


@pytest.mark.parametrize("step", ["returning", "failed"])
def test_the_rise_keeps_a_halt_and_finds_the_way_back(step):
    hosts = switching(5)
    hosts.say("a", step, message="no")
    before = hosts.rollout()["halted"]
    hosts.raise_to(6)
    assert (hosts.rollout()["halted"], hosts.rollout()["undo"]) == (before, 1)
    hosts.say("a", "failed", down=True)
    hosts.tag(3)
    assert hosts.granted("bc") == ""


def test_the_rise_makes_a_completed_version_the_last_good_one():
    hosts = Hosts(version=5)
    hosts.raise_to(6)
    assert hosts.rollout()["last_good"] == 1


def test_after_the_rise_agents_are_woken_to_say_what_their_hosts_run():
    hosts = Hosts(version=5)
    hosts.woken()
    hosts.raise_to(6)
    assert hosts.woken() == {*"abc"} and hosts.hint("b")["runs"] == 0
    hosts.ok(ReportRunning("b", 1, NAME, runs=1))
    hosts.tag(2)
    assert hosts.row("b")["runs"] == 1


# -- backups --------------------------------------------------------------------------------------


def test_a_backup_keeps_the_halt_the_last_good_version_and_preheats():
    hosts = switching()
    hosts.ok(Preheat(NAME, "gpu=spare"))
    hosts.fail("a", down=True)
    hosts.restore_backup()
    assert (hosts.halted_at(), hosts.rollout()["last_good"]) == ("a", 1)
    placements = hosts.driver.query(ReadPlacements())["placements"]
    assert [row.get("fetch_only", False) for row in placements] == [False, True]
    hosts.register("b")
    hosts.tag(3)
    assert not hosts.asks("b")


def test_a_turn_from_a_backup_waits_for_its_host_and_then_halts():
    hosts = switching()
    hosts.wait(1_000)
    hosts.restore_backup()
    hosts.register("b")
    assert not hosts.asks("b") and hosts.halted_at() is None
    hosts.wait(AWAY_MS)
    assert hosts.halted_at() == "a"


def test_a_host_goes_on_with_its_turn_from_a_backup():
    hosts = switching()
    hosts.restore_backup()
    hosts.register("a")
    hosts.wait(2 * AWAY_MS)
    assert hosts.asks("a")


def test_the_first_host_that_returns_after_a_restore_does_not_complete_the_rollout():
    hosts = switching()
    hosts.succeed("a")
    hosts.wait(1_000)
    hosts.restore_backup()
    hosts.register("a")
    hosts.mark("a", 2)
    hosts.register("b")
    assert hosts.rollout()["last_good"] == 1


def test_after_a_restore_a_rollout_completes_without_hosts_that_do_not_come_back():
    hosts = switching()
    hosts.succeed("a")
    hosts.wait(1_000)
    hosts.restore_backup()
    hosts.register("a")
    hosts.mark("a", 2)
    hosts.restart_tracker()
    assert hosts.machine.next_expiry_ms() == hosts.machine.time_ms + AWAY_MS
    hosts.wait(AWAY_MS)
    assert hosts.rollout()["last_good"] == 2


# -- limits ---------------------------------------------------------------------------------------


def test_a_full_table_refuses_to_queue_but_lets_a_rollout_go_on_and_halt(monkeypatch):
    hosts = Hosts()
    monkeypatch.setattr(table, "SPECIAL_MAX", 0)
    hosts.tag(2)
    assert hosts.asks("a")
    assert hosts.refused(hosts.report("b", "ask", 2))[0] == "limit_reached"
    assert hosts.fail("a")["halted"]


def test_rollouts_complete_without_room_to_record_what_hosts_run(monkeypatch):
    monkeypatch.setattr(stored, "PLAIN_MAX", 0)
    hosts = Hosts()
    hosts.release(2)
    assert hosts.rollout()["last_good"] == 2
    assert hosts.hint("a") == {"paced": True}


def test_unplace_leaves_no_rows():
    hosts = switching()
    hosts.fail("a", down=True)
    hosts.ok(EndPlacement(NAME))
    tables = hosts.machine.placements.rollouts.tables()
    assert [row for one in tables for row in one.after(None)] == []


def signed(version):
    """Of the greatest length."""
    return Signature(version, bytes(16), bytes(32), version, bytes(64), bytes(64)).packed()


@pytest.mark.full
def test_the_assignments_of_a_host_that_joins_the_most_halted_rollouts_fit_into_a_frame():
    driver, tag, most = Audited(BOSS), "t" * 63, MachineLimits().placements_max
    driver.raw(0, 0, 0, {"op": "raise_version", "version": 6})
    driver.ok(RegisterAgent("a", "a").to_wire())
    more = {"owner": "o" * 128, "group": "g" * 128, "replace": True}
    names = [f"{number:03}".ljust(NAME_BYTES_MAX, "n") for number in range(most)]
    marks = b""
    for name in names:
        for version in (1, 2):
            driver.ok(publish(name, f"{name}{version}", **more, signature=signed(version)))
        driver.ok(Tag(name, tag, 1, pointer=signed(1)).to_wire())
        driver.ok(AddPlacement(f"{name}@{tag}", at_once=1).to_wire())
        (file,) = driver.query(Lookup(f"{name}@{tag}"))["files"]
        marks += ready_mark(f"{name}@{tag}", FileRecord.from_wire(file))
    revision = driver.machine.placements.assignments("a")["copies"]
    driver.ok(ReportCopies("a", revision, ready=marks).to_wire())
    driver.ok(RegisterAgent("b", "b").to_wire())
    for name in names:
        driver.ok(Tag(name, tag, 2, pointer=signed(2)).to_wire())
        for peer, step in (("a", "failed"), ("b", "ask")):
            said = peer, 1, f"{name}@{tag}", 2, content(f"{name}2"), step
            driver.ok(ReportSwitch(*said).to_wire())
    for name in names[:TO_FETCH_MAX]:
        driver.ok(KeepVersion(name).to_wire())
    reply = driver.machine.placements.assignments("b")
    assert len(reply["assignments"]) == most and "fallback" in reply["assignments"][0]
    assert len(msgpack.packb(reply)) < WireLimits().client_frame_bytes_max - 1_000


# -- forged snapshots -----------------------------------------------------------------------------


def forge(hosts, kind, field, odd):
    """A snapshot in which the first row of a table has another value, and a fitting hash."""
    rows = hosts.machine.placements.rollouts.current.stored
    kept = rows._hosts if kind == "rollout_host" else rows._good
    key, row = kept.peekitem(0)
    kept[key] = forged = row._replace(**{field: odd})
    if kind == "rollout_host":
        row, forged = row.stored(), forged.stored()
    hosts.machine._digest.remove(kind, *row)
    hosts.machine._digest.add(kind, *forged)
    return hosts.machine.snapshot()


@pytest.mark.parametrize(
    ("kind", "field", "odd"),
    [
        ("rollout_host", "name", "team/a"),
        ("rollout_host", "peer", ""),
        ("rollout_host", "runs", -1),
        ("rollout_host", "runs", True),
        ("rollout_host", "is_down", 1),
        ("rollout_host", "state", "resting"),
        ("rollout_host", "content", b""),
        ("rollout_host", "is_cleared", True),
        ("rollout_host", "asks", 2**64 - 1),
        ("rollout_host", "message", "a\nb"),
        ("last_good", "name", "team/a"),
        ("last_good", "version", "1"),
        ("last_good", "content", b"short"),
        ("last_good", "pointer", b"short"),
        ("last_good", "before", 3),
    ],
)
def test_a_snapshot_with_a_forged_row_is_refused(kind, field, odd):
    with pytest.raises(Damaged):
        TrackerMachine.restore(forge(switching(), kind, field, odd))


def test_a_row_that_is_forged_with_a_valid_value_loads():
    assert TrackerMachine.restore(forge(switching(), "rollout_host", "runs", 3)).version == 6


# -- closed namespaces ----------------------------------------------------------------------------


def closed():
    """Bob has no role in the namespace, and his agent is z."""
    driver = Audited(ANN)
    driver.ok(CreateNamespace("team").to_wire())
    hosts = switching(driver=driver)
    hosts.ok(CloseNamespace("team"))
    driver.become(BOB)
    hosts.register("z")
    return hosts


def test_an_agent_learns_nothing_of_a_closed_namespace_and_cannot_halt_its_rollout():
    hosts = closed()
    for step in ("ask", "failed"):
        assert hosts.say("z", step, down=True) == {}
    assert hosts.ok(ReportRunning("z", 1, NAME, runs=2, down=True)) == {"turn": {}}
    assert hosts.held("z") == [] and hosts.halted_at() is None
    assert hosts.driver.query(ReadSwitches())["rollouts"][0]["down"] == 0


def test_a_publisher_without_a_role_cannot_see_skip_or_preheat():
    hosts = closed()
    assert hosts.machine.query(ReadSwitches(), Actor(*BOB))["rollouts"] == []
    with pytest.raises(NotFound):
        hosts.machine.query(ReadRollout(NAME), Actor(*BOB))
    for operation in (SkipHost(NAME, "host-a"), Preheat(NAME)):
        assert hosts.refused(operation)[0] == "forbidden"


def test_an_agent_that_loses_its_right_in_its_turn_learns_of_no_later_version():
    driver = Audited(ANN)
    driver.ok(CreateNamespace("team").to_wire())
    hosts = Hosts(driver=driver)
    hosts.tag(2)
    driver.become(BOB)
    hosts.register("z")
    assert hosts.asks("z")
    driver.become(ANN)
    hosts.ok(CloseNamespace("team"))
    hosts.tag(3)
    assert hosts.assignments("z")["assignments"] == [] and hosts.held("z") == []
    assert not hosts.asks("a")

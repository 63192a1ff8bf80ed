"""Counts the functions that applying a write enters."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest
from audited_machine import Audited
from fleet.placement_driver import BOSS, LEASE_MS, place, report, unplace
from machine_driver import content, join, publish, publish_many

import tracker_raft
from tracker_raft.fleet.protocol.copies import RegisterAgent
from tracker_raft.fleet.protocol.staging import Stage
from tracker_raft.machine.names.record import Version
from tracker_raft.machine.tables import LETS_FLEET_REST
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import BindOrigin
from tracker_raft.protocol import wire
from tracker_raft.protocol.entries import pack_entry
from tracker_raft.protocol.files import Lookup, Remove
from tracker_raft.protocol.retention import SetRetention, Tag, Untag
from tracker_raft.protocol.sessions import CloseSession
from tracker_raft.versions import NEWEST

PACKAGE = Path(tracker_raft.__file__).parent
DAY_MS = 86_400_000


def entered(run: Callable[[], object]) -> list[tuple[str, ...]]:
    """The path of the module of each of our functions that ``run`` calls."""
    files: list[str] = []
    before = sys.getprofile()
    sys.setprofile(
        lambda frame, event, _: event == "call" and files.append(frame.f_code.co_filename)
    )
    try:
        run()
    finally:
        sys.setprofile(before)
    paths = map(Path, files)
    return [path.relative_to(PACKAGE).parts for path in paths if path.is_relative_to(PACKAGE)]


def outside_the_core(run: Callable[[], object]) -> set[tuple[str, ...]]:
    return {parts for parts in entered(run) if parts[0] in ("fleet", "origins")}


def cluster() -> Audited:
    driver = Audited(BOSS)
    driver.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))
    driver.ok(publish("model", "weights"))
    driver.machine.on_assignments(lambda: None)
    return driver


def wait(driver: Audited, duration_ms: int) -> None:
    driver.tick(driver.machine.time_ms + duration_ms)


def write_everything(driver: Audited) -> None:
    machine = driver.machine
    driver.become(BOSS)
    for names in ("a", "bc"):
        assert all("ok" in one for one in driver.entry(*map(driver.row, names)).replies)
    driver.ok(SetRetention(2, 1_000, 2_000).to_wire())
    for label in "123":
        driver.ok(publish("a", label, replace=True))
    for version in (4, 3):
        driver.ok(Tag("a", "stable", version).to_wire())
    driver.ok(Untag("a", "stable").to_wire())
    driver.ok(publish_many(*((name, content(name), 1, 9, 16384, "", "", False) for name in "de")))
    driver.ok(join("p", "3", complete=True))
    driver.ok({"op": "renew", "peers": ["p"]})
    for name in ("a@v3", "b"):
        driver.ok({"op": "remove", "name": name})
    machine.query(Lookup("a"))
    for _ in range(5):  # the lease ends, and the sweep removes the names
        wait(driver, 1_000)
        machine.is_due(machine.time_ms + 20)
    assert not machine.counts()["files"]
    assert machine.agents == 0
    assert not [*machine.leases_ending(0, DAY_MS)]
    machine.work_of("report_copies", 100)
    driver.ok(CloseSession(driver.session).to_wire())


def nothing(driver: Audited) -> None:
    pass


def a_placement(driver: Audited) -> None:
    driver.ok(place("model", at_once=1))
    driver.ok(unplace("model"))


def a_placement_that_expires(driver: Audited) -> None:
    driver.ok(place("model", ttl_ms=1_000))
    wait(driver, 1_000)


def an_agent(driver: Audited) -> None:
    driver.ok(RegisterAgent("agent", "host", lease_ms=LEASE_MS).to_wire())
    for _ in range(2):
        wait(driver, 30 * DAY_MS)


def a_push(driver: Audited) -> None:
    driver.ok(RegisterAgent("agent", "host", lease_ms=LEASE_MS).to_wire())
    driver.ok(Stage("pushed", content("new"), 1, 10, 100, 524_288, copies=1).to_wire())
    for _ in range(3):
        wait(driver, 30 * DAY_MS)


def an_origin(driver: Audited) -> None:
    driver.ok(BindOrigin("bound", "https://example.org/file").to_wire())
    driver.ok(publish("bound", "file"))


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "restarted"])
@pytest.mark.parametrize(
    "past", [nothing, a_placement, a_placement_that_expires, an_agent, a_push, an_origin]
)
def test_the_core_enters_no_other_part_whose_tables_are_empty(
    past: Callable[[Audited], None], restarts: bool
) -> None:
    driver = cluster()
    past(driver)
    if restarts:
        driver.machine = TrackerMachine.restore(driver.machine.snapshot())
    assert outside_the_core(partial(write_everything, driver)) == set()


def test_agents_cost_a_write_nothing_while_nothing_is_placed_and_their_leases_still_end() -> None:
    driver = cluster()
    driver.ok(report("agent"))
    assert outside_the_core(lambda: driver.entry(driver.row("a"), at_ms=LEASE_MS - 1)) == set()
    driver.ok({"op": "renew", "peers": ["agent"]})
    ends_ms = 2 * LEASE_MS - 1
    assert [driver.machine.is_due(at_ms) for at_ms in (ends_ms - 1, ends_ms)] == [False, True]
    for at_ms in (ends_ms - 1, ends_ms):
        driver.entry(driver.row(f"at{at_ms}"), at_ms=at_ms)
        assert (driver.machine.placements.progress.live("agent") is None) == (at_ms == ends_ms)


def test_a_lone_publish_enters_few_functions() -> None:
    driver = cluster()
    for time_ms, name in enumerate("ab", 1):
        entry = pack_entry(time_ms, [wire.pack(driver.row(name))], wall_ms=1)
        calls = entered(partial(driver.machine.apply, driver.index + time_ms, entry))
    assert driver.machine.counts()["files"] == 3
    assert len(calls) <= 55


def test_a_further_publish_in_an_entry_enters_no_further_function() -> None:
    driver, counts = cluster(), []
    sessions = [driver.open() for _ in range(20)]
    for seq, count in enumerate((20, 20, 2), 1):
        rows = [
            wire.pack((one, seq, seq, ("publish", f"{seq}/{one}", content(f"{seq}"), 1, 9, 16384)))
            for one in sessions[:count]
        ]
        entry = pack_entry(seq, rows, wall_ms=1)
        counts.append(len(entered(partial(driver.machine.apply, driver.index + seq, entry))))
    assert driver.machine.counts()["files"] == 43
    assert counts[-1] == counts[-2]


def test_a_write_makes_no_record_of_a_version_for_its_reply() -> None:
    driver = cluster()
    with patch.object(Version, "record", side_effect=AssertionError):
        driver.ok(publish("model", "other weights", replace=True))
        driver.ok(Tag("model", "stable", 1).to_wire())
        driver.ok(Remove("model").to_wire())


def test_only_reviewed_operations_let_the_fleet_rest():
    """Broken: a new handler may give a resting fleet work, so that a restarted tracker diverges.
    Add it here only if it changes no rights and starts none of the fleet's timed work."""
    assert sorted(LETS_FLEET_REST) == [
        *("close_session", "complete", "dropped", "join", "join_many", "leave", "list", "lookup"),
        *("next_versions", "open_session", "peers", "publish", "publish_if", "publish_many"),
        *("remove", "remove_if", "renew", "retention", "retention_of", "set_own_retention"),
        *("set_retention", "tag", "untag", "versions"),
    ]

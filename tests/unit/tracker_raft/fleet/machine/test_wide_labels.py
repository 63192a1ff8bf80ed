"""Labels with spaces and characters beyond ASCII, in the replicated state."""

from __future__ import annotations

import pytest
from audited_machine import Audited, pages
from fleet.placement_driver import assigned, place, report, unplace
from machine_driver import Driver, publish

from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.versions import RAISE_VERSION

WIDE = "gpu=NVIDIA H200,site=zürich"


def at_version(version: int) -> Driver:
    driver = Driver()
    driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": version})
    driver.ok(publish("m", "one"))
    return driver


def test_they_select_hosts() -> None:
    driver = at_version(4)
    driver.ok(report("a", WIDE))
    driver.ok(report("b", "gpu=NVIDIA H100,site=zürich"))
    assert driver.ok(place("m", WIDE))["hosts"] == 1
    assert (assigned(driver, "a"), assigned(driver, "b")) == ([("m", 1)], [])


def test_the_longest_selector_survives_a_snapshot() -> None:
    """Broken: the audit trail has the selector, and a tracker cannot load its own snapshot."""
    driver = Audited()
    driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": 4})
    on = ",".join(f"{key * 63}={'ü' * 64}" for key in "abcdefghijklmnop")
    for body in publish("m", "one"), report("a", on), place("m", on):
        driver.ok(body)
    machine = TrackerMachine.restore(driver.machine.snapshot())
    assert machine.state_hash == driver.machine.state_hash
    assert pages(machine)[-1]["detail"].endswith(on)


@pytest.mark.parametrize("body", [report("a", WIDE), place("m", WIDE), unplace("m", "a=b c")])
def test_an_older_cluster_refuses_them(body) -> None:
    assert "need 4" in at_version(3).run(body)["message"]


@pytest.mark.parametrize("value", ["b ", " b", "b\x1b", "b\x9b", "b\u202e", "b\u2028", 'b"', "b<"])
def test_the_log_takes_no_control_character_or_markup(value: str) -> None:
    assert at_version(4).run(report("a", f"a={value}"))["error"] == "bad_request"

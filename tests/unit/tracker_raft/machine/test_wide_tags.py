"""Tags such as ``1.0.3``, and placements of names that are yet to come."""

import pytest
from fleet.placement_driver import assigned, place, report, unplace
from machine_driver import Driver, publish

from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.placements import ReadPlacements
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.files import Lookup
from tracker_raft.versions import RAISE_VERSION

WIDE = "1.0.3", "2026-12-26", "3f9c0a7", "1234567", "RC1", "V1.0", "rC"


def at_version(version):
    driver = Driver()
    driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": version})
    driver.ok(publish("m", "one"))
    driver.ok(publish("m", "two", replace=True))
    driver.ok(report("a"))
    return driver


def tag(word, version=1, name="m"):
    return {"op": "tag", "name": name, "tag": word, "version": version}


@pytest.mark.parametrize("word", WIDE)
def test_a_wide_tag_is_set_placed_restored_and_removed(word):
    driver = at_version(5)
    driver.ok(tag(word))
    driver.ok(place(f"m@{word}"))
    assert assigned(driver, "a") == [(f"m@{word}", 1)]
    restored = TrackerMachine.restore(driver.machine.snapshot())
    assert restored.query(Lookup(f"m@{word}"))["files"][0]["version"] == 1
    driver.ok({"op": "untag", "name": "m", "tag": word})
    assert assigned(driver, "a") == []


@pytest.mark.parametrize(
    "body",
    [
        tag("1.0.3"),
        {"op": "untag", "name": "m", "tag": "RC1"},
        place("m@RC1"),
        unplace("m@RC1"),
        {"op": "keep", "name": "m@RC1", "copies": 1},
    ],
)
def test_an_older_log_records_the_refusal_of_older_releases(body):
    assert at_version(4).refused(body)[0] == "bad_request"


def test_a_number_without_its_v_gets_a_hint():
    driver = at_version(5)
    with pytest.raises(NotFound, match="Version 2 is m@v2"):
        driver.query(Lookup("m@2"))
    assert "m@v2" in driver.refused(place("m@2", ahead=True))[1]


@pytest.mark.parametrize("copies", [0, 1])
@pytest.mark.parametrize("reference", ["new", "new@v1", "new@stable", "new@7"])
def test_a_name_that_is_placed_ahead_is_assigned_once_it_exists(reference, copies):
    driver = at_version(5)
    assert driver.refused(place(reference, copies=copies))[0] == "not_found"
    driver.ok(place(reference, copies=copies, ahead=True))
    assert assigned(driver, "a") == []
    assert driver.query(ReadPlacements())["placements"][0]["pending"] is True
    assert TrackerMachine.restore(driver.machine.snapshot()).state_hash == driver.machine.state_hash
    driver.ok(publish("new", "first"))
    for word in "stable", "7":
        driver.ok(tag(word, name="new"))
    assert assigned(driver, "a") == [(reference, 1)]
    assert "pending" not in driver.query(ReadPlacements())["placements"][0]


def test_a_removed_version_cannot_be_placed_ahead():
    driver = at_version(5)
    driver.ok({"op": "remove", "name": "m@v1"})
    assert driver.refused(place("m@v1", ahead=True))[0] == "not_found"

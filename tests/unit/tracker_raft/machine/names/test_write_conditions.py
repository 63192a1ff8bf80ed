"""The trackers check a write's record and its condition in the write itself."""

from __future__ import annotations

import pytest
from machine_driver import content, publish
from signer import Signer
from version_stories import Story

from tracker_raft.fleet.protocol.copies import KeepVersion
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.fleet.protocol.rollouts import Preheat, SkipHost
from tracker_raft.fleet.protocol.turns import RetryRollout
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.files import Lookup, Remove, RemoveIf
from tracker_raft.protocol.records import TAGS_MAX
from tracker_raft.protocol.retention import Tag, Untag
from tracker_raft.versions import NEWEST

ANN = Signer(1)


@pytest.fixture
def log() -> Story:
    """``m`` has v1, with the tag ``stable``, and v2."""
    log = Story(NEWEST)
    log.write(publish("m", "1"), Tag("m", "stable", 1), publish("m", "2", replace=True))
    return log


def publish_if(label: str, expected: int, name: str = "m", **more: object) -> dict[str, object]:
    return publish(name, label, op="publish_if", replace=True, expected=expected, **more)


@pytest.mark.parametrize(
    "write",
    [
        Remove("m@v1"),
        RemoveIf("m@v1", expected=2),
        Tag("m", "next", 1),
        Untag("m", "stable", 1),
        KeepVersion("m@v1", 1),
        AddPlacement("m@v1", ahead=True),
        Preheat("m@v1", on="zone=a"),
        EndPlacement("m@v1"),
        RetryRollout("m@v1"),
        SkipHost("m@v1", "a"),
    ],
    ids=lambda write: write.op,
)
def test_a_write_for_a_record_acts_only_on_its_content(log, write):
    log.register("a")
    log.write(AddPlacement("m@v1", at_once=1))
    word, text = log.refused(write.to_wire() | {"expected_content": content("other")})
    assert (word, "m@v1 has other files than the record" in text) == ("not_found", True)
    log.ok(write.to_wire() | {"expected_content": content("1")})


def test_a_record_of_a_version_that_is_gone_can_only_end_its_placement(log):
    log.write(AddPlacement("m@v1"), Remove("m@v1"))
    exact = {"expected_content": content("1")}
    assert log.refused(RetryRollout("m@v1", **exact).to_wire())[0] == "not_found"
    assert log.ok(EndPlacement("m@v1", **exact).to_wire())["placements"]


@pytest.mark.parametrize(
    ("write", "found"),
    [
        (publish_if("x", 0), "m is at v2, expected no version"),
        (publish_if("x", 1), "m is at v2, expected v1"),
        (publish_if("2", 1), "m is at v2, expected v1"),
        (publish_if("x", 1, "new"), "new is at no version, expected v1"),
        (publish_if("x", 2, tag="stable"), "m@stable is at v1, expected v2"),
        (publish_if("x", 2, tag="next"), "m@next is at no version, expected v2"),
        (RemoveIf("m", expected=1).to_wire(), "m is at v2, expected v1"),
        (RemoveIf("m@v1", expected=1).to_wire(), "m is at v2, expected v1"),
        (RemoveIf("m").to_wire(), "m is at v2, expected no version"),
    ],
)
def test_a_condition_that_fails_changes_nothing(log, write, found):
    word, text = log.refused(write)
    assert (word, found in text) == ("conflict", True), text


def test_a_condition_that_holds_lets_the_write_pass(log):
    assert log.ok(publish_if("3", 2))["file"]["version"] == 3
    assert len(log.ok(RemoveIf("m@v1", expected=3).to_wire())["removed"]) == 1
    assert len(log.ok(RemoveIf("m", expected=3).to_wire())["removed"]) == 2
    assert log.refused(RemoveIf("m", expected=3).to_wire())[0] == "not_found"
    assert log.refused(publish_if("4", 3))[0] == "conflict"
    assert log.ok(publish_if("4", 0))["file"]["version"] == 4


def test_of_two_writers_of_a_tag_the_second_publishes_nothing(log):
    writes = [publish_if(label, 1, tag="stable") for label in "ab"] + [publish("other", "x")]
    rows = [(log.session, log.seq + n, log.seq + 1, one) for n, one in enumerate(writes, 1)]
    won, lost, _ = log.entry(*rows).replies
    assert (won["ok"]["file"]["tags"], lost["error"]) == ({"stable": 3}, "conflict")
    assert log.query(Lookup("m"))["files"][0]["content"] == content("a")
    changes = map(unpack, log.machine.changes.since((log.machine.applied, 0)))
    found = [(one.position, one.file.versioned, one.tag) for one in changes]
    assert found == [(0, "m@v3", ""), (1, "m@v3", "stable"), (4, "other@v1", "")]
    assert TrackerMachine.restore(log.machine.snapshot()).state_hash == log.machine.state_hash


def test_a_tag_that_cannot_move_keeps_the_version_from_being_published(log):
    log.write(Tag("m", "signed", 1, pointer=ANN.pointer("m", "signed", 1, 50)))
    for version, time_ms in ((2, 51), (3, 50)):
        pointer = ANN.pointer("m", "signed", version, time_ms)
        assert log.refused(publish_if("x", 1, tag="signed", pointer=pointer))[0] == "outdated"


@pytest.mark.full
def test_a_name_without_room_for_the_tag_gets_no_version(log):
    log.write(*(Tag("m", f"t{number}", 1) for number in range(TAGS_MAX - 1)))
    assert log.refused(publish_if("x", 0, tag="next"))[0] == "limit_reached"


def test_a_removal_that_cannot_report_all_versions_waits_until_they_are_listed(log, monkeypatch):
    monkeypatch.setattr("tracker_raft.machine.names.registry.RECORDS_MAX", 2)
    log.write(publish("m", "3", replace=True))
    assert log.ok(Remove("m", listed=()).to_wire()) == {"removed": [], "too_many": True}
    log.write(publish("m", "4", replace=True))
    reply = log.ok(Remove("m", listed=(1, 2, 4, 9)).to_wire())
    assert ([one["version"] for one in reply["removed"]], reply["listed"]) == ([3, 4], [1, 2])

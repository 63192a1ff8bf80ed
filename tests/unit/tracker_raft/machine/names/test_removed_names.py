"""A name that has lost its last version continues its numbers, however it is published again."""

from __future__ import annotations

import pytest
from machine_driver import content, publish, publish_many
from signer import Signer
from version_stories import DAY_MS, WALL_MS, Story, user

from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, Stage
from tracker_raft.machine.names import removed
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import BindOrigin
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.files import Remove, Versions
from tracker_raft.protocol.namespaces import CreateNamespace, DissolveNamespace
from tracker_raft.protocol.retention import SetRetention
from tracker_raft.versions import NEWEST, Features

ANN = Signer(1)


def two_versions(version: int = NEWEST) -> Story:
    log = Story(version)
    log.write(publish("m", "1"), publish("m", "2", replace=True))
    return log


def numbers(log: Story, name: str = "m") -> list[int]:
    return [one["version"] for one in log.query(Versions(name))["files"]]


def signed(version: int, time_ms: int) -> dict[str, object]:
    return publish("m", "x", signature=ANN.publication("m", version, content("x"), time_ms))


def by_name(log):
    log.write(Remove("m"))


def newest_first(log):
    log.write(Remove("m@v2"), Remove("m@v1"))


def by_the_sweep(log):
    log.write(SetRetention(None, 1_000, 1_000))
    log.wait(*[1_000] * 4)
    log.write(SetRetention(None, 0, 0))


def with_its_namespace(log):
    log.act_as(user("ann")._replace(role="operator"))
    for step in (CreateNamespace("m"), Remove("m"), DissolveNamespace("m")):
        log.ok(step.to_wire())


def before_a_snapshot(log):
    by_name(log)
    log.machine = TrackerMachine.restore(log.machine.snapshot())


def before_a_backup(log):
    by_name(log)
    log.restore_backup()


def as_rows(log, names):
    rows = [("publish", name, content("x"), 10, 100, 524_288) for name in names]
    log.entry(*[(log.session, log.seq + n, log.seq + 1, row) for n, row in enumerate(rows, 1)])


def in_a_batch(log):
    log.ok(publish_many(*((name, content("x"), 1, 9, 16384, "", "", False) for name in "am")))


def by_a_push(log):
    log.register("a")
    log.push("x")


def after_an_origin(log):
    log.ok(BindOrigin("m", "https://example.org/m").to_wire())
    log.ok(publish("m", "x"))


WAYS = {
    "as a map": lambda log: log.ok(publish("m", "x")),
    "as a row": lambda log: as_rows(log, "m"),
    "among rows": lambda log: as_rows(log, "amz"),
    "in a batch": in_a_batch,
    "signed": lambda log: log.ok(signed(3, 5)),
    "if free": lambda log: log.ok(publish("m", "x", op="publish_if")),
    "by a push": by_a_push,
    "after an origin": after_an_origin,
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    "lose",
    [by_name, newest_first, by_the_sweep, with_its_namespace, before_a_snapshot, before_a_backup],
)
def test_the_numbers_continue(lose, way):
    log = two_versions()
    lose(log)
    assert log.machine.counts()["files"] == 0
    assert log.query(NextVersions(("m",)))["next"] == [(3, 0)]
    WAYS[way](log)
    assert numbers(log) == [3]
    assert TrackerMachine.restore(log.machine.snapshot()).state_hash == log.machine.state_hash


def test_the_number_of_an_aborted_push_outlasts_the_name():
    log = two_versions()
    log.register("a")
    log.ok(Stage("m", content("3"), 1, 10, 100, 524_288, copies=1).to_wire())
    log.write(EndStage("m", content("3"), 1), Remove("m"), publish("m", "x"))
    assert numbers(log) == [4]


def test_a_push_that_outlasts_the_name_does_not_lower_its_numbers():
    log = Story(NEWEST)
    log.register("a")
    log.ok(Stage("m", content("1"), 1, 10, 100, 524_288, copies=1).to_wire())
    log.write(publish("m", "2"), Remove("m"))
    log.hold("a", "1")
    log.write(CommitStage("m", content("1"), 1), publish("m", "x", replace=True))
    assert numbers(log) == [1, 3]


def test_the_first_signature_must_follow_the_last_one_before_the_removal():
    """Broken: hosts take the version of a publisher with a slow clock for a rollback."""
    log = Story(NEWEST)
    log.write(signed(1, 50), Remove("m"))
    assert log.query(NextVersions(("m",)))["next"] == [(2, 50)]
    for version, time_ms in ((1, 51), (2, 50)):
        assert log.refused(signed(version, time_ms))[0] == "outdated"
    assert log.ok(signed(2, 51))["created"]


def test_removing_a_name_frees_it_of_a_signature_from_the_far_future():
    log = Story(NEWEST)
    log.write(signed(1, WALL_MS + 2 * DAY_MS), Remove("m"))
    assert log.ok(signed(2, WALL_MS))["created"]


def test_only_the_latest_removals_are_remembered(monkeypatch):
    assert removed.REMOVED_MAX >= 100_000
    monkeypatch.setattr(removed, "REMOVED_MAX", 2)
    log = Story(NEWEST)
    for name in "abac":
        log.write(publish(name, "x"), Remove(name))
        log.machine = TrackerMachine.restore(log.machine.snapshot())
    assert log.query(NextVersions(tuple("abc")))["next"] == [(3, 0), (1, 0), (2, 0)]


def test_a_name_that_was_removed_before_the_version_rose_begins_again():
    log = two_versions(Features.continued_numbers.since - 1)
    by_name(log)
    log.raise_to(NEWEST)
    log.write(publish("m", "x"))
    assert numbers(log) == [1]

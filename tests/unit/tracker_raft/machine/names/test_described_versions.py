"""A version records its time, its publisher and its metadata."""

from copy import replace

import pytest
from fleet.rollout_driver import BARE, Hosts
from machine_client import MachineClient
from machine_driver import Driver, content, join, publish
from signer import Signer

from tracker_raft.errors import Damaged
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.copies import ReadHeldCopies, RegisterAgent, ReportCopies
from tracker_raft.fleet.protocol.placements import AddPlacement
from tracker_raft.fleet.protocol.staging import CommitStage, Stage
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import BindOrigin, ReadOrigin
from tracker_raft.protocol import wire
from tracker_raft.protocol.batches import NewFile, NextVersions, PublishMany
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.files import List, Lookup, Publish, Versions
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag
from tracker_raft.versions import META_SINCE

NOW_MS = 1_700_000_000_000
LONGEST = "a=" + "x" * 1022
FRAME_BYTES = 1 << 20


class Dated(Driver):
    """Each entry has the time ``NOW_MS``, and Ann writes."""

    def __init__(self, version=META_SINCE):
        super().__init__()
        self.entry((0, 0, 0, {"op": "raise_version", "version": version}))
        ann = ("operator", "ann", "a" * 64, "127.0.0.1")
        self.session = self.ok({"op": "open_session", "by": ann})["session"]

    def entry(self, *rows, at_ms=0):
        self.index += 1
        packed = [pack_operation(*row) for row in rows]
        return self.machine.apply(self.index, pack_entry(at_ms, packed, None, NOW_MS))

    def record(self, reference="m"):
        return FileRecord.from_wire(self.query(Lookup(reference))["files"][0])

    def do(self, operation):
        return self.ok(operation.to_wire())

    def agent_holds(self, label):
        self.do(RegisterAgent("a", "a", "", 0, 1000))
        self.ok(join("a", label, complete=True))
        revision = self.query(ReadHeldCopies("a"))["revision"]
        self.do(ReportCopies("a", revision, (content(label),), (), 1000))


def about(record):
    return record.published_ms, record.publisher, record.meta


def test_every_read_shows_them_and_a_snapshot_keeps_them():
    driver = Dated()
    reply = driver.ok(publish("m", "1", meta="step=1"))
    driver.do(Tag("m", "stable", 1))
    driver.ok(publish("m", "2", meta="step=2", replace=True))
    loaded = TrackerMachine.restore(driver.machine.snapshot())
    for machine in (driver.machine, loaded, loaded.for_new_cluster(1000)):
        rows = [
            reply["file"],
            *machine.query(Lookup("m@stable"))["files"],
            *machine.query(Lookup(content=content("1")))["files"],
            *machine.query(Versions("m"))["files"],
            *machine.query(List())["files"],
        ]
        found = [about(FileRecord.from_wire(row)) for row in rows]
        assert found == [(NOW_MS, "ann", {"step": step}) for step in "111122"]
    changes = [about(unpack(one).file) for one in loaded.changes.since((0, 0))]
    assert changes == [(NOW_MS, "ann", {"step": step}) for step in "112"]


def test_the_time_of_a_signature_comes_first():
    driver = Dated()
    driver.ok(publish("m", "1", signature=Signer().publication("m", 1, content("1"), 77)))
    assert driver.record().published_ms == 77


def test_only_other_metadata_makes_a_version_of_unchanged_files():
    driver = Dated()
    driver.ok(publish("m", "1", meta="step=1"))
    assert not driver.ok(publish("m", "1", meta="step=1"))["created"]
    assert not driver.ok(publish("m", "1", replace=True))["created"]
    word, text = driver.refused(publish("m", "1", meta="step=2"))
    assert (word, "with other metadata" in text) == ("conflict", True)
    assert driver.ok(publish("m", "1", meta="step=2", replace=True))["file"]["version"] == 2
    assert driver.record("m@v1").meta == {"step": "1"}
    driver.ok(publish("m", "1", replace=True, clear_meta=True))
    assert (driver.record().version, driver.record().meta) == (3, {})


def test_a_batch_follows_the_same_rule_for_all_files_or_none():
    def batch(step, replace):
        files = [NewFile(one, content("1"), 10, 100, 524288, replace=replace) for one in "mn"]
        return PublishMany.of(files, f"step={step}")

    driver = Dated()
    driver.ok(publish("m", "1", meta="step=1"))
    assert driver.refused(batch(2, False).to_wire())[0] == "conflict"
    assert driver.do(batch(1, False))["unchanged"] == [0]
    assert driver.do(batch(2, True))["versions"] == [2, 2]
    assert about(driver.record("m")) == (NOW_MS, "ann", {"step": "2"})
    assert about(driver.record("n@v1")) == (NOW_MS, "ann", {"step": "1"})


def test_an_older_cluster_applies_an_entry_as_the_release_that_knows_no_metadata():
    plain, described = Dated(META_SINCE - 1), Dated(META_SINCE - 1)
    plain.ok(publish("m", "1"))
    described.ok(publish("m", "1", meta=7))
    assert plain.machine.state_hash == described.machine.state_hash
    assert about(described.record()) == (0, "", {})
    assert "meta" not in described.query(NextVersions(()))


def test_two_pushes_of_one_content_each_get_their_metadata():
    def stage(push):
        wish = {"copies": 1, "meta": f"step={push}"}
        return driver.do(Stage("m", content("1"), push, 10, 100, 524288, **wish))["file"]

    def commit(push):
        return CommitStage("m", content("1"), push, meta=f"step={push}").to_wire()

    driver = Dated()
    driver.agent_holds("1")
    assert [stage(1)["version"], stage(2)["version"]] == [1, 1]
    assert TrackerMachine.restore(driver.machine.snapshot()).state_hash == driver.machine.state_hash
    assert driver.record("m@v1").published_at is None
    assert driver.ok(commit(1))["committed"]
    assert driver.refused(commit(2))[0] == "not_found"
    assert stage(2)["version"] == 2
    assert driver.ok(commit(2))["committed"]
    assert about(driver.record("m@v1")) == (NOW_MS, "ann", {"step": "1"})
    assert about(driver.record("m@v2")) == (NOW_MS, "ann", {"step": "2"})


class Twins(Hosts):
    """Version 5 has the files of version 1, which all hosts run."""

    def __init__(self, meta):
        super().__init__(version=META_SINCE)
        self.driver.ok(publish(BARE, "1", replace=True, meta=meta))
        self.tag(5)

    def report(self, *said, **more):
        operation = super().report(*said, **more)
        return replace(operation, content=content("1"))


@pytest.mark.parametrize(("meta", "is_new_release"), [("step=2", True), ("", False)])
def test_a_failure_on_other_metadata_halts_the_rollout_and_can_be_undone(meta, is_new_release):
    hosts = Twins(meta)
    hosts.restart_tracker()
    assert hosts.asks("a")
    assert hosts.fail("a").get("halted", False) == is_new_release
    assert hosts.rollout().get("undo") == (1 if is_new_release else None)


def test_a_binding_keeps_its_metadata_for_the_reader_also_after_a_restore():
    driver = Dated()
    driver.do(BindOrigin("m", "https://example.org/m", meta="step=1"))
    other = BindOrigin("m", "https://example.org/m", meta="step=2")
    assert driver.refused(other.to_wire())[0] == "conflict"
    restored = TrackerMachine.restore(driver.machine.snapshot()).for_new_cluster(1000)
    assert restored.query(ReadOrigin("m"))["origin"]["meta"] == {"step": "1"}


@pytest.mark.full
def test_replies_fit_a_frame_with_the_longest_names_and_metadata():
    driver = Dated()
    driver.do(RegisterAgent("a", "a"))
    for number in range(500):
        name = f"{number:0500}"
        driver.ok(publish(name, "1", meta=LONGEST))
        driver.do(AddPlacement(name))
    found, _ = driver.machine.changes.read("", (0, 0), 500)
    assigned = driver.machine.placements.assignments("a")
    for reply in ([unpack(one).to_wire() for one in found], assigned):
        assert len(wire.pack(reply)) < FRAME_BYTES
    assert len(assigned["assignments"]) == 500
    assert all(("meta" in one["file"]) != ("short" in one) for one in assigned["assignments"])


def test_a_snapshot_with_invalid_metadata_is_damaged(monkeypatch):
    driver = Dated()
    with monkeypatch.context() as patch:
        patch.setattr("tracker_raft.protocol.files.check_meta_text", lambda text: None)
        driver.ok(publish("m", "1", meta="a=\x1b"))
    with pytest.raises(Damaged):
        TrackerMachine.restore(driver.machine.snapshot())


def test_an_agent_looks_up_the_metadata_that_its_assignments_lack(monkeypatch):
    monkeypatch.setattr("tracker_raft.fleet.machine.placements.ASSIGNMENTS_BYTES_MAX", 0)
    client = MachineClient()
    client.call(Publish("m", content("1"), 10, 100, 524288, meta="step=1"))
    client.call(RegisterAgent("a", "a"))
    client.call(AddPlacement("m"))
    (assignment,) = AgentClient(client).assignments("a").assignments
    assert assignment.record.meta == {"step": "1"}
    assert client.operations[-1] == Lookup("m@v1")

"""Who is chosen for a copy, who may evict one, and what survives an upgrade or a restore."""

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.fleet.machine.agents import holders
from tracker_raft.fleet.machine.copies import eligibility
from tracker_raft.fleet.machine.copies import table as copies
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadCopies,
    ReadHeldCopies,
    ReadMissingCopies,
    ReadNeededCopies,
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
)
from tracker_raft.fleet.protocol.placements import AddPlacement, ReadRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.files import Remove
from tracker_raft.protocol.retention import Tag

ONE = content("one")


class Trackers(Driver):
    """``m@v1`` has 10 bytes."""

    def __init__(self, version=4):
        super().__init__()
        self.raw(0, 0, 0, {"op": "raise_version", "version": version})
        self.ok(publish("m", "one"))

    def do(self, operation):
        return self.ok(operation.to_wire())

    def enter(self, peer, zone="", room=100, held=(), **more):
        self.do(RegisterAgent(peer, peer, zone and f"zone={zone}", **more))
        self.hold(peer, *held, room=room)

    def hold(self, peer, *held, room=100):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        return self.do(ReportCopies(peer, revision, held, (), room))

    def chosen(self):
        self.tick(self.machine.time_ms + 100)
        return [one["peer"] for one in self.query(ReadCopies("m@v1"))["hosts"]]

    def may_evict(self, peer):
        return not self.do(ReleaseCopies(peer, (ONE,)))["needed"]


@pytest.fixture
def trackers():
    return Trackers()


def test_copies_spread_over_zones_and_go_to_hosts_with_room(trackers):
    for number in range(8):
        trackers.enter(f"a{number}", "a")
        trackers.enter(f"full{number}", "c", room=9)
    trackers.enter("b", "b")
    trackers.do(KeepVersion("m", 2))
    first, second = trackers.chosen()
    assert (first[0], second) == ("a", "b")


def test_kept_versions_use_up_the_room_of_a_host(trackers):
    trackers.enter("a", room=20)
    trackers.enter("b", room=40)
    for name in "uvwxyz":
        trackers.ok(publish(name, name))
        trackers.do(KeepVersion(name, 1))
    assert [len(trackers.machine.placements.assignments(peer)["kept"]) for peer in "ab"] == [2, 4]


def test_the_versions_of_a_name_go_to_the_same_hosts(trackers):
    for number in range(20):
        trackers.enter(f"a{number}")
    chosen = set()
    for label in "xyz":
        trackers.ok(publish("m", label, replace=True))
        chosen.update(one["peer"] for one in trackers.do(KeepVersion("m", 2))["hosts"])
    assert len(chosen) == 2


def test_hosts_that_join_move_no_copy(trackers):
    trackers.enter("old", held=[ONE])
    trackers.do(KeepVersion("m", 1))
    for number in range(20):
        trackers.enter(f"new{number}")
    assert trackers.chosen() == ["old"]


def test_a_host_that_fails_is_joined_by_another_in_the_same_entry(trackers):
    trackers.enter("a")
    trackers.enter("b")
    (first,) = trackers.do(KeepVersion("m", 1))["hosts"]
    trackers.do(ReportAgent(first["peer"], first["peer"], reports=((ONE, "failed", 0, 0, ""),)))
    assert len(trackers.query(ReadCopies("m"))["hosts"]) == 2
    (other,) = {"a", "b"} - {first["peer"]}
    trackers.hold(other, ONE)
    assert trackers.chosen() == [other]
    assert trackers.machine.placements.assignments(first["peer"])["kept"] == []


def test_what_fails_everywhere_does_not_go_round_the_fleet(trackers):
    for number in range(30):
        trackers.enter(f"a{number}", room=9)
    trackers.do(KeepVersion("m", 2))
    tried = set()
    while fresh := sorted({*trackers.chosen()} - tried):
        tried.add(fresh[0])
        trackers.do(ReportAgent(fresh[0], fresh[0], reports=((ONE, "failed", 0, 0, ""),)))
    assert len(tried) == 2 + eligibility.EXTRA_MAX


def test_the_publishers_agent_is_the_last_resort(trackers):
    trackers.enter("local", held=[ONE])
    kept = trackers.do(KeepVersion("m", 2, apart="local", or_fewer=True))
    assert (kept["wanted"], kept["held"], trackers.machine.placements.copies.missing) == (1, 1, 0)
    trackers.enter("a", held=[ONE])
    trackers.enter("b", held=[ONE])
    assert trackers.chosen() == ["a", "b"]


def test_a_lost_copy_is_missing_until_it_is_replaced(trackers):
    trackers.enter("a", held=[ONE], lease_ms=1000)
    trackers.enter("b", held=[ONE])
    trackers.do(KeepVersion("m", 2))
    trackers.enter("c")
    trackers.tick(1000)
    missing = [{"name": "m", "version": 1, "wanted": 2, "held": 1}]
    assert trackers.query(ReadMissingCopies())["versions"] == missing
    assert trackers.chosen() == ["b", "c"]
    trackers.hold("c", ONE)
    assert trackers.query(ReadMissingCopies())["versions"] == []


@pytest.mark.parametrize("reason", [Tag("m", "good", 1), AddPlacement("m", "gpu=none")])
def test_of_two_that_evict_at_once_the_second_is_refused(trackers, reason):
    trackers.enter("a", held=[ONE])
    trackers.enter("b", held=[ONE])
    trackers.do(reason)
    late = ReportCopies("a", trackers.query(ReadHeldCopies("a"))["revision"], (ONE,))
    assert trackers.may_evict("a")
    assert trackers.refused(late.to_wire())[0] == "conflict"
    assert not trackers.may_evict("b")


def test_a_store_of_another_cluster_may_evict_nothing(trackers):
    foreign = content("foreign")
    assert trackers.do(ReleaseCopies("stranger", (ONE, foreign)))["needed"] == [foreign]


def test_a_drained_host_lets_go_after_its_successor_has_it(trackers):
    trackers.enter("a", held=[ONE])
    trackers.do(KeepVersion("m", 1))
    trackers.enter("b")
    trackers.do(Drain("a"))
    assert (trackers.chosen(), trackers.may_evict("a")) == (["b"], False)
    assert trackers.query(ReadNeededCopies("a"))["copies"] == [{"name": "m@v1", "planned": True}]
    trackers.hold("b", ONE)
    assert trackers.query(ReadNeededCopies("a"))["copies"] == []
    assert (trackers.may_evict("b"), trackers.may_evict("a")) == (False, True)
    assert trackers.refused(Drain("b", undo=True).to_wire())[0] == "not_found"
    assert trackers.refused(Drain("typo").to_wire())[0] == "not_found"


def test_a_version_is_kept_only_while_it_exists(trackers, monkeypatch):
    monkeypatch.setattr(copies, "KEPT_MAX", 16)
    for number in range(40):
        trackers.ok(publish("m", str(number), replace=True))
        trackers.do(KeepVersion("m"))
    trackers.ok(publish("n", "n"))
    assert trackers.refused(KeepVersion("n").to_wire())[0] == "limit_reached"
    trackers.do(Remove("m"))
    assert trackers.machine.placements.copies.kept == 0


def test_beyond_the_limit_only_chosen_copies_count(trackers, monkeypatch):
    monkeypatch.setattr(holders, "HELD_PER_AGENT_MAX", 1)
    trackers.enter("a", held=[content("first")])
    trackers.do(KeepVersion("m", 1))
    assert trackers.hold("a", content("second"), ONE)["refused"] == [content("second")]


def test_another_process_starts_without_copies(trackers):
    trackers.enter("a", held=[ONE])
    trackers.do(RegisterAgent("a", "a", run=2))
    assert trackers.query(ReadCopies("m"))["holders"] == []
    assert trackers.machine.placements.assignments("a")["run"] == 2


def test_an_upgrade_leaves_placements_on_their_old_agents():
    trackers = Trackers(version=3)
    for peer in "abcdef":
        trackers.do(ReportAgent(peer, peer))
    trackers.do(AddPlacement("m", copies=2))
    before = trackers.query(ReadRollout("m"))["hosts"]
    trackers.raw(0, 0, 0, {"op": "raise_version", "version": 4})
    assert trackers.query(ReadRollout("m"))["hosts"] == before
    trackers.ok(join(before[0]["peer"], "one", complete=True))
    assert trackers.query(ReadRollout("m"))["hosts"][0]["state"] == "has"
    assert trackers.do(KeepVersion("m"))["hosts"] == []


def test_a_restored_cluster_keeps_versions_and_drains(trackers):
    trackers.enter("a", held=[ONE])
    trackers.do(KeepVersion("m", 1))
    trackers.do(Drain("a"))
    backup = TrackerMachine.restore(trackers.machine.snapshot())
    trackers.machine, trackers.index = backup.for_new_cluster(1000), 1000
    trackers.session = trackers.open()
    assert trackers.machine.placements.copies.missing == 1
    trackers.enter("a", held=[ONE])
    trackers.enter("b")
    assert trackers.chosen() == ["b"]

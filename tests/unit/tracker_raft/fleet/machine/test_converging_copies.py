"""The rules for copies from cluster version 5 on: once faults end, the fleet converges."""

from hashlib import sha256

import msgpack
import pytest
from fleet.copy_fleet import HOUR_MS, Fleet
from fleet.copy_logs import PEERS, random_log
from machine_driver import Driver, content

from tracker_raft.config import MachineLimits
from tracker_raft.fleet.machine.copies import conditions, eligibility
from tracker_raft.fleet.machine.copies import table as copies
from tracker_raft.fleet.machine.copies.servers import Servers
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import Drain, KeepVersion, ReadNeededCopies, ReportFailures
from tracker_raft.fleet.protocol.placements import AddPlacement, ReadRollout
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.tables import Tables
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.deletion_rules import Reason
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.swarm import Leave


@pytest.fixture
def fleet():
    return Fleet()


def fail_one_by_one(fleet, good=()):
    """Returns those that have failed."""
    tried = set()
    while fresh := sorted({*fleet.chosen()} - tried - {*good}):
        tried.add(fresh[0])
        fleet.fail(fresh[0], "one")
    return tried


@pytest.mark.parametrize("room", [9, 10_000])
def test_new_hosts_get_their_copies_however_many_have_failed(fleet, room):
    for number in range(30):
        fleet.enter(f"bad{number}", room=room)
    fleet.do(KeepVersion("m", 2))
    assert len(fail_one_by_one(fleet)) == (30 if room > 100 else 2 + eligibility.EXTRA_MAX)
    for peer in "xy":
        fleet.enter(peer)
        assert fleet.assigned(peer) == ["m@v1"]
        fleet.hold(peer, "one")
    assert fleet.chosen() == ["x", "y"]


def test_a_version_goes_round_the_fleet_only_while_it_has_a_source(fleet):
    for number in range(30):
        fleet.enter(f"a{number}")
    fleet.do(Leave("publisher"))
    fleet.do(KeepVersion("m", 2))
    tried = fail_one_by_one(fleet)
    assert len(tried) == 2 + eligibility.EXTRA_MAX
    fleet.serve("publisher", "one")
    assert len({*fleet.chosen()} - tried) == 2


def test_a_small_zone_is_found_among_many_hosts(fleet):
    for number in range(300):
        fleet.enter(f"a{number}")
    fleet.enter("b", zone="b")
    for name in "uvwxyz":
        fleet.add(name, name)
        assert "b" in [one["peer"] for one in fleet.do(KeepVersion(name, 2))["hosts"]]


@pytest.fixture(params=[KeepVersion("m", 2), AddPlacement("m", copies=2)], ids=["kept", "placed"])
def spread(request, fleet):
    """``a1`` and ``b`` have the copies, and ``a2`` is spare."""
    fleet.enter("a1", "one")
    fleet.enter("b", "one", zone="b")
    fleet.do(request.param)
    fleet.enter("a2")
    return fleet


def test_a_restart_within_a_minute_moves_nothing(spread):
    spread.stop("b")
    assert spread.copies()["holders"] == ["a1"]
    assert not spread.may_evict("a1")
    spread.wait(58_000)
    assert spread.assigned("a2") == []
    spread.enter("b", "one", zone="b", run=2)
    spread.wait(120_000)
    assert (spread.assigned("a2"), spread.may_evict("b")) == ([], False)


def test_a_host_that_is_killed_has_its_minute_too(spread):
    spread.say("b", lease_ms=60_000)
    spread.wait(19_000 + 59_000)
    assert spread.assigned("a2") == []
    spread.wait(2_000)
    assert spread.assigned("a2") != []


def test_a_restart_does_not_hand_the_copy_to_a_bystander(spread):
    spread.enter("b2", "one", zone="b")
    spread.do(Leave("b"))
    spread.wait()
    spread.stop("b")
    spread.enter("b", zone="b", run=2)
    spread.wait()
    spread.hold("b", "one")
    spread.wait()
    assert (spread.may_evict("b"), spread.may_evict("b2")) == (False, True)


def test_copies_spread_again_when_a_zone_returns(spread):
    spread.stop("b")
    spread.wait(60_000)
    assert spread.assigned("a2") != []
    spread.hold("a2", "one")
    spread.enter("b", zone="b", run=2)
    assert spread.assigned("b") != []
    assert (spread.may_evict("a1"), spread.may_evict("a2")) == (False, False)
    spread.fail("b", "one")
    assert spread.assigned("b") != []  # it tries again
    spread.hold("b", "one")
    spread.fail("b")
    spread.wait()
    assert [spread.may_evict(peer) for peer in ("b", "a1", "a2")].count(True) == 1
    assert "b" in spread.copies()["holders"]


def test_a_host_of_a_known_zone_moves_no_copy(spread):
    for zone in "abc":
        spread.enter(f"new-{zone}", zone=zone)
        assert spread.assigned(f"new-{zone}") == []


@pytest.mark.parametrize("has_its_copy", [False, True])
def test_a_stopped_agent_holds_up_no_push(fleet, has_its_copy):
    fleet.enter("a", *["one"] * has_its_copy)
    fleet.enter("b")
    fleet.do(KeepVersion("m", 2))
    fleet.enter("c")
    fleet.stop("a")
    fleet.hold("b", "one")
    assert fleet.chosen() == ["b", "c"]


def test_a_repeated_push_waits_for_no_restart(fleet):
    fleet.enter("a", "one")
    fleet.do(KeepVersion("m", 1))
    fleet.enter("b")
    fleet.stop("a")
    assert [one["peer"] for one in fleet.do(KeepVersion("m", 1))["hosts"]] == ["b"]


def test_a_copy_counts_only_while_it_is_served(fleet):
    fleet.enter("a", "one")
    fleet.enter("b", "one")
    fleet.do(Tag("m", "stable", 1))
    fleet.do(KeepVersion("m", 2))
    fleet.do(Leave("a"))
    assert (fleet.copies()["held"], fleet.copies()["holders"]) == (1, ["b"])
    fleet.serve("a", "one")
    assert fleet.copies()["held"] == 2
    fleet.do(KeepVersion("m", 0))
    fleet.do(Leave("a"))
    assert not fleet.may_evict("b")


def test_a_copy_that_stays_unserved_is_replaced(spread):
    spread.do(Leave("b"))
    assert spread.assigned("a2") == []
    spread.wait(60_000)
    assert spread.assigned("a2") != []


def test_an_upgrade_ends_unserved_copies_and_spreads_the_others():
    fleet = Fleet(version=4)
    fleet.enter("a1", "one")
    fleet.enter("a2", "one")
    fleet.do(KeepVersion("m", 2))
    fleet.enter("b", zone="b")
    fleet.do(Leave("a2"))
    assert (fleet.copies()["held"], fleet.assigned("b")) == (2, [])
    fleet.raw(0, 0, 0, {"op": "raise_version", "version": 5})
    assert (fleet.copies()["held"], fleet.assigned("b")) == (1, ["m@v1"])


def test_damaged_holders_stay_assigned_also_over_a_restart(fleet):
    fleet.do(Leave("publisher"))
    fleet.enter("x", "one")
    fleet.enter("y", "one")
    fleet.do(KeepVersion("m", 2))
    for number in range(20):
        fleet.enter(f"a{number}")
    for peer in "xy":
        fleet.do(Leave(peer))
        fleet.report(peer, lost=["one"])
    fail_one_by_one(fleet)
    fleet.stop("x")
    fail_one_by_one(fleet)
    fleet.enter("x", run=2)
    assert fleet.assigned("x") == fleet.assigned("y") == ["m@v1"]
    assert not fleet.may_evict("x")


@pytest.fixture
def crowded(fleet):
    """``gpu`` is full of four kept versions, and fails to get ``new``, which is placed there."""
    fleet.enter("gpu", zone="gpu", room=450)
    for name in "wxyz":
        fleet.add(name, name)
        fleet.hold("gpu", name)
        fleet.do(KeepVersion(name, 1))
    fleet.add("new", "new")
    fleet.do(AddPlacement("new", "zone=gpu"))
    fleet.fail("gpu", "new")
    return fleet


def test_kept_copies_make_way_for_a_placed_version(crowded):
    crowded.wait()
    assert not any(crowded.may_evict("gpu", name) for name in "wxyz")
    crowded.enter("disk")
    assert crowded.assigned("disk") == ["w@v1"]  # no more than is needed
    crowded.fail("gpu")  # it tries again
    assert not crowded.may_evict("gpu", "w")
    crowded.hold("disk", "w")
    crowded.wait()
    assert [crowded.may_evict("gpu", name) for name in "wxyz"] == [True, False, False, False]
    crowded.hold("gpu", "new")
    assert (crowded.assigned("gpu"), crowded.assigned("disk")) == (["new"], [])


def test_copies_that_must_be_on_the_host_stay(crowded):
    crowded.do(KeepVersion("w", 1, "zone=gpu"))
    crowded.do(AddPlacement("x", "zone=gpu"))
    crowded.rooms["gpu"] -= 100
    crowded.report("gpu")
    crowded.enter("disk")
    assert crowded.assigned("disk") == ["y@v1"]


def test_every_failure_reaches_those_who_wait(fleet):
    fleet.enter("a")
    names = [f"n{number}" for number in range(3 * copies.TO_FETCH_MAX)]
    for name in names:
        fleet.add(name, name)
        fleet.do(KeepVersion(name, 1))
    fleet.do(AddPlacement("m"))
    for _ in range(3):
        fleet.fail("a", "one", *(one.partition("@")[0] for one in fleet.assigned("a")))
    for name in names:
        (host,) = fleet.copies(name)["hosts"]
        assert (host["state"], host["message"]) == ("failed", f"no {name}")
    assert fleet.query(ReadRollout("m"))["hosts"][0]["message"] == "no one"
    fleet.say("a", reports=((content("one"), "fetching", 5, 0, ""),))
    assert fleet.query(ReadRollout("m"))["hosts"][0]["state"] == "fetching"
    fleet.enter("a", run=2)
    assert fleet.copies("n0")["hosts"][0]["state"] == "waiting"


def test_a_push_does_not_go_over_the_other_versions(fleet):
    fleet.enter("a", "one")
    fleet.do(KeepVersion("m", 2, or_fewer=True))  # never met
    fleet.wait()
    fleet.add("n", "n")
    fleet.do(KeepVersion("n", 2, or_fewer=True))
    fleet.hold("a", "n")
    assert (fleet.copies("n")["held"], fleet.machine.placements.copies.due_ms) == (1, None)


def test_a_host_that_gains_room_takes_the_copy_for_its_zone(fleet):
    fleet.enter("a1", "one")
    fleet.enter("a2", "one")
    fleet.enter("b", zone="b", room=99)
    fleet.do(KeepVersion("m", 2))
    assert fleet.assigned("b") == []
    fleet.rooms["b"] = 100
    fleet.report("b")
    assert fleet.assigned("b") == ["m@v1"]


@pytest.mark.parametrize("comes_later", [False, True])
def test_a_placed_name_that_fails_beside_its_content_goes_elsewhere(fleet, comes_later):
    fleet.enter("a", "one")
    fleet.do(AddPlacement("m", copies=1))
    steps = [lambda: fleet.enter("b"), lambda: fleet.fail("a", "one")]
    for step in reversed(steps) if comes_later else steps:
        step()
        fleet.wait()
    assert [one["peer"] for one in fleet.query(ReadRollout("m"))["hosts"]] == ["a", "b"]
    fleet.hold("b", "one")
    assert (fleet.assigned("a"), fleet.assigned("b")) == ([], ["m"])


def test_failures_need_a_registered_agent_and_have_a_limit(fleet, monkeypatch):
    monkeypatch.setattr(conditions, "FAILURES_TOTAL_MAX", 1)
    two = ReportFailures("a", ((content("x"), ""), (content("y"), ""))).to_wire()
    assert fleet.refused(two)[0] == "not_found"
    fleet.enter("a")
    assert fleet.refused(two)[0] == "limit_reached"


@pytest.mark.full
@pytest.mark.parametrize("seed", range(4))
def test_a_replica_from_a_snapshot_goes_on_alike(seed):
    steady, restarted = Driver(), Driver()
    logs = (random_log(one, seed, version=5, entries=500) for one in (steady, restarted))
    for count, (one, other) in enumerate(zip(*logs, strict=True)):
        assert (one, steady.machine.state_hash) == (other, restarted.machine.state_hash)
        if count % 20 == 0:
            restarted.machine = TrackerMachine.restore(restarted.machine.snapshot())


@pytest.mark.full
@pytest.mark.parametrize("seed", range(4))
def test_after_any_history_the_fleet_converges_and_rests(seed):
    fleet = Fleet()
    for _ in random_log(fleet, seed, version=5, entries=500):
        pass
    placements = fleet.machine.placements
    labels = {content(label): label for label in ("one", "c0", "c1", "c2", "c3", "c4")}
    for number, peer in enumerate(PEERS):
        fleet.run(Drain(peer, undo=True).to_wire())
        fleet.enter(peer, zone="abc"[number % 3], run=3)
    for _ in range(4):
        fleet.wait(30_000)
        for peer in PEERS:
            found = placements.assignments(peer)
            files = (one["file"] for one in found["assignments"] + found["kept"])
            fleet.hold(peer, *(labels[one["content"]] for one in files))
    fleet.wait()
    demands = [one for one in placements.copies.demands.all.values() if one.content]
    assert demands
    for demand in demands:
        assert demand.is_met
        assert len({fleet.zones[peer] for peer in demand.holding}) == (
            1 if demand.on else demand.copies
        )
    assert placements.copies.due_ms is None


def test_each_table_has_a_kind_of_its_own():
    parts = Tables(MachineLimits(), Digest()).parts
    tables = [table for part in parts for table in part.tables()]
    assert len({one.kind for one in tables}) == len({one.item for one in tables}) == len(tables)


@pytest.mark.full
@pytest.mark.parametrize(
    ("versions", "seed", "released"),
    [
        ([5], 0, "2840572525fc7ce78e2f2c1d0d4a3a81"),
        ([5], 1, "a7bbc77ace4f3f377f7101de5a78184f"),
        ([5], 2, "2e660993392bc4d1df0a0c9eee3a2af6"),
        ([4, 5], 3, "18f6c66c45268ce67ce632830de84150"),
    ],
)
def test_a_log_of_version_5_gives_the_replies_and_states_of_release_0_4_0(versions, seed, released):
    """The hashes come from this loop on the code of commit 00919029."""
    driver, history = Driver(), sha256()
    for version in versions:
        for reply in random_log(driver, seed, version=version, entries=500):
            history.update(msgpack.packb([reply, driver.machine.state_hash]))
    assert history.hexdigest()[:32] == released


# -- placements with a concurrency limit ----------------------------------------------------------


class FakeServers(Servers):
    """``m`` has a limit, and the test says which hosts run it."""

    def __init__(self, *running):
        self.limited, self.running = {"m"}, {*running}
        self.handed_over = {}

    def is_limited(self, reference):
        return reference in self.limited

    def runs(self, reference, peer):
        return peer in self.running

    def handing_over(self, peer, content):
        return self.handed_over.get((peer, content), "")


class ServingFleet(Fleet):
    """``m`` is placed with two copies, and ``a`` and ``b`` run it. ``c`` and ``d`` are spare."""

    def __init__(self, running="ab"):
        super().__init__()
        self.table = self.machine.placements.copies
        self.table.servers = self.servers = FakeServers(*running)
        for peer in "ab":
            self.enter(peer, "one")
        self.do(AddPlacement("m", copies=2))
        for peer in "cd":
            self.enter(peer)

    def placed(self):
        self.wait()
        return "".join(sorted(self.table.demands.all["m", ""].chosen))

    def shown(self):
        return "".join(self.table.chosen(self.table.demands.all["m", ""]))

    def start_server(self, peer):
        self.servers.running.add(peer)
        self.table.servers_changed(self.machine.time_ms)

    def needed(self, peer):
        return self.query(ReadNeededCopies(peer))["copies"]


@pytest.fixture
def serving():
    return ServingFleet()


@pytest.mark.parametrize("running", ["ab", ""])
@pytest.mark.parametrize(("limited", "placed"), [({"m"}, "ab"), (set(), "cd")])
def test_hosts_that_get_a_release_first_take_only_a_placement_without_a_limit(
    running, limited, placed
):
    fleet = ServingFleet(running)
    fleet.servers.limited = limited
    fleet.add("m", "two")
    for peer in "cd":
        fleet.hold(peer, "two")
    assert fleet.placed() == fleet.shown() == placed


def test_a_release_does_not_part_two_servers_on_one_host(serving):
    serving.do(ReportAgent("b", "a", "zone=a", lease_ms=HOUR_MS))
    serving.add("m", "two")
    serving.hold("c", "two")
    assert serving.placed() == "ab"


@pytest.mark.parametrize("held", [["two"], []], ids=["switch", "fetch"])
def test_a_server_that_fails_on_a_release_keeps_its_place(serving, held):
    serving.add("m", "two")
    for peer in "bcd":
        serving.hold(peer, "two")
    serving.hold("a", *held)
    serving.fail("a", "two")
    assert serving.placed() == "ab"


def test_a_host_that_fails_before_it_ever_ran_is_replaced():
    fleet = ServingFleet(running="b")
    fleet.hold("c", "one")
    fleet.fail("a", "one")
    assert fleet.placed() == "bc"


@pytest.mark.parametrize("stops", ["before the release", "without the content", "with the content"])
@pytest.mark.parametrize("returns", [True, False])
def test_a_server_that_stops_in_a_release_keeps_its_place_for_a_minute(serving, stops, returns):
    if stops == "before the release":
        serving.stop("a")
    serving.add("m", "two")
    if stops == "with the content":
        serving.hold("a", "two")
    if stops != "before the release":
        serving.stop("a")
    serving.hold("c", "two")
    serving.wait(55_000)
    assert serving.placed() == serving.shown() == "ab"
    if returns:
        serving.enter("a", "one", run=2)
    serving.wait(10_000)
    assert serving.placed() == ("ab" if returns else "bc")


def test_a_server_keeps_its_minute_while_the_other_one_is_replaced(serving):
    serving.add("m", "two")
    serving.stop("a")
    serving.hold("c", "two")
    serving.hold("d", "two")
    serving.do(Drain("b"))
    assert serving.placed() in ("ac", "ad")


def test_a_server_gives_way_to_another_zone_only_when_its_successor_runs(serving):
    serving.enter("e", "one", zone="b")
    assert serving.placed() == serving.shown() == "abe"
    serving.start_server("e")
    assert serving.placed() in ("ae", "be")


@pytest.mark.parametrize("server", "defg")
def test_a_free_place_goes_to_a_host_that_runs_the_reference(serving, server):
    for peer in "efg":
        serving.enter(peer)
    serving.hold("c", "one")
    serving.servers.running.add(server)
    serving.do(Drain("a"))
    assert serving.placed() == "b" + server


def test_a_kept_version_ignores_the_limit_of_a_placement_with_its_name(serving):
    serving.servers.limited.add("m@v1")
    serving.do(KeepVersion("m", 2))
    serving.hold("c", "one")
    serving.report("a", lost=["one"])
    serving.fail("a", "one")
    assert serving.chosen() == ["b", "c"]


def test_a_drained_host_is_needed_until_it_has_handed_over(serving):
    serving.do(Drain("a"))
    serving.hold("c", "one")
    serving.hold("d", "one")
    serving.servers.handed_over["a", content("one")] = "m@v1"
    assert serving.needed("a") == [{"name": "m@v1", "planned": True}]
    assert not serving.may_evict("a")
    serving.servers.handed_over.clear()
    assert serving.needed("a") == []
    assert serving.may_evict("a")


def test_the_last_copy_of_a_spared_version_is_needed(serving):
    serving.add("m", "two")
    uses = [(1, Reason.RUNNING)]
    serving.machine._tables.pushed.used_by_rollouts = lambda name: uses
    assert serving.may_evict("a")
    assert serving.needed("b") == [{"name": "m@v1", "planned": False}]
    uses.clear()
    assert serving.may_evict("b")

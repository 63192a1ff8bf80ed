"""From cluster version 10 on, no entry visits every host, and an event costs what it changes."""

from collections import Counter

import pytest
from fleet.copy_fleet import Fleet
from fleet.rollout_driver import BARE, NAME, Hosts
from machine_driver import content

from tracker_raft.client.decoding import decode
from tracker_raft.fleet.client.results import Rollout
from tracker_raft.fleet.client.verdict import Status, judge
from tracker_raft.fleet.machine.copies import many, offers
from tracker_raft.fleet.machine.copies.choice import Choice
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.rollouts import slices
from tracker_raft.fleet.machine.rollouts.review import Review
from tracker_raft.fleet.machine.rollouts.stored import StoredRows
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import Drain, KeepVersion, ReportCopies
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.fleet.protocol.rollouts import ReportRunning
from tracker_raft.fleet.protocol.turns import ReadSwitches, RetryRollout
from tracker_raft.machine.tracker_machine import TrackerMachine

SIZES = 20, 60


@pytest.fixture(autouse=True)
def _small_slices(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_WORK", 3 * slices.CHANGE_WORK)
    monkeypatch.setattr(many, "FEW_MAX", 3)
    monkeypatch.setattr(offers, "SLICE_HOLDERS", 3)


@pytest.fixture
def visits(monkeypatch):
    """Counts the rows that are reviewed or stored, and the agents that are examined."""
    counts = Counter()

    def count(owner, name):
        real = getattr(owner, name)

        def counted(*given, **named):
            counts[name] += 1
            return real(*given, **named)

        monkeypatch.setattr(owner, name, counted)

    count(Review, "row")
    count(StoredRows, "_replace")
    count(Choice, "_candidate")
    return counts


def peers(count):
    return [f"p{number:02}" for number in range(count)]


def queued(count, at_once=2):
    """All hosts run version 1, and have asked for version 2."""
    hosts = Hosts(peers(count), version=10, at_once=at_once)
    hosts.tag(2)
    for peer in peers(count):
        hosts.asks(peer)
    return hosts


def all_failed(count):
    hosts = queued(count, at_once=count)
    for peer in peers(count):
        hosts.fail(peer)
    return hosts


def slices_of(hosts):
    """Apply the entries that are due, each on a tracker that has just loaded a snapshot."""
    while hosts.machine.next_expiry_ms() <= hosts.machine.time_ms + 100:
        hosts.restart_tracker()
        yield
        hosts.wait(100)


def finish(hosts):
    return len([*slices_of(hosts)])


def release_state(hosts):
    return hosts.rollout()["release"]["state"]


def lose_all(hosts):
    hosts.together(*(ReportAgent(o, f"host-{o}", lease_ms=1_000) for o in hosts.runs))
    hosts.wait(1_000)


EVENTS = {
    "new version": (queued, lambda hosts: hosts.tag(3)),
    "undo": (queued, lambda hosts: hosts.tag(1)),
    "halt": (queued, lambda hosts: hosts.fail("p00")),
    "retry": (all_failed, lambda hosts: hosts.ok(RetryRollout(NAME))),
    "unplace": (queued, lambda hosts: hosts.ok(EndPlacement(NAME))),
    "fewer copies": (queued, lambda hosts: hosts.place(copies=5, at_once=1)),
    "drain": (queued, lambda hosts: hosts.ok(Drain("host-p07"))),
    "keep": (queued, lambda hosts: hosts.ok(KeepVersion(f"{BARE}@v1", check=True))),
    "lost leases": (queued, lose_all),
}


@pytest.mark.parametrize("event", EVENTS)
def test_no_entry_does_more_work_in_a_larger_fleet(visits, event):
    def most(count):
        hosts = EVENTS[event][0](count)
        visits.clear()
        EVENTS[event][1](hosts)
        totals = [visits.total()]
        while hosts.machine.next_expiry_ms() <= hosts.machine.time_ms + 100:
            visits.clear()
            hosts.wait(100)
            totals.append(visits.total())
        return max(totals)

    few, lots = map(most, SIZES)
    assert lots <= few + 6
    assert lots < SIZES[0] * 2


def test_a_new_version_ends_the_queue_of_the_old_one_at_once():
    hosts = queued(20)
    hosts.succeed("p00")
    assert hosts.hint("p02")["may_ask"]
    hosts.tag(3)
    assert not hosts.asks("p02", 2)
    for _ in slices_of(hosts):
        assert not any("state" in hosts.hint(peer) for peer in peers(20)[2:])
        assert hosts.driver.query(ReadSwitches())["rollouts"][0]["queued"] == 0


def test_a_rollback_gives_turns_before_the_slices_end_and_completes_after_them():
    hosts = queued(20, at_once=1)
    hosts.succeed("p00")
    hosts.tag(1)
    hosts.switch("p00")
    assert {release_state(hosts) for _ in slices_of(hosts)} == {"in_progress"}
    assert release_state(hosts) == "complete"


def test_the_failures_of_the_old_version_do_not_halt_the_new_one():
    hosts = all_failed(20)
    hosts.tag(3)
    assert {(hosts.halted_at(), release_state(hosts)) for _ in slices_of(hosts)} == {
        (None, "in_progress")
    }


def test_after_a_large_retry_the_hosts_that_failed_still_go_first():
    hosts = queued(20, at_once=10)
    for peer in peers(10):
        hosts.fail(peer)
    assert hosts.ok(RetryRollout(NAME)) == {"cleared": 10}
    assert {hosts.asks("p10") for _ in slices_of(hosts)} == {False}
    assert [peer for peer in peers(20) if hosts.hint(peer).get("may_ask")] == peers(10)


def without_servers():
    """All servers have gone, and a host without a command has linked version 2."""
    hosts = Hosts(peers(20), version=10, at_once=2)
    hosts.tag(2)
    hosts.together(*(ReportRunning(o, 1, NAME, 2, presence="absent") for o in hosts.runs))
    lose_all(hosts)
    finish(hosts)
    hosts.register("x")
    assert hosts.asks("x", no_command=True)
    hosts.running["x"] = 2
    hosts.say("x", "done", no_command=True)
    hosts.mark("x", 2)
    hosts.wait(2 * AWAY_MS)
    return hosts


@pytest.mark.parametrize("command", [AddPlacement(NAME, at_once=3), RetryRollout(NAME)])
def test_a_pending_release_does_not_look_complete_between_slices(command):
    hosts = without_servers()

    def status():
        reply = hosts.rollout()
        return judge(decode(Rollout, reply, name=NAME)).status

    assert status() is Status.BLOCKED
    hosts.ok(command)
    assert {status() for _ in slices_of(hosts)} == {Status.BLOCKED}
    assert status() is Status.BLOCKED


def test_no_release_completes_while_a_placement_is_reviewed():
    hosts = without_servers()
    hosts.place(at_once=3)
    hosts.ok(ReportRunning("x", 1, NAME, 2))
    assert {release_state(hosts) for _ in slices_of(hosts)} == {"in_progress"}
    assert release_state(hosts) == "complete"


def test_a_reference_that_is_placed_again_inherits_no_rows():
    hosts = all_failed(20)
    hosts.ok(EndPlacement(NAME))
    hosts.place(at_once=1)
    assert hosts.asks("p19")
    assert {hosts.halted_at() for _ in slices_of(hosts)} == {None}
    assert [peer for peer in peers(20) if "state" in hosts.hint(peer)] == ["p19"]


def test_an_unplaced_reference_leaves_nothing_behind():
    hosts = queued(20)
    hosts.ok(EndPlacement(NAME))
    assert finish(hosts) > 0
    assert b"rollout_" not in b"".join(hosts.machine.snapshot())


def test_a_backup_between_slices_restores_no_halt_that_has_ended():
    hosts = all_failed(20)
    hosts.tag(3)
    hosts.restore_backup()
    assert hosts.halted_at() is None
    finish(hosts)
    assert hosts.halted_at() is None


def test_servers_keep_their_links_between_slices_until_their_successors_run():
    hosts = Hosts(peers(20), version=10, at_once=2)
    for peer in "vwxyz":
        hosts.register(peer, "new=yes")
    hosts.ok(Drain("host-p00"))
    hosts.together(*(ReportAgent(o, f"host-{o}", "new=yes") for o in peers(20)))
    hosts.place(on="new=yes", copies=21, at_once=2)
    hosts.ok(EndPlacement(NAME, "new=yes"))
    hosts.place(copies=21, at_once=2)
    for _ in slices_of(hosts):
        assert hosts.held("p00") == [NAME]
    assert hosts.held("p00") == [NAME]
    hosts.switch(*(peer for peer in hosts.placed() if peer in "vwxyz"))
    finish(hosts)
    assert hosts.held("p00") == []


def test_a_report_that_changes_no_assignment_wakes_nobody():
    hosts = Hosts(version=10)
    hosts.woken()
    hosts.ok(ReportRunning("a", 1, NAME, 1, serial=7))
    assert hosts.woken() == set()


# -- copies ---------------------------------------------------------------------------------------


def placed_on(count, copies, zones="a"):
    fleet = Fleet(version=10)
    for number, peer in enumerate(peers(count)):
        fleet.enter(peer, zone=zones[number % len(zones)])
    assert fleet.do(AddPlacement("m", copies=copies))["hosts"] == min(count, copies)
    return fleet


def chosen(fleet):
    fleet.wait()
    return {*fleet.machine.placements.copies.demands.all["m", ""].chosen}


def test_the_reports_of_many_copies_repair_nothing(monkeypatch):
    fleet = placed_on(20, 10)
    first = chosen(fleet)
    monkeypatch.setattr(many.ManyCopies, "repair", lambda *_: pytest.fail("a repair"))
    for peer in sorted(first):
        fleet.hold(peer, "one")
    assert chosen(fleet) == first


@pytest.mark.parametrize("zones", ["a", "abc", "aaab"])
def test_many_copies_go_to_the_agents_that_a_full_ranking_chooses(monkeypatch, zones):
    found = chosen(placed_on(20, 10, zones))
    monkeypatch.setattr(many, "FEW_MAX", 100)
    assert found == chosen(placed_on(20, 10, zones))


def test_one_of_many_copies_that_fails_is_joined_at_once_and_dismissed_at_the_end():
    fleet = placed_on(20, 10)
    first = chosen(fleet)
    fleet.fail(bad := min(first), "one")
    demand = fleet.machine.placements.copies.demands.all["m", ""]
    assert len(demand.chosen) == 11
    for peer in sorted(demand.chosen.keys() - {bad}):
        assert bad in chosen(fleet)
        fleet.hold(peer, "one")
    assert first - chosen(fleet) == {bad}
    assert demand.is_met


def test_one_of_many_copies_is_replaced_only_after_the_time_for_a_restart():
    fleet = placed_on(20, 10)
    for peer in sorted(first := chosen(fleet)):
        fleet.hold(peer, "one")
    fleet.stop(gone := min(first))
    assert chosen(fleet) == first
    fleet.wait(61_000)
    assert first - chosen(fleet) == {gone}
    assert len(chosen(fleet)) == 10


def test_one_of_many_copies_moves_to_a_new_zone():
    fleet = placed_on(20, 10)
    for peer in sorted(first := chosen(fleet)):
        fleet.hold(peer, "one")
    fleet.enter("far", zone="b")
    assert chosen(fleet) == {*first, "far"}
    fleet.hold("far", "one")
    assert len(chosen(fleet) & first) == 9


def test_a_check_reaches_many_holders_at_once_and_each_only_once():
    fleet = placed_on(20, 20)
    holders = fleet.machine.placements.copies.holders

    def report(peer, *checked):
        said = peer, holders.get(peer).revision, (content("one"),), (), 10_000
        fleet.do(ReportCopies(*said, can_check=True, checked=checked))

    def owing():
        machine = TrackerMachine.restore(fleet.machine.snapshot())
        return [peer for peer in peers(20) if machine.placements.assignments(peer)["kept"]]

    for peer in peers(20):
        fleet.serve(peer, "one")
        report(peer)
    fleet.do(KeepVersion("m", 1, check=True))
    assert owing() == peers(20)
    (kept,) = fleet.machine.placements.assignments("p19")["kept"]
    report("p19", (content("one"), kept["check"]))
    assert owing() == peers(19)
    fleet.wait()
    assert owing() == peers(19)
    assert b"check_offers" not in b"".join(fleet.machine.snapshot())

"""The rules of cluster version 7: the history, the proof by servers, the way back, machines that
end, and hosts that lag."""

from __future__ import annotations

import msgpack
import pytest
from audited_machine import ANN, BOB, Audited
from fleet.rollout_driver import BARE, LONG_MS, NAME, Hosts
from machine_driver import content, publish

from tracker_raft.config import MachineLimits, WireLimits
from tracker_raft.errors import Damaged
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.rollouts.replies import HISTORIES_MAX
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.fleet.protocol.copies import Drain, RegisterAgent
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.fleet.protocol.releases import RELEASES_KEPT, ReadReleases
from tracker_raft.fleet.protocol.turns import RetryRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.fields import LABEL_BYTES_MAX, NAME_BYTES_MAX
from tracker_raft.protocol.retention import SetRetention, Tag


class Fleet(Hosts):
    """The host ``s`` has no switch command."""

    def __init__(self, peers="abc", version=7, **more):
        super().__init__(peers, version=version, **more)

    def report(self, peer, step, version, **more):
        return super().report(peer, step, version, no_command=peer == "s", **more)

    def releases(self):
        (found,) = self.driver.query(ReadReleases(BARE))["references"]
        return found["releases"]

    def history(self):
        """The version and the state of each release, the oldest first."""
        return [(one["version"], one["state"]) for one in reversed(self.releases())]

    def good(self):
        return self.rollout().get("last_good")

    def undo(self):
        self.tag(self.rollout()["undo"])

    def next_version(self):
        version = self.versions()[-1] + 1
        self.publish(str(version))
        self.tag(version)

    def reinstall(self, peer, new):
        self.runs[new] = 1
        self.ok(RegisterAgent(new, f"host-{peer}", "", lease_ms=LONG_MS, run=1))


def crashed(**more):
    """Version 2 has taken host a down."""
    fleet = Fleet(**more)
    fleet.tag(2)
    assert fleet.asks("a")
    fleet.fail("a", down=True)
    return fleet


# -- the history ----------------------------------------------------------------------------------


def test_the_history_says_what_became_of_each_release():
    fleet = Fleet()
    fleet.tag(2)
    fleet.tag(3)
    fleet.asks("a")
    fleet.fail("a")
    assert fleet.history() == [(1, "complete"), (2, "superseded"), (3, "halted")]
    assert (fleet.releases()[0]["host"], fleet.releases()[0]["message"]) == (
        "host-a",
        "no such layer",
    )
    fleet.tag(4)
    assert fleet.history()[2:] == [(3, "halted"), (4, "in_progress")]
    fleet.undo()
    assert fleet.history()[3:] == [(4, "undone"), (1, "complete")]
    assert fleet.rollout()["release"]["back"]


def test_a_retry_that_works_makes_a_halted_release_complete():
    fleet = crashed()
    fleet.ok(RetryRollout(NAME))
    assert fleet.history()[-1] == (2, "in_progress") and fleet.asks("a", down=True)
    fleet.succeed("a")
    fleet.switch(*"bc")
    assert fleet.history()[-1] == (2, "complete") and "message" not in fleet.releases()[0]


def test_a_release_names_who_moved_the_tag_and_not_who_published():
    driver = Audited()
    driver.raw(0, 0, 0, {"op": "raise_version", "version": 7})
    for label in "12":
        driver.ok(publish(BARE, label, replace=True))
    driver.ok(Tag(BARE, "stable", 1).to_wire())
    driver.ok(AddPlacement(NAME).to_wire())
    driver.become(BOB)
    driver.ok(Tag(BARE, "stable", 2).to_wire())
    (found,) = driver.query(ReadReleases())["references"]
    assert [one["by"] for one in found["releases"]] == [Actor(*BOB).name, Actor(*ANN).name]


def test_two_moves_in_one_entry_are_two_releases():
    fleet = Fleet()
    fleet.together(Tag(BARE, "stable", 2), Tag(BARE, "stable", 3))
    assert fleet.history()[1:] == [(2, "superseded"), (3, "in_progress")]


def test_a_full_history_keeps_the_way_back():
    fleet = Fleet()
    for _ in range(2 * RELEASES_KEPT):
        fleet.next_version()
    assert len(fleet.history()) == RELEASES_KEPT
    assert (fleet.history()[0], fleet.rollout()["undo"]) == ((1, "complete"), 1)


def test_a_page_of_the_longest_histories_fits_a_frame():
    fleet = crashed()
    texts = {"by": "x" * LABEL_BYTES_MAX, "host": "x" * LABEL_BYTES_MAX, "time_ms": 2**63}
    longest = fleet.releases()[0] | texts | {"message": "x" * MESSAGE_BYTES_MAX, "back": True}
    one = {"name": "x" * (NAME_BYTES_MAX + LABEL_BYTES_MAX), "releases": [longest] * RELEASES_KEPT}
    assert len(msgpack.packb([one] * HISTORIES_MAX)) < WireLimits().client_frame_bytes_max


@pytest.mark.parametrize("reopen", [Fleet.restart_tracker, Fleet.restore_backup])
def test_the_history_is_in_snapshots_and_backups(reopen):
    fleet = crashed()
    before = fleet.releases()
    reopen(fleet)
    fleet.wait()
    assert (fleet.releases(), fleet.good(), fleet.halted_at()) == (before, 1, "a")


@pytest.mark.parametrize(
    "odd", [{"state": "resting"}, {"name": "team/a"}, {"by": "a\nb"}, {"floor": -1}, {"is_back": 1}]
)
def test_a_snapshot_with_a_forged_release_is_refused(odd):
    machine = Fleet().machine
    kept = machine.placements.rollouts.current.stored._releases
    key, row = kept.peekitem(0)
    kept[key] = forged = row._replace(**odd)
    machine._digest.remove("release", *row)
    machine._digest.add("release", *forged)
    with pytest.raises(Damaged):
        TrackerMachine.restore(machine.snapshot())


def test_the_rise_to_version_7_keeps_the_good_versions_and_the_halt():
    fleet = Fleet(version=6)
    fleet.release(2)
    fleet.tag(3)
    fleet.asks("a")
    fleet.fail("a")
    assert fleet.driver.query(ReadReleases())["references"] == []
    fleet.raise_to(7)
    assert fleet.history() == [(1, "complete"), (2, "complete"), (3, "halted")]
    assert fleet.rollout()["undo"] == 2


def test_the_history_ends_with_the_placement():
    fleet = Fleet()
    fleet.ok(EndPlacement(NAME))
    fleet.restart_tracker()
    assert fleet.driver.query(ReadReleases())["references"] == []


# -- only servers prove a version -----------------------------------------------------------------


def only_storage_has_version_2():
    fleet = Fleet("abs")
    fleet.lose("a")
    fleet.lose("b")
    fleet.tag(2)
    fleet.switch("s")
    return fleet


def test_a_host_without_a_command_proves_nothing():
    fleet = only_storage_has_version_2()
    assert fleet.row("a")["restarting"] and "unproven" not in fleet.rollout()
    fleet.wait(2 * AWAY_MS)
    assert "restarting" not in fleet.row("a") and fleet.rollout()["unproven"]
    assert fleet.good() == 1
    fleet.restart("a")
    assert fleet.asks("a")
    fleet.fail("a")
    assert fleet.halted_at() == "a"


def test_a_restarting_server_is_awaited_for_a_while():
    fleet = Fleet("ab")
    fleet.lose("b")
    fleet.tag(2)
    fleet.switch("a")
    fleet.restart_tracker()
    assert fleet.good() == 1
    fleet.driver.tick(fleet.machine.next_expiry_ms())
    assert fleet.good() == 2


def test_a_version_that_no_server_has_seen_stops_being_good_when_one_appears():
    fleet = only_storage_has_version_2()
    fleet.wait(MachineLimits().agent_gone_ms - 10_000)
    fleet.register("s")
    fleet.wait(20_000)
    assert fleet.good() == 2
    for peer in "ab":
        fleet.restart(peer)
    assert fleet.granted("ab") == "a"
    assert (fleet.good(), fleet.history()[-1]) == (1, (2, "in_progress"))
    fleet.fail("a", down=True)
    assert fleet.halted_at() == "a" and not fleet.asks("b")


def first_server_loads_version_2():
    """Versions 1 and 2 have completed without a server."""
    fleet = Fleet("s", at_once=2)
    fleet.release(2)
    fleet.register("a")
    assert fleet.asks("a") and fleet.good() is None
    return fleet


def test_a_version_is_good_again_when_its_first_server_loads_it_after_the_next_release():
    fleet = first_server_loads_version_2()
    fleet.tag(3)
    fleet.switch("s")
    fleet.restart_tracker()
    assert fleet.good() is None
    fleet.running["a"] = 2
    fleet.say("a", "done", 2)
    assert fleet.good() == 2
    assert fleet.asks("a")
    fleet.fail("a")
    assert fleet.hint("s")["halted"] and fleet.rollout()["undo"] == 2


def test_a_version_is_good_again_when_the_next_release_precedes_the_ready_mark():
    fleet = first_server_loads_version_2()
    fleet.running["a"] = 2
    fleet.say("a", "done", 2)
    fleet.tag(3)
    assert fleet.good() == 2


def test_a_superseded_version_that_fails_on_its_first_server_is_not_good():
    fleet = first_server_loads_version_2()
    fleet.tag(3)
    fleet.fail("a", 2, down=True)
    assert (fleet.good(), fleet.history()[1]) == (None, (2, "halted"))


def test_without_servers_a_release_completes_when_all_hosts_have_it():
    fleet = Fleet("s")
    fleet.release(2)
    assert (fleet.good(), fleet.rollout()["undo"]) == (2, 1)


def test_drained_servers_are_not_awaited():
    fleet = only_storage_has_version_2()
    for peer in "ab":
        fleet.ok(Drain(f"host-{peer}"))
    assert fleet.good() == 2


# -- the way back ---------------------------------------------------------------------------------


def test_each_undo_goes_further_back_until_no_way_is_left():
    fleet = Fleet()
    fleet.release(2)
    fleet.release(3)
    for expected in (2, 1):
        fleet.undo()
        assert fleet.target == expected
        fleet.switch(*"abc")
    assert "undo" not in fleet.rollout()


def test_an_undo_of_a_bare_name_never_returns_to_the_files_that_it_gave_up():
    fleet = Fleet()
    fleet.release(2)
    fleet.release(3)
    fleet.publish("2")  # as version 5
    fleet.tag(5)
    assert fleet.history()[2:] == [(3, "undone"), (5, "in_progress")]
    assert fleet.rollout()["undo"] == 1


def test_a_server_that_has_died_since_does_not_stop_an_undo():
    fleet = Fleet()
    fleet.release(2)
    fleet.undo()
    assert fleet.asks("a")
    fleet.fail("a", down=True)
    fleet.switch("b", "c")
    assert fleet.halted_at() is None


def test_an_old_version_is_rolled_out_with_care_and_can_be_undone():
    fleet = Fleet()
    fleet.release(2)
    fleet.release(3)
    fleet.tag(1)
    assert fleet.asks("a")
    fleet.fail("a", down=True)
    assert (fleet.halted_at(), fleet.rollout()["undo"]) == ("a", 3)


def test_a_finished_return_to_an_old_version_undoes_all_later_ones():
    fleet = Fleet()
    for version in (2, 3, 1):
        fleet.release(version)
    assert [state for _, state in fleet.history()] == ["complete", "undone", "undone", "complete"]
    assert ["was_complete" in one for one in fleet.releases()] == [False, True, True, False]


@pytest.mark.parametrize("placement", [{"at_once": 1}, {"on": ""}])
def test_hosts_are_told_to_keep_the_last_good_version_until_the_next_is_good(placement):
    fleet = Fleet(**placement)
    fleet.tag(2)
    fleet.switch("a", "b")
    assert fleet.hint("a")["good"] == content("1")
    fleet.woken()
    fleet.switch("c")
    assert "good" not in fleet.hint("a") and "a" in fleet.woken()


# -- a failure ends with its machine --------------------------------------------------------------


def reinstalled(fleet):
    fleet.lose("a")
    fleet.reinstall("a", "d")


def reinstalled_before_its_lease_ends(fleet):
    fleet.register("a", lease_ms=1_000)
    fleet.wait(10)
    fleet.reinstall("a", "d")
    fleet.wait(1_000)


def drained(fleet):
    fleet.ok(Drain("host-a"))


@pytest.mark.parametrize("end", [reinstalled, reinstalled_before_its_lease_ends, drained])
def test_a_halt_outlasts_its_machine_and_the_next_release_completes(end):
    fleet = crashed()
    end(fleet)
    assert fleet.halted_at() == "a" and not fleet.asks("b")
    fleet.tag(3)
    fleet.switch(*(peer for peer in fleet.placed() if peer != "a"))
    assert fleet.good() == 3


def test_a_crashed_server_that_was_replaced_is_not_shown_as_running():
    fleet = crashed()
    reinstalled(fleet)
    assert fleet.row("a").keys().isdisjoint({"runs", "behind"})


def test_a_second_agent_on_a_host_does_not_end_the_failure_of_the_first():
    fleet = crashed()
    fleet.reinstall("a", "d")
    fleet.wait(10)
    fleet.lose("a")
    fleet.tag(3)
    assert not fleet.asks("b")


def test_a_replaced_agent_is_not_listed_beside_its_successor():
    fleet = Fleet()
    reinstalled(fleet)
    assert [row["peer"] for row in fleet.rollout()["hosts"]] == [*"bcd"]


def test_a_host_that_never_served_and_is_gone_blocks_nothing():
    fleet = Fleet()
    fleet.tag(2)
    fleet.register("d")
    assert fleet.asks("d")
    fleet.say("d", "failed", message="no GPU", down=True)
    fleet.lose("d")
    assert fleet.halted_at() == "d"
    fleet.tag(3)
    assert fleet.asks("a")


def test_a_drained_host_that_has_failed_does_not_halt_the_next_release():
    fleet = Fleet()
    fleet.tag(2)
    fleet.asks("a")
    fleet.fail("a")
    drained(fleet)
    fleet.tag(3)
    fleet.asks("a")
    fleet.fail("a")
    fleet.switch("b", "c")
    assert fleet.good() == 3


def test_without_a_limit_the_failure_of_a_gone_host_does_not_count():
    fleet = crashed(on="")
    fleet.switch("b", "c")
    fleet.lose("a")
    assert fleet.row("a").keys().isdisjoint({"switch", "restarting"}) and fleet.good() == 2


# -- hosts that lag -------------------------------------------------------------------------------


def test_only_a_lagging_host_may_take_a_superseded_version():
    fleet = Fleet()
    for version in (2, 3, 4):
        fleet.tag(version)
    assert not fleet.asks("a", 2)
    assert fleet.asks("a", 2, lagging=True) and not fleet.asks("b", 3, lagging=True)
    fleet.succeed("a", 2)
    assert (fleet.row("a")["behind"], fleet.row("c")["behind"]) == (2, 3)
    assert fleet.asks("b", 3, lagging=True)


def test_a_lagging_host_keeps_its_place_in_the_queue():
    fleet = Fleet()
    fleet.tag(2)
    assert fleet.asks("a") and not fleet.asks("c", lagging=True)
    fleet.tag(3)
    assert not fleet.asks("b") and not fleet.asks("c", lagging=True)
    fleet.succeed("a", 2)
    assert not fleet.asks("b") and fleet.asks("c", lagging=True)


def halt_it(fleet):
    fleet.asks("a")
    fleet.fail("a")


def fail_it_late(fleet):
    fleet.asks("a")
    fleet.tag(3)
    fleet.fail("a", 2)


@pytest.mark.parametrize("give_up", [halt_it, fail_it_late, Fleet.undo])
@pytest.mark.parametrize("releases", [1, 2 * RELEASES_KEPT])
def test_no_lagging_host_takes_a_version_that_was_given_up(give_up, releases):
    fleet = Fleet()
    fleet.tag(2)
    give_up(fleet)
    for _ in range(releases):
        fleet.next_version()
    reply = fleet.say("b", "ask", 2, lagging=True)
    assert reply["stale"] and "granted" not in reply


def test_no_lagging_host_begins_during_a_halt():
    fleet = Fleet()
    fleet.tag(2)
    fleet.tag(3)
    halt_it(fleet)
    assert not fleet.asks("b", 2, lagging=True)


def test_retention_spares_the_version_that_a_slow_host_fetches():
    fleet = Fleet(on="")
    fleet.ok(SetRetention(1))
    fleet.tag(2)
    fetching = ((content("2"), "fetching", 5, 100, ""),)
    fleet.ok(RegisterAgent("c", "host-c", "", reports=fetching, lease_ms=LONG_MS, run=1))
    for _ in range(3):
        fleet.next_version()
    assert fleet.versions() == [1, 2, 6, 7]


def test_hosts_on_many_versions_do_not_stop_a_trainer():
    peers = [f"p{number}" for number in range(MachineLimits().versions_per_name_max + 2)]
    fleet = Fleet(peers)
    fleet.register("idle")
    for peer in peers:
        fleet.next_version()
        fleet.switch(peer)
    assert fleet.versions()[0] == fleet.good() == 1

"""Nothing is lost that nobody asked to delete: a short search, and stories under its oracle."""

import pytest
from further_cases import extended

from peer.fleet.agent.fetches import Fetches
from tests.sim.fleet.losses.commands import Commands
from tests.sim.fleet.losses.oracle import Lost
from tests.sim.fleet.losses.seeded import search
from tests.sim.fleet.losses.steps import attempt, killed, listed, model, push, stored
from tests.sim.fleet.losses.steps import fleet as fleet
from tests.sim.fleet.losses.world import BROKEN
from tests.sim.fleet.turns import wait_until
from tests.sim.fleet.versions import read
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import Conflict
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.machine.names import backed_up
from tracker_raft.protocol.backups import BeginBackup, NoteBackup
from tracker_raft.protocol.deletion_rules import RULES, Pressure, Reason, Rule
from tracker_raft.versions import NEWEST


@pytest.mark.full
@pytest.mark.parametrize("number", [1, 2, *extended(*range(3, 9))])
def test_no_sequence_of_commands_loses_data(number):
    search(Commands, number, examples=5, steps=12)


@pytest.mark.full
def test_a_push_may_build_on_the_version_that_its_keep_drops(fleet):
    world = fleet(None)
    for number in range(3):
        push(world, model(number))
    push(world, {"more": b"x"}, base="m@v1", keep=2)
    assert (listed(world), world.versions["m", 4].files) == ([3, 4], model(0, more=b"x"))


def test_keep_applies_only_with_a_push_that_publishes(fleet):
    world = fleet(None)
    for number in range(2):
        push(world, model(number), keep=2)
    assert isinstance(attempt(world, model(2), keep=1, expect=1).error, Conflict)
    assert listed(world) == [1, 2]
    push(world, model(3), keep=0)
    assert listed(world) == [1, 2, 3]
    push(world, model(4), keep=1)
    assert listed(world) == [4]


def test_keep_never_drops_the_version_that_is_pushed_again(fleet):
    world = fleet(None)
    for number in range(2):
        push(world, model(number))
    assert "not set" in push(world, model(0), "m@v1", keep=1).warning
    assert listed(world) == [1, 2]


def test_a_base_outlasts_the_retention_of_another_push(fleet):
    world = fleet(None)
    push(world, model(0))
    job = world.start({"more": b"x"}, "d", base="m", stands_at="commit_stage")
    push(world, model(1), keep=1)
    assert listed(world) == [1, 2]
    job.kill()
    world.run(40)
    assert listed(world) == [2]


@pytest.mark.full
def test_the_fix_of_a_halted_release_is_refused_until_that_is_given_up(fleet):
    world = fleet(2, 2, placed=True)
    push(world, model(0), tag="stable")
    push(world, model(1, **{BROKEN: b"yes"}), tag=["stable", "2.0"])
    assert world.operator.rollout("m@stable").halted
    assert "'p2p-cluster rm m@v2'" in str(attempt(world, model(2), tag="stable").error)
    world.run(60)
    assert world.operator.copies("m@2.0").held == 2  # the surplus copy is made again
    world.operator.remove("m@v2")
    push(world, model(2), tag="stable")
    assert {host.runs["m@stable"] for host in world.hosts.values()} == {("m", 3)}


@pytest.mark.full
def test_the_only_copy_of_the_way_back_stays(fleet):
    world = fleet(2, placed=True)
    for number in range(2):
        push(world, model(number), tag="stable", keep=1)
    assert "'p2p-cluster rm m@v1'" in str(attempt(world, model(2), tag="stable", keep=1).error)
    world.operator.undo_rollout("m@stable")
    assert world.run(20, lambda: world.hosts["h0"].runs["m@stable"] == ("m", 1))


@pytest.mark.full
def test_the_oracle_notices_a_table_that_gives_up_the_way_back(fleet, monkeypatch):
    monkeypatch.setitem(RULES, Reason.UNDO, Rule("", Pressure.NEXT_VERSION))
    with pytest.raises(Lost, match="way back"):
        test_the_only_copy_of_the_way_back_stays(fleet)


@pytest.mark.full
@pytest.mark.parametrize("places", [(3,), (2, 2, 2)])
def test_releases_go_on_in_small_stores(fleet, places):
    world = fleet(*places, placed=True)
    for number in range(1, 6):
        assert not push(world, model(number), tag="stable", keep=1).warning
        assert world.run(60, lambda: world.operator.rollout("m@stable").is_complete)
    assert listed(world) == [4, 5]


@pytest.mark.full
def test_a_tag_keeps_the_last_copy_of_an_earlier_good_version(fleet):
    world = fleet(2, placed=True)
    for number in range(1, 4):
        world.share(model(number), "m", world.hosts["h0"])
        world.operator.tag("m", "stable", number)
        world.operator.tag("m", "first", 1)
        world.run(8)
    SwarmClient(world.operator).join(
        "publisher", "127.0.0.1:1", world.versions["m", 3].content, complete=True
    )
    world.run(20)
    assert "no room" in world.operator.rollout("m@stable").hosts[0].message
    world.operator.untag("m", "first")
    assert world.run(20, lambda: stored(world) == [2, 3])
    world.run(8)
    world.operator.undo_rollout("m@stable")
    world.run(8)
    with pytest.raises(Conflict, match="no host has the files of m@v1"):
        world.operator.undo_rollout("m@stable")


@pytest.mark.full
def test_a_push_takes_no_copy_from_another_name(fleet):
    world = fleet(2, 2)
    for number in range(2):
        push(world, model(number), "d")
    assert "no room" in str(attempt(world, model(2), keep=1, copies=1).error)
    assert world.operator.copies("d@v1").held == 2


def test_the_cache_of_an_ended_share_gives_way_to_a_push_that_then_fits(fleet):
    world = fleet(2)
    world.share(model(0), "d", world.hosts["h0"])
    assert world.run(120, lambda: world.counted("d"))
    push(world, model(1))
    assert "no room" in str(attempt(world, model(2, more=model(3)["weights"])).error)
    assert world.counted("d")
    push(world, model(2))
    assert not world.counted("d")


def test_a_derived_push_leaves_the_copies_of_its_base_alone(fleet):
    world = fleet(None, None)
    push(world, model(0), copies=1, on="zone=h0")
    pushed = push(world, {"more": b"x"}, "d", base="m", copies=1, on="zone=h1")
    assert ([one.peer for one in pushed.holders], pushed.inherited) == (["h1"], 1)
    assert [one.peer for one in world.operator.copies("m").hosts] == ["h0"]


def test_a_push_does_not_build_on_a_version_that_was_rolled_back(fleet):
    world = fleet(None)
    push(world, {"good": b"1"}, tag="latest")
    push(world, {"spoilt": b"2"}, base="m@latest", tag="latest")
    job = world.start({"more": b"3"}, "m", base="m@latest", tag="latest", stands_at="commit_stage")
    world.operator.tag("m", "latest", 1)
    job.go_on()
    assert {*world.contents[job.pushed.record.content].files} == {"good", "more"}


@pytest.mark.full
@pytest.mark.parametrize(
    ("name", "more", "base"),
    [("m", {}, None), ("m@v1", {}, None), ("d", {}, None), ("m", {"a": b"1"}, None),
     ("m", {"a": b"1"}, "m"), ("m", {}, "m")],
)  # fmt: skip
def test_a_push_repairs_the_files_that_it_supplies_on_each_holder(fleet, name, more, base):
    world = fleet(None, None)
    push(world, model(0))
    for host in world.hosts.values():
        world.rot(host, ("m", 1), "weights")
    pushed = push(world, model(0, **more), name, base=base)  # the oracle reads the disks
    assert (len(pushed.holders), pushed.unchecked) == (2, ())


def test_a_push_names_the_holders_that_older_trackers_cannot_ask_to_check(fleet):
    assert [one.peer for one in push(fleet(None, version=8), model(0)).unchecked] == ["h0"]


@pytest.mark.parametrize("version", [8, NEWEST])
def test_a_restore_drops_nothing(fleet, version):
    world = fleet(None, version=version)
    world.operator.set_retention(versions_kept=1, unseeded_after_s=3600)
    for number in range(2):
        push(world, model(number), tag="latest")
    world.back_up()
    world.restore()
    world.run(5)
    world.trackers.upgrade()
    world.run(5)
    assert listed(world) == [1, 2]


@pytest.mark.full
@pytest.mark.parametrize(("moves_max", "kept"), [(100, [1, 4]), (1, [1, 2, 3, 4])])
def test_stores_keep_what_the_latest_backup_needs(fleet, monkeypatch, moves_max, kept):
    monkeypatch.setattr(backed_up, "MOVES_MAX", moves_max)
    world = fleet(None)
    for number in range(4):
        push(world, model(number), tag="latest", keep=1)
        if not number:
            world.back_up()
    world.run(40)
    assert stored(world) == kept
    world.back_up()
    assert world.run(40, lambda: stored(world) == [4])


def test_a_tag_that_moves_while_the_backup_is_written_keeps_its_version(fleet):
    world = fleet(None)
    push(world, model(0), tag="latest", keep=1)
    index = world.operator.call(BeginBackup()).index
    push(world, model(1), tag="latest", keep=1)
    world.run(40)
    world.operator.call(NoteBackup(1, index))
    world.run(40)
    assert stored(world) == [1, 2]


@pytest.mark.full
def test_a_halted_version_that_gave_way_displaces_nothing_when_it_returns(fleet):
    world = fleet(3, 3, placed=True)
    for files in (model(0), model(1), model(2, **{BROKEN: b"yes"})):
        push(world, files, tag="stable", keep=1)
    killed(world, model(3), tag="stable", keep=1)
    assert listed(world) == stored(world) == [1, 2, 3]


@pytest.mark.full
def test_a_surplus_copy_displaces_nothing_when_it_returns(fleet):
    world = fleet(2, None)
    world.share(model(9), "d", world.hosts["h0"])
    push(world, model(0))
    killed(world, model(1), keep=1)
    assert (world.counted("d"), world.counted("m")) == ({"h0"}, {"h0", "h1"})


def test_idle_agents_check_once_the_cluster_version_has_risen(fleet):
    world = fleet(None, version=8)
    push(world, model(0))
    world.trackers.upgrade()
    world.run(4)
    world.rot(world.hosts["h0"], ("m", 1), "weights")
    assert push(world, model(0)).unchecked == ()


@pytest.mark.full
def test_unplacing_a_halted_reference_leaves_its_good_version(fleet):
    world = fleet(None, placed=True)
    for files in (model(0), model(1, **{BROKEN: b"yes"})):
        push(world, files, tag="stable", keep=1)
    world.operator.unplace("m@stable")
    assert listed(world) == [1, 2]


@pytest.mark.full
def test_another_host_takes_a_push_for_which_the_holder_of_the_base_is_full(fleet):
    world = fleet(2, None)
    for number, name in enumerate("md"):
        push(world, model(number), name, copies=1, on="zone=h0")
    pushed = push(world, {"more": model(2)["weights"]}, base="m", copies=1)
    assert [one.peer for one in pushed.holders] == ["h1"]


@pytest.mark.full
@pytest.mark.parametrize(("keep", "left"), [(10, [1, 2, 3, 4]), (1, [3, 4])])
def test_an_overtaken_push_only_widens_the_retention(fleet, keep, left):
    world = fleet(None)
    push(world, model(0), keep=2)
    job = world.start(model(1), "m", keep=keep, stands_at="commit_stage")
    push(world, model(2))
    job.go_on()
    push(world, model(3))
    assert listed(world) == left


@pytest.mark.full
def test_no_version_is_advised_to_go_in_vain(fleet):
    world = fleet(2, placed=True)
    for number in range(2):
        push(world, model(number), tag="stable")
    error = str(attempt(world, model(2, more=model(3)["weights"]), tag="stable").error)
    assert "m@v1 (undo" in error and "rm m@" not in error


@pytest.mark.full
def test_a_refusal_names_the_killed_push_that_has_the_room(fleet):
    world = fleet(2)
    push(world, model(0))
    world.start(model(1), "m", stands_at="commit_stage").kill()
    error = str(attempt(world, model(2)).error)
    assert "try again in 30 s" in error and "rm m@" not in error
    world.run(30)
    push(world, model(2))


@pytest.mark.full
def test_a_push_replaces_the_file_that_its_base_has_lost(fleet):
    world = fleet(None, None)
    push(world, model(0, notes=b"old"), copies=1)
    (holder,) = map(world.hosts.get, world.counted("m"))
    world.rot(holder, ("m", 1), "notes")
    assert holder.verify() == ["notes"]
    world.run(8)
    assert push(world, {"notes": b"new"}, base="m", copies=1).version == 2


def is_rotten(world, host):
    files = world.versions["m", 1]
    return read(host.places_of(files)["weights"]) != files.files["weights"]


def hash_slowly(world, monkeypatch, seconds, hosts):
    def check_again(fetches, content):
        is_slow = any(fetches is host.core.fetches for host in hosts)
        until_s = world.now_s() + seconds * is_slow
        wait_until(lambda: world.now_s() >= until_s)
        return check(fetches, content)

    check = Fetches.check_again
    monkeypatch.setattr(Fetches, "check_again", check_again)


def test_the_end_of_a_killed_push_does_not_end_the_check_of_another(fleet, monkeypatch):
    world = fleet(None)
    push(world, model(0))
    world.start(model(0), "m", stands_at="commit_stage").kill()
    world.run(5)
    world.rot(host := world.hosts["h0"], ("m", 1), "weights")
    hash_slowly(world, monkeypatch, 33, [host])
    push(world, model(0), "m@v1")  # the oracle reads the disk


@pytest.mark.parametrize("meta", [{}, {"run": "2"}])
def test_a_holder_that_the_push_has_not_chosen_repairs_before_it_switches(fleet, monkeypatch, meta):
    world = fleet(None, None, placed=True)
    (chosen,) = push(world, model(0), tag="stable", copies=1).holders
    (other,) = (host for host in world.hosts.values() if host.peer != chosen.peer)
    world.rot(other, ("m", 1), "weights")
    hash_slowly(world, monkeypatch, 20, [other])
    version = push(world, model(0), tag="stable", copies=1, meta=meta).version
    assert is_rotten(world, other), "the push does not wait for it"
    assert world.operator.rollout("m@stable").is_complete == (version == 1)
    assert world.run(60, lambda: not is_rotten(world, other))
    assert world.run(60, lambda: world.operator.rollout("m@stable").is_complete)
    world.run(40)
    assert not AgentClient(world.operator).assignments(other.peer).kept


@pytest.mark.parametrize(("is_retired", "left"), [(False, [1, 3, 4]), (True, [3, 4])])
def test_a_gone_host_keeps_its_version_running_until_it_is_retired(fleet, is_retired, left):
    world = fleet(None, None, placed=True)
    push(world, model(0), tag="stable", keep=1, copies=1, on="zone=h0")
    if is_retired:
        world.operator.drain("h1")
    world.lose(world.hosts["h1"])
    world.run(150)
    for number in (1, 2, 3):
        push(world, model(number), tag="stable", keep=1)
    assert listed(world) == left


def test_no_refusal_advises_removing_a_version_that_is_being_released(fleet):
    world = fleet(2)
    push(world, model(0))
    push(world, model(1), tag="stable")
    world.operator.place("m@stable", on="zone=elsewhere", ahead=True)
    large = model(2, more=model(3)["weights"])
    assert "rm m@" not in str(attempt(world, large).error)


def test_a_drain_counts_the_last_copies_that_the_backup_needs(fleet):
    world = fleet(None, None)
    (holder,) = push(world, model(0), tag="latest", keep=1, copies=1).holders
    world.back_up()
    push(world, model(1), tag="latest", keep=1, copies=1)
    assert world.operator.drain(holder.peer).backed_up == 1
    world.back_up()
    assert world.operator.draining(holder.peer).backed_up == 0

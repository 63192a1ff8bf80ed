"""A nightly release needs no operator: it gets its room, and stores free what nothing needs."""

import pytest
from further_cases import extended

from peer.fleet.store.local.versions import VersionPaths
from tests.sim.fleet.losses.nights import run_nights
from tests.sim.fleet.losses.oracle import Stuck
from tests.sim.fleet.losses.steps import attempt, killed, listed, model, push, stored
from tests.sim.fleet.losses.steps import fleet as fleet
from tests.sim.fleet.losses.world import BROKEN
from tracker_raft.errors import Conflict
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.copies import ReportCopies
from tracker_raft.fleet.protocol.staging import Stage
from tracker_raft.protocol.backups import BeginBackup, NoteBackup

pytestmark = pytest.mark.full


@pytest.mark.seconds(20)
@pytest.mark.parametrize("seed", [10, *extended(21)])
def test_a_release_repeats_for_60_nights_without_an_operator(seed):
    run_nights(seed)


@pytest.mark.parametrize(
    ("seed", "nights"), [(4, 16), (382, 8), (0, 16)], ids=["gone host", "bare job", "old base"]
)
def test_what_the_search_has_found_needs_no_operator(seed, nights):
    run_nights(seed, nights)


@pytest.mark.parametrize(("seed", "fault"), [(10, "no room"), (14, "take space")])
def test_the_search_finds_where_cluster_version_9_needs_an_operator(seed, fault):
    with pytest.raises(Stuck, match=fault):
        run_nights(seed, version=9)


def with_a_broken_release(world, tags="stable", *, is_undone=True, keep=1):
    for number in (1, 2):
        push(world, model(number), tag="stable", keep=keep)
    push(world, model(3, **{BROKEN: b"yes"}), tag=tags, keep=keep)
    if is_undone:
        world.operator.undo_rollout("m@stable")
        world.run(8)
    return world


@pytest.mark.parametrize(("is_undone", "left"), [(True, [1, 2]), (False, [2, 3])])
def test_the_record_goes_with_the_last_copy_that_gives_way(fleet, is_undone, left):
    world = with_a_broken_release(fleet(3, placed=True), is_undone=is_undone)
    killed(world, model(4), tag="stable")
    assert listed(world) == left
    assert push(world, model(5), tag="stable").version == 5


@pytest.mark.parametrize(
    ("before", "pushed"),
    [
        ({"tags": ["stable", "3.0"]}, {}),
        ({"keep": 2}, {"keep": 1}),
        ({}, {"keep": 2}),
        ({}, {"name": "d"}),
        ({}, {"files": model(4, more=model(5)["weights"])}),
    ],
    ids=["tagged", "stored retention", "wider retention", "another name", "too large"],
)
def test_an_undone_version_stays_unless_the_push_would_drop_it_and_fit(fleet, before, pushed):
    world = with_a_broken_release(fleet(3, placed=True), **before)
    assert "no room" in str(attempt(world, **{"files": model(4), **pushed}).error)
    assert listed(world) == stored(world) == [1, 2, 3]


BARE_JOB = {"base": "m", "tag": "stable", "wait": True, "undo_on_failure": True}


def with_a_broken_job(world):
    for number in (1, 2):
        push(world, model(number, notes=b"old"), tag="stable", keep=1)
    assert attempt(world, model(3, **{BROKEN: b"yes"}), **BARE_JOB).error.is_restored
    return world


@pytest.mark.parametrize("is_repeat", [False, True])
def test_a_job_on_the_bare_name_takes_the_room_of_the_undone_one(fleet, is_repeat):
    world = with_a_broken_job(fleet(3, placed=True))
    if is_repeat:
        killed(world, model(4), **BARE_JOB)
        assert listed(world) == [1, 2]
    pushed = push(world, model(4), **BARE_JOB)
    assert pushed.version == 4 + is_repeat
    assert world.contents[pushed.record.content].files == model(4, notes=b"old")


def test_the_repeat_of_such_a_job_overwrites_no_later_one(fleet):
    world = with_a_broken_job(fleet(3, placed=True))
    killed(world, model(4), **BARE_JOB)
    push(world, model(5), **BARE_JOB)
    assert isinstance(attempt(world, model(4), **BARE_JOB).error, Conflict)


@pytest.mark.parametrize("is_repeat", [False, True])
def test_one_push_may_expect_the_version_that_gives_way(fleet, is_repeat):
    world = with_a_broken_release(fleet(3, placed=True))
    if is_repeat:
        killed(world, model(4), expect=3)
        world.trackers.load_snapshot()
    push(world, model(4), expect=3)
    assert isinstance(attempt(world, model(5), expect=3).error, Conflict)


def test_no_push_may_expect_a_version_that_a_user_has_removed(fleet):
    world = with_a_broken_release(fleet(3, placed=True))
    world.operator.remove("m@v3")
    assert isinstance(attempt(world, model(4), expect=3).error, Conflict)


def with_a_gone_host(world, tags="stable"):
    push(world, model(1), tag=tags, keep=1)
    world.take_away(gone := world.hosts["h1"])
    for number in (2, 3):
        push(world, model(number), tag="stable")
    return gone


@pytest.mark.parametrize(("places", "left"), [(3, [3, 4]), (None, [1, 3, 4])])
def test_the_version_of_a_gone_host_gives_way_only_for_room(fleet, places, left):
    gone = with_a_gone_host(world := fleet(places, places, placed=True))
    push(world, model(4), tag="stable")
    assert listed(world) == left
    world.bring_back(gone)
    assert gone.runs["m@stable"] == ("m", 4)


def test_a_host_that_returns_during_a_halt_serves_the_version_that_gave_way(fleet):
    gone = with_a_gone_host(world := fleet(3, 3, placed=True))
    push(world, model(4, **{BROKEN: b"yes"}), tag="stable")
    assert 1 not in listed(world)
    world.bring_back(gone)
    world.pass_day()
    world.run(100)
    assert (gone.link("m@stable") / "weights").read_bytes() == model(1)["weights"]
    push(world, model(5), tag="stable", wait=True)
    assert gone.runs["m@stable"] == ("m", 5)


@pytest.mark.parametrize(("tags", "name"), [(["stable", "1.0"], "m"), ("stable", "d")])
def test_the_version_of_a_gone_host_stays_for_a_tag_and_against_other_names(fleet, tags, name):
    with_a_gone_host(world := fleet(3, 3, placed=True), tags)
    assert "no room" in str(attempt(world, model(4), name).error)
    assert listed(world) == stored(world) == [1, 2, 3]


def test_a_retained_version_that_nobody_undid_gives_way_to_no_push(fleet):
    world = fleet(1)
    push(world, model(1), keep=1)
    assert "no room" in str(attempt(world, model(2)).error)


def test_a_job_takes_the_room_of_the_undone_newest_version(fleet):
    world = with_a_broken_release(fleet(3, placed=True))
    push(world, model(4), base="m@stable", tag="stable")
    assert world.hosts["h0"].runs["m@stable"] == ("m", 4)


@pytest.mark.parametrize(("is_old", "left"), [(True, [1, 2]), (False, [1, 2, 3])])
def test_an_agent_that_states_no_purpose_makes_room_for_the_push_that_it_lacks(fleet, is_old, left):
    """A newer agent states none for its reserve or for ``store gc``."""
    world = with_a_broken_release(fleet(3, placed=True))
    client, undone = world.operator, {world.versions["m", 3].content}
    revision = AgentClient(client).held_copies("h0").revision
    client.call(ReportCopies("h0", revision, (), (), 10**6, can_check=not is_old))
    assert AgentClient(client).release_copies("h0", undone) == undone
    client.call(Stage("m", bytes(32), 1, 10, 100, 524_288, copies=1))
    AgentClient(client).release_copies("h0", undone)
    assert listed(world) == left


def names_on(world, host):
    here = host.listed()
    return {name for (name, _), files in world.versions.items() if files.content in here}


def test_a_store_evicts_by_rank_whatever_was_used_last(fleet):
    world = fleet(4, None)
    world.share(model(0), "last", host := world.hosts["h0"])
    for number, name in enumerate(["lent", "duplicate", "leftover"], 1):
        content = push(world, model(number), name, copies=1, on="zone=h1").record.content
        world.get(host, (name, 1), name)
        VersionPaths(host.store).use(content, lends=name == "lent")
    push(world, model(4), "leftover", copies=1, on="zone=h1", keep=1)
    for number, name in enumerate(["leftover", "duplicate", "lent", "last"], 5):
        before = names_on(world, host)
        push(world, model(number), copies=1, on="zone=h0")
        assert before - names_on(world, host) == {name}


def test_the_only_copy_for_the_backup_outlasts_a_duplicate(fleet):
    world = fleet(3, None)
    push(world, model(0), "d", copies=1, on="zone=h1")
    for number in (1, 2, 3):
        push(world, model(number), copies=1, on="zone=h0", keep=1)
        if number == 1:
            world.back_up()
            world.get(world.hosts["h0"], ("d", 1), "d")
    assert ("m", 1) in world.oracle.before.stored


def test_of_two_hosts_that_evict_a_duplicate_at_once_only_one_may(fleet):
    world = fleet(None, None)
    for host in world.hosts.values():
        world.share(model(0), "d", host)
    assert world.run(120, lambda: len(world.counted("d")) == 2)
    contents, release = {world.versions["d", 1].content}, AgentClient(world.operator).release_copies
    assert [release(one, contents, only_duplicates=True) for one in world.hosts] == [
        set(),
        contents,
    ]


@pytest.mark.parametrize("backup", [NoteBackup(1), BeginBackup()])
def test_a_backup_holds_nothing_of_a_younger_name_or_tag(fleet, backup):
    world = fleet(None)
    world.operator.call(backup)
    for number in range(3):
        push(world, model(number), tag="latest", keep=1)
    assert world.run(700, lambda: stored(world) == [3])


def test_a_restart_does_not_renew_the_loan_of_a_dropped_version(fleet):
    world = fleet(None)
    host = world.hosts["h0"]
    VersionPaths(host.store).use(push(world, model(1)).record.content)
    host.crash(None)  # a job may have asked for the path meanwhile
    world.run(8)
    push(world, model(2), keep=1)
    for left in ([1, 2], [2]):
        host.crash(None)
        world.run(40)
        assert stored(world) == left
        world.pass_day()


def test_a_download_holds_a_dropped_version_until_it_ends_or_room_is_needed(fleet):
    world, downloads = fleet(2), set()
    world.hosts["h0"].store.loans.is_downloaded = downloads.__contains__
    for number, left in enumerate([[1], [1, 2], [2, 3]]):
        downloads.add(push(world, model(number), keep=1).record.content)
        world.run(40)
        assert stored(world) == left
    downloads.clear()
    assert world.run(8, lambda: stored(world) == [3])


def test_the_undo_of_a_tag_leaves_the_bare_name_the_work_of_untagged_jobs(fleet):
    world = fleet(3, placed=True)
    for number in (1, 2):
        push(world, model(number), tag="stable", keep=1)
    push(world, model(3, **{BROKEN: b"yes"}), base="m")
    world.operator.tag("m", "stable", 3)
    world.run(10)
    world.operator.undo_rollout("m@stable")
    world.run(10)
    assert "no room" in str(attempt(world, model(4), tag="stable").error)
    assert listed(world) == stored(world) == [1, 2, 3]

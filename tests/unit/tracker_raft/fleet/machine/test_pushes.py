"""Staged versions: a push changes names and tags in one step, or not at all."""

import random

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.errors import NotFound, TooFewHosts, Unsupported
from tracker_raft.fleet.machine import pushes
from tracker_raft.fleet.protocol.agents import STAGE_LEASE_MS, ReportAgent
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadCopies,
    ReadHeldCopies,
    ReadMissingCopies,
    RegisterAgent,
    ReportCopies,
)
from tracker_raft.fleet.protocol.staging import CheckPush, CommitStage, EndStage, Stage
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.files import List, Lookup, Remove, Versions
from tracker_raft.protocol.retention import SetRetention, Untag

HOUR_MS = 3_600_000


class Site(Driver):
    """One agent ``a``. ``m@v1`` is the content ``one``, with the tag ``stable``."""

    def __init__(self):
        super().__init__()
        self.raw(0, 0, 0, {"op": "raise_version", "version": 5})
        self.do(RegisterAgent("a", "a", "zone=a", 0, 1000, HOUR_MS))
        self.push("one", "stable")

    def do(self, operation):
        return self.ok(operation.to_wire())

    def stage(self, label, *tags, name="m", push=1, **more):
        fields = {"size": 100, "tags": tags, "copies": 1, **more}
        return self.run(Stage(name, content(label), push, **fields).to_wire())

    def hold(self, label):
        self.ok(join("a", label, complete=True, lease_ms=HOUR_MS))
        revision = self.query(ReadHeldCopies("a"))["revision"]
        self.do(ReportCopies("a", revision, (content(label),), (), 1000))

    def commit(self, label, *tags, name="m"):
        return self.run(CommitStage(name, content(label), 1, tags).to_wire())

    def end(self, label, finished=False, name="m", push=1):
        return self.do(EndStage(name, content(label), push, finished))

    def push(self, label, *tags, **more):
        assert "ok" in self.stage(label, *tags, **more)
        self.hold(label)
        done = self.commit(label, *tags)["ok"]
        self.end(label, finished=True)
        return done

    def fail(self, label, *tags, **more):
        assert "ok" in self.stage(label, *tags, **more)
        self.end(label, name=more.get("name", "m"))

    def at(self, reference):
        return self.query(Lookup(reference))["files"][0]["version"]

    def visible(self):
        reads = List(), Versions("m"), Lookup("m"), ReadMissingCopies()
        return [*map(self.query, reads)], len(self.machine.changes)

    def assigned(self):
        return [one["name"] for one in self.machine.placements.assignments("a")["kept"]]


@pytest.fixture
def site():
    return Site()


@pytest.mark.parametrize("name", ["m", "new"])
@pytest.mark.parametrize("is_killed", [False, True])
def test_only_agents_see_a_staged_version_and_a_failure_leaves_nothing(site, name, is_killed):
    before = site.visible()
    file = site.stage("two", "stable", name=name)["ok"]["file"]
    versioned = f"{name}@v{file['version']}"
    assert site.assigned() == [versioned]
    assert site.query(Lookup(content=content("two")))["files"] == [file]
    assert site.commit("two", "stable", name=name)["ok"] == {"committed": False}
    assert site.visible() == before
    if is_killed:
        site.tick(site.machine.time_ms + STAGE_LEASE_MS)
    else:
        site.end("two", name=name)
    assert (site.visible(), site.assigned()) == (before, [])
    assert site.machine.placements.copies.demands.kept_bytes["a"] == 100
    assert site.commit("two", name=name)["error"] == "not_found"
    with pytest.raises(NotFound):
        site.at(versioned)
    assert site.stage("two", name=name)["ok"] == {"file": file, "retry": True, "created": True}


def test_one_entry_moves_the_name_and_all_tags(site):
    start = site.machine.applied
    done = site.push("two", "stable", "beta")
    assert (done["before"], done["newest"]) == ([1, 0], True)
    assert [*map(site.at, ["m", "m@stable", "m@beta"])] == [2, 2, 2]
    places = [one[:2] for one in site.machine.changes.since((start + 1, 0))]
    assert places == [(places[0][0], at) for at in range(3)]


def test_failures_count_for_no_retention(site):
    site.do(Untag("m", "stable"))
    site.do(SetRetention(versions_kept=2))
    for label in "abc":
        site.fail(label)
    assert site.at("m") == 1


def test_a_retry_takes_no_tag_from_a_later_push_unless_it_is_made_anew(site):
    site.fail("old", "stable")
    site.push("fix", "stable")
    for _ in range(2):
        assert site.stage("old", "stable")["error"] == "conflict"
    assert site.push("old", "stable", anew=True)["file"]["version"] == site.at("m@stable") == 4


def test_an_overtaken_push_with_other_tags_adds_an_older_version(site):
    site.fail("old")
    site.push("fix", "stable")
    assert not site.push("old", "beta")["newest"]
    assert [*map(site.at, ["m", "m@stable", "m@beta"])] == [3, 3, 2]


def test_old_files_of_a_finished_push_are_a_new_version(site):
    site.push("two", "stable")
    assert site.push("one", "stable")["file"]["version"] == site.at("m@stable") == 3


def test_a_commit_that_its_publisher_has_not_seen_is_unfinished(site):
    site.stage("two", "stable")
    site.hold("two")
    site.commit("two", "stable")
    assert site.end("two") == {"aborted": 0, "committed": True}
    site.push("fix", "stable")
    assert site.stage("two", "stable")["error"] == "conflict"


def test_a_later_push_of_the_newest_files_overtakes_too(site):
    site.stage("two")
    site.hold("two")
    assert not site.push("one")["created"]
    assert (site.commit("two")["error"], site.at("m")) == ("conflict", 1)


def test_the_order_is_that_of_the_beginning(site):
    began = site.query(CheckPush("m", copies=1))["began"]
    site.tick(site.machine.time_ms + 5)
    site.push("later")
    assert "m went to v2" in site.stage("slow", began=began)["ok"]["overtaken"]
    assert (site.stage("slow")["error"], site.assigned()) == ("conflict", [])


def test_a_later_push_with_a_lower_number_gets_the_next(site):
    began = site.query(CheckPush("m", copies=1))["began"]
    site.tick(site.machine.time_ms + 5)
    site.stage("later", "stable")
    site.push("slow", "stable", began=began)
    assert site.commit("later", "stable")["error"] == "not_found"
    assert site.push("later", "stable")["file"]["version"] == site.at("m@stable") == 4


def test_a_publish_skips_reserved_numbers(site):
    site.stage("two", name="new")
    assert site.ok(publish("new", "other"))["file"]["version"] == 2


def test_a_failed_push_of_the_newest_files_keeps_their_copies(site):
    site.do(KeepVersion("m", 3))
    site.fail("one")
    assert site.query(ReadCopies("m"))["wanted"] == 3


def test_an_abort_leaves_the_lease_of_another_process(site):
    site.stage("two")
    site.stage("two", push=2)
    site.end("two", push=2)
    assert site.assigned() == ["m@v2"]


@pytest.mark.parametrize(
    ("more", "error", "words"),
    [
        ({"copies": 2}, "too_few_hosts", "fewer copies"),
        ({"on": "zone=b"}, "too_few_hosts", "a: without the labels zone=b"),
        ({"size": 1001}, "too_few_hosts", "a: no room for 1,001 bytes"),
        ({"tags": tuple("abcdefgh")}, "limit_reached", "9 tags, limit 8"),
    ],
)
def test_what_is_known_beforehand_is_refused(site, more, error, words):
    reply = site.stage("two", **more)
    assert reply["error"] == error
    assert words in reply["message"]
    assert site.query(NextVersions(("m",)))["next"][0][0] == 2


def test_an_agent_that_has_not_registered_is_not_called_old(site):
    site.do(ReportAgent("late", "late"))
    with pytest.raises(TooFewHosts, match=r"late: .* not reported its copies yet .try again"):
        site.query(CheckPush("m", copies=2))


def test_a_draining_host_does_not_count(site):
    site.do(Drain("a"))
    with pytest.raises(TooFewHosts, match="a: draining"):
        site.query(CheckPush("m", or_fewer=True))


def test_it_needs_cluster_version_5():
    with pytest.raises(Unsupported):
        Driver().query(CheckPush("m"))


def test_pushes_are_limited_and_forgotten(site, monkeypatch):
    monkeypatch.setattr(pushes, "RUNNING_PER_NAME_MAX", 1)
    monkeypatch.setattr(pushes, "REMEMBERED_PER_NAME_MAX", 2)
    for label in "abc":
        site.fail(label)
    assert not site.stage("a")["ok"]["retry"]
    assert site.stage("b")["error"] == "limit_reached"
    for _ in range(2):
        site.tick(site.machine.time_ms + pushes.REMEMBERED_MS)
    assert site.query(NextVersions(("m",)))["next"][0][0] == 2


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
def test_a_machine_from_a_snapshot_goes_on_alike(seed):
    def step(site, draw):
        label, tags = draw.choice("abcd"), draw.sample(["x", "y"], draw.randrange(3))
        push = draw.randrange(1, 3)
        steps = [
            *[lambda: site.stage(label, *tags, push=push, anew=draw.random() < 0.2)] * 4,
            *[lambda: site.commit(label, *tags)] * 4,
            lambda: site.hold(label),
            lambda: site.end(label, draw.random() < 0.7, push=push),
            lambda: site.tick(site.machine.time_ms + draw.choice([1, 20_000])),
            lambda: site.run(publish("m", label, replace=True)),
            lambda: site.run(Remove(draw.choice(["m", "m@v2", "m@v3"])).to_wire()),
        ]
        return draw.choice(steps)(), site.query(ReadMissingCopies()), site.machine.state_hash

    steady, restarted, draws = Site(), Site(), (random.Random(seed), random.Random(seed))
    for _ in range(150):
        assert step(steady, draws[0]) == step(restarted, draws[1])
        restarted.machine = TrackerMachine.restore(restarted.machine.snapshot())

"""The history of releases, and undos that name their version, on a state machine."""

from __future__ import annotations

import json

import pytest
from fleet.played_fleet import run, start
from machine_driver import publish

from peer.fleet.fetching.bad_releases import warn_of_bad_release
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft import Conflict, errors
from tracker_raft.fleet.client.agent_client import AgentClient

__all__ = ["start"]
BOTH = pytest.mark.parametrize("name", ["m@stable", "m"])


def halted(start, name="m@stable", version=7):
    """Return a fleet on which v1 and v2 have completed, and v3 has failed."""
    fleet = start(version)
    for letter in "12":
        fleet.roll_out(letter, name)
    fleet.release("3")
    fleet.switch("a", name, "no memory")
    AgentClient(fleet).report_running("a", 1, name, 2)
    return fleet


def warnings_of(fleet, caplog, asked, record=None, **request):
    record = record or fleet.lookup(asked)
    caplog.clear()
    warn_of_bad_release(fleet, FetchRequest(asked, DownloadOptions(), **request), record)
    return caplog.text


def test_the_history_says_how_each_release_ended(start):
    fleet = halted(start)
    fleet.undo_rollout("m@stable")
    rows = json.loads(run("rollout", "m@stable", "--history", "--json").stdout)
    assert [(one["name"], one["version"], one["state"]) for one in rows[:3]] == [
        ("m@stable", 1, "complete"),
        ("m@stable", 2, "complete"),
        ("m@stable", 3, "undone"),
    ]
    head, *lines = run("rollout", "m@stable", "--history").stdout.splitlines()
    assert head.lower().split()[:2] == ["release", "version"]
    assert "undone" in lines[2] and "failed on a: no memory" in lines[2]
    assert "v2" in lines[3] and "rollback" in lines[3]
    assert "m@stable" in run("rollout", "m", "--history").stdout


def test_a_name_gives_all_its_references_and_a_tag_only_itself(start):
    fleet = halted(start)
    fleet.place("m")
    fleet.driver.ok(publish("m2", "1"))
    fleet.place("m2")
    assert [*fleet.releases("m")] == ["m", "m@stable"]
    assert [*fleet.releases("m@stable")] == ["m@stable"]
    assert [*fleet.all_releases("m")] == ["m", "m2", "m@stable"]
    assert fleet.releases("m@other") == fleet.releases("other") == {}


def test_the_list_of_versions_tells_a_failed_one_from_a_good_one(start):
    halted(start).release("4", tag="next")
    lines = run("ls", "--versions").stdout.splitlines()[1:]
    assert ["stable: complete" in one for one in lines] == [True, True, False, False]
    assert "stable: halted" in lines[2]
    rows = json.loads(run("ls", "--versions", "--json").stdout)
    assert [one["host"] for one in rows[2]["releases"]] == ["a"] and "releases" not in rows[3]


@pytest.mark.parametrize(
    ("version", "arguments", "status", "cure"),
    [
        (7, "m@other --history", 1, "rollout m@stable --history"),
        (7, "m@stable --history --undo", 2, "only lists"),
        (7, "m@stable --version 3", 2, "needs --wait or --undo"),
        (7, "m@stable --version 3 --retry --wait", 2, "without --retry"),
        (7, "m@stable --undo --version 0", 2, "such as 7 or v7"),
        (7, "m@stable --undo --version v2", 1, "names v3, not v2, so nothing was undone"),
    ],
)
def test_a_wrong_request_names_the_cure(start, version, arguments, status, cure):
    halted(start, version=version)
    done = run("rollout", *arguments.split())
    assert done.exit_code == status and cure in done.stderr


@pytest.mark.parametrize("version", [6, 7])
def test_a_publisher_needs_no_right_to_read_the_status(start, version):
    fleet = start(version)
    fleet.is_operator = False
    fleet.place("m@stable", ahead=True)
    assert "no release of m@stable is recorded" in run("rollout", "m@stable", "--history").stderr
    fleet.roll_out("1")
    assert "no earlier good version" in run("rollout", "m@stable", "--undo").stderr


def test_a_fetch_warns_of_a_version_that_halted_or_was_undone(start, caplog):
    fleet = halted(start)
    assert "m@v3, whose release as m@stable has halted" in warnings_of(fleet, caplog, "m@stable")
    fleet.undo_rollout("m@stable")
    for asked in "m", "m@v3":
        assert "was undone (it failed on a: no" in warnings_of(fleet, caplog, asked)
    assert warnings_of(fleet, caplog, "m@stable") == ""
    assert warnings_of(fleet, caplog, "m", offline=True) == ""


def test_a_placed_tag_is_judged_by_its_own_release(start, caplog):
    fleet = halted(start)
    fleet.tag("m", "big", 3)
    fleet.place("m@big")
    assert warnings_of(fleet, caplog, "m@big") == ""


@pytest.mark.parametrize("error", [errors.UnknownOperation, errors.NoTracker, errors.Forbidden])
def test_no_error_of_that_look_up_fails_a_fetch(start, caplog, monkeypatch, error):
    def refuse(*_, **__):
        raise error("no")

    fleet = halted(start)
    record = fleet.lookup("m")
    monkeypatch.setattr(fleet, "call", refuse)
    assert warnings_of(fleet, caplog, "m", record) == ""


@BOTH
def test_two_undos_of_one_version_go_back_once(start, name):
    fleet = halted(start, name)
    fleet.before_write = lambda: fleet.undo_rollout(name, version=3)
    for _ in "at once", "later":
        with pytest.raises(Conflict, match="nothing was undone"):
            fleet.undo_rollout(name, version=3)
    assert [one.back for one in fleet.releases(name)[name]] == [True, False, False, False]


@BOTH
def test_an_undo_loses_against_a_push_between_its_look_and_its_write(start, name):
    fleet = halted(start, name)
    fleet.before_write = lambda: fleet.release("4")
    with pytest.raises(Conflict, match="nothing was undone"):
        fleet.undo_rollout(name)
    assert fleet.lookup(name).version == 4


@BOTH
def test_a_release_that_completes_meanwhile_is_not_given_up(start, name):
    def repair():
        fleet.retry_rollout(name)
        for peer in "ab":
            fleet.switch(peer, name)

    fleet = halted(start, name)
    fleet.before_write = repair
    for _ in "at once", "later":
        with pytest.raises(Conflict, match="completed, so nothing was undone"):
            fleet.undo_rollout(name, version=3, unless_complete=True)
    assert fleet.lookup(name).version == 3


@BOTH
def test_each_undo_goes_further_back_and_the_last_refuses(start, name):
    fleet = start(7)
    for letter in "123":
        fleet.roll_out(letter, name)
    for restored in 2, 1:
        done = fleet.undo_rollout(name)
        assert (done.restored, done.was_good) == (restored, True)
        for peer in "ab":
            fleet.switch(peer, name)
    with pytest.raises(Conflict, match="no earlier good version"):
        fleet.undo_rollout(name)


def test_a_cluster_below_version_7_ignores_the_conditions_as_its_older_trackers_do(start):
    fleet = halted(start, "m", version=6)
    fleet.driver.ok(publish("m", "4", replace=True, expected_newest=1, gives_up=9))
    assert fleet.undo_rollout("m", version=4, unless_complete=True).restored == 2

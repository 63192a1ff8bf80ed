"""The commands that steer a rollout, on a state machine whose agents the test plays."""

from __future__ import annotations

import json

import pytest
from advice import follow
from fleet.played_fleet import run, start
from machine_driver import content

from peer.cli import names
from peer.cli.dropped_versions import announcing_dropped
from tracker_raft import Conflict
from tracker_raft.fleet.client.agent_client import AgentClient

__all__ = ["start"]


def test_undo_ends_a_halt_and_says_where_it_goes(start):
    fleet = start()
    fleet.roll_out("1")
    fleet.release("2")
    fleet.switch("a", "m@stable", "bad")
    AgentClient(fleet).report_running("a", 1, "m@stable", 1)
    done = run("rollout", "m@stable", "--undo", "--timeout", "1m", "--json")
    assert "did not complete. It goes back to the last good version, v1" in done.stderr
    result = json.loads(done.stdout)
    assert (done.exit_code, result["complete"], result["undone"]["before"]) == (0, True, 2)


def test_undo_of_a_good_version_goes_one_further_and_says_so(start):
    fleet = start()
    fleet.roll_out("1")
    assert "no earlier good version" in run("rollout", "m@stable", "--undo").stderr
    fleet.roll_out("2")
    done = run("rollout", "m@stable", "--undo", "--timeout", "0.001s")
    assert "was at v2. It goes back to the previous good version, v1" in done.stderr
    assert (done.exit_code, fleet.lookup("m@stable").version) == (1, 1)


def test_without_a_good_version_the_advice_moves_the_tag(start):
    fleet = start()
    fleet.release("1")
    fleet.roll_out("2")
    refused = run("rollout", "m@stable", "--undo").stderr
    assert content("1").hex()[:8] in follow(refused, "ls")
    follow(refused, "tag", vN="v1")
    assert fleet.lookup("m@stable").version == 1


def test_undo_does_not_take_the_tag_from_a_push_that_was_faster(start):
    fleet = start()
    fleet.roll_out("1")
    fleet.release("2")
    fleet.before_write = lambda: fleet.release("3")
    with pytest.raises(Conflict, match="nothing was undone"):
        fleet.undo_rollout("m@stable")
    assert fleet.lookup("m@stable").version == 3


def test_undo_restores_a_tag_that_was_removed_with_its_version(start):
    fleet = start()
    fleet.roll_out("1")
    fleet.release("2")
    fleet.remove("m@v2")
    done = fleet.undo_rollout("m@stable")
    assert (done.before, done.was_good, fleet.lookup("m@stable").version) == (0, False, 1)


def test_undo_of_a_bare_name_publishes_the_good_files_with_copies(start):
    fleet = start()
    fleet.roll_out("1", "m")
    fleet.release("2")
    done = fleet.undo_rollout("m")
    assert (done.restored, done.file.version, done.warning) == (1, 3, "")
    assert fleet.lookup("m").content == content("1")
    assert fleet.copies("m@v3").is_complete


def test_skip_lets_the_others_go_on_and_the_wait_mentions_the_host(start):
    fleet = start()
    fleet.roll_out("1")
    assert "nothing to skip" in run("rollout", "m@stable", "--skip", "a").stderr
    fleet.release("2")
    fleet.switch("a", "m@stable", "bad")
    assert "--skip a --wait" in run("rollout", "m@stable").stderr
    assert "These have failed: a" in run("rollout", "m@stable", "--skip", "x").stderr
    assert json.loads(run("rollout", "m@stable", "--skip", "a", "--json").stdout)["skipped"] == [
        "a"
    ]
    fleet.switch("b", "m@stable")
    done = run("rollout", "m@stable", "--wait", "--timeout", "1m")
    assert (done.exit_code, done.stderr) == (0, "warning: m@stable: skipped, and not counted: a\n")


@pytest.mark.parametrize(
    ("version", "arguments", "status", "cure"),
    [
        (6, "m@v1 --undo", 2, "unplace m@v1"),
        (6, "hf://org/model --undo", 2, "Place the revision"),
        (6, "m@stable --undo --retry", 2, "only one of them"),
        (6, "m@stable --undo --skip a", 2, "only one of them"),
        (6, "m@stable --skip=", 2, "it is empty"),
        (6, "m@stable --skip a --timeout 1m", 2, "needs --wait"),
        (6, "m@stable --undo", 1, "tag m@vN stable"),
        (6, "m --undo", 1, "but m@stable is"),
        (6, "m@stable --skip a", 1, "without --at-once"),
    ],
)
def test_a_wrong_request_names_the_cure(start, version, arguments, status, cure):
    fleet = start(version)
    fleet.release("1")
    fleet.place("m@stable")
    done = run("rollout", *arguments.split())
    assert done.exit_code == status and cure in done.stderr


def test_preheat_only_fetches(start):
    fleet = start(6)
    fleet.release("1")
    assert "has no effect" in run("preheat", "m", "--at-once", "1").stderr
    (placed,) = fleet.placements()
    assert (placed.fetch_only, placed.at_once) == (True, None)
    assert "preheat" in run("placements").stdout


def test_unplace_names_the_placements_that_the_user_did_not_name(start):
    start().release("1")
    run("place", "m")
    assert run("unplace", "m").stderr == ""
    for on in (), ("--on", "host=a"), ("--on", "host=b"):
        run("place", "m", *on)
    assert run("unplace", "m", "--on", "host=b").stderr == ""
    assert run("unplace", "m").stderr == "ended 2 placements: on all hosts, on host=a\n"


@pytest.mark.parametrize(
    ("at_once", "effect"), [(None, "may now evict"), (1, "keep their symlink")]
)
def test_untag_warns_if_the_tag_is_placed(start, at_once, effect):
    fleet = start()
    fleet.release("1")
    fleet.tag("m", "other", 1)
    fleet.place("m@stable", at_once=at_once)
    assert run("untag", "m@other").stderr == ""
    warning = f"m@stable is placed on all hosts; its hosts {effect}"
    assert warning in run("untag", "m@stable").stderr


def test_a_publisher_learns_which_versions_retention_drops(start, capsys):
    fleet = start()
    fleet.set_retention(versions_kept=2)
    for letter, says in ("1", False), ("2", False), ("3", True):
        with announcing_dropped(fleet, "m"):
            fleet.release(letter)
        assert ("dropped 1 old version: m@v1." in capsys.readouterr().err) == says


def test_place_and_unplace_report_the_limit_in_force(start):
    start().release("1")
    assert "warning" not in run("place", "m", "--on", "host=a", "--at-once", "1").stderr
    for wider in (), ("--at-once", "2"):
        done = run("place", "m", "--on", "host=b", *wider)
        assert "1 at a time" in done.stdout and "has the limit --at-once 1" in done.stderr
    assert "with --at-once 2" in run("unplace", "m", "--on", "host=a").stderr
    assert "now all hosts switch at once" in run("place", "m", "--on", "host=b").stderr


@pytest.mark.parametrize(
    ("is_terminal", "arguments", "typed", "asks", "removes"),
    [
        (True, "m@v1", "n\n", True, False),
        (True, "m", "", True, False),
        (True, "m@v1", "y\n", True, True),
        (True, "m@v1 --yes", "", False, True),
        (True, "m@v2", "", False, True),
        (False, "m@v1", "", False, True),
    ],
)
def test_rm_of_a_running_version_asks_at_a_terminal(
    start, monkeypatch, is_terminal, arguments, typed, asks, removes
):
    fleet = start()
    fleet.roll_out("1")
    fleet.release("2")
    monkeypatch.setattr(names, "can_ask", lambda: is_terminal)
    done = run("rm", *arguments.split(), typed=typed)
    assert ("v1 runs as m@stable on a, b" in done.stderr) == asks
    assert (len(fleet.versions("m")), done.exit_code) == ((1, 0) if removes else (2, 1))
    assert ("keep their symlink" in done.stderr) == removes

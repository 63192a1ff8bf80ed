"""What a push with ``undo_on_failure`` undoes, on a state machine whose agents the test plays."""

from __future__ import annotations

from contextlib import closing

import pytest
from fleet.played_fleet import Fleet

from peer.fleet.pushing import PushRequest
from peer.fleet.pushing.undoing import Undoing
from tracker_raft import errors

STABLE, CANARY = "m@stable", "m@canary"
REQUEST = PushRequest("path", "m", ("canary", "stable"), wait=True, undo_on_failure=True)


@pytest.fixture(params=[6, 7])
def fleet(request):
    """Both tags name v1, which is good."""
    with closing(Fleet(request.param)) as fleet:
        fleet.roll_out("1")
        fleet.tag("m", "canary", 1)
        fleet.place(CANARY, at_once=1)
        for peer in "ab":
            fleet.switch(peer, CANARY)
        yield fleet


def push(fleet, letter):
    """Move both tags, and return the undo of that push with its version."""
    undoing, moved = Undoing(fleet, lambda call: call(), REQUEST), [CANARY, STABLE]
    undoing.look_before(moved)
    fleet.release(letter)
    record = fleet.tag(STABLE, "canary").file
    undoing.committed(moved, moved, record)
    return undoing, record


def versions(fleet):
    return [fleet.lookup(one).version for one in (CANARY, STABLE)]


def test_a_release_that_goes_on_has_not_failed(fleet):
    undoing, record = push(fleet, "2")
    found = fleet.rollout(CANARY)
    assert not undoing.failed([found], record)
    assert "neither halted nor failed" in undoing.why_not(found, record)


def test_one_failure_also_takes_back_the_references_that_are_under_way(fleet):
    undoing, record = push(fleet, "2")
    fleet.switch("a", CANARY, "bad")
    assert undoing.failed([fleet.rollout(CANARY)], record)
    undoing.undo_all([CANARY, STABLE], record)
    assert versions(fleet) == [1, 1]


def test_a_reference_that_has_completed_stays(fleet):
    undoing, record = push(fleet, "2")
    for peer in "ab":
        fleet.switch(peer, CANARY)
    fleet.switch("a", STABLE, "bad")
    undoing.undo_all([CANARY, STABLE], record)
    assert versions(fleet) == [2, 1] and "has completed" in undoing.said[0]


def test_the_failed_release_of_a_later_job_stays(fleet):
    undoing, record = push(fleet, "2")
    push(fleet, "3")
    fleet.switch("a", STABLE, "bad")
    found = fleet.rollout(STABLE)
    assert not undoing.failed([found], record)
    assert "names v3 now" in undoing.why_not(found, record)
    undoing.undo_all([CANARY, STABLE], record)
    assert versions(fleet) == [3, 3]


def test_the_second_job_with_the_same_files_owns_nothing(fleet):
    first, second = push(fleet, "2")[0], push(fleet, "2")[0]
    assert (first.own, second.own) == ([CANARY, STABLE], [])


@pytest.mark.parametrize("fleet", [7], indirect=True)
def test_a_later_release_of_the_same_version_stays(fleet):
    undoing, record = push(fleet, "2")
    fleet.undo_rollout(STABLE)
    fleet.tag("m", "stable", 2)
    undoing.undo_all([STABLE], record)
    assert not undoing.undone and "another push has released v2 again" in undoing.said[0]


@pytest.mark.parametrize(
    ("error", "said"),
    [(errors.OutcomeUnknown, "did not confirm"), (errors.Forbidden, "was not undone")],
)
def test_an_undo_that_fails_says_so_and_the_next_goes_on(fleet, error, said):
    def refuse():
        raise error("no")

    undoing, record = push(fleet, "2")
    fleet.before_write = refuse
    undoing.undo_all([CANARY, STABLE], record)
    assert versions(fleet) == [2, 1]
    assert said in undoing.said[0] and "m@canary --undo --version 2" in undoing.said[0]

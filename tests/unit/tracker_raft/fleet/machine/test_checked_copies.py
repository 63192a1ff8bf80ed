"""A copy counts for a push only after its agent has reported the check that this push asked for."""

from types import SimpleNamespace

import pytest
from fleet.copy_fleet import Fleet
from fleet.placement_driver import place
from machine_driver import content
from manual_loop import Loop

from tracker_raft.fleet.protocol.copies import KeepVersion, ReadHeldCopies, ReportCopies
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.server.assignments import AssignmentBoard
from tracker_raft.support.boundary import Boundary
from tracker_raft.versions import NEWEST


class Holders(Fleet):
    """The agents ``a`` and ``b`` hold ``m@v1``, each in the zone of its own name."""

    def __init__(self, version):
        super().__init__(version)
        self.loop, replica = Loop(), SimpleNamespace(machine=self.machine, leader="n1")
        self.board = AssignmentBoard(self.loop, replica, 10, Boundary())
        for peer in "ab":
            self.enter(peer, "one", zone=peer)
            self.report_checks(peer)

    def keep(self, on="a", *, check=True):
        self.do(KeepVersion("m@v1", 1, f"zone={on}", check=check))
        assert self.chosen() == [on]

    def report_checks(self, peer, *numbers, label="one", can_check=True):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        checks = {"can_check": can_check, "checked": tuple((content(label), n) for n in numbers)}
        self.do(ReportCopies(peer, revision, room_bytes=self.rooms[peer], **checks))
        self.run_loop()

    def run_loop(self):
        while self.loop.iterate():
            pass

    def poll(self, peer, revision=""):
        """Ask for an agent's assignments, and return the list that gets the reply."""
        replies = []
        self.board.wait(AwaitAssignments(peer, revision, 10_000), 60.0, peer, replies.append)
        self.run_loop()
        return replies

    def await_change(self, peer):
        replies = self.poll(peer, self.poll(peer)[0]["ok"]["revision"])
        assert replies == []
        return replies

    def asked(self, peer):
        return checks_in(self.poll(peer))


def checks_in(replies):
    (reply,) = replies
    return [one["check"] for one in reply["ok"]["kept"]]


@pytest.fixture(params=[9, NEWEST])
def fleet(request):
    return Holders(request.param)


@pytest.fixture
def placed(fleet):
    """The name is placed on ``b``, and a push has chosen ``a``."""
    fleet.ok(place("m", "zone=b"))
    fleet.wait()
    fleet.keep()
    return fleet


def test_the_report_of_an_earlier_check_does_not_satisfy_a_new_push(fleet):
    fleet.keep()
    (earlier,) = fleet.asked("a")
    fleet.report_checks("a", earlier)
    fleet.keep()
    (number,) = fleet.asked("a")
    fleet.report_checks("a", earlier)
    assert (fleet.copies()["held"], fleet.asked("a")) == (0, [number])
    fleet.report_checks("a", number)
    assert (fleet.copies()["held"], fleet.copies()["checked"]) == (1, ["a"])


@pytest.mark.parametrize("is_placed", [False, True])
def test_a_report_counts_only_if_the_push_had_chosen_its_agent(fleet, is_placed):
    if is_placed:
        fleet.ok(place("m@v1", "zone=b", copies=1))
    fleet.keep()
    (number,) = fleet.asked("a")
    fleet.report_checks("b", number)
    fleet.keep("b", check=False)
    assert (fleet.copies()["held"], fleet.asked("b")) == (0, [number])


@pytest.mark.parametrize("peer", "ab")
def test_an_agent_owes_a_check_until_it_reports_that_content_and_number(placed, peer):
    (number,) = placed.asked(peer)
    placed.report_checks(peer, number - 1)
    placed.report_checks(peer, number, label="other")
    assert placed.asked(peer) == [number]
    replies = placed.await_change(peer)
    placed.report_checks(peer, number)
    assert checks_in(replies) == []


def test_a_report_ends_the_check_of_a_version_that_is_no_longer_kept(placed):
    assert placed.asked("b")
    placed.do(KeepVersion("m@v1", 0))
    placed.report_checks("b")
    placed.keep(check=False)
    assert placed.asked("b") == []


def test_a_waiting_agent_gets_its_check_once_it_reports_that_it_can_check(fleet):
    fleet.report_checks("a", can_check=False)
    fleet.keep()
    replies = fleet.await_change("a")
    fleet.report_checks("a")
    assert len(checks_in(replies)) == 1


@pytest.mark.parametrize("can_check", [False, True])
def test_a_report_that_changes_nothing_leaves_its_agent_waiting(fleet, can_check):
    fleet.report_checks("a", can_check=can_check)
    replies = fleet.await_change("a")
    fleet.report_checks("a", can_check=can_check)
    assert replies == []

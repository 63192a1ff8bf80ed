"""Agents that wait at one tracker: woken by what concerns them, and never left to wait for it."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest
from machine_driver import Driver, publish
from manual_loop import Loop

from tracker_raft.errors import NotFound, ShuttingDown
from tracker_raft.fleet.protocol.assignment_changes import KnownRows
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.server.assignments import AssignmentBoard
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.support.boundary import Boundary


class World:
    """A machine with agents a and b, and the board at its tracker."""

    def __init__(self) -> None:
        self.driver = Driver()
        self.driver.raw(0, 0, 0, {"op": "raise_version", "version": 3})
        self.driver.ok(publish("m", "one"))
        for peer in "ab":
            self.driver.ok({"op": "report_agent", "peer": peer, "host": peer})
        self.driver.ok({"op": "place", "name": "m", "on": "host=a"})
        self.machine: TrackerMachine = self.driver.machine
        self.leader: str | None = "n1"
        self.loop = Loop()
        self.board = AssignmentBoard(self.loop, self, 10, Boundary())
        self.answers: list[tuple[str, dict[str, Any]]] = []

    def wait(self, peer: str, *, revision: str | None = None, patient: bool = False) -> None:
        """With the present revision, unless another one is given."""
        if revision is None:
            revision = self.machine.placements.assignments(peer)["revision"]
        self.board.wait(
            AwaitAssignments(peer, revision, patient=patient),
            self.loop.time() + 60,
            peer,
            lambda reply: self.answers.append((peer, reply)),  # type: ignore[arg-type]
        )

    def told(self) -> list[tuple[str, list[tuple[str, int]]]]:
        """Who was answered, with the name and version of each assignment."""
        answers, self.answers = self.answers, []
        return [
            (peer, [(one["name"], one["file"]["version"]) for one in reply["ok"]["assignments"]])
            for peer, reply in answers
        ]


@pytest.fixture
def world() -> World:
    return World()


def test_a_new_version_wakes_those_who_should_have_it(world: World) -> None:
    """Broken: a release reaches the hosts half a minute late, or wakes all of them for nothing."""
    world.wait("a")
    world.wait("b")
    world.loop.iterate()
    assert world.told() == []
    world.driver.ok(publish("m", "two", replace=True))
    world.loop.iterate()
    assert world.told() == [("a", [("m", 2)])]


def test_who_knows_something_else_is_answered_at_once(world: World) -> None:
    """Broken: a change between two requests is missed until the next one."""
    world.wait("a", revision="")
    assert world.told() == [("a", [("m", 1)])]
    with pytest.raises(NotFound, match="report it again"):
        world.wait("stranger", revision="")


def test_who_asks_while_agents_are_chosen_waits_a_moment(world: World) -> None:
    """Broken: after a restart all agents ask, and choosing for all placements stops the tracker."""
    world.driver.ok({"op": "place", "name": "m", "copies": 2})
    world.wait("b", revision="")
    assert world.told() == []
    world.loop.iterate()
    assert world.told() == [("b", [("m", 1)])]


def test_whose_time_ends_while_agents_are_chosen_waits_a_moment(world: World) -> None:
    """Broken: rights change, and a tracker does nothing else until it has chosen anew for all
    placements, because the time of one request was over."""
    world.wait("b")
    world.driver.ok({"op": "place", "name": "m", "copies": 2})
    world.loop.reach(30.0)
    assert world.told() == []
    world.loop.iterate()
    assert world.told() == [("b", [("m", 1)])]


def test_a_request_ends_after_its_time(world: World) -> None:
    """Broken: an agent waits for ever at a tracker that is cut off."""
    world.wait("a")
    world.loop.reach(30.0)
    assert world.told() == [("a", [("m", 1)])]
    world.wait("a")
    world.leader = None
    world.loop.reach(60.0)
    ((_, reply),) = world.answers
    assert reply["error"] == "no_leader"


def test_a_state_from_a_snapshot_goes_on_waking(world: World) -> None:
    """Broken: a tracker that lagged behind never wakes anybody again."""
    world.wait("a")
    world.wait("b")
    world.driver.machine = TrackerMachine.restore(world.machine.snapshot())
    world.driver.ok({"op": "place", "name": "m", "on": "host=b"})
    before, world.machine = world.machine, world.driver.machine
    world.machine.take_over_from(before)
    world.loop.iterate()
    assert ("b", [("m", 1)]) in world.told()


def test_a_stopping_tracker_sends_them_away(world: World) -> None:
    """Broken: agents wait for a tracker that is gone."""
    world.wait("a")
    world.board.close()
    ((_, reply),) = world.answers
    assert reply["error"] == "shutting_down"
    with pytest.raises(ShuttingDown):
        world.wait("a")
    world.driver.ok(publish("m", "two", replace=True))
    assert world.loop.iterate() == 0


@pytest.mark.parametrize("catches_up", [True, False])
def test_a_release_to_many_waits_while_the_tracker_is_behind(world, catches_up, monkeypatch):
    monkeypatch.setattr("tracker_raft.server.long_polls.HELD_MAX_S", 1000)
    is_behind, peers = [True], [f"h{number}" for number in range(201)]
    for peer in peers:
        world.driver.ok({"op": "report_agent", "peer": peer, "host": peer})
    world.driver.ok({"op": "place", "name": "m"})
    world.board = AssignmentBoard(world.loop, world, 1000, Boundary(), lambda: is_behind[0])
    for peer in peers:
        world.wait(peer)
    world.driver.ok(publish("m", "two", replace=True))
    world.loop.iterate()
    world.loop.reach(1)
    assert world.told() == []
    world.driver.ok({"op": "place", "name": "m@v1", "on": "host=h7"})
    world.loop.iterate()
    world.loop.reach(1.5)
    assert [peer for peer, _ in world.told()] == ["h7"], "news for one host does not wait"
    peers.remove("h7")
    is_behind[0] = not catches_up
    world.loop.reach(2 if catches_up else 30)
    world.loop.iterate()
    told = world.told()
    if catches_up:
        assert len(told) == 99, "the others wait until some of these have asked again"
        for peer, _ in told[:10]:
            world.wait(peer)
        world.loop.reach(2.1)
        told += world.told()
        assert len(told) == 109
        world.loop.reach(5)
        told += world.told()
    assert sorted(told) == sorted((peer, [("m", 2)]) for peer in peers)


def behind_with_1000_hosts(world):
    peers = [f"h{number}" for number in range(1000)]
    for peer in peers:
        world.driver.ok({"op": "report_agent", "peer": peer, "host": peer})
    world.driver.ok({"op": "place", "name": "m"})
    world.board = AssignmentBoard(world.loop, world, 1000, Boundary(), lambda: True)
    return peers


def run_until(world, end_s):
    while world.loop.time() < end_s:
        world.loop.reach(world.loop.time() + 0.01)
        world.loop.iterate()
    answers, world.answers = world.answers, []
    return {peer: reply["ok"] for peer, reply in answers}


def test_hosts_that_have_a_bad_release_hear_first_of_the_next(world):
    for peer in behind_with_1000_hosts(world):
        world.wait(peer, patient=True)
    world.driver.ok(publish("m", "two", replace=True))
    for peer in (first := run_until(world, 15)):
        world.wait(peer, patient=True)
    world.driver.ok(publish("m", "three", replace=True))
    assert len(first) > 200
    assert first.keys() <= run_until(world, 31).keys()


def test_news_for_a_host_that_was_put_off_does_not_wait(world):
    peers = behind_with_1000_hosts(world)
    old = world.machine.placements.assignments("h999")["revision"]
    for peer in peers:
        world.wait(peer, patient=True)
    world.driver.ok(publish("m", "two", replace=True))
    later = [peer for peer, reply in run_until(world, 31).items() if reply == {"later": True}]
    world.driver.ok({"op": "place", "name": "m@v1", "on": f"host={later[-1]}"})
    for peer in later:
        world.wait(peer, revision=old, patient=True)
    assert world.told() == [(later[-1], [("m", 2), ("m@v1", 1)])]


def test_a_release_goes_on_slowly_and_ended_polls_bring_no_burst(world):
    """Broken: all hosts that a slow tracker has not reached learn of the release in one moment."""
    peers = behind_with_1000_hosts(world)
    known = {peer: KnownRows(world.machine.placements.assignments(peer)) for peer in peers}
    revisions = {peer: world.machine.placements.assignments(peer)["revision"] for peer in peers}
    for peer in peers:
        assert known[peer].is_of(revisions[peer])
        world.wait(peer, patient=True)
    world.driver.ok(publish("m", "two", replace=True))
    told, put_off = Counter(), 0
    for step in range(1, 7000):
        world.loop.reach(step / 100)
        world.loop.iterate()
        answers, world.answers = world.answers, []
        for peer, reply in answers:
            body = known[peer].completed(reply["ok"])
            if body["revision"] == revisions[peer]:
                assert body["assignments"][0]["file"]["version"] == 1
                put_off += 1
                world.wait(peer, revision=revisions[peer], patient=True)
            else:
                told[step // 100] += 1
    assert told.total() == 1000
    assert max(told.values()) <= 20
    assert put_off > 300


@pytest.mark.parametrize("event", ["nothing", "rights", "no leader"])
def test_a_large_fleet_polls_rarely_and_misses_nothing(world, monkeypatch, event):
    world.wait("a", revision="")
    assert "wait_ms" not in world.answers.pop()[1]["ok"]
    monkeypatch.setattr("tracker_raft.fleet.server.assignments.LARGE_FLEET", 1)
    world.wait("a", revision="")
    assert world.answers.pop()[1]["ok"]["wait_ms"] == 110_000
    world.wait("a")
    world.machine.namespaces.generation += event == "rights"
    world.leader = None if event == "no leader" else "n1"
    for second in range(1, 8):
        world.loop.reach(second)
        world.board.look_after_long_polls()
        world.loop.iterate()
    replies = [reply.get("error", "ok") for _, reply in world.answers]
    assert replies == {"nothing": [], "rights": ["ok"], "no leader": ["no_leader"]}[event]

"""The watches of one tracker: woken by what is applied, bounded, and never told the wrong thing."""

from __future__ import annotations

import gc
import sys
from copy import replace
from types import FrameType
from typing import Any

import pytest
from machine_driver import Driver, content, publish
from manual_loop import Loop

from tracker_raft.config import MachineLimits, WireLimits
from tracker_raft.errors import Busy, Compacted, LimitReached, ShuttingDown
from tracker_raft.machine.names import history
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.raft.proposals.pending import Reply, opened
from tracker_raft.server.long_polls import ANSWERS_PER_ITERATION, ITERATION_S
from tracker_raft.server.watches import LEADER_S, Watches
from tracker_raft.support.boundary import Boundary

LIMITS = MachineLimits(changes_kept_max=4)


class World:
    """A machine with a client that writes, and the watches on it."""

    def __init__(self, **limits: int) -> None:
        self.driver = Driver(LIMITS)
        self.leader: str | None = "n1"
        self.loop = Loop()
        self.watches = Watches(self.loop, self, replace(WireLimits(), **limits), Boundary())
        self.answers: list[tuple[object, dict[str, Any], Place]] = []
        self.packed: list[bytes] = []
        """Of these, those that came packed."""

    @property
    def machine(self) -> TrackerMachine:
        return self.driver.machine

    @property
    def here(self) -> int:
        """The index of the next entry."""
        return self.driver.index + 1

    def publish(self, *names: str) -> None:
        for name in names:
            self.driver.ok(publish(name, f"{name}{self.driver.seq}", replace=True))

    def watch(
        self,
        prefix: str = "",
        *,
        index: int | None = None,
        wait_ms: int = 5000,
        owner: object = 1,
        actor: Actor | None = None,
    ) -> None:
        wanted = WatchChanges(self.here if index is None else index, 0, prefix, 100, wait_ms)

        def answer(reply: Reply, at: Place) -> None:
            self.packed += [reply] if isinstance(reply, bytes) else []
            self.answers.append((owner, opened(reply), at))

        self.watches.watch(wanted, self.loop.time() + 60, owner, answer, actor=actor)

    def names(self) -> list[list[str]]:
        """Of each answer, in order, the names it tells; they are forgotten here."""
        answers, self.answers = self.answers, []
        return [[c["file"]["name"] for c in reply["ok"]["changes"]] for _, reply, _ in answers]


@pytest.fixture
def world() -> World:
    return World()


def test_who_waits_is_told_when_it_is_applied_and_nobody_else(world: World) -> None:
    """Broken: a watcher hears of a change late or never, or is woken for what it did not ask."""
    world.watch("a/")
    world.watch("b/")
    assert world.loop.iterate() == 0

    world.publish("a/1")
    assert world.loop.iterate() == 1

    assert [reply["ok"]["next"] for _, reply, _ in world.answers] == [(world.here, 0)]
    assert world.names() == [["a/1"]]
    assert len(world.watches) == 1
    world.loop.iterate()
    assert world.names() == []


def test_what_is_there_is_answered_at_once(world: World) -> None:
    """Broken: a watch that goes on after a failover waits although it has missed something."""
    world.publish("a", "b", "a")

    world.watch("a", index=0)

    assert world.names() == [["a", "a"]]
    assert len(world.watches) == 0


def test_a_place_this_tracker_has_not_come_to_is_waited_for(world: World) -> None:
    """Broken: a tracker that lags tells a change twice, or refuses who comes from another one."""
    world.watch(index=world.here + 2)

    world.publish("a", "b")
    world.loop.iterate()
    assert world.names() == []

    world.publish("c")
    world.loop.iterate()
    assert world.names() == [["c"]]


def test_a_place_before_the_kept_changes_is_compacted(world: World) -> None:
    """Broken: a watcher believes that it has seen everything, and has not."""
    first = world.here
    world.publish("a", "b", "c", "d", "e", "f")

    with pytest.raises(Compacted, match=f"before entry {first + 2} are no longer kept") as caught:
        world.watch(index=first + 1)
    assert caught.value.oldest == first + 2

    world.watch(index=first + 2)
    assert world.names() == [["c", "d", "e", "f"]]


def test_who_waits_is_not_compacted_by_changes_it_was_passed_over(world: World) -> None:
    """Broken: who watches a quiet name on a busy cluster is thrown out all the time."""
    world.watch("quiet")
    for _ in range(5):
        world.publish("busy", "busy", "busy")
        world.loop.iterate()
    assert world.names() == []

    world.publish("quiet")
    world.loop.iterate()

    assert world.names() == [["quiet"]]

    world.watch("quiet")
    for _ in range(5):
        world.publish("busy", "busy", "busy")
        world.loop.iterate()
    world.loop.reach(5)
    assert [reply["ok"]["next"] for _, reply, _ in world.answers] == [(world.here, 0)]
    assert world.names() == [[]]


def test_without_a_change_the_answer_is_empty_and_goes_on(world: World) -> None:
    """Broken: a quiet watch never learns that its tracker is alive."""
    world.watch("a", wait_ms=300)
    world.watch("a", wait_ms=0)
    assert world.names() == [[]]

    world.loop.reach(0.29)
    assert world.names() == []
    world.publish("b")
    world.loop.iterate()
    world.loop.reach(0.31)

    assert world.names() == [[]]
    assert len(world.watches) == 0


def test_a_tracker_without_a_leader_sends_watchers_away(world: World) -> None:
    """Broken: who watches at a tracker that is cut off waits there while things happen."""
    world.watch()
    world.leader = None

    world.loop.reach(5)

    assert [reply["error"] for _, reply, _ in world.answers] == ["no_leader"]


def test_long_polls_end_early_without_a_leader_but_outlast_an_election(world: World) -> None:
    world.watch(wait_ms=30_000)
    for check, leader in enumerate([None, "n2", None], 1):
        world.leader = leader
        world.loop.reach(check * LEADER_S)
    assert not world.answers

    world.loop.reach(4 * LEADER_S)

    assert [reply["error"] for _, reply, _ in world.answers] == ["no_leader"]
    world.loop.reach(30)
    assert not world.loop.timers


def test_ten_thousand_are_answered_a_few_at_a_time() -> None:
    """Broken: one publish holds the loop until all watchers are answered, and the tracker misses
    its heartbeats."""
    world = World(watches_per_connection_max=10**6)
    for _ in range(ANSWERS_PER_ITERATION * 2 + 1):
        world.watch()
    world.publish("a")

    iterations = []
    while world.loop.iterate():
        iterations.append(len(world.names()))

    assert iterations == [ANSWERS_PER_ITERATION, ANSWERS_PER_ITERATION, 1]
    assert len(world.watches) == 0


def test_who_is_to_be_answered_when_its_time_is_over_is_told_all_the_same() -> None:
    """Broken: on a busy tracker a change is skipped, and the watcher goes on behind it."""
    world = World(watches_per_connection_max=10**6)
    for _ in range(ANSWERS_PER_ITERATION + 1):
        world.watch()
    world.publish("a")
    world.loop.iterate()

    world.loop.reach(5)

    assert world.names() == [["a"]] * (ANSWERS_PER_ITERATION + 1)


def test_many_whose_time_is_over_together_are_answered_a_few_at_a_time() -> None:
    """Broken: ten thousand watches that end in the same moment hold the loop, and the tracker
    misses its heartbeats."""
    world = World(watches_per_connection_max=10**6)
    for _ in range(ANSWERS_PER_ITERATION + 1):
        world.watch()

    world.loop.reach(5)

    assert world.names() == [[]] * ANSWERS_PER_ITERATION
    world.loop.iterate()
    assert world.names() == [[]]
    assert len(world.watches) == 0


@pytest.mark.parametrize(("prefix", "ahead"), [("other", 0), ("", 2**40)])
def test_a_change_costs_nothing_for_those_it_does_not_concern(prefix: str, ahead: int) -> None:
    """Broken: whoever waits for what never comes makes each write of others expensive."""

    def lines_run(watches: int) -> int:
        world = World(watches_per_connection_max=10**6)
        for _ in range(watches):
            world.watch(prefix, index=world.here + ahead)
        world.publish("a")
        count, before = 0, sys.gettrace()

        def trace(frame: FrameType, event: str, arg: Any) -> Any:
            nonlocal count
            count += 1
            return trace

        gc.disable()  # its callbacks and finalizers would be counted
        sys.settrace(trace)
        try:
            world.loop.iterate()
        finally:
            sys.settrace(before)
            gc.enable()
        assert len(world.watches) == watches
        return count

    assert lines_run(500) == lines_run(2) > 0


def test_many_changes_are_examined_in_several_iterations(world: World) -> None:
    """Broken: a long entry, and watches of many names, keep the loop from its heartbeats; or what
    is examined later is told to the wrong ones, twice, or to nobody."""
    names = [f"a/{number}" for number in range(4)]
    first = world.here
    for number in range(5):
        world.watch(f"a/{number}", owner=number)
        world.watch("a/", owner=f"from {number}", index=first + number)
    now = world.loop.time

    def passing() -> float:
        world.loop.now_s += ITERATION_S / 2
        return now()

    world.loop.time = passing  # type: ignore[method-assign]
    world.publish(*names)
    world.loop.iterate()
    assert world.watches.seen < (world.here, 0), "the last changes are left for the next iteration"
    world.publish("b")
    while world.loop.soon:
        world.loop.iterate()
    told = {owner: [c["file"]["name"] for c in reply["ok"]["changes"]]
            for owner, reply, _ in world.answers}  # fmt: skip
    assert told == {
        **{number: [name] for number, name in enumerate(names)},
        **{f"from {number}": names[number:] for number in range(4)},
    }
    assert len(world.answers) == 8 and len(world.watches) == 2


@pytest.mark.parametrize("ahead", [0, 1])
def test_one_change_for_many_keys_is_examined_in_several_iterations(
    world: World, ahead: int
) -> None:
    """Broken: each host has its own key, so one publish visits the whole fleet in one step; or a
    watch that comes or goes meanwhile is told the wrong thing."""
    actors = [Actor("reader", "r", content(str(number)).hex(), "h") for number in range(20)]
    for number, actor in enumerate(actors):
        world.watch("a", owner=number, actor=actor, index=world.here + ahead)
    now = world.loop.time

    def passing() -> float:
        world.loop.now_s += ITERATION_S / 4
        return now()

    world.loop.time = passing  # type: ignore[method-assign]
    world.publish(*["b"] * ahead, "a")
    world.loop.iterate()
    assert world.watches.seen < (world.here - 1, 1)
    world.watches.forget(19)
    world.watch("a", owner="later", actor=actors[18])
    while world.loop.soon:
        world.loop.iterate()
    assert sorted(str(owner) for owner, _, _ in world.answers) == sorted(map(str, range(19)))
    assert world.names() == [["a"]] * 19
    world.publish("a2")
    while world.loop.soon:
        world.loop.iterate()
    assert world.names() == [["a2"]]


def test_there_are_only_so_many() -> None:
    """Broken: one client takes the memory of a tracker, or all places of the others."""
    world = World(watches_max=5, watches_per_connection_max=3)
    for _ in range(3):
        world.watch(owner=1)
    with pytest.raises(LimitReached, match="3 watches wait on this connection, limit 3"):
        world.watch(owner=1)
    world.watch(owner=2)
    world.watch(owner=3)
    world.watch(owner=4)
    assert [owner for owner, _, _ in world.answers] == [1], "who has most makes room"
    assert world.answers[0][1]["ok"]["changes"] == [], "and asks again"
    world.watch(owner=5)
    with pytest.raises(Busy, match="5 watches wait on this tracker, limit 5; 0 of them of this"):
        world.watch(owner=6)

    world.watches.forget(3)
    assert len(world.watches) == 4
    world.watch(owner=6)
    world.answers.clear()
    world.publish("a")
    world.loop.iterate()
    assert [owner for owner, _, _ in world.answers] == [1, 2, 4, 5, 6]


def test_a_machine_from_a_snapshot_tells_those_who_wait(world: World) -> None:
    """Broken: who watches at a tracker that caught up by snapshot hears nothing any more, or
    believes that nothing was left out."""
    other = World()
    world.watch("a", owner="near")
    other.publish("a")
    other.machine.take_over_from(world.machine)
    world.driver.machine, world.driver.index = other.machine, other.driver.index
    world.loop.iterate()
    assert world.names() == [["a"]]

    world.watch("z", owner="far")
    other.publish("b", "c", "d", "e", "f", "g")
    restored = TrackerMachine.restore(other.machine.snapshot(), LIMITS)
    restored.take_over_from(world.machine)
    world.driver.machine = restored
    world.loop.iterate()
    assert [reply["error"] for _, reply, _ in world.answers] == ["compacted"]


def test_a_tracker_that_stops_sends_all_away(world: World) -> None:
    """Broken: a rolling restart leaves watchers hanging until they lose patience."""
    world.watch("a")
    world.watch("b", owner=2)

    world.watches.close()

    assert [reply["error"] for _, reply, _ in world.answers] == ["shutting_down"] * 2
    assert len(world.watches) == 0
    with pytest.raises(ShuttingDown):
        world.watch()


def test_those_who_ask_the_same_get_the_same_bytes(world: World) -> None:
    """Broken: each of ten thousand who watch the same costs a packing of its own."""
    for owner in range(3):
        world.watch("a/", owner=owner)
    world.watch("", owner=3)
    world.publish("a/1")
    world.loop.iterate()
    assert len(world.packed) == 4
    assert len({id(reply) for reply in world.packed}) == 2
    world.watch("a/", index=1)
    world.publish("a/2")
    assert world.names() == [["a/1"]] * 5  # an answer of a later iteration is read anew


def test_an_iteration_of_answers_is_over_in_time(world: World) -> None:
    """Broken: answers to many watches keep the loop from its heartbeats."""
    for owner in range(5):
        world.watch("", owner=owner)
    world.publish("a")
    now = world.loop.time

    def passing() -> float:
        world.loop.now_s += ITERATION_S / 2
        return now()

    world.loop.time = passing  # type: ignore[method-assign]
    world.loop.iterate()
    assert 0 < len(world.answers) < 5
    while world.loop.soon:
        world.loop.iterate()
    assert sorted(str(owner) for owner, _, _ in world.answers) == list("01234")


def test_a_question_goes_over_a_part_of_the_history(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a watch of what nobody publishes goes over all that is kept, each time."""
    assert history.LOOKS_MAX > 100
    monkeypatch.setattr(history, "LOOKS_MAX", 2)
    world.publish("a", "b", "c", "zz")
    index = world.machine.changes.horizon[0] + 1
    for _ in range(4):
        world.watch("zz", index=index)
        if not world.answers:
            break  # it came to the end, and waits
        _, reply, _ = world.answers[-1]
        if reply["ok"]["changes"]:
            break
        index, position = reply["ok"]["next"]
        assert position == 0
    assert len(world.answers) == 2
    assert [change["file"]["name"] for change in world.answers[-1][1]["ok"]["changes"]] == ["zz"]


def test_changes_of_hidden_names_wake_nobody() -> None:
    """Broken: a watch tells others what happens in a closed namespace, or that something does."""
    world = World()
    world.driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    ann, bob = (Actor("publisher", name, content(name).hex(), "h") for name in ("ann", "bob"))
    session = world.driver.raw(0, 0, 0, {"op": "open_session", "by": ann})["ok"]["session"]
    for seq, op in enumerate(("create_namespace", "close_namespace"), 1):
        assert "ok" in world.driver.raw(session, seq, seq, {"op": op, "namespace": "team"})
    first = world.here
    for actor in (ann, bob):
        world.watch(owner=actor.name, actor=actor)
    world.driver.raw(session, 3, 3, publish("team/a", "a"))
    world.loop.iterate()
    assert world.names() == [["team/a"]]
    world.driver.raw(session, 4, 4, publish("b", "b"))
    world.loop.iterate()
    assert world.names() == [["b"]]
    for actor in (ann, bob):
        world.watch(index=first, actor=actor)
    assert world.names() == [["team/a", "b"], ["b"]]

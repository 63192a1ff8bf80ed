"""A signed writer waits for its turn, and its error at the deadline tells of the whole call."""

import copy
from types import SimpleNamespace

import pytest

from peer.gateways.http.responses import refusal
from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.contention import STREAK, Contention
from tracker_raft.config import Address
from tracker_raft.errors import (
    Contended,
    NoTracker,
    OutcomeUnknown,
    Outdated,
    Unavailable,
    UnknownOperation,
    from_wire,
)
from tracker_raft.fleet.client.calls.steering import _unless_changed
from tracker_raft.protocol.files import Lookup


class World:
    def __init__(self, alone=True, has_queues=True):
        self.now_s, self.events, self.alone, self.has_queues = 0.0, [], alone, has_queues
        self.contention = Contention(self.call)

    def call(self, request, deadline_s):
        self.events.append("leave" if request.done else "wait")
        if not self.has_queues:
            raise UnknownOperation("queue_write")
        return SimpleNamespace(body={"first": True, "alone": self.alone})

    def write(self, *steps):
        """Each step is the duration and the error of one attempt. The next attempt succeeds."""
        left = list(steps)

        def attempt(is_stale):
            self.events.append("read and write" if is_stale else "write")
            if left:
                seconds, error = left.pop(0)
                self.now_s += seconds
                raise error

        self.contention.run("a", attempt, Deadline(10, lambda: self.now_s))


LOST = Outdated("sign again")


def test_a_loser_waits_for_its_turn_and_does_so_for_its_next_write():
    world = World()
    world.write((0, LOST))
    world.write()
    assert world.events == ["write", *["wait", "read and write", "leave"] * 2]


@pytest.mark.parametrize(("alone", "waits"), [(True, 2), (False, STREAK + 1)])
def test_a_writer_that_always_wins_finds_those_who_wait(alone, waits):
    world = World(alone=alone)
    for _ in range(2 * STREAK):
        world.write()
    assert world.events.count("wait") == world.events.count("leave") == waits


def test_a_write_succeeds_with_trackers_that_have_no_queues():
    world = World(has_queues=False)
    world.write((0, LOST))
    assert world.events == ["write", "wait", "read and write"]


def test_a_lone_writer_hardly_waits_for_a_leader_that_only_followers_reach():
    """Broken: each eighth write pauses for seconds while the leader's name is stale."""
    world = World()

    def out_of_reach(request, deadline_s):
        world.now_s += deadline_s
        raise NoTracker("the leader accepted no connection")

    world.contention = Contention(out_of_reach)
    for _ in range(STREAK):
        world.write()
    assert world.events == ["write"] * STREAK
    assert 0 < world.now_s <= 0.5


@pytest.mark.parametrize("last", [LOST, NoTracker("no answer in 1 s")])
def test_a_writer_that_lost_until_its_deadline_is_told_so(last):
    with pytest.raises(Outdated, match=r"other writers of 'a' were ahead for 10\.00 s") as raised:
        World().write((4, LOST), (2, LOST), (1.5, LOST), (2.5, last))
    error = raised.value
    for same in (error, copy.copy(error), from_wire(error.to_wire())):
        assert isinstance(same, Unavailable) and isinstance(same, Outdated)
    assert error.to_wire().items() >= {"error": "outdated", "retry_after_ms": 0}.items()
    assert not isinstance(from_wire(LOST.to_wire()), Unavailable)


def test_no_layer_turns_the_end_of_the_time_into_a_refusal():
    late = Contended("others were ahead")
    assert refusal(late).status == 503 and refusal(LOST).status == 409
    with pytest.raises(Unavailable), _unless_changed("a@stable"):
        raise late


@pytest.mark.parametrize(
    "steps",
    [
        [(1, LOST), (9, NoTracker("all are down"))],
        [(4, LOST), (2, LOST), (1.5, LOST), (2.5, OutcomeUnknown("sent"))],
    ],
)
def test_an_outage_and_an_unknown_outcome_keep_their_kind(steps):
    with pytest.raises(type(steps[-1][1]), match="it waited for other writers of 'a'"):
        World().write(*steps)


def test_the_error_of_a_late_step_tells_of_the_whole_call():
    clock = SimpleNamespace(now_s=0.0)
    whole = Deadline(10, lambda: clock.now_s)
    clock.now_s = 9.75
    call = Call(Lookup("a"), Deadline(whole.rest()), attempts=1)
    clock.now_s = 10.0
    text = str(call.failure([Address("127.0.0.1", 1)]))
    assert (
        "last 0.25 s and 1 attempt, after earlier steps took 9.75 s of the deadline of 10" in text
    )
    assert "no tracker answered" not in text

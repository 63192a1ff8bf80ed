"""A change of members or of the leader outlasts refusals that pass."""

from types import SimpleNamespace

import pytest

from tracker_raft.client.calls import leadership
from tracker_raft.client.calls.membership import ATTEMPT_S, MemberCalls
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.config import Address
from tracker_raft.errors import (
    BadRequest,
    NoLeader,
    NoTracker,
    OutcomeUnknown,
    ShuttingDown,
    Unavailable,
)
from tracker_raft.protocol.trackers import Status

NOT_TRANSFERRED = Unavailable("leadership was not transferred to another tracker")
NO_MAJORITY = Unavailable("there would be no majority; nothing was done")


class Trackers(MemberCalls):
    """A client and its requester on a virtual clock. The leader takes a whole attempt for each of
    ``refusals``, and then agrees."""

    silence_s = None
    rotation = SimpleNamespace(addresses=[Address("127.0.0.1", 1)])

    def __init__(self, *refusals, successor="n1"):
        self.refusals, self.leader, self.successor = list(refusals), "n1", successor
        self.now_s, self.asked, self._requester = 0.0, 0, self

    def _deadline(self, seconds):
        return Deadline(seconds, lambda: self.now_s)

    def pause(self, seconds):
        self.now_s += seconds

    def call(self, operation, deadline):
        return SimpleNamespace(body={"node": self.leader, "role": "leader", "term": 1})

    def ask(self, address, operation, deadline, **limits):
        if isinstance(operation, Status):
            return self.call(operation, deadline)
        self.asked += 1
        if not self.refusals:
            return SimpleNamespace(body={"leader": "n2"})
        self.pause(min(ATTEMPT_S, deadline.left_s()))
        self.leader = self.successor
        raise self.refusals.pop(0)

    def transfer(self, to=None, seconds=60):
        return leadership.transfer(self, to, self._deadline(seconds))


@pytest.mark.parametrize(
    "refusal", [NOT_TRANSFERRED, NO_MAJORITY, ShuttingDown("stops"), NoLeader("ask n2")]
)
def test_a_removal_is_repeated_while_it_has_time(refusal):
    said = []
    Trackers(*[refusal] * 5).remove_node("n1", progress=said.append)
    waited = [f"trying again: {refusal.message}"] if type(refusal) is Unavailable else []
    assert said == [*waited, "n1 is removed"]


def test_a_removal_ends_at_its_deadline_with_the_reason():
    with pytest.raises(Unavailable, match="after 9 s: there would be no majority"):
        Trackers(*[NO_MAJORITY] * 99).remove_node("n1", deadline_s=9)


@pytest.mark.parametrize("lost", [NoTracker("no reply"), OutcomeUnknown("the leader changed")])
def test_a_removal_that_may_have_happened_is_not_reported_as_failed(lost):
    with pytest.raises(OutcomeUnknown, match=r"after 9 s. .* can still take effect"):
        Trackers(lost, *[NO_MAJORITY] * 99).remove_node("n1", deadline_s=9)
    Trackers(lost).remove_node("n1", deadline_s=9)


def test_a_final_refusal_is_not_repeated():
    with pytest.raises(BadRequest):
        Trackers(BadRequest("the only voter")).remove_node("n1")
    with pytest.raises(BadRequest):
        Trackers(BadRequest("no member")).transfer("n9")


@pytest.mark.parametrize("to", [None, "n2"])
def test_a_transfer_is_repeated_a_few_times(to):
    assert Trackers(NOT_TRANSFERRED, NOT_TRANSFERRED).transfer(to) == "n2"
    trackers = Trackers(*[NOT_TRANSFERRED] * 99)
    with pytest.raises(Unavailable, match="not transferred"):
        trackers.transfer(to)
    assert trackers.asked == leadership.TRANSFERS_MAX
    with pytest.raises(OutcomeUnknown, match=r"not transferred.*within 3 s"):
        trackers.transfer(to, seconds=3)


def test_a_transfer_whose_reply_was_lost_moves_the_leadership_once():
    trackers = Trackers(OutcomeUnknown("lost"), successor="n3")
    assert (trackers.transfer(), trackers.asked) == ("n3", 1)

"""Operations on their way into the log: each is answered once, by what is known of it."""

from __future__ import annotations

import gc
import weakref
from collections import Counter
from contextlib import suppress

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule
from proposals_driver import OK, Tracker, operation, replies_in

from tracker_raft.config import RaftTiming
from tracker_raft.errors import Busy, TooLarge
from tracker_raft.protocol import wire
from tracker_raft.raft.proposals.pending import NOWHERE, Reply
from tracker_raft.raft.proposals.write_log import LINES_MAX

NO_LEADER = {"error": "no_leader", "message": "not me"}
UNKNOWN = {"error": "outcome_unknown", "message": "who knows"}
BUSY = {"error": "busy", "message": "later"}
EXPIRED = {"error": "session_expired", "message": "gone"}
SMALL_ENTRIES = RaftTiming(entry_bytes_max=200)


def told(tracker: Tracker) -> list[str]:
    """The error codes that other trackers were sent for their writes."""
    return [reply["error"] for sent in tracker.sent("answered") for reply, _ in replies_in(sent)]


# -- taking in -------------------------------------------------------------------------------------


def test_what_is_over_a_limit_is_refused_and_not_taken_in() -> None:
    """Broken: a tracker without a leader takes in operations until its memory is gone."""
    tracker = Tracker(intake_max=2, timing=SMALL_ENTRIES)
    with pytest.raises(TooLarge, match="121 bytes, limit 100; not run"):
        tracker.write("x" * 99)
    tracker.write("a", "b", deadline_s=0.1)
    with pytest.raises(Busy, match="2 operations are under way, limit 2 at"):
        tracker.write("c")
    tracker.step(0.2)
    assert tracker.outcomes == {"a": "no_leader", "b": "no_leader"}
    assert not tracker.proposals.waiting, "what was answered takes no place"
    tracker.write("c")


def test_what_is_under_way_counts_wherever_it_is() -> None:
    """Broken: operations in the log and at the leader have no bound, and memory is gone by them."""
    tracker = Tracker(intake_max=2).lead()
    for role in ("in the log", "forwarded"):
        tracker.write(role)
        tracker.step()
        tracker.write("waits")
        with pytest.raises(Busy, match="2 operations are under way, limit 2"):
            tracker.write("more")
        if role == "forwarded":
            tracker.answer_forward("n2", (OK, (7, 0)))
        else:
            tracker.commit()
            tracker.step()
            tracker.commit()
            tracker.follow("n2")
    tracker.write("more")


def test_clients_are_refused_before_other_trackers_and_the_trackers_own() -> None:
    """Broken: the leader refuses what a colleague took in, or its load ends the leases of peers."""
    tracker = Tracker(intake_max=5).lead()
    tracker.proposals.queue.admission.limit = 2
    tracker.write("a", "b")
    with pytest.raises(Busy):
        tracker.write("c")
    tracker.receive_writes("n2", operation("of another"))
    tracker.write("renewals", own=True)
    tracker.receive_writes("n2", operation("and one"))
    assert not tracker.answers and not told(tracker)
    tracker.receive_writes("n2", operation("too many"))
    ((refusal, _),) = replies_in(*tracker.sent("answered"))
    assert refusal["message"].startswith("5 operations are under way, limit 5")


def test_a_batch_is_as_many_as_fit_oldest_first() -> None:
    """Broken: an entry over the limit that is never sent, or operations that overtake."""
    tracker = Tracker(timing=SMALL_ENTRIES).lead()
    a, b = "a" * 70, "b" * 70
    tracker.write(a, b, "c")
    tracker.write("d", op="place")
    tracker.step()
    assert tracker.entries == [[a, b], ["c"], ["d"]], "one alone goes, whatever its work"


# -- proposed --------------------------------------------------------------------------------------


def test_committed_operations_get_their_reply_and_place() -> None:
    """Broken: clients get each other's replies."""
    tracker = Tracker().lead()
    tracker.write("a", "b")
    tracker.step()
    tracker.engine.unsettled *= 2
    tracker.commit(7, {"ok": 1}, {"error": "conflict"})
    tracker.commit(8, {"ok": 3}, {"ok": 4})
    assert tracker.answers == [("a", wire.pack(1), (7, 0)), ("b", {"error": "conflict"}, (7, 1))]


def test_a_discarded_entry_is_tried_again_and_is_not_in_doubt() -> None:
    """Broken: a write that certainly did not happen is reported as unknown."""
    tracker = Tracker().lead()
    tracker.write("a", "b")
    tracker.step()
    tracker.discard()
    tracker.step()
    assert tracker.entries == [["a", "b"]] * 2
    tracker.discard()
    tracker.step(11)
    assert tracker.outcomes == {"a": "no_leader", "b": "no_leader"}


def test_a_lost_leadership_leaves_doubt() -> None:
    """Broken: a write that the next leader commits is reported as not done."""
    deposed, alone = Tracker().lead(), Tracker().lead()
    for tracker in (deposed, alone):
        tracker.write("a")
        tracker.step()
        tracker.write("b")
    deposed.follow("n2").step()
    assert deposed.forwarded == [("n2", ["a", "b"])], "in their order"
    alone.follow(None).step(11)
    assert alone.outcomes == {"a": "outcome_unknown", "b": "no_leader"}


def test_a_session_that_expired_between_attempts_leaves_doubt() -> None:
    """Broken: the client opens another session and runs again what had run already."""
    tracker = Tracker().lead()
    tracker.write("again")
    tracker.step()
    tracker.write("first")
    tracker.follow(None).lead().step()
    tracker.discard()
    tracker.commit(9, EXPIRED, EXPIRED)
    assert tracker.outcomes == {"again": "outcome_unknown", "first": "session_expired"}


# -- of other trackers -----------------------------------------------------------------------------


def test_operations_of_other_trackers_go_back_to_them() -> None:
    """Broken: two trackers try the same operation, or none does."""
    follower, deposed, overruled = Tracker().follow("n3"), Tracker().lead(), Tracker().lead()
    for tracker in (follower, deposed, overruled):
        tracker.receive_writes("n2", operation("first"))
        tracker.step()
    assert (told(follower), follower.forwarded) == (["no_leader"], [])
    deposed.receive_writes("n2", operation("waits"))
    deposed.follow("n3").step()
    assert (told(deposed), deposed.forwarded) == (["outcome_unknown", "no_leader"], [])
    overruled.discard()
    assert told(overruled) == ["no_leader"]


# -- forwarded -------------------------------------------------------------------------------------


def forwarding(*names: str) -> Tracker:
    """A follower that has forwarded these writes to ``n2``."""
    tracker = Tracker().follow("n2")
    tracker.write(*names)
    tracker.step()
    return tracker


def test_the_leaders_answers_are_handed_on() -> None:
    """Broken: an answer of the state machine is taken for a refusal of the leader, or reversed."""
    tracker = forwarding("done", "refused", "unknown")
    tracker.answer_forward("n2", (OK, (5, 0)), ({"error": "conflict"}, (5, 1)), (UNKNOWN, (5, 2)))
    assert tracker.outcomes == {"done": "ok", "refused": "conflict", "unknown": "outcome_unknown"}
    assert not tracker.proposals.waiting


def test_only_who_was_given_operations_answers_for_them() -> None:
    """Broken: a member answers operations that another one has."""
    tracker = forwarding("a")
    tracker.answer_forward("n3", (OK, (5, 0)))
    assert tracker.outcomes == {}
    tracker.answer_forward("n2", (OK, (5, 0)))
    assert tracker.outcomes == {"a": "ok"}


def test_no_member_answers_for_what_this_leader_has_proposed() -> None:
    """Broken: a late answer of an earlier leader settles a write that is not committed."""
    tracker = Tracker().lead()
    tracker.write("a")
    tracker.step()
    tracker.receive("n2", "answered", batch=1, runs=[(5, (0,), (OK,))])
    tracker.lose_link("n2")
    assert not tracker.answers and not tracker.proposals.waiting


def test_what_the_leader_did_not_do_is_tried_again_in_order() -> None:
    """Broken: a partly answered batch is lost, run out of order, or its doubt forgotten."""
    tracker = forwarding("a", "b", "c", "d", "e")
    refusals = (NO_LEADER, NOWHERE), (UNKNOWN, NOWHERE), (OK, (5, 0)), (BUSY, NOWHERE)
    tracker.answer_forward("n2", *refusals)
    tracker.answer_forward("n2", (OK, (6, 0)))
    assert tracker.outcomes == {"c": "ok"}, "a second answer changes nothing"
    tracker.step(1)
    assert tracker.forwarded[1:] == [("n2", ["a", "b", "d", "e"])]
    tracker.answer_forward("n2", *[(NO_LEADER, NOWHERE)] * 4)
    tracker.step(11)
    assert [tracker.outcomes[name] for name in "abde"] == ["no_leader", "outcome_unknown"] * 2


def test_a_lost_link_or_another_leader_brings_back_what_was_forwarded() -> None:
    """Broken: what was forwarded to a dead leader waits for its deadline."""
    tracker = forwarding("a")
    tracker.lose_link("n3")
    tracker.step()
    assert tracker.forwarded == [("n2", ["a"])]
    tracker.lose_link("n2")
    tracker.step()
    tracker.follow("n3").step()
    assert tracker.forwarded[1:] == [("n2", ["a"]), ("n3", ["a"])]
    tracker.answer_forward("n3", (EXPIRED, (5, 0)))
    assert tracker.outcomes == {"a": "outcome_unknown"}


# -- the end ---------------------------------------------------------------------------------------


def test_each_deadline_is_kept_by_itself() -> None:
    """Broken: a client waits behind the longer deadline of another."""
    tracker = Tracker().lead()
    for name, deadline_s in (("late", 30.0), ("soon", 10.0), ("handed", 20.0)):
        tracker.write(name, deadline_s=deadline_s)
    assert tracker.proposals.due_s(99, 9.999) == 10
    tracker.step(10)
    assert tracker.outcomes == {"soon": "no_leader"}
    assert tracker.proposals.due_s(99, 10) == 20
    tracker.step(20)
    assert tracker.outcomes == {"soon": "no_leader", "handed": "outcome_unknown"}
    tracker.step(40)
    assert tracker.outcomes["late"] == "outcome_unknown"
    assert tracker.proposals.due_s(99, 40) == 99


def test_stopping_answers_all_by_what_is_known() -> None:
    """Broken: a stopping tracker leaves clients waiting, or promises that nothing happened."""
    for tracker in (Tracker().lead(), Tracker().follow("n2")):
        tracker.write("handed on")
        tracker.step()
        tracker.write("waits")
        tracker.stop()
        assert tracker.outcomes == {"handed on": "outcome_unknown", "waits": "shutting_down"}


def test_an_answered_operation_keeps_nothing_alive() -> None:
    """Broken: every answered operation stays in memory until its deadline is over."""
    tracker = Tracker().lead()

    def done(*answer: object) -> None: ...

    packed, callback = operation("a"), weakref.ref(done)
    tracker.proposals.queue.add(packed, 10, done)
    del done
    tracker.step()
    tracker.commit()
    assert callback() is None
    assert not [one for one in gc.get_referrers(packed) if hasattr(one, "packed")]


# -- whatever the order ----------------------------------------------------------------------------


class AnsweredOnce(RuleBasedStateMachine):
    """Everything that can become of operations, in any order; each is answered exactly once."""

    NODES = st.sampled_from(["n2", "n3"])

    @initialize()
    def begin(self) -> None:
        self.tracker = Tracker(intake_max=8, timing=SMALL_ENTRIES)
        self.own = self.batches = self.remote = 0

    @rule(left_s=st.integers(1, 5), size=st.integers(1, 90))
    def write(self, left_s: int, size: int) -> None:
        with suppress(Busy, TooLarge):
            self.tracker.write(str(self.own).zfill(size), deadline_s=self.tracker.now_s + left_s)
            self.own += 1

    @rule(left_s=st.integers(1, 5), size=st.integers(1, 90), count=st.integers(1, 3))
    def receive_writes(self, left_s: int, size: int, count: int) -> None:
        """They come from a node whose link never breaks, so that each gets its answer."""
        self.batches, self.remote = self.batches + 1, self.remote + count
        ops = [operation("x" * size)] * count
        self.tracker.links.connected = ("n2", "n3", "n4")
        self.tracker.receive_writes("n4", *ops, batch=self.batches, left_ms=1000 * left_s)

    @precondition(lambda self: self.tracker.engine.unsettled)
    @rule(is_committed=st.booleans())
    def settle(self, is_committed: bool) -> None:
        self.tracker.commit() if is_committed else self.tracker.discard()

    @rule(
        number=st.integers(1, 12),
        replies=st.lists(st.sampled_from([NO_LEADER, UNKNOWN, BUSY, {"ok": 1}])),
        node=NODES,
    )
    def answered(self, number: int, replies: list[Reply], node: str) -> None:
        runs = [(3 if "ok" in reply else 0, (0,), (reply,)) for reply in replies]
        self.tracker.receive(node, "answered", batch=number, runs=runs)

    @rule(leader=st.none() | NODES)
    def follow(self, leader: str | None) -> None:
        self.tracker.follow(leader)

    @rule()
    def lead(self) -> None:
        self.tracker.follow(None).lead()

    @rule(node=NODES)
    def lose_link(self, node: str) -> None:
        self.tracker.lose_link(node)

    @rule(passed_s=st.integers(0, 3))
    def step(self, passed_s: int) -> None:
        self.tracker.step(self.tracker.now_s + passed_s)

    def unanswered(self) -> tuple[int, int]:
        """How many of this tracker's writes have no answer, and how many forwarded ones."""
        sent = self.tracker.sent("answered")
        remote = self.remote - sum(len(replies_in(answer)) for answer in sent)
        return self.own - len(self.tracker.answers), remote

    @invariant()
    def none_is_answered_twice(self) -> None:
        tracker = self.tracker
        given = Counter(name for name, _, _ in tracker.answers)
        given.update(answer["batch"] for answer in tracker.sent("answered"))
        assert set(given.values()) <= {1}
        assert not tracker.boundary.counts and not tracker.links.dropped
        own, remote = self.unanswered()  # part of a forwarded batch may have its answer
        under_way = tracker.proposals.queue.admission.under_way
        assert own + bool(remote) <= under_way <= own + remote, "each counts until it is answered"
        if under_way:
            due_s = tracker.proposals.due_s(1e9, tracker.now_s)
            assert due_s < 1e9, "something waits and nothing will wake it"

    def teardown(self) -> None:
        if hasattr(self, "tracker"):
            self.step(5)
            assert self.unanswered() == (0, 0)
            self.tracker.stop()
            assert self.unanswered() == (0, 0)


TestAnsweredOnce = pytest.mark.full(AnsweredOnce.TestCase)
TestAnsweredOnce.settings = settings(max_examples=150, stateful_step_count=30, deadline=None)


def test_a_leader_that_cannot_commit_names_the_writes(caplog: pytest.LogCaptureFixture) -> None:
    """Broken: a client is told that the outcome is unknown, and the leader says nothing of it; or
    an outage fills the disk with log lines."""
    tracker = Tracker().lead()
    caplog.set_level("INFO")
    for start in (1, 31):
        ops = [operation("a", seq=seq) for seq in range(start, start + 30)]
        tracker.receive_writes("n2", *ops, left_ms=1000 * start)
    tracker.step()
    tracker.step(1)
    said = caplog.messages
    assert said[0] == "request 7/1: remove was not committed by this leader within its deadline"
    assert said[LINES_MAX:] == ["10 more writes were slow or not answered in time"]
    tracker.step(31)
    assert len(caplog.messages) == 2 * len(said)
    assert told(tracker) == ["outcome_unknown"] * 60


def test_a_slow_answer_of_the_leader_is_logged_with_its_request(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Broken: nobody can tell which tracker took long; or each write is a log line."""
    caplog.set_level("INFO")
    tracker = Tracker().follow("n2")
    tracker.write("slow", seq=1, since_s=5.0)
    tracker.write("fast", seq=2, since_s=5.9)
    tracker.step(6.0)
    tracker.answer_forward("n2", (OK, (8, 0)), (OK, (8, 1)))
    assert caplog.messages == ["request 7/1: remove took 1.000 s, answered by leader n2"]
    assert tracker.outcomes == {"slow": "ok", "fast": "ok"}

"""Linearizable reads: an index only from a confirmed term, and an answer for every read."""

from __future__ import annotations

from proposals_driver import TIMING, Tracker

from tracker_raft.protocol.operation import Level


def probe(tracker: Tracker, commit: int = 0) -> int:
    """Let a leader whose log is committed up to ``commit`` take a step. Return its last round."""
    tracker.engine.raftCommitIndex = commit
    tracker.step()
    return int(tracker.sent("probe")[-1]["round"])


def confirm(tracker: Tracker, number: int, *nodes: str) -> None:
    for node in nodes:
        tracker.receive(node, "probed", term=tracker.engine.raftCurrentTerm, round=number)


def grant(tracker: Tracker, node: str, index: int | None) -> None:
    """Let ``node`` answer a follower's last question for an index."""
    tracker.receive(node, "read_at", number=tracker.sent("read")[-1]["number"], index=index)


def apply(tracker: Tracker, index: int) -> None:
    tracker.engine.raftLastApplied = index
    tracker.proposals.reads.wake(tracker.now_s)


def test_a_majority_confirms_and_the_leader_is_one_of_it() -> None:
    """Broken: a leader believes itself, or waits for more members than a majority has."""
    five = Tracker(5).lead()
    five.read("a")
    five.receive("n5", "read", number=3)
    number = probe(five, 7)
    apply(five, 7)
    confirm(five, number, "n2", "n2", "stranger")
    assert five.read_answers == [], "one member twice is not two members"
    confirm(five, number, "n3", "n4")
    assert five.read_answers == [("a", "ok")]
    assert five.sent("read_at") == [{"type": "read_at", "number": 3, "index": 7}]


def test_half_of_four_is_no_majority() -> None:
    """Broken: two halves of a cluster each answer reads."""
    four = Tracker(4).lead()
    four.read("a")
    number = probe(four)
    confirm(four, number, "n2")
    assert four.read_answers == []
    confirm(four, number, "n3")
    assert four.read_answers == [("a", "ok")]


def test_fewer_voters_complete_a_round_but_no_question_to_a_leader() -> None:
    """Broken: a read waits for a removed voter, or a follower takes an index from nobody."""
    leader, follower = Tracker().lead(), Tracker().follow("n2")
    for tracker in (leader, follower):
        tracker.read("a")
        tracker.step()
        tracker.engine.voters.clear()
        tracker.proposals.reads.members_changed(None)
    assert (leader.read_answers, follower.read_answers) == ([("a", "ok")], [])


def test_alone_there_is_nobody_to_ask() -> None:
    """Broken: a cluster of one answers no read."""
    one = Tracker(1).lead()
    one.read("a")
    one.step()
    assert (one.read_answers, one.links.sent) == ([("a", "ok")], [])


def test_a_read_that_came_after_the_question_is_not_covered_by_it() -> None:
    """Broken: a read is answered from a term that was confirmed before it was asked."""
    three = Tracker().lead()
    three.read("early")
    first = probe(three, 5)
    three.read("late")
    apply(three, 5)
    confirm(three, first, "n2")
    assert three.read_answers == [("early", "ok")]
    second = probe(three, 8)
    confirm(three, first, "n3")
    confirm(three, second, "n2")
    assert len(three.read_answers) == 1
    apply(three, 8)
    assert three.read_answers[1:] == [("late", "ok")]


def test_a_question_whose_answers_got_lost_is_asked_anew() -> None:
    """Broken: reads wait for their deadline because one link broke at the wrong moment."""
    three = Tracker().lead()
    three.read("a")
    lost = probe(three)
    three.now_s = 4 * TIMING.heartbeat_s
    assert probe(three) == lost
    three.now_s += 0.01
    again = probe(three)
    confirm(three, lost, "n2")
    assert three.read_answers == []
    confirm(three, again, "n2")
    assert three.read_answers == [("a", "ok")]


def test_a_deposed_leader_keeps_its_own_reads_and_returns_those_of_others() -> None:
    """Broken: a read is answered by a leader that is none, or lost between two trackers."""
    three = Tracker().lead()
    three.read("own")
    three.receive("n3", "read", number=4)
    number = probe(three)
    three.follow("n2")
    assert three.sent("read_at") == [{"type": "read_at", "number": 4, "index": None}]
    confirm(three, number, "n2", "n3")
    three.step()
    assert three.read_answers == []
    grant(three, "n2", 0)
    assert three.read_answers == [("own", "ok")]


def test_a_follower_asks_again_when_there_was_no_answer() -> None:
    """Broken: a read asked of a dead or deposed leader waits for its deadline."""
    three = Tracker().follow("n2")
    three.read("a")
    three.step()
    grant(three, "n2", None)
    three.step()
    assert len(three.sent("read")) == 1, "not at once"
    three.step(0.02)
    three.lose_link("n3")
    three.step()
    assert len(three.sent("read")) == 2
    three.lose_link("n2")
    grant(three, "n2", 0)  # too late
    three.step()
    three.follow("n3").step()
    assert [node for node, _ in three.links.sent] == ["n2", "n2", "n2", "n3"]
    three.follow(None).step()
    assert three.proposals.waiting and three.read_answers == []


def test_only_who_was_asked_grants_a_read() -> None:
    """Broken: any member may settle a read, with an index from before what was acknowledged."""
    three = Tracker().follow("n2")
    three.read("a")
    three.step()
    grant(three, "n3", 0)
    assert three.read_answers == []
    grant(three, "n2", 0)
    assert three.read_answers == [("a", "ok")]


def test_every_read_is_answered_by_its_deadline_wherever_it_waits() -> None:
    """Broken: a client waits for ever, or is answered twice."""
    leader, follower = Tracker().lead(), Tracker().follow("n2")
    for tracker in (leader, follower):
        tracker.read("asked")
        tracker.step()
        tracker.read("waits")
        tracker.read("longer", 20.0)
        tracker.proposals.expire(9.9)
        assert tracker.read_answers == []
        tracker.proposals.expire(10.0)
    confirm(leader, 1, "n2")
    grant(follower, "n2", 0)
    for tracker in (leader, follower):
        tracker.stop()
        expected = [("waits", "no_leader"), ("asked", "no_leader"), ("longer", "shutting_down")]
        assert tracker.read_answers == expected
        assert not tracker.proposals.waiting


def test_a_read_waits_until_its_index_is_applied_here() -> None:
    """Broken: a follower answers from before the index the leader gave, or in doubt never."""
    tracker = Tracker().follow("n2")
    for name, index, deadline_s in (("b", 6, 9), ("a", 5, 9), ("never", 99, 2), ("c", 7, 9)):
        tracker.read(name, deadline_s, seen=index)
    apply(tracker, 4)
    assert tracker.read_answers == []
    apply(tracker, 6)
    assert tracker.read_answers == [("a", "ok"), ("b", "ok")]
    tracker.step(3)
    assert tracker.read_answers[2:] == [("never", "no_leader")]
    assert tracker.proposals.due_s(99, 3) < 4
    tracker.stop()
    tracker.read("later")
    assert tracker.read_answers[3:] == [("c", "shutting_down"), ("later", "shutting_down")]
    assert tracker.proposals.due_s(99, 3) == 99


def test_so_many_reads_may_wait_and_those_that_need_not_wait_are_never_refused() -> None:
    """Broken: reads pile up in a tracker that is cut off, until its memory is gone."""
    tracker = Tracker(reads_max=2).lead()
    slots, said = tracker.proposals.reads.slots, tracker.read_answers
    apply(tracker, 5)
    for _ in range(2):
        tracker.read("linearizable")
        tracker.read("session", seen=7)
    assert said == [("linearizable", "busy"), ("session", "busy")]
    tracker.read("seen", seen=5)
    tracker.read("local", level=Level.LOCAL)
    assert said[2:] == [("seen", "ok"), ("local", "ok")]
    apply(tracker, 7)
    assert (said[4:], slots.held) == ([("session", "ok")], 1)
    confirm(tracker, probe(tracker, 6), "n2")
    assert (said[5:], slots.held) == ([("linearizable", "ok")], 0)
    tracker.read("late")
    tracker.step(10.0)
    assert (said[6:], slots.held) == ([("late", "no_leader")], 0)


def test_who_has_many_reads_waiting_makes_room_for_who_has_none() -> None:
    """Broken: one client takes all places for reads; or reads that lost theirs stay in memory."""
    tracker = Tracker(reads_max=200)
    reads, said = tracker.proposals.reads, tracker.read_answers

    def read(holder: str, seen: int = 7) -> None:
        tracker.read(holder, seen=seen, owner="a", holder=holder)

    for number in range(200):
        read(f"greedy {number % 2}", [7, 0][number // 2 % 2])
    read("greedy 1")
    assert said == [("greedy 1", "busy")]
    for number in range(190):
        read(f"modest {number}")
    assert said[1:] == [(f"greedy {number % 2}", "busy") for number in range(190)]
    assert reads.slots.held == 200
    assert len(reads._by_index) < 2 * 200 + 64
    tracker.step()
    assert len(reads.waiting) <= 10
    tracker.stop()
    assert len(said) == 1 + 190 + 200 and reads.slots.held == 0

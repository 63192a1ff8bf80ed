"""What trackers ask of each other: whatever a member says, the answer is one message or a break."""

from __future__ import annotations

from pathlib import Path

import msgpack
import pytest
from engine_driver import Member
from hypothesis import given
from hypothesis import strategies as st
from proposals_driver import OK, TIMING, Tracker, operation, replies_in

from tracker_raft.config import RaftTiming
from tracker_raft.errors import BadRequest, UnknownOperation
from tracker_raft.machine.operations import unknown
from tracker_raft.protocol import wire
from tracker_raft.protocol.entries import (
    pack_entry,
    pack_operation,
    unpack_entry,
    unpack_operations,
)
from tracker_raft.protocol.operation_list import RENEW_MANY
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.proposals.forwarding import check_forwarded

OPEN = pack_operation(0, 0, 0, {"op": "open_session"})
LEADERLESS_S = 2 * TIMING.election_timeout_s
NO_LEADER = {"error": "no_leader", "message": "not me"}

INFINITE, NAN = float("inf"), float("nan")
HOSTILE: list[Message] = [
    {"type": "forward"},
    {"type": "forward", "batch": 1, "left_ms": 5},
    {"type": "forward", "batch": 1, "left_ms": 5, "ops": 7},
    {"type": "forward", "batch": 1, "left_ms": 5, "ops": "a text"},
    {"type": "forward", "batch": {}, "left_ms": 5, "ops": (OPEN,)},
    {"type": "forward", "batch": 1, "left_ms": NAN, "ops": (OPEN,)},
    {"type": "forward", "batch": 1, "left_ms": "5", "ops": (OPEN,)},
    {"type": "forward", "batch": 1, "left_ms": -5, "ops": (OPEN,)},
    {"type": "answered", "batch": 1},
    {"type": "answered", "batch": 1, "runs": 3},
    {"type": "answered", "batch": {}, "runs": ()},
    {"type": "answered", "batch": 1, "runs": ((),)},
    {"type": "answered", "batch": 1, "runs": ((INFINITE, (), ()),)},
    {"type": "answered", "batch": 1, "runs": ((1, (0,), ()),)},
    {"type": "answered", "batch": 1, "runs": ((1, (NAN,), ({},)),)},
    {"type": "answered", "batch": 1, "runs": ((1, (-1,), ({},)),)},
    {"type": "answered", "batch": 1, "runs": ((1, (0,), (7,)),)},
    {"type": "answered", "batch": 1, "runs": ((0, (0,), (b"\x80",)),)},
    {"type": "read"},
    {"type": "read", "number": {}},
    {"type": "read_at", "number": 1},
    {"type": "read_at", "number": {}, "index": 1},
    {"type": "read_at", "number": 1, "index": INFINITE},
    {"type": "read_at", "number": 1, "index": "1"},
    {"type": "probe", "term": 0},
    {"type": "probe", "term": "0", "round": 1},
    {"type": "probed", "term": 0},
    {"type": "probed", "term": 0, "round": {}},
]


@pytest.mark.parametrize("message", HOSTILE, ids=str)
def test_a_message_that_makes_no_sense_costs_the_link_and_no_more(message: Message) -> None:
    """Broken: a member with a defect stops this tracker, or leaves something that never ends."""
    tracker = Tracker().lead()
    tracker.proposals.forwarding.received("n2", message)
    assert tracker.links.dropped == ["n2"]
    assert tracker.links.sent == []
    assert not tracker.proposals.waiting


@pytest.mark.parametrize(
    ("packed", "error"),
    [
        (b"", BadRequest),
        (b"\xc1", BadRequest),
        (OPEN[:-1], BadRequest),
        (OPEN + OPEN, BadRequest),
        (b"\x01", BadRequest),
        ("text", BadRequest),
        (pack_operation(0, 0, 0, {"op": "from_the_future"}), UnknownOperation),
        (pack_operation(0, 0, 0, {}), UnknownOperation),
        (pack_operation(0, 0, 0, {"op": 5}), UnknownOperation),
    ],
    ids=str,
)
def test_only_one_known_operation_comes_into_the_log(
    packed: object, error: type[BadRequest]
) -> None:
    """Broken: one forwarded operation stops every tracker, or takes a whole entry with it."""
    tracker = Tracker().lead()
    tracker.receive_writes("n2", packed, OPEN, batch=4)
    tracker.step()
    assert tracker.engine.entries == [pack_entry(0, [OPEN])], "only the other one is logged"
    tracker.commit(7, {"ok": {}})
    ((node, answer),) = tracker.links.sent
    assert (node, answer["type"], answer["batch"]) == ("n2", "answered", 4)
    (refusal, nowhere), good = replies_in(answer)
    assert (refusal["error"], nowhere) == (error.code, (0, 0))
    assert good == (OK, (7, 0))


def test_a_forwarded_batch_is_answered_once_all_of_it_is() -> None:
    """Broken: the follower takes a half answered batch for unknown and runs it again."""
    tracker = Tracker(timing=RaftTiming(entry_bytes_max=200)).lead()
    tracker.receive_writes("n3", operation("a" * 70), operation("b" * 70), left_ms=50)
    tracker.step()
    assert tracker.proposals.due_s(9.0, 0.0) == pytest.approx(0.05)
    tracker.engine.unsettled.reverse()
    tracker.commit(6, {"ok": 2})
    assert tracker.links.sent == []
    tracker.commit(5, {"ok": 1})
    assert replies_in(*tracker.sent("answered")) == [(wire.pack(1), (5, 0)), (wire.pack(2), (6, 0))]


def test_what_was_forwarded_together_is_logged_and_answered_together() -> None:
    """Broken: replies go to the wrong operations, or the limit of an entry is passed over."""
    tracker = Tracker(timing=RaftTiming(entry_bytes_max=2000)).lead()
    names = [f"{number:090}" for number in range(25)]
    tracker.receive_writes("n2", *map(operation, names), batch=3)
    tracker.write("own")
    tracker.step()
    expected = [names[:8], names[8:16], names[16:24], [names[24], "own"]]
    assert tracker.entries == expected, "of 1,000 bytes at most"
    places = []
    for index, entry in enumerate(expected, 5):
        positions = [2 * place for place in range(len(entry))]
        places += [
            (wire.pack(name), (index, at)) for name, at in zip(entry, positions, strict=True)
        ]
        tracker.commit(index, *({"ok": name} for name in entry), positions=positions)
    assert tracker.answers == [("own", *places.pop())]
    ((node, answer),) = tracker.links.sent
    assert (node, answer["type"], answer["batch"]) == ("n2", "answered", 3)
    assert (replies_in(answer), len(answer["runs"])) == (places, 4)


def test_of_a_batch_so_many_are_taken_in_as_there_is_room_for() -> None:
    """Broken: a full leader refuses what it could do, or takes in more than it may."""
    tracker = Tracker(intake_max=10).lead()
    tracker.write("a", "b")
    tracker.receive_writes("n2", *[OPEN] * 10)
    tracker.step()
    tracker.commit(8)
    told = replies_in(*tracker.sent("answered"))
    assert told[:8] == [(OK, (8, place)) for place in range(2, 10)]
    assert [(reply["error"], at) for reply, at in told[8:]] == [("busy", (0, 0))] * 2


def test_what_the_leader_packed_comes_to_the_client_as_it_is() -> None:
    """Broken: a follower looks for an error word in a packed reply, or loses its place."""
    tracker = Tracker().follow("n2")
    tracker.write("packed", "refused", "again", "unknown")
    tracker.step()
    conflict = {"error": "conflict", "message": "other content"}
    runs = ((6, (0, 4), (b"\x80", conflict)), (0, (0,), (NO_LEADER,)))
    tracker.receive("n2", "answered", batch=tracker.sent("forward")[0]["batch"], runs=runs)
    assert tracker.answers == [("packed", b"\x80", (6, 0)), ("refused", conflict, (6, 4))]
    tracker.step(11)
    assert [tracker.outcomes[name] for name in ("again", "unknown")] == [
        "no_leader",
        "outcome_unknown",
    ]


@pytest.mark.parametrize("is_member", [True, False])
def test_what_the_leader_answered_is_committed_if_it_is_who_it_says(
    tmp_path: Path, is_member: bool
) -> None:
    """Broken: a stranger in the place of a member has entries applied that were not committed."""
    member = Member(tmp_path)
    member.follow([1, 1])
    tracker = Tracker(engine=member.engine)
    tracker.links.members = ("n2",) if is_member else ()
    tracker.write("a")
    tracker.step()
    tracker.answer_forward("n2", (OK, (3, 0)))
    member.close()
    assert member.engine.raftCommitIndex == (3 if is_member else 1)


WORDS = st.sampled_from(
    [
        {"op": "open_session"},
        {"op": "remove", "name": "a"},
        ("publish", "a", bytes(32), 1, 1, 1 << 16),
        {"op": "raise_version", "version": 2},
        {"op": "from_the_future"},
        ("remove", "a"),
        {"op": 7},
        {},
        (),
        7,
    ]
)
OPERATIONS = st.builds(
    lambda session, seq, body: msgpack.packb([session, seq, 1, body]),
    st.sampled_from([0, 1, -1, 2**64 - 1, "1"]),
    st.integers(1, 9),
    WORDS,
)
MANGLED = st.builds(lambda packed, cut: packed[:cut], OPERATIONS, st.integers(0, 60))


@pytest.mark.full
@given(operations=st.lists(OPERATIONS | MANGLED | st.binary(max_size=5), min_size=1, max_size=6))
def test_looked_at_together_and_one_by_one_it_is_the_same(operations: list[bytes]) -> None:
    """Broken: something comes into the log because it stood beside others, and nobody can read the
    entry; or is refused because of them."""

    def passes(*some: bytes) -> bool:
        try:
            check_forwarded(*some)
        except BadRequest:
            return False
        return True

    together = passes(*operations)
    if together:
        entry = unpack_entry(pack_entry(1, [b"".join(operations)], len(operations)))
        assert unknown(entry) is None and len(entry.operations) == len(operations)
    if all(map(passes, operations)):
        assert together
    elif together:  # the pieces of one that is whole: they are logged as they were looked at
        whole = unpack_operations(b"".join(operations), len(operations))
        assert all(passes(msgpack.packb(one)) for one in whole)


def test_a_follower_told_to_wait_does_not_ask_at_once_again() -> None:
    """Broken: two trackers that both believe the other leads exchange messages without a pause."""
    tracker = Tracker().follow("n2")
    tracker.write("a")
    tracker.step()
    ((node, message),) = tracker.links.sent
    assert (node, message["left_ms"], message["ops"]) == ("n2", 10_000, [operation("a")])
    tracker.receive("n2", "answered", batch=message["batch"], runs=((0, (0,), (NO_LEADER,)),))
    tracker.step()
    assert len(tracker.links.sent) == 1
    tracker.step(0.02)
    assert len(tracker.links.sent) == 2
    assert tracker.answers == []


def test_what_waits_where_no_leader_is_reachable_is_given_back_after_a_while() -> None:
    """Broken: clients of a tracker that is cut off wait there though another one could serve."""
    tracker = Tracker()
    tracker.write("a")
    tracker.read("b")
    tracker.step()
    tracker.step(LEADERLESS_S * 0.9)
    assert not tracker.answers and not tracker.read_answers
    tracker.step(LEADERLESS_S * 1.1)
    assert (tracker.outcomes, tracker.read_answers) == ({"a": "no_leader"}, [("b", "no_leader")])


def test_what_a_lost_leader_was_given_is_given_back_as_unknown() -> None:
    """Broken: "not run" is said of an operation that a lost leader may have logged."""
    tracker = Tracker().follow("n2")
    tracker.write("a")
    tracker.step()
    tracker.follow(None).step()
    tracker.step(LEADERLESS_S * 1.1)
    assert tracker.outcomes == {"a": "outcome_unknown"}


def test_a_read_at_a_node_that_does_not_lead_is_sent_back() -> None:
    """Broken: a read waits at a deposed leader until its deadline."""
    tracker = Tracker()
    tracker.receive("n2", "read", number=3)
    assert tracker.links.sent == [("n2", {"type": "read_at", "number": 3, "index": None})]


def test_a_term_is_confirmed_by_members_of_the_same_term_only() -> None:
    """Broken: a cut-off leader answers reads from a state that is over."""
    tracker = Tracker().lead()
    term = tracker.engine.raftCurrentTerm
    tracker.read("a")
    tracker.step()
    probe = {"type": "probe", "term": term, "round": 1}
    assert tracker.links.sent == [("n2", probe), ("n3", probe)]
    tracker.receive("n2", "probed", term=term - 1, round=1)
    assert tracker.read_answers == []
    tracker.receive("n2", "probed", term=term, round=1)
    assert tracker.read_answers == [("a", "ok")]


def test_what_was_asked_of_the_leader_before_is_done_by_the_one_that_leads_now() -> None:
    """Broken: what was forwarded to a leader that hangs waits for its link to time out."""
    tracker = Tracker().follow("n2")
    tracker.write("a")
    tracker.read("b")
    tracker.step()
    assert not tracker.proposals.waiting
    tracker.lead().step()
    tracker.step()
    assert tracker.entries == [["a"]]
    assert [m["type"] for _, m in tracker.links.sent] == ["forward", "read", "probe", "probe"]


def test_what_was_asked_over_a_broken_link_is_not_answered() -> None:
    """Broken: a tracker that was started again gives its client the answer to another request,
    because it counts its questions from 1 like the process before it."""
    tracker = Tracker().lead()
    tracker.receive("n2", "read", number=1)
    tracker.receive_writes("n2", OPEN)
    tracker.receive_writes("n3", OPEN)
    tracker.lose_link("n2")
    tracker.step()
    tracker.links.sent.clear()
    tracker.receive("n3", "probed", term=tracker.engine.raftCurrentTerm, round=1)
    tracker.commit()
    assert [(node, sent["type"]) for node, sent in tracker.links.sent] == [("n3", "answered")]


def test_a_probe_of_another_term_is_not_confirmed() -> None:
    """Broken: a node that voted for a newer leader vouches for the older one."""
    tracker = Tracker()
    tracker.receive("n2", "probe", term=5, round=1)
    assert tracker.links.sent == []
    tracker.receive("n2", "probe", term=0, round=1)
    assert tracker.links.sent == [("n2", {"type": "probed", "term": 0, "round": 1})]


def test_a_leader_that_lost_its_majority_gives_back_at_once() -> None:
    """Broken: a client that reaches only a cut-off leader waits two time-outs more than it must."""
    tracker = Tracker().lead()
    tracker.step()
    tracker.write("a")
    tracker.follow(None, same_term=True).step()
    assert tracker.outcomes == {"a": "no_leader"}


def test_a_leader_replaced_by_another_waits_for_it() -> None:
    """Broken: every election sends the clients of the old leader away."""
    tracker = Tracker().lead()
    tracker.step()
    tracker.write("a")
    tracker.follow(None).step()
    assert tracker.outcomes == {}
    tracker.step(LEADERLESS_S)
    assert tracker.outcomes == {"a": "no_leader"}


@pytest.mark.parametrize("position", range(3))
def test_a_forwarded_renewal_overtakes_waiting_writes(position: int) -> None:
    """Broken: under load, the leases of a follower's peers end."""
    tracker = Tracker().lead()
    operations, names = [operation("b"), operation("c")], ["b", "c"]
    operations.insert(position, pack_operation(0, 0, 0, {"op": RENEW_MANY}))
    names.insert(position, RENEW_MANY)
    for number, some in enumerate(([operation("a")], operations, [operation("d")])):
        tracker.receive_writes("n2", *some, batch=number)
    tracker.step()
    assert tracker.entries == [[*names, "a", "d"]]

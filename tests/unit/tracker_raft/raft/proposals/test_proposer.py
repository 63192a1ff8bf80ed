"""The leader's part: which operations go into one entry, and when it leaves."""

from __future__ import annotations

import pytest
from proposals_driver import Tracker

from tracker_raft.raft.proposals.proposals import GATHER_MAX, GATHER_S
from tracker_raft.versions import NEWEST, OLDEST, RAISE_VERSION


@pytest.fixture
def tracker() -> Tracker:
    return Tracker().lead()


def write(tracker: Tracker, count: int, now_s: float) -> None:
    """Let ``count`` writes arrive, and take a step."""
    tracker.write(*["a name of a usual length"] * count, own=True)
    tracker.step(now_s)


def sizes(tracker: Tracker) -> list[int]:
    return [len(entry) for entry in tracker.entries]


def test_a_lone_operation_leaves_at_once(tracker: Tracker) -> None:
    """Broken: whoever writes alone waits for company that does not come."""
    write(tracker, 1, 1.0)
    tracker.commit()
    write(tracker, 1, 1.0)
    assert sizes(tracker) == [1, 1]


def test_what_comes_while_an_entry_is_under_way_is_one_entry(tracker: Tracker) -> None:
    """Broken: every step of a busy leader is an entry of its own, which costs all trackers a
    seventh of what they can do."""
    write(tracker, 1, 1.0)
    for step in range(5):
        write(tracker, 3, 1.0 + step * GATHER_S / 10)
    assert sizes(tracker) == [1] and not tracker.proposals.may_propose(tracker.now_s)
    tracker.commit()
    assert tracker.proposals.may_propose(tracker.now_s)
    tracker.step(1.0 + GATHER_S / 2)
    assert sizes(tracker) == [1, 15]


def test_an_entry_of_an_earlier_term_does_not_count_as_under_way(tracker: Tracker) -> None:
    """Broken: after an election, a leader gathers for no reason, or never again."""
    write(tracker, 1, 1.0)
    tracker.follow(None).lead().step()
    tracker.discard()
    write(tracker, 1, 1.0)
    assert sizes(tracker) == [1, 1]
    tracker.commit()
    tracker.step()
    assert sizes(tracker) == [1, 1, 1]


def test_a_slow_link_is_not_waited_for(tracker: Tracker) -> None:
    """Broken: across long links there is one entry in a round trip, and every operation waits."""
    write(tracker, 1, 1.0)
    write(tracker, 1, 1.0 + GATHER_S / 2)
    assert sizes(tracker) == [1]
    due_s = tracker.proposals.due_s(9.0, tracker.now_s)
    assert due_s == pytest.approx(1.0 + GATHER_S)
    tracker.step(due_s)
    assert sizes(tracker) == [1, 1]


def test_many_operations_do_not_wait(tracker: Tracker) -> None:
    """Broken: entries grow beyond what one sync and one message take well."""
    write(tracker, 1, 1.0)
    write(tracker, GATHER_MAX, 1.0)
    assert sizes(tracker) == [1, GATHER_MAX]


def test_what_waited_long_is_several_entries(tracker: Tracker) -> None:
    """Broken: under overload a second's operations are one entry; while it is applied no tracker
    hears another, and they elect a leader."""
    write(tracker, 5_000, 1.0)
    assert sum(sizes(tracker)) == 5_000
    assert len(sizes(tracker)) > 2
    assert max(map(len, tracker.engine.entries)) < 70_000


def test_a_slow_write_is_logged_with_its_parts(
    tracker: Tracker, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: nobody can say whether the queue, the disks or the state machine was slow."""
    caplog.set_level("INFO")
    for since_s, applying_s in ((1.0, 0.5), (9.0, 0.0)):
        tracker.write("a", seq=3, since_s=since_s)
        tracker.step(since_s + 0.25)
        tracker.step(since_s + 0.3)
        tracker.now_s += applying_s
        tracker.commit()
    assert caplog.messages == [
        "request 7/3: remove took 0.800 s, as the leader: queue 0.250, commit 0.050, apply 0.500"
    ]


def test_a_write_that_comes_after_its_deadline_is_no_failure_of_the_log_lines(
    tracker: Tracker, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: a disk that hangs for longer than a client waits looks like a defect."""
    caplog.set_level("INFO")
    for deadline_s in (5.0, 60.0):
        tracker.write("a", seq=3, deadline_s=deadline_s, since_s=1.0)
    tracker.step(1.0)
    tracker.step(9.0)
    tracker.commit()
    assert caplog.messages == [
        "request 7/3: remove took 8.000 s, as the leader: queue 0.000, commit 8.000, apply 0.000"
    ]


def test_nothing_is_proposed_while_entries_wait_to_be_applied(tracker: Tracker) -> None:
    write(tracker, 1, 0.0)
    tracker.engine.applies_more = True
    write(tracker, 9000, 1.0)
    assert sizes(tracker) == [1]
    tracker.engine.applies_more = False
    tracker.step()
    assert len(sizes(tracker)) == 1 + 4


def test_requests_wait_while_the_version_of_a_new_cluster_rises(tracker: Tracker) -> None:
    """Broken: a request that came before the founding is refused as too new."""
    tracker.machine.features.version = OLDEST
    tracker.write("a", op="tag")
    tracker.read("b")
    for _ in range(2):
        tracker.step()
    assert (tracker.entries, tracker.answers, tracker.links.sent) == ([[RAISE_VERSION]], [], [])
    assert not tracker.proposals.may_propose(tracker.now_s)
    tracker.machine.features.version = NEWEST
    tracker.commit()
    tracker.step()
    assert tracker.entries[1:] == [["a"]] and tracker.sent("probe")

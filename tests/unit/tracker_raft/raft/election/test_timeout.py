"""How late things are, how slow the disk is, and how much longer the node then waits."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tracker_raft.raft.election.timeout import (
    HALF_LIFE_S,
    LATE_FACTOR,
    SLOT_S,
    SLOTS,
    SYNC_FACTOR,
    SYNCS_OF_A_VOTE,
    TIMEOUTS_MAX,
    VOTE_SYNC_MAX_S,
    ElectionTimeout,
)

TIMEOUT_S = 0.2


def late(timeout: ElectionTimeout, late_s: float, begin_s: float, seconds: float) -> float:
    """Late by so much, ten times a second; the moment it ends."""
    for turn in range(round(seconds * 10)):
        timeout.observe(late_s, begin_s + turn / 10)
    return begin_s + seconds


def synced(timeout: ElectionTimeout, took_s: float, begin_s: float, seconds: float) -> float:
    now_s = begin_s
    while now_s < begin_s + seconds:
        timeout.sync_begun(now_s)
        now_s += took_s
        timeout.sync_ended(now_s)
    return now_s


def test_a_node_in_time_waits_as_long_as_it_was_told() -> None:
    """Broken: an idle machine takes longer than promised to replace a leader."""
    timeout = ElectionTimeout(TIMEOUT_S)
    now_s = late(timeout, 0.009, 0.0, 30.0)
    assert timeout.timeout_s(now_s) == TIMEOUT_S


def test_a_node_that_is_late_again_and_again_waits_longer_up_to_a_limit() -> None:
    """Broken: a busy machine deposes its leader for nothing; or never again."""
    timeout = ElectionTimeout(TIMEOUT_S)
    now_s = late(timeout, 0.04, 0.0, 4.0)
    assert timeout.lateness_s(now_s) == pytest.approx(0.04, rel=0.1)
    raised_s = TIMEOUT_S / 4 + LATE_FACTOR * 0.04
    assert timeout.timeout_s(now_s) == pytest.approx(raised_s, rel=0.1)
    now_s = late(timeout, 5.0, now_s, 4.0)
    assert timeout.timeout_s(now_s) == TIMEOUTS_MAX * TIMEOUT_S


def test_an_answer_is_not_waited_for_as_long_as_a_leader() -> None:
    """Broken: on a busy machine an election in vain costs seconds without a leader."""
    timeout = ElectionTimeout(TIMEOUT_S)
    assert timeout.reply_s(0.0) == TIMEOUT_S
    now_s = late(timeout, 0.1, 0.0, 4.0)
    assert TIMEOUT_S * 2 < timeout.reply_s(now_s) < timeout.timeout_s(now_s) / 2


def test_a_busy_machine_is_noticed_within_seconds() -> None:
    """Broken: it makes elections for as long as it takes to learn that it is busy."""
    timeout = ElectionTimeout(TIMEOUT_S)
    now_s = late(timeout, 0.06, late(timeout, 0.0, 0.0, 30.0), SLOTS * SLOT_S)
    assert timeout.timeout_s(now_s) > 2 * TIMEOUT_S


def test_what_was_raised_falls_again() -> None:
    """Broken: one bad minute makes failover slow for good."""
    timeout = ElectionTimeout(TIMEOUT_S)
    now_s = late(timeout, 0.06, 0.0, 4.0)
    raised_s = timeout.lateness_s(now_s)
    now_s = late(timeout, 0.0, now_s, HALF_LIFE_S)
    assert timeout.lateness_s(now_s) == pytest.approx(raised_s / 2, rel=0.2)
    assert timeout.timeout_s(late(timeout, 0.0, now_s, 60.0)) == TIMEOUT_S


@given(stops=st.lists(st.floats(0.1, 60.0), max_size=20), every_s=st.floats(1.5, 30.0))
def test_a_node_that_is_stopped_now_and_then_is_not_busy(
    stops: list[float], every_s: float
) -> None:
    """Broken: after pauses a node waits longer, and so does its cluster."""
    timeout, now_s = ElectionTimeout(TIMEOUT_S), 0.0
    for stop_s in stops:
        now_s = late(timeout, 0.001, now_s, every_s) + stop_s
        timeout.observe(stop_s, now_s)
        assert timeout.timeout_s(now_s) == TIMEOUT_S


@given(
    late_s=st.lists(st.floats(-1.0, 100.0), max_size=200),
    takes_s=st.floats(0.0, 100.0),
)
def test_no_evidence_leaves_the_limits(late_s: list[float], takes_s: float) -> None:
    """Broken: a silent leader is never replaced, or one within its time-out is."""
    timeout, now_s = ElectionTimeout(TIMEOUT_S), 0.0
    for one_s in late_s:
        now_s += 0.1
        timeout.observe(one_s, now_s)
        timeout.sync_begun(now_s)
        now_s += takes_s
        timeout.sync_ended(now_s)
        assert TIMEOUT_S <= timeout.timeout_s(now_s) <= TIMEOUTS_MAX * TIMEOUT_S
        assert 0.0 <= timeout.vote_s(now_s) <= SYNCS_OF_A_VOTE * VOTE_SYNC_MAX_S


def test_a_slow_disk_makes_for_patience_and_a_single_slow_sync_does_not() -> None:
    """Broken: where an election takes seconds, each short silence begins one."""
    timeout = ElectionTimeout(TIMEOUT_S)
    now_s = synced(timeout, 0.001, 0.0, 10.0)
    now_s = synced(timeout, 0.9, now_s, 0.9)
    assert timeout.timeout_s(now_s) == TIMEOUT_S
    now_s = synced(timeout, 0.4, now_s, 5.0)
    assert timeout.timeout_s(now_s) == pytest.approx(SYNC_FACTOR * 0.4, rel=0.05)
    now_s = synced(timeout, 0.001, now_s, 60.0)
    assert timeout.timeout_s(now_s) == TIMEOUT_S


def test_a_vote_waits_for_the_sync_that_is_under_way() -> None:
    """Broken: a disk that became slow just now is given up before it can have been done."""
    timeout = ElectionTimeout(TIMEOUT_S)
    now_s = synced(timeout, 0.001, 0.0, 10.0)
    assert timeout.vote_s(now_s) < 0.01
    timeout.sync_begun(now_s)
    assert timeout.vote_s(now_s + 0.3) == pytest.approx(SYNCS_OF_A_VOTE * 0.3)
    timeout.sync_ended(now_s + 0.4)
    assert timeout.vote_s(now_s + 0.5) == pytest.approx(SYNCS_OF_A_VOTE * 0.4)
    assert timeout.vote_s(now_s + 20.0) < 0.01

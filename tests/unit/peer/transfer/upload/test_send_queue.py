"""Whose run is sent next, one test for each rule of :mod:`peer.transfer.upload.send_queue`.

If a test here fails, a seeder sends a piece to everybody at once and late, or a slow reader shuts
the others out.
"""

from __future__ import annotations

import pytest
from fixed_uplink import fix_uplink

from peer.transfer.upload.send_queue import SendQueue


@pytest.fixture(autouse=True)
def two_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    fix_uplink(monkeypatch, runs=2, late_s=0.5)


def test_few_are_sent_at_a_time_and_the_others_come_in_order() -> None:
    """Broken if all share the link, or if who asked first is served last."""
    turns: SendQueue[str] = SendQueue()
    assert [turns.ask(name, 0.0) for name in "abcd"] == [True, True, False, False]
    assert turns.next(0.1) is None
    turns.leave("b")
    assert not turns.ask("e", 0.1), "c and d have waited longer"
    assert turns.next(0.1) == "c"
    assert turns.next(0.1) is None
    turns.leave("a")
    turns.leave("c")
    assert [turns.next(0.2), turns.next(0.2), turns.next(0.2)] == ["d", "e", None]


def test_a_slow_reader_does_not_shut_others_out() -> None:
    """Broken if two peers that hardly read stop a seeder."""
    turns: SendQueue[str] = SendQueue()
    assert turns.ask("slow", 0.0)
    assert turns.ask("slower", 0.2)
    assert not turns.ask("a", 0.3)
    assert 0.2 <= turns.wait_s(0.3) < 0.21
    assert turns.next(0.49) is None
    assert turns.next(0.3 + turns.wait_s(0.3)) == "a"
    assert not turns.ask("b", 0.6)
    assert turns.next(0.71) == "b"


def test_who_goes_while_it_waits_is_forgotten() -> None:
    """Broken if a turn is given to a connection that has ended, and so to nobody."""
    turns: SendQueue[str] = SendQueue()
    assert [turns.ask(name, 0.0) for name in "abcd"] == [True, True, False, False]
    turns.leave("c")
    turns.leave("a")
    assert turns.next(0.1) == "d"


def test_many_connections_give_no_larger_share() -> None:
    """Broken if a user with ten connections gets ten times the upload of one with one."""
    turns: SendQueue[str] = SendQueue()
    for name in ("a1", "a2", "a3", "a4"):
        turns.ask(name, 0.0, "ann")
    assert not turns.ask("b1", 0.1, "bob")
    turns.leave("a1")
    assert turns.next(0.1) == "b1"
    assert not turns.ask("b2", 0.1, "bob")
    turns.leave("a2")
    assert turns.next(0.1) == "a3", "both have one under way, and this one was first"
    assert turns.next(0.7) == "a4", "slow runs do not count"


def test_nobody_waits_for_one_that_has_all_places() -> None:
    """Broken: who opens many connections and reads slowly delays each piece of all others."""
    turns: SendQueue[str] = SendQueue()
    assert [turns.ask(name, 0.0, "ann") for name in ("a1", "a2", "a3")] == [True, True, False]
    assert not turns.ask("b1", 0.1, "bob")
    assert turns.next(0.1) == "b1"
    turns.ask("b2", 0.1, "bob")
    turns.ask("c1", 0.1, "zoe")
    assert turns.next(0.1) is None, "ann and bob have their part"
    turns.leave("b1")
    assert [turns.next(0.1), turns.next(0.1)] == ["b2", None]
    turns.leave("a1")
    assert turns.next(0.1) is None, "ann still has one, and bob too"


def test_a_turn_is_kept_until_the_run_is_sent() -> None:
    """Broken if a connection that was told of its turn has to wait once more."""
    turns: SendQueue[str] = SendQueue()
    assert [turns.ask(name, 0.0) for name in "abcd"] == [True, True, False, False]
    turns.leave("a")
    assert turns.next(0.1) == "c"
    assert turns.ask("c", 0.2), "its turn has come"
    assert turns.next(0.3) is None, "and it holds one place, not two"


def test_runs_to_one_peer_do_not_wait_until_another_asks() -> None:
    """Broken if only four flows to a lone receiver carry bytes, or if it keeps out the next one."""
    queue: SendQueue[int] = SendQueue()
    assert all(queue.ask(holder, 0.0, "key", "a") for holder in range(12))
    assert queue.ask(20, 0.0, "other key", "b")
    queue.leave(0)
    assert not queue.ask(0, 0.0, "key", "a")
    assert queue.next(0.0) is None
    queue.leave(20)
    assert queue.next(0.0) == 0


def test_a_connection_sends_when_its_patience_has_ended() -> None:
    """Broken if the receivers of a slow seeder disconnect, and lose their place again and again."""
    queue: SendQueue[str] = SendQueue()
    assert [queue.ask(name, 0.0) for name in "abc"] == [True, True, False]
    assert not queue.ask("d", 0.1, patience_s=0.2)
    assert queue.next(0.29) is None
    assert queue.wait_s(0.29) < 0.02
    assert [queue.next(0.31), queue.next(0.31)] == ["d", None]


def test_every_other_turn_goes_to_a_brief_transfer(monkeypatch):
    fix_uplink(monkeypatch, runs=1, late_s=0.5)
    queue, order = SendQueue(), ["sending"]
    for holder in ("sending", "large 1", "large 2", "brief 1", "brief 2", "brief 3"):
        queue.ask(holder, 0.0, holder, is_brief=holder.startswith("brief"))
    while queue.waiting:
        queue.leave(order[-1])
        order.append(queue.next(0.0))
    assert order[1:] == ["brief 1", "large 1", "brief 2", "large 2", "brief 3"]


def test_only_a_few_runs_whose_patience_has_ended_fit_beside_the_others():
    """Broken: forty runs share a slow link, and their receivers give up half of each."""
    turns, sending = SendQueue(), []
    for number in range(40):
        turns.ask(number, 0.0, f"key{number}", patience_s=0.1)
    while (number := turns.next(0.1)) is not None:
        if turns.is_overfull(number):
            turns.leave(number)
        else:
            sending.append(number)
    assert sending == [2, 3, 4, 5]


def test_the_own_zone_goes_first_and_other_zones_do_not_starve():
    turns, order = SendQueue(), ["near"]
    assert turns.ask("near", 0.0) and not turns.ask("far", 0.0, is_far=True)
    for step in range(1, 12):
        turns.sent(order[-1], 1, step / 10)
        turns.leave(order[-1])
        if (name := turns.next(step / 10 + 0.005)) is None:
            name = "near"
            assert turns.ask(name, step / 10 + 0.005)
        order.append(name)
    assert order == [*8 * ["near"], "far", *3 * ["near"]]


def test_other_zones_wait_only_for_a_moment_and_only_for_the_same_content():
    turns = SendQueue()
    assert turns.ask("near", 0.0, content=b"x")
    assert turns.ask("other", 0.0, is_far=True, content=b"y")
    turns.leave("other")
    assert not turns.ask("far", 0.0, is_far=True, content=b"x")
    turns.sent("near", 1, 0.1)
    turns.leave("near")
    assert turns.next(0.1) is None and turns.wait_s(0.1) < 0.025
    assert turns.next(0.1 + turns.wait_s(0.1)) == "far"


def test_a_slow_neighbour_does_not_hold_other_zones_back():
    turns = SendQueue()
    assert turns.ask("slow", 0.0) and not turns.ask("far", 0.0, is_far=True)
    assert turns.next(0.51) == "far"

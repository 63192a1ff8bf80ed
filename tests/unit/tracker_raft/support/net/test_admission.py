"""Who is let in at a port, and who leaves for it."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tracker_raft.errors import Busy, P2PError
from tracker_raft.support.net.admission import (
    Admission,
    AdmissionLimits,
    ConnectionSlot,
    is_local,
    source_of,
)


class Held:
    """A connection, as far as its place knows it."""

    def __init__(self, idle_since_s: float | None = None, *, asked: bool = True) -> None:
        self.since_s, self.asked = idle_since_s, asked

    def has_asked(self) -> bool:
        return self.asked

    def idle_since_s(self) -> float | None:
        return self.since_s

    def give_up(self, error: P2PError) -> None:
        raise AssertionError("the policy only names who has to go")


def came(admission: Admission, source: str, now_s: float = 0.0) -> ConnectionSlot:
    return admission.admit(source, now_s, Held())[0]


def served(
    admission: Admission, source: str, idle_since_s: float | None = None, now_s: float = 0.0
) -> ConnectionSlot:
    place, _ = admission.admit(source, now_s, Held(idle_since_s))
    admission.greet(place, now_s)
    return place


def test_a_crowd_that_says_nothing_makes_room_for_who_comes() -> None:
    """Broken: half-open connections keep everybody out."""
    admission = Admission(AdmissionLimits(100, pending_max=3))
    other = came(admission, "10.0.0.2")
    crowd = [came(admission, "10.0.0.1", second) for second in range(2)]
    for second in range(2, 20):
        place, victim = admission.admit("10.0.0.1", second, Held())
        crowd.append(place)
        assert victim is crowd[second - 2], "the oldest of the source that has most"
    assert not other.left and admission.pending == 3
    _, victim = admission.admit("10.0.0.3", 20.0, Held())
    assert victim is not other and victim is not None and victim.source == "10.0.0.1"
    _, victim = admission.admit("10.0.0.4", 21.0, Held())
    assert victim is other, "one of each: the oldest"


def test_places_are_kept_for_those_that_are_named() -> None:
    """Broken: strangers take the places of members, or of whoever looks after the tracker."""
    admission = Admission(AdmissionLimits(4, pending_max=4, kept=2), is_kept=is_local)
    for _ in range(2):
        served(admission, "10.0.0.1")
    with pytest.raises(Busy, match=r"2 connections, 2 of them from 10\.0\.0\.1"):
        served(admission, "10.0.0.1")
    for _ in range(2):
        served(admission, "127.0.0.1")
    members = [came(admission, "::1") for _ in range(2)]
    for second in range(9):
        came(admission, "10.0.0.1", second)
    assert not any(member.left for member in members)


def test_one_that_showed_who_it_is_counts_for_that_and_not_for_its_address() -> None:
    """Broken: a crowd behind a router takes the place of everybody else there."""
    admission = Admission(AdmissionLimits(4, pending_max=9))
    places = []
    for key in ("eve", "eve", "eve", "bob", "ann"):
        place = came(admission, "10.0.0.1")
        admission.charge(place, key)
        places.append(place)
        victim = admission.greet(place, 1.0)
    assert victim is places[0], "one of the key with most connections"
    assert not any(place.left for place in places[1:])
    admission.charge(places[3], "eve")  # too late: it has a place
    for place in places:
        admission.leave(place)
    assert (admission.greeted, admission.pending) == (0, 0)


def test_who_asks_for_nothing_makes_room_when_all_places_are_taken() -> None:
    """Broken: idle connections of one client keep all others out, or one in use is closed."""
    admission = Admission(AdmissionLimits(3, pending_max=9, rest_s=1.0))
    busy = served(admission, "a", None)
    idle = served(admission, "a", 5.0)
    fresh = served(admission, "a", 9.5)
    newcomer, _ = admission.admit("a", 10.0, Held())
    assert admission.greet(newcomer, 10.0) is idle
    late, _ = admission.admit("a", 10.0, Held())
    with pytest.raises(Busy):
        admission.greet(late, 10.0)
    assert not (busy.left or fresh.left or late.left), "a refused one is pending as before"
    with pytest.raises(Busy):
        admission.greet(late, 10.9)  # one at a time
    assert admission.greet(late, 11.0) is fresh


def test_who_never_asked_for_anything_goes_before_who_did() -> None:
    """Broken: a crowd of idle connections pushes out those who rest between two requests."""
    admission = Admission(AdmissionLimits(20, pending_max=99, rest_s=10.0))
    regulars = [served(admission, "a", second - 1.0) for second in range(10)]
    for _ in range(10):
        place, _ = admission.admit("a", 5.0, Held(5.0, asked=False))
        admission.greet(place, 5.0)
    for second in range(10, 20):
        newcomer, _ = admission.admit("a", second, Held(second, asked=False))
        admission.greet(newcomer, second)
    assert not any(regular.left for regular in regulars)


def test_who_was_there_first_keeps_its_place() -> None:
    """Broken: a crowd of newcomers pushes out those that were served, and are about to ask."""
    admission = Admission(AdmissionLimits(20, pending_max=99, rest_s=99.0))
    first = [served(admission, "a", 0.0) for _ in range(20)]
    for place in first:
        place.holder = Held(0.0, asked=False)
    came_in = 0
    for number in range(400):
        now_s = 2.0 + number / 100
        newcomer, _ = admission.admit("a", now_s, Held(now_s, asked=False))
        with suppress(Busy):
            admission.greet(newcomer, now_s)
            came_in += 1
        if not newcomer.greeted:
            admission.leave(newcomer)
    assert sum(place.left for place in first) == 1, "newcomers make room for newcomers"
    assert came_in >= 3


def test_a_source_with_most_places_gives_one_to_a_source_with_few() -> None:
    """Broken: one address takes all places by keeping its connections in use."""
    admission = Admission(AdmissionLimits(4, pending_max=9))
    first, *_ = [served(admission, "a") for _ in range(4)]
    one, _ = admission.admit("b", 1.0, Held())
    victim = admission.greet(one, 1.0)
    assert victim is not None and victim.source == "a" and victim is first
    two, _ = admission.admit("b", 1.0, Held())
    with pytest.raises(Busy):
        for _ in range(9):
            admission.greet(two, 1.0)
            two, _ = admission.admit("b", 1.0, Held())
    assert sorted(admission._greeted.by_source) == ["a", "b"]
    assert {source: admission._greeted.of(source) for source in "ab"} == {"a": 2, "b": 2}


def test_a_hello_is_waited_for_from_the_moment_of_the_accept() -> None:
    """Broken: silent connections stay for ever."""
    admission = Admission(AdmissionLimits(9, pending_max=9, hello_s=5.0))
    assert admission.next_due_s() is None
    first, second = came(admission, "a", 1.0), came(admission, "a", 2.0)
    greeted = came(admission, "a", 2.0)
    admission.greet(greeted, 3.0)
    assert admission.next_due_s() == 6.0
    assert admission.overdue(5.9) == []
    assert admission.overdue(6.5) == [first]
    admission.leave(second)
    assert admission.next_due_s() is None and admission.overdue(99.0) == []
    admission.leave(first)
    admission.leave(greeted)
    admission.leave(greeted)
    assert (admission.pending, admission.greeted) == (0, 0)


@pytest.mark.parametrize(
    ("host", "source"),
    [
        ("10.1.2.3", "10.1.2.3"),
        ("::ffff:10.1.2.3", "10.1.2.3"),
        ("::1", "::1"),
        ("2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"),
        ("fe80::1%eth0", "fe80::/64"),
        ("", ""),
        ("nonsense", "nonsense"),
    ],
)
def test_a_source_is_what_one_machine_may_choose_from(host: str, source: str) -> None:
    """Broken: one machine is as many sources as its network has addresses."""
    assert source_of(host) == source
    assert is_local(source) == (host == "::1")


STEPS = st.lists(
    st.tuples(
        st.sampled_from(["come", "greet", "leave", "wait"]),
        st.sampled_from(["a", "b", "c", "127.0.0.1"]),
        st.integers(0, 30),
    ),
    max_size=120,
)


@pytest.mark.full
@given(STEPS, st.integers(1, 5), st.integers(1, 5), st.integers(0, 2))
def test_whatever_comes_and_goes_the_counts_are_right(
    steps: list[tuple[str, str, int]], places_max: int, pending_max: int, kept: int
) -> None:
    """Broken: places leak until nobody gets one, or more are given than there are."""
    limits = AdmissionLimits(places_max, pending_max, kept=min(kept, places_max, pending_max))
    admission = Admission(limits, is_kept=is_local)
    live: list[ConnectionSlot] = []
    now_s = 0.0
    for what, source, number in steps:
        gone: ConnectionSlot | None = None
        if what == "come":
            place, gone = admission.admit(source, now_s, Held(None if number % 2 else now_s))
            live.append(place)
        elif what == "wait":
            now_s += number / 10
            live = [place for place in live if place not in admission.overdue(now_s)]
            live = [place for place in live if not place.left]
        elif live:
            place = live[number % len(live)]
            if what == "leave":
                admission.leave(place)
                gone = place
            else:
                try:
                    gone = admission.greet(place, now_s)
                except Busy:
                    assert not place.greeted and not place.left
        if gone is not None:
            assert gone.left
            live.remove(gone)
        assert not any(place.left for place in live)
        assert admission.greeted == sum(place.greeted for place in live) <= places_max
        assert admission.pending == sum(not place.greeted for place in live) <= pending_max
        ordinary = [place for place in live if not place.kept]
        assert sum(place.greeted for place in ordinary) <= places_max - limits.kept
    for place in live:
        admission.leave(place)
    assert (admission.greeted, admission.pending, admission.next_due_s()) == (0, 0, None)
    assert not admission._greeted.by_source and not admission._pending.by_source


@pytest.mark.parametrize(
    ("sources", "now_s", "is_queue"),
    [("abcd", 1.0, True), ("abc", 1.0, False), ("aabb", 1.0, False), ("abcd", 6.0, False)],
)
def test_only_a_moving_queue_of_many_sources_may_keep_a_newcomer_out(sources, now_s, is_queue):
    admission = Admission(AdmissionLimits(places_max=8, pending_max=4))
    served(admission, "earlier")
    for source in sources:
        came(admission, source, now_s)
    assert admission.is_rushed(now_s) is is_queue


def test_a_returning_fleet_ends_no_handshake_and_leaves_room_for_this_machine():
    admission = Admission(AdmissionLimits(100, 10, kept=2), is_kept=is_local)
    for number in range(8):
        assert not admission.turns_away(f"10.0.0.{number}", waiting=number)
        came(admission, f"10.0.0.{number}")
    assert admission.turns_away("10.0.1.1", waiting=8)
    assert not admission.turns_away("127.0.0.1", waiting=8)
    assert not admission.turns_away("10.0.1.1", waiting=1), "silent connections keep nobody out"

"""What clients may take of a tracker: who gets it, and who gives it back."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tracker_raft.errors import Busy, LimitReached, P2PError
from tracker_raft.machine.swarm.swarm_table import SwarmCapacity
from tracker_raft.support.net.budgets import (
    LATELY_MS,
    Budget,
    Deadlines,
    RequestRates,
    Reservations,
    SessionShares,
    SwarmShares,
)


class Table:
    """A table of things that wait; what was given up, in order."""

    def __init__(self, limit: int) -> None:
        self.claims = Reservations("reads wait", limit)
        self.gave_up: list[tuple[str, str]] = []

    def take(self, owner: str, holder: str) -> object:
        def give_up(error: P2PError) -> None:
            assert isinstance(error, Busy) and error.retry_after_s
            self.gave_up.append((owner, holder))

        return self.claims.take(owner, holder, give_up)


@pytest.mark.parametrize(
    ("held", "newcomer", "victim"),
    [
        # one is alone, and has room: it may have all of it
        ({("a", "1"): 9}, ("a", "1"), None),
        # full: who holds most gives, to a newcomer of its own source ...
        ({("a", "1"): 7, ("a", "2"): 3}, ("a", "3"), ("a", "1")),
        # ... and to one of another
        ({("a", "1"): 5, ("a", "2"): 5}, ("b", "9"), ("a", "1")),
        # of the source that holds most, whatever single connections hold
        ({("a", "1"): 4, ("b", "2"): 3, ("b", "3"): 3}, ("c", "9"), ("b", "2")),
        # the one who asks holds most
        ({("a", "1"): 7, ("a", "2"): 3}, ("a", "1"), "refused"),
        ({("a", "1"): 5, ("b", "2"): 5}, ("b", "2"), "refused"),
        # all hold as much, or nobody more than one: there is nothing to take
        ({("a", str(n)): 1 for n in range(10)}, ("a", "x"), "refused"),
        # a crowd of one source does not keep another out
        ({("a", str(n)): 1 for n in range(10)}, ("b", "x"), ("a", "0")),
        # a source that holds most gives from its own
        ({("a", "1"): 6, ("a", "2"): 2, ("b", "3"): 2}, ("a", "2"), ("a", "1")),
    ],
)
def test_who_holds_most_makes_room(
    held: dict[tuple[str, str], int],
    newcomer: tuple[str, str],
    victim: tuple[str, str] | str | None,
) -> None:
    """Broken: who holds much keeps others out, or who holds little pays for it."""
    table = Table(10)
    for (owner, holder), amount in held.items():
        for _ in range(amount):
            table.take(owner, holder)
    if victim == "refused":
        with pytest.raises(Busy, match="10 reads wait on this tracker, limit 10"):
            table.take(*newcomer)
        assert table.gave_up == []
    else:
        table.take(*newcomer)
        assert table.gave_up == ([] if victim is None else [victim])
    assert table.claims.held == 10


STEPS = st.lists(
    st.tuples(
        st.sampled_from(["take", "take", "release"]),
        st.sampled_from(["a", "b", "c"]),
        st.integers(0, 4),
        st.integers(0, 99),
    ),
    max_size=80,
)


@pytest.mark.full
@given(STEPS, st.integers(1, 12))
def test_no_source_is_kept_from_its_part(
    steps: list[tuple[str, str, int, int]], limit: int
) -> None:
    """Broken: a source is refused while another one holds more than it would, or counts leak."""
    table = Table(limit)
    live: list[object] = []
    for what, owner, number, which in steps:
        if what == "release":
            if live:
                claim = live.pop(which % len(live))
                table.claims.release(claim)  # type: ignore[arg-type]
                table.claims.release(claim)  # type: ignore[arg-type]
            continue
        sums = dict(table.claims._sums)
        try:
            live.append(table.take(owner, f"{owner}{number}"))
        except Busy:
            assert table.claims.held == limit
            assert max(sums.values()) <= sums.get(owner, 0) + 1
        held = [one for own in table.claims._claims.values() for one in own]
        live = [claim for claim in live if claim in held]
        assert len(live) == table.claims.held == sum(table.claims._sums.values()) <= limit
        for name, holders in table.claims._owners.items():
            assert sum(holders.values()) == table.claims._sums[name]
    for claim in live:
        table.claims.release(claim)  # type: ignore[arg-type]
    assert not (table.claims._owners or table.claims._sums or table.claims._claims)


def test_bytes_are_charged_as_they_come_and_go() -> None:
    """Broken: bytes that were given back count for ever, or those that are held do not."""
    budget = Budget("bytes", 100)
    budget.put("a", 1, 60)
    budget.put("a", 2, 30)
    budget.put("a", 1, 50)
    assert (budget.held, budget.of("a", 1)) == (80, 50)
    assert budget.yields("a", 2, 20) is None
    assert budget.yields("b", 3, 30) == 1
    assert budget.yields("a", 2, 40) == 2, "it would hold more than its part"
    budget.put("a", 1, 0)
    budget.put("a", 2, 0)
    assert (budget.held, budget._owners, budget._sums) == (0, {}, {})


def test_deadlines_are_met_in_order_and_may_begin_anew() -> None:
    """Broken: a stalled connection stays, or one that makes progress is closed."""
    deadlines = Deadlines(30.0)
    for second, who in enumerate("abc"):
        deadlines.begin(who, second)
    deadlines.begin("a", 10.0)
    deadlines.end("b")
    deadlines.end("nobody")
    assert deadlines.next_s() == 32.0
    assert deadlines.over(31.9) == []
    assert deadlines.over(99.0) == ["c", "a"]
    assert deadlines.next_s() is None and "a" not in deadlines


def opened(shares: SessionShares, owner: str, in_use: int, most: int, now_ms: int = 0) -> int:
    """So many sessions one new connection of ``owner`` gets."""
    for number in range(most):
        try:
            shares.check(owner, number, in_use + number, now_ms)
        except LimitReached:
            return number
        shares.opened(owner, now_ms)
    return most


def test_no_connection_and_no_source_opens_all_sessions() -> None:
    """Broken: one client opens all request sessions, and nobody else writes for an hour."""
    shares = SessionShares(1600)
    by_one = opened(shares, "a", 0, 9999)
    assert 80 < by_one <= 100
    in_use = by_one
    for _ in range(99):
        in_use += opened(shares, "a", in_use, 9999)
    assert in_use <= 1600 - 1600 // 8 + 1, "also by many connections"
    other = SessionShares(1600)  # another tracker knows of nobody
    for sessions in (shares, other):
        assert opened(sessions, "b", in_use, 5) == 5
    assert opened(shares, "a", in_use, 1) == (in_use < 1600 - 1600 // 8)
    assert shares.lately("a", LATELY_MS - 1) > 700
    assert shares.lately("a", LATELY_MS) == 0
    assert opened(shares, "a", 0, 50, LATELY_MS) == 50


def test_what_is_opened_and_closed_again_and_again_is_not_held_against_anybody() -> None:
    """Broken: a machine that runs many short commands is refused after an hour of them."""
    shares = SessionShares(1000)
    for minute in range(120):
        for _ in range(10):
            shares.check("a", 0, 3, minute * 60_000)
            shares.opened("a", minute * 60_000)
    assert shares.lately("a", 120 * 60_000) <= 600


def room(peers: int, of_content: int, contents: int, *, has_lease: bool = False) -> SwarmCapacity:
    leases = None if has_lease else (peers, 200)
    return SwarmCapacity(leases, (of_content, 100), (contents, 1000))


def joins(shares: SwarmShares, owner: str, most: int) -> int:
    """So many peers one connection of ``owner`` lets join one content."""
    for number in range(most):
        try:
            shares.join(owner, room(number, number, number), 0, first=not number)
        except LimitReached:
            return number
    return most


def test_nobody_fills_the_swarms_alone() -> None:
    """Broken: one client joins as 200,000 peers, and no honest one is listed for an hour."""
    shares = SwarmShares()
    assert joins(shares, "a", 100) == 50, "half of the peers that a content may have"
    shares.join("b", room(50, 50, 50), 0, first=False)
    shares.join("a", room(51, 51, 51), 0, first=True)  # on the same machine
    with pytest.raises(LimitReached, match="51 peers joined from a within an hour"):
        shares.join("a", room(52, 52, 52), 0, first=False)
    with pytest.raises(LimitReached):
        shares.join("a", room(92, 92, 92), 0, first=True)


def test_one_peer_may_serve_many_contents_but_not_all() -> None:
    """Broken: a seeder of a hundred thousand files is refused, or one peer fills the memory of
    every tracker with contents that nobody has."""
    shares, served = SwarmShares(), 0
    with pytest.raises(LimitReached, match="contents of peers were joined"):
        for served in range(1000):
            shares.join("a", room(1, 0, served, has_lease=served > 0), 0, first=not served)
    assert served == 500


@given(st.integers(1, 50), st.lists(st.floats(0, 0.5), min_size=1, max_size=200))
def test_nobody_sends_more_than_the_rate(per_s: int, pauses_s: list[float]) -> None:
    """Broken: a quota of requests per second lets more through, or keeps somebody out who waits as
    long as they are told."""
    rates, now_s = RequestRates(), 100.0
    taken: list[float] = []
    for pause_s in pauses_s:
        now_s += pause_s
        try:
            rates.take("ann", per_s, now_s)
        except Busy as error:
            assert error.retry_after_s is not None and 0 < error.retry_after_s <= 1 / per_s + 1e-6
            now_s += error.retry_after_s + 1e-6
            rates.take("ann", per_s, now_s)
        taken.append(now_s)
        lately = [one for one in taken if one > now_s - 1]
        assert len(lately) <= 2 * per_s  # one second's worth at once, and what one second adds
        rates.take("bob", 50, now_s)


def test_rates_are_remembered_for_a_limited_number_of_owners() -> None:
    """Broken: a tracker that runs for years remembers everybody."""
    rates = RequestRates(owners_max=2)
    for owner in ("ann", "bob", "eve"):
        rates.take(owner, 1, 0.0)
    rates.take("ann", 1, 0.0)  # forgotten
    with pytest.raises(Busy, match="quota is 1 requests per second"):
        rates.take("ann", 1, 0.0)

"""One round of the loop handles so much of what clients sent, and nothing of the rest is lost."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tracker_raft.server import time_slices
from tracker_raft.server.time_slices import RoundBudget, Share


class Clock:
    """The loop of a tracker, as far as rounds ask it, and the time of both clocks."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.wall_s = self.cpu_s = 50.0
        self.cpu_asked = 0
        self.called: list[Callable[[], None]] = []
        self.soon: list[Callable[[], None]] = []
        self.rounds: Any = RoundBudget(self)  # type: ignore[arg-type]
        self.served: list[Handled] = []
        monkeypatch.setattr("time.thread_time", self._cpu)

    def _cpu(self) -> float:
        self.cpu_asked += 1
        return self.cpu_s

    def time(self) -> float:
        return self.wall_s

    def call_soon(self, callback: Callable[[], None]) -> None:
        self.soon.append(callback)

    def call_at(self, when_s: float, callback: Callable[[], None]) -> None:
        assert when_s <= self.wall_s
        self.called.append(callback)

    def pass_on(self, wall_s: float, cpu_s: float = 0.0) -> None:
        self.wall_s += wall_s
        self.cpu_s += cpu_s

    def next_round(self) -> None:
        soon, self.soon = self.soon, []
        for callback in soon:
            callback()
        called, self.called = self.called, []
        for callback in called:
            callback()


class Handled:
    """Stands for a connection: how often it was called again."""

    def __init__(
        self, share: Share, clock: Any = None, cost_s: float = 0.0, away_s: float = 0.0
    ) -> None:
        """``away_s``: other processes have the processor for so long during each request."""
        self.share, self.clock, self.cost_s, self.away_s = share, clock, cost_s, away_s
        self.used_s, self.queued = share.now_s, False
        self.handled = self.flushed = self.asked = 0

    def handle(self) -> None:
        self.handled += 1
        while self.asked and self.clock.rounds.may_handle(self):
            self.asked -= 1
            self.clock.pass_on(self.cost_s + self.away_s, self.cost_s)
            self.clock.rounds.used(self, self.cost_s + self.away_s)
            self.clock.served.append(self)

    def flush(self) -> None:
        self.flushed += 1


def test_a_round_is_over_after_its_time_and_asks_the_system_only_then(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: clients keep consensus from its step; or each request costs a system call; or a
    process that shares its processor handles nothing."""
    clock: Any = Clock(monkeypatch)
    rounds = RoundBudget(clock)
    one = Handled(rounds.share_of("a"))
    connection: Any = one

    def handled(most: int) -> int:
        return next((n for n in range(most) if not rounds.may_handle(connection)), most)

    assert handled(1000) == 1000
    assert clock.cpu_asked == 0, "no time went by"
    clock.pass_on(1.0)
    assert handled(1000) == 1000, "others had the processor"
    clock.pass_on(1.0, time_slices.ROUND_S)
    assert handled(1000) < time_slices.LOOK_EVERY
    assert not rounds.may_handle(connection) and one.handled == 0
    clock.next_round()
    assert one.handled == 1
    asked = clock.cpu_asked
    assert handled(1000) == 1000, "the next round has its own time"
    assert clock.cpu_asked == asked
    for _ in range(100):  # whatever the clocks say, a round has its CPU time and not much more
        clock.pass_on(time_slices.ROUND_S / 50, time_slices.ROUND_S / 50)
        if handled(8) < 8:
            break
    begun_s = 50.0 + time_slices.ROUND_S
    used = (clock.cpu_s - begun_s) / time_slices.ROUND_S
    assert 0.9 < used < 1.1


def arrive(clock: Any, connection: Handled, requests: int) -> None:
    """So many requests were read."""
    connection.asked += requests
    connection.handle()


@pytest.mark.parametrize(
    ("requests", "away_s"),
    [(10_000, 0.0), (1, 0.0), (1, 0.005)],
    ids=["a flood", "a crowd", "a crowd on a busy machine"],
)
def test_a_round_is_short_for_a_flood_and_long_for_a_crowd(
    monkeypatch: pytest.MonkeyPatch, requests: int, away_s: float
) -> None:
    """Broken: a write waits behind a long round of a flood at each message between the trackers,
    even where nobody but the flood is connected; or a crowd of clients with a request each pays for
    short rounds that help nobody."""
    assert time_slices.SHORT_ROUND_S < time_slices.ROUND_S
    clock: Any = Clock(monkeypatch)
    share = clock.rounds.share_of("a")
    many = [Handled(share, clock, cost_s=0.0002, away_s=away_s) for _ in range(500)]
    for one in many:
        arrive(clock, one, requests)
    clock.next_round()
    before_s = clock.cpu_s
    clock.next_round()
    round_s = time_slices.SHORT_ROUND_S if requests > 1 else time_slices.ROUND_S
    assert round_s * 0.5 < clock.cpu_s - before_s < round_s * 2


def test_a_crowd_has_short_rounds_if_its_requests_take_long(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: listings of a few clients hold the loop for a long round, and everybody waits."""
    clock: Any = Clock(monkeypatch)
    share = clock.rounds.share_of("a")
    many = [Handled(share, clock, cost_s=time_slices.SLICE_S) for _ in range(100)]
    many[0].cost_s = many[10].cost_s = time_slices.SLICE_S / 10
    for one in many:
        arrive(clock, one, 1)
    clock.next_round()
    before_s = clock.cpu_s
    clock.next_round()
    assert clock.cpu_s - before_s <= time_slices.SHORT_ROUND_S + time_slices.SLICE_S


def test_whoever_comes_after_a_long_request_waits_for_the_next_round(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: many clients with a long request each are all served in one round."""
    clock: Any = Clock(monkeypatch)
    first, second = (Handled(clock.rounds.share_of(name), clock) for name in "ab")
    arrive(clock, first, 1)
    assert not clock.rounds.crowded
    clock.rounds.note_long()
    arrive(clock, second, 1)
    assert clock.rounds.crowded and clock.served == [first]
    clock.next_round()
    assert clock.served == [first, second]
    clock.next_round()
    assert not clock.rounds.crowded


def test_many_connections_with_a_few_requests_each_are_a_flood_too(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: whoever spreads a flood over many connections holds the loop for a long round."""
    clock: Any = Clock(monkeypatch)
    share = clock.rounds.share_of("a")
    many = [Handled(share, clock, cost_s=0.00002) for _ in range(100)]
    for _ in range(20):
        before_s = clock.cpu_s
        for one in many:
            arrive(clock, one, 10 - one.asked)
        clock.next_round()
        assert clock.cpu_s - before_s < 3 * time_slices.SHORT_ROUND_S
    assert clock.served, "it is served all the same"


def test_a_flood_that_left_is_over(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: replies to a client that is gone make the tracker behave as if it was flooded, for as
    long as it runs."""
    clock: Any = Clock(monkeypatch)
    flood = Handled(clock.rounds.share_of("a"), clock, cost_s=0.001)
    arrive(clock, flood, 10)
    clock.next_round()
    assert clock.rounds.crowded
    clock.rounds.left(flood.share)
    arrive(clock, flood, 10)
    while flood.asked:
        clock.next_round()
    clock.next_round()
    assert not clock.rounds.crowded


def test_a_flood_has_shorter_rounds_while_somebody_else_is_there(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: a message of another client waits longer than it must; or a client that sends much,
    and is alone, pays for short rounds that help nobody."""
    clock: Any = Clock(monkeypatch)
    flood = Handled(clock.rounds.share_of("a"), clock, cost_s=0.00005)
    modest = Handled(clock.rounds.share_of("b"), clock)
    arrive(clock, flood, 10**6)
    clock.next_round()
    rounds = {}
    for others in (False, True, False):
        for _ in range(100):
            if others:
                arrive(clock, modest, 1)
            before_s = clock.cpu_s
            clock.next_round()
            rounds[others] = clock.cpu_s - before_s
    assert (
        rounds[True] < 1.5 * time_slices.SHARED_ROUND_S < time_slices.SHORT_ROUND_S <= rounds[False]
    )


def test_what_others_caused_is_done_before_a_flood_goes_on(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: a reply, or the message to the other trackers that a write needs, waits for one more
    round of a flood."""
    clock: Any = Clock(monkeypatch)
    done: list[object] = []
    clock.rounds = RoundBudget(clock, consensus_first=lambda: done.append("consensus"))
    flood = Handled(clock.rounds.share_of("a"), clock, cost_s=0.0005)
    modest = Handled(clock.rounds.share_of("b"), clock, cost_s=0.0001)
    monkeypatch.setattr(modest, "flush", lambda: done.append("reply"))
    clock.served = done
    arrive(clock, flood, 1000)
    clock.next_round()
    for _ in range(20):
        done.clear()
        arrive(clock, modest, 1)
        assert done == [modest], "it is handled when it arrives"
        clock.rounds.flush_later(modest)
        clock.next_round()
        assert done[1:4] == ["reply", "consensus", flood]


def test_a_flood_goes_on_however_long_consensus_takes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: while each step applies a long entry, waiting clients are never served."""
    clock: Any = Clock(monkeypatch)
    long_s = 10 * time_slices.ROUND_S
    clock.rounds = RoundBudget(clock, consensus_first=lambda: clock.pass_on(long_s, long_s))
    flood = Handled(clock.rounds.share_of("a"), clock, cost_s=0.002)
    arrive(clock, flood, 1000)
    for _ in range(10):
        asked = flood.asked
        clock.next_round()
        assert flood.asked < asked


def test_who_asks_for_little_is_served_in_the_next_round(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: one packet of requests, or a crowd of connections, makes all others wait for it."""
    clock: Any = Clock(monkeypatch)
    share = clock.rounds.share_of("a")
    greedy = [Handled(share, clock, cost_s=0.004) for _ in range(50)]
    for one in greedy:
        arrive(clock, one, 1000)
    while any(one.asked == 1000 for one in greedy):
        clock.next_round()
    modest = Handled(share, clock, cost_s=0.0001)
    for _ in range(30):
        clock.served.clear()
        arrive(clock, modest, 1)
        clock.next_round()
        assert clock.served[0] is modest
        assert 2 <= len(clock.served) <= 5, "a round has its time, and is used"
    handled = sorted(1000 - one.asked for one in greedy)
    assert handled[-1] - handled[0] <= 3, "and the greedy share the rest"


def test_a_source_has_its_share_however_many_connections_it_has(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: who opens more connections gets more of the tracker's time."""
    clock: Any = Clock(monkeypatch)
    crowd = [Handled(clock.rounds.share_of("a"), clock, cost_s=0.002) for _ in range(40)]
    pair = [Handled(clock.rounds.share_of("b"), clock, cost_s=0.002) for _ in range(2)]
    for one in (*crowd, *pair):
        arrive(clock, one, 1000)
    clock.served.clear()
    for _ in range(100):
        clock.next_round()
    share = sum(one in pair for one in clock.served) / len(clock.served)
    assert 0.45 < share < 0.55, f"{share:.0%} for the source with two connections"


def test_who_rested_brings_nothing_along_and_who_comes_again_is_not_new(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: a rest is saved up and starves the others; or to connect anew makes one modest."""
    clock: Any = Clock(monkeypatch)
    rested = Handled(clock.rounds.share_of("b"), clock, cost_s=0.002)
    busy = Handled(clock.rounds.share_of("a"), clock, cost_s=0.002)
    arrive(clock, busy, 10_000)
    for _ in range(100):
        clock.next_round()
    arrive(clock, rested, 10_000)
    clock.served.clear()
    for _ in range(100):
        clock.next_round()
    assert 0.4 < sum(one is rested for one in clock.served) / len(clock.served) < 0.6
    used_s = rested.share.used_s
    rested.asked = 0
    clock.rounds.left(rested.share)
    assert clock.rounds.share_of("b").used_s == used_s


@pytest.mark.parametrize("address", ["a", "b {}"], ids=["one address", "an address each"])
def test_who_is_there_goes_before_those_who_just_came(
    monkeypatch: pytest.MonkeyPatch, address: str
) -> None:
    """Broken: who connects anew for each burst, or from another address each time, keeps everybody
    else waiting for as long as it goes on."""
    clock: Any = Clock(monkeypatch)
    modest = Handled(clock.rounds.share_of("a"), clock, cost_s=0.00005)
    for cycle in range(50):
        for number in range(10):
            share = clock.rounds.share_of(address.format(10 * cycle + number))
            arrive(clock, Handled(share, clock, cost_s=0.004), 10)
        clock.served.clear()
        arrive(clock, modest, 1)
        while modest.asked:
            clock.next_round()
        assert cycle == 0 or modest in clock.served[:2], "in the first round all are new"


def test_a_connection_that_fails_in_its_time_slice_costs_the_others_nothing(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: an exception in one connection's frame ends the round of all."""
    clock: Any = Clock(monkeypatch)
    broken, sound = (Handled(clock.rounds.share_of("a"), clock, 0.001) for _ in range(2))

    def fail() -> None:
        raise RuntimeError("a defect")

    monkeypatch.setattr(broken, "handle", fail)
    monkeypatch.setattr(broken, "flush", fail)
    for one in (broken, sound):
        clock.rounds.handle_later(one)
        clock.rounds.flush_later(one)
    sound.asked = 3
    for _ in range(3):
        clock.next_round()
    assert (sound.asked, sound.flushed) == (0, 1)
    assert "RuntimeError" in caplog.text


def test_all_that_answered_in_a_round_are_flushed_by_one_call(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Broken: answers stay behind, or one call is made for each connection."""
    clock: Any = Clock(monkeypatch)
    rounds = RoundBudget(clock)
    some = [Handled(rounds.share_of("a")) for _ in range(5)]
    for _ in range(2):
        for one in some:
            connection: Any = one
            rounds.flush_later(connection)
        assert len(clock.soon) == 1 and {one.flushed for one in some} < {0, 1}
        clock.next_round()
    assert [one.flushed for one in some] == [2] * 5


def test_many_waiting_clients_get_as_much_time_as_the_handshakes(monkeypatch):
    """Broken: each turn serves one request, so clients give up and bring more handshakes."""
    clock = Clock(monkeypatch)
    for number in range(200):
        one = Handled(clock.rounds.share_of(str(number)), clock, cost_s=0.001)
        one.asked = 1
        clock.rounds.handle_later(one)
    for _ in range(10):
        clock.pass_on(0.008, 0.008)
        clock.next_round()
    assert 70 <= len(clock.served) <= 90


@pytest.mark.parametrize("waiting", [100, 1000])
def test_a_host_that_has_used_more_time_does_not_starve_behind_a_fleet(monkeypatch, waiting):
    clock = Clock(monkeypatch)
    fleet = [Handled(clock.rounds.share_of(str(n)), clock, 0.0003) for n in range(1000)]
    (unlucky := fleet[0]).share.used_s = 0.05
    resting = fleet[waiting:]
    for one in fleet[:waiting]:
        one.asked = 1
        clock.rounds.handle_later(one)
    while not unlucky.handled:
        clock.next_round()
        for served in clock.served:
            resting.append(served)
            (one := resting.pop(0)).asked = 1
            clock.rounds.handle_later(one)
        clock.served.clear()
        assert clock.wall_s < 50 + 2 * time_slices.LEVEL_S

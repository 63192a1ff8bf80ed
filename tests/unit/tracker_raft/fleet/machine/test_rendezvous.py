"""Which agents get a copy: few moves, fair shares, and the same choice on every tracker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tracker_raft.fleet.machine.agents import rendezvous
from tracker_raft.fleet.machine.agents.rendezvous import ChosenAgents, PlacementKey

AGENTS = [f"agent-{number}" for number in range(10)]


@pytest.fixture(autouse=True, scope="module")
def few_spares() -> Iterator[None]:
    """So that ten agents are more than a placement knows."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(rendezvous, "SPARES", 1)
        yield


def chosen_among(agents: list[str], copies: int, placements: int) -> dict[PlacementKey, set[str]]:
    """The agents of so many placements, if these are there."""
    table = ChosenAgents(lambda name: None)
    for peer in agents:
        table.enter(peer, {})
    keys = [(f"models/{number}", "") for number in range(placements)]
    for key in keys:
        table.place(key, copies)
    return {key: set(table.of(key)) for key in keys}


def test_only_the_copies_of_a_lost_host_move() -> None:
    """Broken: one host reboots, and terabytes move between all the others."""
    before, after = (chosen_among(there, 3, 200) for there in (AGENTS, AGENTS[1:]))
    for key, hosts in before.items():
        assert hosts - {AGENTS[0]} <= after[key], "a copy moved that was not lost"
        assert len(after[key]) == 3


def test_copies_are_spread_evenly() -> None:
    """Broken: a few hosts are full while the others are empty."""
    counts = Counter(peer for hosts in chosen_among(AGENTS, 3, 2_000).values() for peer in hosts)
    assert set(counts) == set(AGENTS)
    assert max(counts.values()) < 1.15 * 600, counts
    assert min(counts.values()) > 0.85 * 600, counts


def test_the_copies_of_a_lost_host_are_spread_over_all_others() -> None:
    """Broken: the neighbour of a lost host gets all of its load, and fails next."""
    before, after = (chosen_among(there, 1, 3_000) for there in (AGENTS, AGENTS[1:]))
    lost = [key for key, hosts in before.items() if hosts == {AGENTS[0]}]
    heirs = Counter(peer for key in lost for peer in after[key])
    assert set(heirs) == set(AGENTS[1:])
    assert max(heirs.values()) < 2 * len(lost) / len(heirs), heirs


def test_an_agent_that_comes_and_goes_costs_next_to_nothing() -> None:
    """Broken: one agent that reports other labels each second occupies all trackers, because each
    time they compare thousands of agents for hundreds of placements."""
    table = ChosenAgents(lambda name: None)
    for peer in AGENTS:
        table.enter(peer, {})
    table.place(("a", ""), 5)
    first, *_ = before = set(table.of(("a", "")))
    for labels in ({"x": "1"}, {"x": "2"}):
        table.enter(first, labels)
        assert table.is_settled
    table.leave(first)
    assert table.is_settled
    assert len(before & set(table.of(("a", "")))) == 4


LABELS = [{}, {"gpu": "a"}, {"gpu": "b"}, {"gpu": "a", "zone": "x"}]
peers = st.sampled_from(AGENTS[:5])
keys = st.tuples(st.sampled_from(["m", "n"]), st.sampled_from(["", "gpu=a", "gpu=a,zone=x"]))
events = st.one_of(
    st.tuples(st.just("enter"), peers, st.sampled_from(LABELS)),
    st.tuples(st.just("leave"), peers),
    st.tuples(st.just("place"), keys, st.integers(0, 3)),
    st.tuples(st.just("unplace"), keys),
    st.tuples(st.just("settle")),
)


@pytest.mark.full
@given(st.lists(events, max_size=25), st.randoms())
def test_the_choice_depends_on_who_is_there_and_on_nothing_else(
    history: list[tuple[object, ...]], random: Random
) -> None:
    """Broken: a tracker that started from a snapshot assigns to other hosts than the leader."""
    table = ChosenAgents(lambda name: None)
    there: dict[str, dict[str, str]] = {}
    placed: dict[PlacementKey, int] = {}
    known: dict[str, set[PlacementKey]] = {peer: set() for peer in AGENTS}
    for what, *arguments in history:
        match what, arguments:
            case "enter", [str(peer), dict(labels)]:
                there[peer] = labels
            case "leave", [str(peer)]:
                there.pop(peer, None)
            case "place", [key, copies]:
                if key in placed:
                    table.unplace(key)
                placed[key] = copies
            case "unplace", [key]:
                if placed.pop(key, None) is None:
                    continue
        getattr(table, what)(*arguments)
        for peer in AGENTS:
            now = set(table.placed_on(peer))
            assert now == known[peer] or peer in table.affected, f"nobody wakes {peer}"
            known[peer] = now
        table.affected.clear()

    fresh = ChosenAgents(lambda name: None)
    steps = [
        *(("enter", one) for one in there.items()),
        *(("place", one) for one in placed.items()),
    ]
    random.shuffle(steps)
    for what, step in steps:
        getattr(fresh, what)(*step)
    for key in placed:
        assert sorted(fresh.of(key)) == sorted(table.of(key))


def test_a_host_that_may_not_have_a_name_does_not_take_a_copy() -> None:
    """Broken: two copies are wanted, and one is on a host that cannot read it."""
    hidden = {AGENTS[0]}
    table = ChosenAgents(lambda name: lambda peer: peer not in hidden)
    for peer in AGENTS[:3]:
        table.enter(peer, {})
    table.place(("a", ""), 2)
    table.place(("b", ""), 0)
    assert set(table.of(("a", ""))) == set(table.of(("b", ""))) == set(AGENTS[1:3])
    assert [*table.placed_on(AGENTS[0])] == []
    hidden.clear()
    hidden.add(AGENTS[1])
    table.choose_again()
    assert set(table.of(("a", ""))) == {AGENTS[0], AGENTS[2]}


def test_a_host_that_joins_a_closed_namespace_costs_one_test_of_rights() -> None:
    hidden, asked, stamp = {AGENTS[0]}, list[str](), [0]

    def may_have(peer: str) -> bool:
        asked.append(peer)
        return peer not in hidden

    table = ChosenAgents(lambda name: may_have, lambda: stamp[0])
    for peer in AGENTS[:-1]:
        table.enter(peer, {})
    table.place(key := ("team/a", ""), 0)
    assert table.of(key) == {*AGENTS[1:-1]}
    asked.clear()
    table.enter(AGENTS[-1], {})
    table.leave(AGENTS[1])
    assert table.of(key) == {*AGENTS[2:]}
    assert asked == [AGENTS[-1]]
    hidden.add(AGENTS[2])
    stamp[0] += 1
    assert table.of(key) == {*AGENTS[3:]}

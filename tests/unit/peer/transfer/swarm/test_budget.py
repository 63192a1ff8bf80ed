"""The rules of :mod:`peer.transfer.swarm.budget`."""

from peer.transfer.swarm import budget as rules
from peer.transfer.swarm.budget import Budget


def delayed(seconds):
    budget = Budget()
    budget.delayed(seconds, 0.0)
    budget.delayed(0.001, 0.0)
    return budget


def test_patience_follows_the_delays():
    assert [delayed(one).patience_s(0.0) for one in (0.01, 1.0, 3600.0)] == [1.0, 4.0, 10.0]


def test_an_accepted_connection_gets_longer():
    assert Budget().patience_s(0.0, is_accepted=False) == 0.25


def test_slowness_lowers_the_effort():
    assert [delayed(one).handshakes_max(0.0) for one in (0.01, 0.5, 60.0)] == [8, 4, 2]


def test_slow_is_not_dead():
    assert [delayed(one).grace_s(0.0) for one in (0.01, 1.0)] == [0.0, 9.0]


def test_delays_fade():
    assert delayed(2.0).delay_s(rules.HALF_LIFE_S) == 1.0
    assert delayed(2.0).patience_s(60.0) == rules.ANSWER_S


def test_repeats_share_a_rate():
    repeats = Budget().repeats
    waits = [repeats.reserve(0.0, 1.0) for _ in range(1000)]
    assert waits[: rules.REPEATS_BURST + 5] == [0.0] * rules.REPEATS_BURST + [0.25, 0.5, 0.75, 1, 1]
    assert repeats.reserve(2.0, 1.0) == 0.0, "the debt is bounded"


def test_new_peers_are_dialled_at_a_rate():
    dials = Budget().dials
    assert sum(dials.take(0.0) for _ in range(1000)) == rules.DIALS_BURST
    assert sum(dials.take(1.0) for _ in range(1000)) == rules.DIALS_PER_S

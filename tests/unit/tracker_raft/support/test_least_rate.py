"""The rule that tells a trickle from a slow transfer."""

from tracker_raft.support.net.least_rate import Lag


def lag_after(*waits):
    lag = Lag(100)
    for waited_s, got in waits:
        lag.add(waited_s, got)
    return lag.seconds


def test_a_trickle_lags_almost_as_silence_does():
    assert 29 < lag_after(*[(1, 1)] * 30) < lag_after((30, 0)) == 30


def test_the_least_rate_never_lags_even_in_bursts():
    assert lag_after(*[(1, 100)] * 1000) == lag_after(*[(20, 0), (5, 2500)] * 1000) == 0


def test_a_fast_start_earns_no_credit():
    assert lag_after((1, 10**9), (30, 0)) == 30

"""A figure of the interpreter lock rests on more than a chance sample."""

from bench.report.costs import SAMPLES_PER_S, TRANSFERS_MAX, needs_more


def transfers_until_enough(samples):
    recorded_s, samples = [], iter(samples)
    while needs_more(recorded_s):
        recorded_s.append(next(samples) / SAMPLES_PER_S)
    return len(recorded_s)


def test_a_transfer_with_many_samples_runs_once():
    assert transfers_until_enough([30, 30]) == 1


def test_transfers_with_few_samples_or_none_repeat_until_they_have_five():
    assert transfers_until_enough([0, 1, 0, 3, 1, 1]) == 5


def test_the_repeats_end_if_the_sampler_sees_nothing():
    assert transfers_until_enough([0] * 2 * TRANSFERS_MAX) == TRANSFERS_MAX

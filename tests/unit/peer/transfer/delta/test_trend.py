"""Which runs of a connection need no outline."""

import pytest

from peer.transfer.delta.trend import GUESSES_MAX, MISSES_MAX, Change, Trend


def outlines(trend, changes, *, saves_bytes=False):
    """Whether each of these runs gets an outline."""
    found = []
    for change in changes:
        found.append(trend.guess(saves_bytes=saves_bytes) is Change.UNKNOWN)
        if found[-1]:
            trend.outlined(change)
    return found


@pytest.mark.parametrize("change", [Change.MOVED, Change.IN_PLACE, Change.NEW])
def test_few_of_many_like_runs_get_an_outline(change):
    found = outlines(Trend(), [change] * 500)
    assert sum(found) <= 50
    assert any(found[-GUESSES_MAX - 1 :])


@pytest.mark.parametrize("count", [1, 7, 8, 30, 100, 1000])
def test_wrong_guesses_add_at_most_an_eighth_to_the_runs_that_are_new(count):
    found = outlines(Trend(), [Change.NEW] * count + [Change.UNKNOWN] * 50)
    assert found[count:].count(False) <= min(count / 8, GUESSES_MAX)


@pytest.mark.parametrize("change", [Change.IN_PLACE, Change.NEW])
def test_no_traffic_is_risked_where_it_matters(change):
    assert all(outlines(Trend(), [change] * 100, saves_bytes=True))


def test_small_patches_replace_outlines_until_that_was_wrong_too_often():
    trend = Trend()
    for _ in range(MISSES_MAX):
        trend.outlined(Change.IN_PLACE)
        trend.patched(is_small=True, was_guessed=False)
        assert not any(outlines(trend, [Change.IN_PLACE] * 100, saves_bytes=True))
        trend.patched(is_small=False, was_guessed=True)
        assert trend.guess(saves_bytes=False) is Change.UNKNOWN
    trend.outlined(Change.IN_PLACE)
    trend.patched(is_small=True, was_guessed=False)
    assert trend.guess(saves_bytes=True) is Change.UNKNOWN

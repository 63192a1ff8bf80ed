"""The choice between deltas and plain pieces, on a modelled connection."""

from collections import deque

import pytest

from peer.limits import MIB
from peer.transfer.delta.choice import Choice

RUN = 2 * MIB
GIB = 1024 * MIB
DELTA_BYTES_S = 250e6


def plain_runs(size, link, first_s=0.0, depth=4):
    """The numbers of the runs that come plain. ``link``: its bytes per second, by run."""
    choice, asked, plain, now_s = Choice(size), deque(), [], 0.0
    for number in range(size // RUN):
        asked.append((number, choice.takes_plain(RUN)))
        plain += [number] if asked[-1][1] else []
        if len(asked) == depth:
            oldest, is_plain = asked.popleft()
            seconds = RUN / (link(oldest) if is_plain else DELTA_BYTES_S)
            seconds += 0 if oldest else first_s
            now_s += seconds
            choice.took(RUN, seconds, now_s, is_plain=is_plain)
    return plain


def test_a_fast_link_carries_nearly_all_pieces_plain():
    assert len(plain_runs(GIB, lambda _: 1e9)) > 0.95 * GIB / RUN


@pytest.mark.parametrize("depth", [1, 4, 32])
@pytest.mark.parametrize("bytes_s", [5e6, 120e6])
def test_a_slow_link_costs_one_plain_run(bytes_s, depth):
    assert len(plain_runs(GIB, lambda _: bytes_s, depth=depth)) == 1


def test_deltas_stay_where_plain_pieces_are_hardly_faster():
    assert len(plain_runs(GIB, lambda _: 1.1 * DELTA_BYTES_S)) == 3


def test_a_small_download_is_not_worth_a_measurement():
    assert plain_runs(256 * MIB, lambda _: 1e10) == []


def test_deltas_return_when_the_link_slows_down():
    assert 100 <= plain_runs(GIB, lambda run: 1e9 if run < 100 else 5e6)[-1] <= 106


def test_a_wait_for_the_base_does_not_count_against_deltas():
    assert len(plain_runs(GIB, lambda _: 50e6, first_s=60.0)) == 1


@pytest.mark.parametrize(("plain_s", "goes_on"), [(0.5, False), (0.1, True)])
def test_one_plain_run_is_compared_with_the_deltas_of_all_connections(plain_s, goes_on):
    choice = Choice(GIB)
    for second in (1.0, 2.0):
        for _ in range(8):
            choice.took(RUN, 1.0, second, is_plain=False)
    assert choice.takes_plain(RUN)
    choice.took(RUN, plain_s, 2.0 + plain_s, is_plain=True)
    assert choice.takes_plain(RUN) == goes_on

"""Which costs the benchmark of everyday calls marks."""

import pytest

from bench.everyday.growth import Cost, too_fast

USUAL = Cost(cpu_s=0.1, others_s=0.001, peak_mib=50)


@pytest.mark.parametrize(
    ("large", "grows", "marks"),
    [
        (Cost(1.0, 0.01, 120), True, []),
        (Cost(2.0, 0.01, 120), True, ["CPU time"]),
        (Cost(0.15, 0.05, 60), False, []),
        (Cost(1.0, 0.5, 120), False, ["CPU time", "the others' CPU time", "memory"]),
    ],
)
def test_a_cost_is_marked_if_it_grows_faster_than_its_job(large, grows, marks):
    assert too_fast(USUAL, large, grows=grows) == marks

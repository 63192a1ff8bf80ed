"""The rows of the case ``idle``, from the readings of both clusters."""

from bench.report import page
from bench.report.idle import Reading, figures


def test_only_the_period_counts_and_memory_is_that_at_its_end():
    ours = Reading(100, 5.0, 1000, 90), Reading(130, 5.45, 7000, 120)
    theirs = Reading(101, 2.0, 500, 70), Reading(121, 2.2, 24_500, 60)
    assert [page.line(one.row()) for one in figures([ours], [theirs])] == [
        "| share of a core that three idle trackers use (their threads wake 200 times a second, "
        "and etcd's 1,200 times) | 1.5 % | etcd, unencrypted | 1 % | **1.50** | 1 |",
        "| memory of three idle trackers (PSS) | 120 MiB | etcd, unencrypted | 60 MiB | **2.00** "
        "| 1 |",
    ]

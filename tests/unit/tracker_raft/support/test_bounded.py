"""A cache drops its oldest entries."""

from tracker_raft.support.bounded import drop_oldest, put_newest


def test_an_entry_that_is_stored_again_outlasts_older_ones():
    cache = {"a": 1, "b": 2}
    assert put_newest(cache, "a", 3, limit=2) == 3
    put_newest(cache, "c", 4, limit=2)
    assert list(cache.items()) == [("a", 3), ("c", 4)]


def test_a_cache_far_over_its_limit_keeps_the_newest():
    cache = dict.fromkeys("abcde")
    drop_oldest(cache, 2)
    assert list(cache) == ["d", "e"]

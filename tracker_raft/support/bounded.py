"""Keeps a cache within a number of entries, by dropping the oldest. Pure.

A cache is a dict, whose order is the age of its entries. The caller holds any lock that it needs.
"""

from __future__ import annotations


def put_newest[K, V](cache: dict[K, V], key: K, value: V, limit: int) -> V:
    """Store ``value`` as the newest entry, also if ``key`` had an older one, and return it."""
    cache.pop(key, None)
    cache[key] = value
    drop_oldest(cache, limit)
    return value


def drop_oldest[K, V](cache: dict[K, V], limit: int) -> None:
    """Remove the oldest entries until at most ``limit`` remain."""
    while len(cache) > limit:
        del cache[next(iter(cache))]

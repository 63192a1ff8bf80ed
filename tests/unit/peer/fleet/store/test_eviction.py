"""If a test here fails, the store removes what it should keep, or more than it has to."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from peer.fleet.store.eviction import Holding, bytes_of, to_evict

SIZES = {bytes([number]): 1 + number * 7 % 5 for number in range(8)}
FILES = st.sets(st.sampled_from(sorted(SIZES))).map(lambda keys: {key: SIZES[key] for key in keys})
HOLDINGS = st.lists(
    st.builds(Holding, st.binary(min_size=2, max_size=2), FILES, st.integers(0, 9), st.booleans()),
    max_size=8,
    unique_by=lambda one: one.content,
)


def old(name: str, used_s: int, files: str, kept: bool = False) -> Holding:
    return Holding(name.encode(), {key.encode(): 10 for key in files}, used_s, kept)


def names(gone: list[Holding] | None) -> list[str] | None:
    return None if gone is None else [one.content.decode() for one in gone]


def test_what_was_used_longest_ago_goes_first() -> None:
    """Broken if a content that was just used leaves before a forgotten one."""
    holdings = [old("new", 3, "ab"), old("older", 1, "cd"), old("middle", 2, "ef")]
    assert names(to_evict(holdings, {b"x": 10}, 70)) == []
    assert names(to_evict(holdings, {b"x": 10}, 50)) == ["older"]
    assert names(to_evict(holdings, {b"x": 10}, 30)) == ["older", "middle"]


def test_what_frees_nothing_stays() -> None:
    """Broken if an old version is lost without any gain, because a newer one has its files."""
    holdings = [old("v1", 1, "abc"), old("v2", 2, "abcd", kept=True), old("other", 3, "e")]
    assert names(to_evict(holdings, {b"x": 10}, 50)) == ["other"]


def test_what_is_kept_is_never_removed() -> None:
    """Broken if a pinned or placed content makes room for another one."""
    holdings = [old("pinned", 1, "ab", kept=True), old("free", 2, "c")]
    assert names(to_evict(holdings, {b"x": 10}, 30)) == ["free"]
    assert to_evict(holdings, {b"x": 10}, 29) is None


@pytest.mark.full
@given(HOLDINGS, FILES, st.integers(0, 40))
def test_no_more_goes_than_has_to(
    holdings: list[Holding], new: dict[bytes, int], limit: int
) -> None:
    """Broken if the limit is exceeded, or a content is removed that could have stayed."""
    gone = to_evict(holdings, new, limit)

    def left_bytes(without: list[Holding]) -> int:
        return bytes_of([new, *(one.files for one in holdings if one not in without)])

    if gone is None:
        assert left_bytes([one for one in holdings if not one.kept]) > limit
        return
    assert not any(one.kept for one in gone)
    assert left_bytes(gone) <= limit
    for one in gone:
        assert left_bytes([other for other in gone if other is not one]) > limit

"""A dict for millions of keys: what it holds, and that it never grows all at once."""

from __future__ import annotations

import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tracker_raft.machine.wide_dict import WideDict, any_in, set_each, set_each_default

KEYS = st.lists(st.text(max_size=3), max_size=30, unique=True)


@pytest.mark.full
@given(KEYS, KEYS, KEYS, st.lists(st.text(max_size=3), max_size=10))
def test_it_holds_what_a_dict_holds(
    first: list[str], second: list[str], third: list[str], gone: list[str]
) -> None:
    """Broken: a name that was published is not found, or one that was removed is."""
    wide: WideDict[str, int] = WideDict()
    plain: dict[str, int] = {}
    set_each(wide.homes(first), first, range(30))
    plain.update(zip(first, range(30), strict=False))
    assert any_in(wide.homes(second), second) == any(key in plain for key in second)
    found = set_each_default(wide.homes(second), second, range(100, 130))
    assert found == [plain.setdefault(key, n) for n, key in enumerate(second, 100)]
    for number, key in enumerate(third, 200):
        assert wide.setdefault(key, number) == plain.setdefault(key, number)
        wide[key] = plain[key] = -number
    for key in gone:
        if key in plain:
            del wide[key], plain[key]
    assert len(wide) == len(plain)
    for key in {*first, *second, *third, *gone}:
        assert (key in wide) == (key in plain)
        assert wide.get(key) == plain.get(key)
        if key in plain:
            assert wide[key] == plain[key]


@pytest.mark.full
def test_no_more_than_a_small_part_of_it_is_ever_moved_at_once() -> None:
    """Broken: all trackers stop for half a second at the same entry, and nobody leads."""
    wide: WideDict[int, None] = WideDict()
    sizes = [sys.getsizeof(part) for part in wide._parts]
    moved = 0
    for start in range(0, 300_000, 500):
        keys = [hash((start + n, "key")) for n in range(500)]
        set_each(wide.homes(keys), keys, [None] * 500)
        now = [sys.getsizeof(part) for part in wide._parts]
        grown = sum(len(part) for part, a, b in zip(wide._parts, sizes, now, strict=True) if a != b)
        moved, sizes = max(moved, grown if start > 100_000 else 0), now
    assert 0 < moved < len(wide) / 4

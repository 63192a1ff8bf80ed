"""A dict for millions of keys without long pauses for resizing. Pure.

A full dict copies all its items into a larger one. With 1.4 million names that took half a second,
on every tracker at the same entry: longer than an election time-out, so the cluster had no leader.
Here the keys are divided among :data:`PARTS` dicts by their hash. Each is resized at a different
time, and with four million keys in a few milliseconds. More parts would make each access slower.

Hashes differ between processes, so the order of the keys is not deterministic. Iteration is
therefore not offered.

Operations on many keys use built-in functions: :meth:`WideDict.homes` returns the dict of each key,
which the functions below take.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from operator import contains, getitem, setitem
from typing import Any, Final

PARTS: Final = 64
_MASK: Final = PARTS - 1


class WideDict[K, V]:
    """A mapping that is split into many dicts, so that no resize pauses for long."""

    __slots__ = ("_parts",)

    def __init__(self) -> None:
        self._parts: list[dict[K, V]] = [_part() for _ in range(PARTS)]

    def __len__(self) -> int:
        return sum(map(len, self._parts))

    def __contains__(self, key: K) -> bool:
        return key in self._parts[hash(key) & _MASK]

    def __getitem__(self, key: K) -> V:
        return self._parts[hash(key) & _MASK][key]

    def __setitem__(self, key: K, value: V) -> None:
        self._parts[hash(key) & _MASK][key] = value

    def __delitem__(self, key: K) -> None:
        del self._parts[hash(key) & _MASK][key]

    def get(self, key: K) -> V | None:
        return self._parts[hash(key) & _MASK].get(key)

    def setdefault(self, key: K, value: V) -> V:
        return self._parts[hash(key) & _MASK].setdefault(key, value)

    # -- many at once ----------------------------------------------------------------------------

    def homes(self, keys: Iterable[K]) -> list[dict[K, V]]:
        """Return the inner dict that each of ``keys`` belongs to."""
        parts = self._parts
        return [parts[hash(key) & _MASK] for key in keys]

    def __repr__(self) -> str:
        return f"<WideDict keys={len(self)} parts={PARTS}>"


def _part() -> dict[Any, Any]:
    """An empty dict that stores the hash of each key. A dict with only text keys does not: it reads
    the hash from the text, which is slow because it is elsewhere in memory."""
    part: dict[Any, Any] = {0: None}
    del part[0]
    return part


def any_in[K, V](homes: Sequence[dict[K, V]], keys: Iterable[K]) -> bool:
    """Return whether any of ``keys`` is in the corresponding dict of ``homes``."""
    return any(map(contains, homes, keys))


def get_each[K, V](homes: Sequence[dict[K, V]], keys: Iterable[K]) -> list[V]:
    """The value of each of ``keys``, all of which must exist."""
    return [*map(getitem, homes, keys)]


def set_each[K, V](homes: Sequence[dict[K, V]], keys: Iterable[K], values: Iterable[V]) -> None:
    """Set the value of each of ``keys``."""
    deque(map(setitem, homes, keys, values), maxlen=0)


def set_each_default[K, V](
    homes: Sequence[dict[K, V]], keys: Iterable[K], values: Iterable[V]
) -> list[V]:
    """Call ``setdefault`` for each key on its dict in ``homes``, and return the resulting
    values."""
    return [*map(dict.setdefault, homes, keys, values)]

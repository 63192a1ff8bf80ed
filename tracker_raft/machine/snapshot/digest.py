"""An incremental hash of the whole state. Pure.

The state is a multiset of *items*: tuples of plain values that begin with the kind of the item, as
in ``("file", name, ...)``. The digest is the sum of the items' hashes modulo 2**256. A change costs
one or two hashes for any size of the state, and equal states have equal sums whatever their
history.

Changes are hashed in batches of some hundred, which takes a third less time. Most wait here. A
table whose rows change with every write, or that stores the hashes of its rows, is a :class:`Part`
and reports its changes itself.

If the last value of an item is a pair, only its first part is hashed. The second part is text for
people. Every change passes through here, so the digest also notifies watchers of changes, such as a
snapshot in progress. They are notified with the batch; :meth:`Digest.settle` completes it.

The sum detects accidental differences between replicas. It does not protect against chosen items
that collide, and nothing relies on that.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from hashlib import blake2b
from operator import itemgetter, mul
from typing import Any, Final, Protocol, TypeVar

import msgpack

Value = str | bytes | int | bool | tuple[str, str]
Item = tuple[Any, ...]
"""One row of the state as it is hashed: its kind, then its values, each a :data:`Value`."""

WAITING_MAX: Final = 512
"""The number of changes that are hashed in one batch, which takes about 0.5 ms."""
_MODULUS: Final = 2**256
_BYTES: Final = 32


_last = itemgetter(-1)
_EMPTY: Final = blake2b(digest_size=_BYTES)
"""A hash of nothing. To copy it takes less time than to make a new one."""
T = TypeVar("T")


def _hashed(value: Value) -> Value:
    """The part of an item's last value that is hashed."""
    return value[0] if isinstance(value, tuple) else value


class Watcher(Protocol):
    """An observer that is notified of each change to the items of one kind, in order."""

    def added(self, items: Sequence[Item]) -> None: ...

    def removed(self, item: Item) -> None: ...


class Part(Protocol):
    """A table that collects its changes, and reports them to the state hash in batches."""

    def settle(self) -> None:
        """Report all changes by :meth:`Digest.insert_many` and :meth:`Digest.remove_many`."""


class Digest:
    """The incremental hash of the state: the sum of the hashes of its items. Every change of the
    state calls :meth:`add` or :meth:`remove`.

    To replace an item, remove the old one first.
    """

    __slots__ = ("_pack", "_parts", "_replaced", "_total", "_waiting", "watchers")

    def __init__(self) -> None:
        self.watchers: Mapping[Value, Watcher] = {}
        """The observers of changes, at most one for each kind of item."""
        self._total = 0
        """The sum of the items' hashes, not yet reduced modulo :data:`_MODULUS`."""
        self._waiting: list[tuple[int, Item]] = []
        """The changes that wait to be hashed: (1, item added) or (-1, item removed)."""
        self._replaced: dict[tuple[str, str], int] = {}
        """Where the items of :meth:`replace` are among them, by kind and key."""
        self._parts: list[Part] = []
        # One packer for all items: three times faster than msgpack.packb, which makes one per call.
        self._pack = msgpack.Packer(use_bin_type=True).pack

    def join(self, part: Part) -> None:
        """Include ``part``: it reports its changes before the sum is read."""
        self._parts.append(part)

    # -- changes that wait here ------------------------------------------------------------------

    def add(self, *item: Value) -> None:
        """Add an item to the hash: its kind, then its values. Only the last value may be a pair."""
        self._waiting.append((1, item))
        if len(self._waiting) >= WAITING_MAX:
            self._settle()

    def add_many(self, items: Sequence[Item]) -> None:
        """Add many items of one kind, hashed at once."""
        if self.watchers:  # they are notified in order
            self._settle()
        self.insert_many(items)

    def remove(self, *item: Value) -> None:
        """Remove an item, which must equal the one added: a mistake would go unnoticed."""
        self._waiting.append((-1, item))
        if len(self._waiting) >= WAITING_MAX:
            self._settle()

    def replace(self, kind: str, key: str, old: bytes, new: bytes) -> None:
        """Give an item another value. One that is replaced again while it waits is never hashed,
        and takes no memory."""
        at = self._replaced.get((kind, key))
        if at is not None and self._waiting[at][1][-1] is old:
            self._waiting[at] = 1, (kind, key, new)
            return
        self.remove(kind, key, old)
        self._replaced[kind, key] = len(self._waiting)
        self.add(kind, key, new)

    def remove_each(self, items: Sequence[Item]) -> None:
        """Remove many items of one kind, hashed at once."""
        if self.watchers:  # they are notified in order
            self._settle()
        self.remove_many(self._hashes(items), items)

    def _settle(self) -> None:
        if not self._waiting:
            return
        waiting, self._waiting, self._replaced = self._waiting, [], {}
        signs, items = zip(*waiting, strict=True)
        self._total += sum(map(mul, signs, self._hashes(items)))
        if self.watchers:
            for sign, item in waiting:
                if sign > 0:
                    self._notify_added([item])
                else:
                    self._notify_removed(item)

    def _notify_added(self, items: Sequence[Item]) -> None:
        """Notify the watcher of these items, all of one kind."""
        watcher = self.watchers.get(items[0][0]) if items else None
        if watcher is not None:
            watcher.added(items)

    def _notify_removed(self, item: Item) -> None:
        watcher = self.watchers.get(item[0])
        if watcher is not None:
            watcher.removed(item)

    def _hashes(self, items: Sequence[Item]) -> list[int]:
        if tuple in map(type, map(_last, items)):
            items = [(*item[:-1], _hashed(item[-1])) for item in items]
        digests, new = [], _EMPTY.copy
        for packed in map(self._pack, items):
            one = new()
            one.update(packed)
            digests.append(one.digest())
        return [*map(int.from_bytes, digests)]  # big-endian

    # -- reports of parts ------------------------------------------------------------------------

    def insert_many(self, items: Sequence[Item]) -> list[int]:
        """Add items of one kind; returns their hashes, which :meth:`remove_many` takes."""
        hashes = self._hashes(items)
        self._total += sum(hashes)
        if self.watchers:
            self._notify_added(items)
        return hashes

    def remove_many(self, hashes: Iterable[int], items: Iterable[Item]) -> None:
        """Remove items by the hashes that :meth:`insert_many` returned."""
        self._total -= sum(hashes)
        if self.watchers:
            for item in items:
                self._notify_removed(item)

    def remove_known(self, known: int, item_of: Callable[[T], Item], row: T) -> None:
        """Remove the item of ``row`` by its hash. Only a watcher needs the item itself."""
        self._total -= known
        if self.watchers:
            self._notify_removed(item_of(row))

    # -- reading ---------------------------------------------------------------------------------

    def settle(self) -> None:
        """Hash all waiting changes and notify the watchers."""
        for part in self._parts:
            part.settle()
        self._settle()
        self._total %= _MODULUS

    def hex(self, *scalars: int) -> str:
        """The digest of all items and of ``scalars``, the numbers of the state."""
        self.settle()
        total = self._total.to_bytes(_BYTES, "big")
        return blake2b(self._pack((total, *scalars)), digest_size=_BYTES).hexdigest()

    def __repr__(self) -> str:
        self.settle()
        return f"<Digest {self._total:064x}>"

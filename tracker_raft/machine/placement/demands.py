"""Demands for a number of copies, and the agents that are chosen for them. Pure.

A demand is a placement with a number of copies, or a kept version. This module stores them and
keeps their indexes exact. :mod:`~machine.placement.repair` decides who is chosen.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Any, Final

from sortedcontainers import SortedDict, SortedList, SortedSet

from tracker_raft.errors import NotFound
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.placement.holders import HolderTable
from tracker_raft.machine.placement.rendezvous import PlacementKey, number_of
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.copies import KeepVersion
from tracker_raft.protocol.fields import check_int, split_reference

KEPT: Final = "*"
"""The key of a kept version is ``NAME@vN`` and this, which is no selector."""


@dataclass(slots=True, eq=False)
class Demand:
    key: PlacementKey
    on: str
    copies: int
    """How many are aimed at."""
    least: int
    """With fewer, copies are missing."""
    apart: str = ""
    content: bytes = b""
    """What its name refers to now; empty: nothing."""
    size: int = 0
    chosen: dict[str, None] = field(default_factory=dict)
    holding: dict[str, None] = field(default_factory=dict)
    """Those of the chosen agents whose copy counts."""

    @property
    def name(self) -> str:
        return self.key[0]

    @property
    def is_kept(self) -> bool:
        return self.key[1] == KEPT

    @property
    def number(self) -> int:
        """For weights. The kept versions of a name share it, so that each goes to hosts which have
        the one before, and only the change travels."""
        return number_of(self.name.partition("@")[0] if self.is_kept else self.name)

    @property
    def is_met(self) -> bool:
        return (
            len(self.chosen) == len(self.holding) == self.copies and self.apart not in self.chosen
        )

    @property
    def row(self) -> tuple[str, str, int, int, str]:
        """Of a kept version."""
        return self.name, self.on, self.copies, self.least, self.apart


class DemandTable:
    """All demands. ``wake`` is called with each agent whose assignments may have changed."""

    def __init__(
        self, digest: Digest, registry: Registry, holders: HolderTable, wake: Callable[[str], None]
    ) -> None:
        self.all: SortedDict[PlacementKey, Demand] = SortedDict()
        self.unmet: SortedSet[PlacementKey] = SortedSet()
        self.missing: SortedSet[str] = SortedSet()
        """Kept versions with too few copies."""
        self.kept = 0
        self.kept_bytes: Counter[str] = Counter()
        """Of the kept versions that each agent is chosen for."""
        self._digest = digest
        self._registry = registry
        self._holders = holders
        self._wake = wake
        self._choices: SortedList[tuple[str, str, str]] = SortedList()
        """The key of a demand, and a peer."""
        self._by_peer: dict[str, dict[PlacementKey, None]] = {}
        self._by_content: dict[bytes, dict[PlacementKey, None]] = {}
        self._by_name: dict[str, dict[PlacementKey, None]] = {}
        """By the name without its version or tag."""

    def of_peer(self, peer: str) -> list[Demand]:
        return self._found(self._by_peer.get(peer, ()))

    def of_content(self, content: bytes) -> list[Demand]:
        return self._found(self._by_content.get(content, ()))

    def of_name(self, name: str) -> list[Demand]:
        return self._found(self._by_name.get(name, ()))

    def concern(self, name: str) -> bool:
        return name in self._by_name

    def placed_on(self, peer: str) -> Iterator[PlacementKey]:
        """The placements that an agent is chosen for, in no order."""
        return (key for key in self._by_peer.get(peer, ()) if key[1] != KEPT)

    def _found(self, keys: Iterable[PlacementKey]) -> list[Demand]:
        return [self.all[key] for key in sorted(keys)]

    def put(self, demand: Demand) -> Demand:
        """Replaces the one with its key, whose agents stay chosen."""
        before = self.all.get(demand.key)
        chosen = [] if before is None else [*before.chosen]
        self.drop(demand.key)
        self.all[demand.key] = demand
        self._by_name.setdefault(split_reference(demand.name)[0], {})[demand.key] = None
        if demand.is_kept:
            self.kept += 1
            self._digest.add("kept", *demand.row)
        demand.content, demand.size = self.resolve(demand.name)
        self._by_content.setdefault(demand.content, {})[demand.key] = None
        self.choose(demand, chosen)
        return demand

    def resolve(self, reference: str) -> tuple[bytes, int]:
        """The content and size that a reference stands for; empty: none."""
        try:
            record = self._registry.by_name(reference)
        except NotFound:
            return b"", 0
        return record.content, record.size

    def drop(self, key: PlacementKey) -> None:
        if (demand := self.all.get(key)) is None:
            return
        self.choose(demand, ())
        del self.all[key]
        _discard(self._by_name, split_reference(demand.name)[0], key)
        _discard(self._by_content, demand.content, key)
        self.unmet.discard(key)
        if demand.is_kept:
            self.kept -= 1
            self.missing.discard(demand.name)
            self._digest.remove("kept", *demand.row)

    def choose(self, demand: Demand, peers: Iterable[str]) -> None:
        """Exactly these agents are chosen from now on."""
        wanted = dict.fromkeys(peers)
        for peer in [peer for peer in demand.chosen if peer not in wanted]:
            self.dismiss(demand, peer)
        for peer in wanted:
            self._add(demand, peer)
        self._index(demand)

    def _add(self, demand: Demand, peer: str) -> None:
        if peer in demand.chosen:
            return
        demand.chosen[peer] = None
        if peer in self._holders.of(demand.content):
            demand.holding[peer] = None
        self._choices.add((*demand.key, peer))
        self._by_peer.setdefault(peer, {})[demand.key] = None
        self.kept_bytes[peer] += demand.is_kept * demand.size
        self._digest.add("chosen", *demand.key, peer)
        self._wake(peer)

    def dismiss(self, demand: Demand, peer: str) -> None:
        del demand.chosen[peer]
        demand.holding.pop(peer, None)
        self._choices.remove((*demand.key, peer))
        _discard(self._by_peer, peer, demand.key)
        self.kept_bytes[peer] -= demand.is_kept * demand.size
        if peer not in self._by_peer:
            del self.kept_bytes[peer]
        self._digest.remove("chosen", *demand.key, peer)
        self._wake(peer)
        self._index(demand)

    def set_held(self, peer: str, content: bytes, *, held: bool) -> None:
        """The copy of an agent counts from now on, or no longer."""
        (self._holders.add if held else self._holders.remove)(peer, content)
        for demand in self.of_content(content):
            if peer in demand.chosen:
                if held:
                    demand.holding[peer] = None
                else:
                    demand.holding.pop(peer, None)
                self._index(demand)
                if demand.is_kept:
                    self._wake(peer)

    def _index(self, demand: Demand) -> None:
        (self.unmet.discard if demand.is_met else self.unmet.add)(demand.key)
        if demand.is_kept:
            lacks = len(demand.holding) < demand.least
            (self.missing.add if lacks else self.missing.discard)(demand.name)

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """``kept``: (NAME@vN, on, copies, least, apart). ``chosen``: a demand's key, and a peer."""
        kept = self._kept_after, row_checks.each(_check_kept), self._load_kept
        chosen = self._chosen_after, row_checks.each(_check_chosen), self._load_chosen
        return (
            Table("kept", "kept", lambda item: (item[1], KEPT), *kept, all_rows),
            Table("chosen", "chosen", itemgetter(1, 2, 3), *chosen, None),
        )

    def _kept_after(self, key: PlacementKey | None) -> Iterator[tuple[PlacementKey, Row]]:
        for found in self.all.irange(key, inclusive=(False, True)):
            if found[1] == KEPT:
                yield found, self.all[found].row

    def _chosen_after(self, key: tuple[str, str, str] | None) -> Iterator[tuple[Row, Row]]:
        for found in self._choices.irange(key, inclusive=(False, True)):
            yield found, found

    def _load_kept(self, rows: Iterable[Any]) -> None:
        for name, *fields in rows:
            self.put(Demand((name, KEPT), *fields))

    def _load_chosen(self, rows: Iterable[tuple[str, str, str]]) -> None:
        for name, on, peer in rows:
            if (demand := self.all.get((name, on))) is None:
                raise ValueError("an agent is chosen for nothing")
            self._add(demand, peer)
            self._index(demand)


def _discard(index: dict[Any, dict[PlacementKey, None]], under: object, key: PlacementKey) -> None:
    del index[under][key]
    if not index[under]:
        del index[under]


def _check_kept(name: str, on: str, copies: int, least: int, apart: str) -> None:
    KeepVersion(name, copies, on, apart)
    check_int("least", least, 1, copies)
    if type(split_reference(name)[1]) is not int:
        raise ValueError("a kept version without a number")


def _check_chosen(name: str, on: str, peer: str) -> None:
    if not all(type(text) is str for text in (name, on, peer)):
        raise ValueError("a choice that is not text")

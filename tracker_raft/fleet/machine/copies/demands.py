"""Demands for a number of copies, and the agents that are chosen for them. Pure.

A demand is a placement with a number of copies, or a kept version. This module stores them and
keeps their indexes exact. :mod:`.choice` decides who is chosen.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Set
from enum import IntEnum
from operator import itemgetter
from typing import Any, Final

from msgspec import Struct, field
from sortedcontainers import SortedDict, SortedSet

from tracker_raft.errors import NotFound
from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.rendezvous import PlacementKey, number_of
from tracker_raft.fleet.protocol.copies import KeepVersion
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.fields import check_int, split_reference
from tracker_raft.versions import Features

KEPT: Final = "*"
"""The stand-in for a selector in the key of a kept version, (``NAME@vN``, ``KEPT``). It is not a
valid selector."""
UNCHOSEN_MIN: Final = 10_000


OnPlaced = Callable[[str, Collection[str], Collection[str]], None]
"""Receives a placed reference, the agents that were chosen for it or dismissed, and those that stay
chosen for a changed demand. All of them have other assignments."""


class Mark(IntEnum):
    """An unusual state of a chosen agent's copy, recorded from cluster version 5 on."""

    LOST = 1
    """The agent's copy counted before, but is now damaged or not served, or the agent is away."""
    MISSED = 2
    """The agent's copy no longer counts, and the demand had all its copies until then."""
    LEAVING = 3
    """The agent's copy is moving to another host."""


class Demand(Struct, eq=False):
    key: PlacementKey
    on: str
    copies: int
    """The number of copies that the trackers aim for."""
    least: int
    """The number of copies below which the version is reported as missing copies."""
    apart: str = ""
    content: bytes = b""
    """The content id that the demand's reference names now, or empty if it names nothing."""
    size: int = 0
    is_staged: bool = False
    """Whether the version is not published yet, so that no copy counts as missing."""
    chosen: dict[str, None] = field(default_factory=dict)
    holding: dict[str, None] = field(default_factory=dict)
    """The chosen agents whose copy counts towards the demand."""
    marks: dict[str, Mark] = field(default_factory=dict)
    missed: int = 0
    """The number of chosen agents that lost their copy while the demand had all copies
    (:attr:`Mark.MISSED`)."""

    @property
    def name(self) -> str:
        return self.key[0]

    @property
    def is_kept(self) -> bool:
        return self.key[1] == KEPT

    @property
    def number(self) -> int:
        """The hash by which agents are ranked for this demand. The kept versions of a name share
        it, so each goes to hosts that have the one before, and only the change travels."""
        return number_of(self.name.partition("@")[0] if self.is_kept else self.name)

    @property
    def is_met(self) -> bool:
        return (
            len(self.chosen) == len(self.holding) == self.copies and self.apart not in self.chosen
        )

    def is_covered_by(self, peers: Iterable[str]) -> bool:
        """Whether these agents are enough for the copies. The agent ``apart`` does not count."""
        return sum(peer != self.apart for peer in peers) >= self.copies

    @property
    def row(self) -> tuple[str, str, int, int, str]:
        """The snapshot row of a kept version."""
        return self.name, self.on, self.copies, self.least, self.apart


class DemandTable:
    """All requests for a number of copies, with their chosen agents. ``wake`` is called with each
    agent whose assignments may have changed."""

    def __init__(
        self,
        digest: Digest,
        features: Features,
        registry: Registry,
        holders: HolderTable,
        swarm: SwarmTable,
        wake: Callable[[str], None],
    ) -> None:
        self.on_gained: Callable[[Demand, str], None] = lambda demand, peer: None
        self.on_dismissed: Callable[[Demand, str], None] = lambda demand, peer: None
        self.on_placed: OnPlaced = lambda reference, changed, staying: None
        self.all: SortedDict[PlacementKey, Demand] = SortedDict()
        self.unmet: SortedSet[PlacementKey] = SortedSet()
        self.missing: SortedSet[str] = SortedSet()
        """Kept versions with too few copies."""
        self.kept = 0
        self.kept_on: Counter[str] = Counter()
        """The number of kept versions with each selector."""
        self.kept_bytes: Counter[str] = Counter()
        """The total size of the kept versions that each agent is chosen for."""
        self.leaving_bytes: Counter[str] = Counter()
        """The total size of the kept versions that are moving away from each agent."""
        self._digest = digest
        self._features = features
        self._swarm = swarm
        self._marks = KeyedRows[int]("choice_marks", digest)
        self._registry = registry
        self._holders = holders
        self._wake = wake
        self._staffed: SortedSet[PlacementKey] = SortedSet()
        """The demands for which an agent is chosen."""
        self._by_peer: dict[str, dict[PlacementKey, None]] = {}
        """The kept versions that each agent is chosen for, by peer id."""
        self._placements: dict[PlacementKey, Demand] = {}
        """The demands that are placements. They are few, and each may have thousands of agents."""
        self._lacking: dict[str, dict[PlacementKey, None]] = {}
        """The kept versions that each agent is chosen for but has no valid copy of, by peer id."""
        self._by_content: dict[bytes, dict[PlacementKey, None]] = {}
        self._by_name: dict[str, dict[PlacementKey, None]] = {}
        """The keys of the demands for each name, without its version or tag."""
        self._unchosen: dict[str, SortedSet[bytes]] = {}
        """A cache for :meth:`unchosen`, which has all that it yields and some more."""

    def kept_by(self, peer: str) -> Iterator[Demand]:
        """The kept versions that an agent is chosen for, in no order."""
        return map(self.all.__getitem__, self._by_peer.get(peer, ()))

    def unchosen(self, peer: str, after: bytes) -> Iterator[bytes]:
        """Yield the contents after ``after`` that an agent holds without being chosen for them, in
        order. Only the first call for an agent looks at all its copies."""
        if (maybe := self._unchosen.get(peer)) is None:
            maybe = self._unchosen[peer] = SortedSet(self._holders.contents(peer))
        while (content := next(maybe.irange(after, inclusive=(False, True)), None)) is not None:
            demands = (self.all[key] for key in self._by_content.get(content, ()))
            if peer not in self._holders.of(content) or any(peer in o.chosen for o in demands):
                maybe.remove(content)
            else:
                yield content
            after = content

    def forget_unchosen(self, peer: str) -> None:
        self._unchosen.pop(peer, None)

    def _doubt(self, peer: str, content: bytes) -> None:
        if (maybe := self._unchosen.get(peer)) is not None:
            maybe.add(content)
            if len(maybe) > 2 * self.kept + UNCHOSEN_MIN:  # the agent asks another tracker now
                self.forget_unchosen(peer)

    def of_peer(self, peer: str) -> list[Demand]:
        return self._found([*self._by_peer.get(peer, ()), *self.placed_on(peer)])

    def of_content(self, content: bytes) -> list[Demand]:
        return self._found(self._by_content.get(content, ()))

    def of_name(self, name: str) -> list[Demand]:
        return self._found(self._by_name.get(name, ()))

    def concern(self, name: str) -> bool:
        return name in self._by_name

    def placed_on(self, peer: str) -> Iterator[PlacementKey]:
        """The placements that an agent is chosen for, in no order."""
        return (key for key, one in self._placements.items() if peer in one.chosen)

    def lacked_by(self, peer: str) -> Iterator[Demand]:
        """The kept versions that an agent is chosen for and does not hold, in no order."""
        return map(self.all.__getitem__, self._lacking.get(peer, ()))

    def counts(self, peer: str, content: bytes) -> bool:
        """Return whether an agent has reported a copy of ``content`` and, if that is required,
        serves it."""
        is_held = peer in self._holders.of(content)
        return is_held and (
            not self._features.served_copies or bool(self._swarm.has_all(peer, content))
        )

    def counted(self, content: bytes) -> Iterator[str]:
        """Return the agents whose copy counts, in no order."""
        return (peer for peer in self._holders.of(content) if self.counts(peer, content))

    def counted_among(self, peers: Set[str], content: bytes) -> list[str]:
        """Return those of ``peers`` whose copy counts, in no order."""
        return [peer for peer in self._holders.of(content) & peers if self.counts(peer, content)]

    def _found(self, keys: Iterable[PlacementKey]) -> list[Demand]:
        return [self.all[key] for key in sorted(keys)]

    def put(self, demand: Demand) -> Demand:
        """Store ``demand`` in place of any with the same key. The chosen agents stay, but the
        demand no longer waits for those that are restarting."""
        before = self.all.get(demand.key)
        chosen = [] if before is None else [*before.chosen]
        marks = {} if before is None else {**before.marks}
        if before is not None and not before.is_kept:  # its agents stay as they are
            for peer in marks:
                self.mark(before, peer, None)
            demand.chosen, before.chosen = before.chosen, {}
        self.drop(demand.key)
        self.all[demand.key] = demand
        self._by_name.setdefault(split_reference(demand.name)[0], {})[demand.key] = None
        if demand.is_kept:
            self.kept += 1
            self.kept_on[demand.on] += 1
            self._digest.add("kept", *demand.row)
        demand.content, demand.size = self.resolve(demand.name, staged=demand.is_kept)
        demand.is_staged = demand.is_kept and self._registry.is_staged(demand.name)
        self._by_content.setdefault(demand.content, {})[demand.key] = None
        if demand.is_kept:
            self.choose(demand, chosen)
        else:
            self._placements[demand.key] = demand
            demand.holding = dict.fromkeys(self.counted_among(demand.chosen.keys(), demand.content))
            self._index(demand)
            self.on_placed(demand.name, (), chosen)
        if before is not None and before.content == demand.content:
            for peer, mark in marks.items():
                self.mark(demand, peer, Mark.LOST if mark is Mark.MISSED else mark)
        return demand

    def resolve(self, reference: str, *, staged: bool = False) -> tuple[bytes, int]:
        """Return the content id and size that a reference names, or empty bytes and 0. ``staged``
        allows a staged version."""
        find = self._registry.by_name_or_staged if staged else self._registry.by_name
        try:
            record = find(reference)
        except NotFound:
            return b"", 0
        return record.content, record.size

    def follow_stage(self, demand: Demand) -> None:
        """Update whether the demand's version is still staged, as it may have been committed."""
        demand.is_staged = demand.is_kept and self._registry.is_staged(demand.name)
        self._index(demand)

    def drop(self, key: PlacementKey) -> None:
        if (demand := self.all.get(key)) is None:
            return
        self.choose(demand, ())
        del self.all[key]
        _discard(self._by_name, split_reference(demand.name)[0], key)
        _discard(self._by_content, demand.content, key)
        self.unmet.discard(key)
        self._placements.pop(key, None)
        if demand.is_kept:
            self.kept -= 1
            self.kept_on -= {demand.on: 1}
            self.missing.discard(demand.name)
            self._digest.remove("kept", *demand.row)

    def choose(self, demand: Demand, peers: Iterable[str]) -> None:
        """Make ``peers`` the only agents that are chosen for ``demand``."""
        wanted = dict.fromkeys(peers)
        going = [peer for peer in demand.chosen if peer not in wanted]
        self.change(demand, [peer for peer in wanted if peer not in demand.chosen], going)

    def dismiss(self, demand: Demand, peer: str) -> None:
        self.change(demand, (), (peer,))

    def change(self, demand: Demand, coming: Collection[str], going: Collection[str]) -> None:
        """Dismiss the agents in ``going``, and choose those in ``coming``, which must be new."""
        name, on = demand.key
        if demand.is_kept:
            for peer in going:
                self._dismiss_keeper(demand, peer)
            for peer in coming:
                self._add_keeper(demand, peer)
        elif coming or going:
            for peer in demand.marks.keys() & going:
                self.mark(demand, peer, None)
            for peer in going:
                del demand.chosen[peer]
                demand.holding.pop(peer, None)
            demand.chosen |= dict.fromkeys(coming)
            demand.holding |= dict.fromkeys(self.counted_among({*coming}, demand.content))
            self.on_placed(name, [*coming, *going], ())
        if going:
            self._digest.remove_each([("chosen", name, on, peer) for peer in going])
        if coming:
            self._digest.add_many([("chosen", name, on, peer) for peer in coming])
        self._index(demand)

    def _add_keeper(self, demand: Demand, peer: str) -> None:
        demand.chosen[peer] = None
        if self.counts(peer, demand.content):
            demand.holding[peer] = None
        else:
            self._lacking.setdefault(peer, {})[demand.key] = None
        self._by_peer.setdefault(peer, {})[demand.key] = None
        self.kept_bytes[peer] += demand.size
        self._wake(peer)

    def _dismiss_keeper(self, demand: Demand, peer: str) -> None:
        self.mark(demand, peer, None)
        if peer not in demand.holding:
            _discard(self._lacking, peer, demand.key)
        del demand.chosen[peer]
        demand.holding.pop(peer, None)
        _discard(self._by_peer, peer, demand.key)
        self.kept_bytes[peer] -= demand.size
        if peer not in self._by_peer:
            del self.kept_bytes[peer]
        self._doubt(peer, demand.content)
        self._wake(peer)
        self.on_dismissed(demand, peer)

    def mark(self, demand: Demand, peer: str, mark: Mark | None) -> None:
        """Mark a chosen agent's copy as lost, missed or leaving. None removes the mark."""
        before = demand.marks.pop(peer, None)
        if mark is not None:
            demand.marks[peer] = mark
        if mark is before:
            return
        demand.missed += (mark is Mark.MISSED) - (before is Mark.MISSED)
        self.leaving_bytes[peer] += demand.size * (
            (mark is Mark.LEAVING) - (before is Mark.LEAVING)
        )
        if not self.leaving_bytes[peer]:
            del self.leaving_bytes[peer]
        self._marks.put((*demand.key, peer), None if mark is None else mark.value)

    def set_held(self, peer: str, content: bytes, *, held: bool) -> None:
        """Record that an agent now holds a content, or no longer does."""
        (self._holders.add if held else self._holders.remove)(peer, content)
        self._doubt(peer, content)
        self.recount(peer, content)

    def recount(self, peer: str, content: bytes) -> bool:
        """Update the demands for ``content`` when the copy on ``peer`` may have begun or ceased to
        count. Return whether there is any such demand."""
        if content not in self._by_content:
            return False
        counts = self.counts(peer, content)
        for demand in self.of_content(content):
            if peer in demand.chosen and counts != (peer in demand.holding):
                (self._gain if counts else self._lose)(demand, peer)
                self._index(demand)
                if demand.is_kept:
                    self._wake(peer)
        return True

    def _gain(self, demand: Demand, peer: str) -> None:
        demand.holding[peer] = None
        if demand.marks.get(peer) is not Mark.LEAVING:
            self.mark(demand, peer, None)
        if demand.is_kept:
            _discard(self._lacking, peer, demand.key)
        self.on_gained(demand, peer)

    def _lose(self, demand: Demand, peer: str) -> None:
        if self._features.served_copies:
            had_all = len(demand.holding) + demand.missed >= demand.copies
            self.mark(demand, peer, Mark.MISSED if had_all else Mark.LOST)
        del demand.holding[peer]
        if demand.is_kept:
            self._lacking.setdefault(peer, {})[demand.key] = None

    def _index(self, demand: Demand) -> None:
        (self.unmet.discard if demand.is_met else self.unmet.add)(demand.key)
        (self._staffed.add if demand.chosen else self._staffed.discard)(demand.key)
        if demand.is_kept:
            lacks = len(demand.holding) < demand.least and not demand.is_staged
            (self.missing.add if lacks else self.missing.discard)(demand.name)

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables of demands. ``kept`` has (NAME@vN, on, copies, least,
        apart). ``chosen`` has a demand's key and a peer, and ``choice_marks`` adds a :class:`Mark`
        to these."""
        kept = self._kept_after, row_checks.each(_check_kept), self._load_kept
        chosen = self._chosen_after, row_checks.each(_check_chosen), self._load_chosen
        return (
            Table("kept", "kept", lambda item: (item[1], KEPT), *kept, all_rows),
            Table("chosen", "chosen", itemgetter(1, 2, 3), *chosen, None),
            self._marks.table(_check_mark, self._load_mark),
        )

    def _kept_after(self, key: PlacementKey | None) -> Iterator[tuple[PlacementKey, Row]]:
        for found in self.all.irange(key, inclusive=(False, True)):
            if found[1] == KEPT:
                yield found, self.all[found].row

    def _chosen_after(self, key: tuple[str, str, str] | None) -> Iterator[tuple[Row, Row]]:
        for found in self._staffed.irange(key and key[:2]):
            peers = sorted(self.all[found].chosen)
            first = bisect_right(peers, key[2]) if key and found == key[:2] else 0
            for peer in peers[first:]:
                yield (row := (*found, peer)), row

    def _load_kept(self, rows: Iterable[Any]) -> None:
        for name, *fields in rows:
            self.put(Demand((name, KEPT), *fields))

    def _load_chosen(self, rows: Iterable[tuple[str, str, str]]) -> None:
        for name, on, peer in rows:
            if (demand := self.all.get((name, on))) is None:
                raise ValueError("an agent is chosen for nothing")
            if peer not in demand.chosen:
                self.change(demand, (peer,), ())

    def _load_mark(self, name: str, on: str, peer: str, mark: int) -> None:
        demand = self.all.get((name, on))
        if demand is None or peer not in demand.chosen:
            raise ValueError("a mark of an agent that is not chosen")
        self.mark(demand, peer, Mark(mark))


def _discard(index: dict[Any, dict[PlacementKey, None]], under: object, key: PlacementKey) -> None:
    del index[under][key]
    if not index[under]:
        del index[under]


def _check_kept(name: str, on: str, copies: int, least: int, apart: str) -> None:
    KeepVersion(name, copies, on, apart)
    check_int("least", least, 1, copies)
    if type(split_reference(name)[1]) is not int:
        raise ValueError("a kept version without a number")


def _check_mark(name: str, on: str, peer: str, mark: int) -> None:
    _check_chosen(name, on, peer)
    check_int("mark", mark, min(Mark), max(Mark))


def _check_chosen(name: str, on: str, peer: str) -> None:
    if not all(type(text) is str for text in (name, on, peer)):
        raise ValueError("a choice that is not text")

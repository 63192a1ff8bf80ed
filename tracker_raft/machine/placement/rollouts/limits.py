"""Paces: how many hosts of a placement may switch at a time, and which hosts those are. Pure.

The paces are a table beside the placements, so a placement without one has the row that it had
before cluster version 5.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from hashlib import blake2b
from operator import itemgetter
from typing import Any, Final

from sortedcontainers import SortedDict

from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.placement.agents.rendezvous import PlacementKey
from tracker_raft.machine.placement.agents.table import AgentTable
from tracker_raft.machine.placement.copies.demands import DemandTable
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.agents import parse_labels
from tracker_raft.protocol.placements import AddPlacement

PACE_ID_BYTES: Final = 8
_selector: Final = lru_cache(maxsize=1_024)(parse_labels)


class Pace:
    """A row of ``paces``. Either ``hosts`` or ``percent`` is 0."""

    def __init__(self, name: str, on: str, hosts: int, percent: int) -> None:
        self.key = name, on
        self.hosts = hosts
        self.percent = percent
        self.id = blake2b(on.encode(), digest_size=PACE_ID_BYTES).digest()
        """Tells the paces of a reference apart in the rows of turns. A selector may be long."""

    @property
    def row(self) -> tuple[str, str, int, int]:
        return *self.key, self.hosts, self.percent


class PaceTable:
    """All paces. ``selectors`` returns those of the placements of a reference."""

    def __init__(
        self,
        digest: Digest,
        agents: AgentTable,
        demands: DemandTable,
        namespaces: NamespaceTable,
        selectors: Callable[[str], list[str]],
    ) -> None:
        self._digest = digest
        self._agents = agents
        self._demands = demands
        self._namespaces = namespaces
        self._selectors = selectors
        self._paces: SortedDict[PlacementKey, Pace] = SortedDict()
        self._by_name: dict[str, dict[str, Pace]] = {}
        """By reference, then by selector."""
        self._hosts: dict[PlacementKey, set[str]] = {}
        """The live hosts of placements with a percentage, once somebody has needed their number."""

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def get(self, key: PlacementKey) -> Pace | None:
        pace: Pace | None = self._paces.get(key)
        return pace

    def of(self, name: str) -> Iterable[Pace]:
        """The paces of a reference, in no order."""
        return self._by_name.get(name, {}).values()

    def put(self, pace: Pace) -> None:
        """Its placement must have none."""
        self._paces[pace.key] = pace
        self._by_name.setdefault(pace.key[0], {})[pace.key[1]] = pace
        self._digest.add("pace", *pace.row)

    def drop(self, key: PlacementKey) -> None:
        if (pace := self._paces.pop(key, None)) is None:
            return
        name, on = key
        del self._by_name[name][on]
        if not self._by_name[name]:
            del self._by_name[name]
        self._hosts.pop(key, None)
        self._digest.remove("pace", *pace.row)

    # -- hosts ------------------------------------------------------------------------------------

    def exists(self, name: str) -> bool:
        """Whether a reference has a placement, paced or not."""
        return bool(self._selectors(name))

    def is_placed(self, name: str, peer: str) -> bool:
        """Whether any placement of a reference has this agent."""
        return any(self._has((name, on), peer) for on in self._selectors(name))

    def ids_for(self, name: str, peer: str) -> set[bytes]:
        """The paces of a reference that apply to an agent."""
        return {pace.id for pace in self.of(name) if self._has(pace.key, peer)}

    def _has(self, key: PlacementKey, peer: str) -> bool:
        agent = self._agents.live(peer)
        if agent is None or not self._namespaces.sees(agent.about.actor, key[0].partition("@")[0]):
            return False
        if (demand := self._demands.all.get(key)) is not None:
            return peer in demand.chosen
        return _selector(key[1]).items() <= agent.labels.items()

    def limit(self, pace: Pace) -> int:
        """How many hosts may switch at a time."""
        if pace.hosts:
            return pace.hosts
        demand = self._demands.all.get(pace.key)
        if pace.key not in self._hosts:
            peers = (one.peer for one in self._agents.rows()) if demand is None else demand.chosen
            self._hosts[pace.key] = {peer for peer in peers if self._has(pace.key, peer)}
        count = len(self._hosts[pace.key])
        if demand is not None:  # more are chosen while a copy moves
            count = min(count, demand.copies)
        return max(1, count * pace.percent // 100)

    def total(self, name: str) -> int:
        """The most hosts that may switch at a time under all paces of a reference. A pace adds
        nothing if a wider one has all its hosts."""
        labels = {pace: _selector(pace.key[1]).items() for pace in self.of(name)}
        wide = [labels[pace] for pace in labels if pace.key not in self._demands.all]
        return sum(self.limit(pace) for pace in labels if not any(o < labels[pace] for o in wide))

    def recount(self, peer: str) -> list[str]:
        """An agent may have other placements. Returns the references whose limits may differ."""
        changed = list[str]()
        for key, hosts in self._hosts.items():
            if self._has(key, peer) != (peer in hosts):
                hosts.symmetric_difference_update((peer,))
                changed.append(key[0])
        return changed

    def rights_changed(self) -> None:
        self._hosts.clear()

    # -- snapshot ---------------------------------------------------------------------------------

    def table(self) -> Table:
        """``paces``: (name, on, hosts, percent)."""
        rows = self._after, row_checks.each(_check_pace), self._load
        return Table("paces", "pace", itemgetter(1, 2), *rows, all_rows)

    def _after(self, key: PlacementKey | None) -> Iterator[tuple[PlacementKey, Row]]:
        for found in self._paces.irange(key, inclusive=(False, True)):
            yield found, self._paces[found].row

    def _load(self, rows: Iterable[Any]) -> None:
        for row in rows:
            pace = Pace(*row)
            if pace.key[1] not in self._selectors(pace.key[0]) or pace.key in self._paces:
                raise ValueError("a pace without a placement of its own")
            self.put(pace)


def _check_pace(name: str, on: str, hosts: int, percent: int) -> None:
    if not AddPlacement(name, on, at_once=hosts, at_once_percent=percent).is_paced:
        raise ValueError("a pace without a limit")

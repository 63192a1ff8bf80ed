"""Finds the hosts that take part in the rollouts of a reference. Pure.

A reference can have several placements. A live agent that one of them selects is *placed*. It is a
*member* of the rollout unless all those placements are preheats, whose hosts only fetch.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from copy import replace
from functools import lru_cache
from typing import Final

from tracker_raft.fleet.machine.agents.rendezvous import ChosenAgents, PlacementKey
from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.machine.copies.demands import DemandTable
from tracker_raft.fleet.protocol.agents import parse_labels
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table, all_rows

selector_of: Final = lru_cache(maxsize=1_024)(parse_labels)


class Members:
    """Finds the hosts that take part in a reference's rollouts. ``selectors`` returns the selectors
    on which a reference is placed, in no order."""

    def __init__(
        self,
        digest: Digest,
        agents: AgentTable,
        matching: ChosenAgents,
        demands: DemandTable,
        namespaces: NamespaceTable,
        selectors: Callable[[str], list[str]],
    ) -> None:
        self._agents = agents
        self._matching = matching
        self._demands = demands
        self._namespaces = namespaces
        self.selectors = selectors
        self._preheats = KeyedRows[int]("preheats", digest)
        self._counts: dict[str, int] = {}
        self._keys: dict[str, list[PlacementKey]] = {}
        self._rights = namespaces.generation
        self._changes = 0

    def changed(self) -> None:
        """Drop the cached numbers of members. Call it whenever an agent or a placement has
        changed."""
        self._counts.clear()
        self._changes += 1

    @property
    def stamp(self) -> tuple[int, int]:
        """A value that changes whenever the members of a placement may have."""
        return self._changes, self._namespaces.generation

    def placements_changed(self, name: str) -> None:
        """Call it as soon as a reference has gained or lost a placement."""
        self._keys.pop(name, None)

    # -- placements -------------------------------------------------------------------------------

    def exists(self, name: str) -> bool:
        """Whether a reference has a placement."""
        return bool(self.selectors(name))

    def is_preheat(self, key: PlacementKey) -> bool:
        return self._preheats.get(*key) is not None

    def set_preheat(self, key: PlacementKey, *, is_preheat: bool) -> None:
        self._preheats.put(key, 1 if is_preheat else None)
        self.placements_changed(key[0])

    def placements(self, name: str) -> list[PlacementKey]:
        """The placements of a reference that are no preheats, in order."""
        if (found := self._keys.get(name)) is None:
            keys = ((name, on) for on in sorted(self.selectors(name)))
            found = [key for key in keys if not self.is_preheat(key)]
            if found:
                self._keys[name] = found
        return found

    def copies_of(self, key: PlacementKey) -> int:
        """Return the number of hosts that a placement wants, where 0 means all that match."""
        demand = self._demands.all.get(key)
        return 0 if demand is None else int(demand.copies)

    # -- one agent --------------------------------------------------------------------------------

    def matches(self, key: PlacementKey, peer: str) -> bool:
        """Whether an agent is live, has the labels of a placement, and may know its name."""
        agent = self._agents.live(peer)
        return (
            agent is not None
            and _selects(key[1], agent)
            and self._namespaces.sees(agent.about.actor, key[0].partition("@")[0])
        )

    def may_select(self, name: str, agent: AgentRow) -> bool:
        """Whether an agent, live or gone, has the labels of a placement that is no preheat."""
        return any(_selects(on, agent) for _, on in self.placements(name))

    def _may_know(self, key: PlacementKey, peer: str) -> bool:
        agent, name = self._agents.live(peer), key[0].partition("@")[0]
        return agent is not None and self._namespaces.sees(agent.about.actor, name)

    def is_in(self, key: PlacementKey, peer: str) -> bool:
        """Whether one placement selects an agent."""
        if (demand := self._demands.all.get(key)) is not None:
            return peer in demand.chosen and self._may_know(key, peer)
        return self.matches(key, peer)

    def is_placed(self, name: str, peer: str) -> bool:
        return any(self.is_in((name, on), peer) for on in self.selectors(name))

    def is_member(self, name: str, peer: str) -> bool:
        keys = self.placements(name)
        if len(keys) == 1:  # as a rule; each report and each reply asks this
            return self.is_in(keys[0], peer)
        return any(self.is_in(key, peer) for key in keys)

    def only_fetches(self, name: str, peer: str) -> bool:
        """Return whether only preheats select this agent, so that it fetches the reference without
        switching to it."""
        if not self._preheats:
            return False
        return not self.is_member(name, peer) and self.is_placed(name, peer)

    # -- all agents -------------------------------------------------------------------------------

    def of(self, key: PlacementKey) -> Set[str]:
        """Return the agents that one placement selects."""
        if (demand := self._demands.all.get(key)) is None:
            return self._matching.of(key)
        if self._namespaces.readers(key[0].partition("@")[0]) is None:
            return self._agents.live_peers.intersection(demand.chosen)
        sure: set[str] = demand.chosen.keys() & self._matching.possible(key).keys()
        return sure.union(o for o in demand.chosen.keys() - sure if self._may_know(key, o))

    def all(self, name: str) -> Set[str]:
        """The members of a reference."""
        found = [*map(self.of, self.placements(name))]
        return found[0] if len(found) == 1 else set[str]().union(*found)

    def count(self, name: str) -> int:
        """The number of members, without the extra ones that are chosen while a copy moves."""
        if self._rights != self._namespaces.generation:
            self._rights = self._namespaces.generation
            self.changed()
        if name not in self._counts:
            most = sum(self.copies_of(key) or len(self.of(key)) for key in self.placements(name))
            self._counts[name] = min(most, len(self.all(name)))
        return self._counts[name]

    def count_gone(self, peers: set[str]) -> int:
        return len(self._agents.gone_peers & peers)

    # -- snapshot ---------------------------------------------------------------------------------

    def table(self) -> Table:
        """Describe the snapshot table ``preheats``: (name, on, 1)."""
        return replace(self._preheats.table(_check_preheat, self._load), carried=all_rows)

    def _load(self, name: str, on: str, _: int) -> None:
        if on not in self.selectors(name):
            raise ValueError("a preheat without a placement")
        self.set_preheat((name, on), is_preheat=True)


def _selects(on: str, agent: AgentRow) -> bool:
    return not agent.store and (not on or selector_of(on).items() <= agent.labels.items())


def _check_preheat(name: str, on: str, value: int) -> None:
    if type(name) is not str or type(on) is not str or type(value) is not int or value != 1:
        raise ValueError("an invalid preheat")

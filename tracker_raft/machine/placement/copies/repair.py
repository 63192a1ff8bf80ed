"""Who may have a copy, and how cluster version 4 chooses among them. Pure.

Old logs replay by these rules, so they must not change. :mod:`~machine.placement.copies.choice` has those
of version 5.

Rules
-----
* A demand that is met is left alone, so an agent that joins moves no copy.
* An agent that fails stays chosen and tries again, and another one is chosen beside it. Once enough
  hold the content, the others are dismissed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from heapq import nlargest
from typing import Final

from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.placement.agents.holders import HolderTable
from tracker_raft.machine.placement.agents.rendezvous import weight_of
from tracker_raft.machine.placement.agents.table import AgentRow, AgentTable
from tracker_raft.machine.placement.copies.demands import Demand, DemandTable
from tracker_raft.machine.placement.copies.passes import DEMAND_COST
from tracker_raft.machine.placement.copies.spread import Candidate, Outlook, spread
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.agents import parse_labels

EXTRA_MAX: Final = 8
"""Agents that stay chosen beyond the number of copies. Then no more are tried; from version 5 on,
only hosts with room, while there is a source."""
CANDIDATES_MAX: Final = 128
"""Beyond the number of copies, only so many of the best agents are compared by zone."""


class Repair:
    """The rules of choice."""

    def __init__(
        self,
        agents: AgentTable,
        holders: HolderTable,
        demands: DemandTable,
        swarm: SwarmTable,
        namespaces: NamespaceTable,
    ) -> None:
        self._agents = agents
        self._holders = holders
        self._demands = demands
        self._swarm = swarm
        self._namespaces = namespaces

    def repair(self, demand: Demand) -> int:
        """Choose again. Returns the work, counted in agents."""
        may_have, copies = self.eligibility(demand), demand.copies
        work = DEMAND_COST + len(demand.chosen)
        chosen = self.live(demand.chosen, may_have)
        others = [one for one in chosen if one.peer != demand.apart]
        holding = [one for one in others if self.holds(one.peer, demand.content)]
        if len(holding) >= copies:
            self._demands.choose(demand, self._ranked(demand, holding)[:copies])
            return work
        peers = {**demand.chosen, **dict.fromkeys(self._holders.of(demand.content))}
        working = sum(not one.has_failed(demand.content) for one in others)
        if working < copies and len(others) < copies + EXTRA_MAX:
            peers.update(dict.fromkeys(self._heaviest(demand, may_have)))
            work += len(self._agents)
        possible = self.live(peers, may_have)
        possible = [one for one in possible if one.peer != demand.apart] or possible
        best = self._ranked(demand, possible)[:copies]
        stay = [peer for peer in self._ranked(demand, chosen) if peer not in best]
        is_met = (
            sum(one != demand.apart and self.holds(one, demand.content) for one in best) >= copies
        )
        self._demands.choose(demand, best if is_met else [*best, *stay[:EXTRA_MAX]])
        return work + len(peers)

    def _heaviest(self, demand: Demand, may_have: Callable[[AgentRow], bool]) -> list[str]:
        """Agents by weight, until enough of them have room. It is slow to look at all."""
        number, left, found = demand.number, demand.copies + CANDIDATES_MAX, list[str]()
        for agent in sorted(self._agents.rows(), key=lambda one: -weight_of(one.number, number)):
            if not agent.gone and may_have(agent):
                found.append(agent.peer)
                left -= self.has_room(agent, demand.size)
                if not left:
                    break
        return found

    def eligibility(self, demand: Demand) -> Callable[[AgentRow], bool]:
        """Tells whether a live agent may be chosen."""
        selector, sees = parse_labels(demand.on).items(), self._namespaces.readers(demand.name)
        return lambda agent: (
            selector <= agent.labels.items()
            and not self._agents.is_draining(agent)
            and (sees is None or sees(agent.about.actor))
            and (not demand.is_kept or self._holders.get(agent.peer) is not None)
        )

    def holds(self, peer: str, content: bytes) -> bool:
        """For an agent of an earlier release, the swarm tells."""
        if self._holders.get(peer) is None:
            return bool(self._swarm.has_all(peer, content))
        return self._demands.counts(peer, content)

    def live(self, peers: Iterable[str], may_have: Callable[[AgentRow], bool]) -> list[AgentRow]:
        return [one for one in map(self._agents.live, peers) if one is not None and may_have(one)]

    def _ranked(self, demand: Demand, agents: Iterable[AgentRow]) -> list[str]:
        number = demand.number
        candidates = (self._candidate(demand, agent, number) for agent in agents)
        return spread(nlargest(demand.copies + CANDIDATES_MAX, candidates))

    def _candidate(self, demand: Demand, agent: AgentRow, number: int) -> Candidate:
        peer = agent.peer
        holds, is_chosen = self.holds(peer, demand.content), peer in demand.chosen
        if is_chosen:  # its room may be less by what it has reserved for this
            outlook = Outlook.FAILED if agent.has_failed(demand.content) else Outlook.ABLE
        else:
            outlook = Outlook.ABLE if holds or self.has_room(agent, demand.size) else Outlook.FULL
        where = agent.zone, agent.about.host
        return Candidate(outlook, holds, is_chosen, weight_of(agent.number, number), peer, *where)

    def has_room(self, agent: AgentRow, size: int) -> bool:
        holder, limit = self._holders.get(agent.peer), agent.about.store_limit_bytes
        if holder is None or not holder.has_reported:
            return not limit or size <= limit
        return size + self._demands.kept_bytes[agent.peer] <= holder.room_bytes

"""Chooses the agents that keep copies, at cluster version 4. Pure.

* A demand that is met is left alone, so an agent that joins moves no copy.
* An agent that fails stays chosen and tries again, and another one is chosen beside it. Once enough
  agents hold the content, the others are dismissed.
* An agent that is gone is replaced at once.
"""

from __future__ import annotations

from collections.abc import Iterable
from heapq import nlargest
from typing import Final

from tracker_raft.fleet.machine.agents.holders import Holder
from tracker_raft.fleet.machine.agents.rendezvous import weight_of
from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies.demands import Demand
from tracker_raft.fleet.machine.copies.eligibility import EXTRA_MAX, MayHave
from tracker_raft.fleet.machine.copies.passes import DEMAND_COST, SLICE_AGENTS
from tracker_raft.fleet.machine.copies.spread import Candidate, Outlook, spread
from tracker_raft.fleet.machine.copies.state import CopyState
from tracker_raft.fleet.protocol.copies import ReportCopies

CANDIDATES_MAX: Final = 128
"""The number of best agents, beyond the number of copies, that are compared by zone."""


class LegacyRules:
    """Implements :class:`~machine.placement.copies.rules.Rules` for cluster version 4."""

    def __init__(self, state: CopyState) -> None:
        self._state = state
        self._eligibility = state.eligibility

    # -- when to repair ---------------------------------------------------------------------------

    def reconsider(self, now_ms: int) -> None:
        self._state.repairs.begin(now_ms)

    def agent_joined(self, agent: AgentRow, now_ms: int) -> None:
        self.reconsider(now_ms)

    def agent_restarted(self, peer: str, now_ms: int) -> None:
        """Do nothing, because cluster version 4 does not wait for an agent that restarts."""

    def agent_reported(self, before: AgentRow, agent: AgentRow, now_ms: int) -> None:
        work = 0
        for content in (one.content for one in agent.about.reports):
            if not agent.has_failed(content) or before.has_failed(content):
                continue
            for demand in self._state.demands.of_content(content):
                if agent.peer in demand.chosen and work < SLICE_AGENTS:
                    work += self.repair(demand)
            self.reconsider(now_ms)

    def agent_gone(self, peer: str, chosen_for: list[Demand], now_ms: int) -> None:
        for demand in chosen_for:
            self._state.demands.dismiss(demand, peer)

    def failures_reported(self, agent: AgentRow, before: list[bytes], now_ms: int) -> None:
        """Do nothing, because cluster version 4 has no operation that lists failures."""

    def copies_reported(self, said: ReportCopies, before: Holder, now_ms: int) -> None:
        self.reconsider(now_ms)

    def seeder_changed(self, peer: str, content: bytes) -> None:
        """Do nothing, because cluster version 4 counts a copy whether or not it is served."""

    def keeping_ended(self, now_ms: int) -> None:
        """Do nothing, because cluster version 4 finds the freed room with the next report."""

    def end_entry(self, now_ms: int) -> None:
        self._state.repairs.run(now_ms, self.repair)

    # -- whom to choose ---------------------------------------------------------------------------

    def remaining(self, demand: Demand, peers: list[str]) -> list[str]:
        holding = [peer for peer in peers if self._eligibility.holds(peer, demand.content)]
        return holding if demand.is_covered_by(holding) else peers

    def repair(self, demand: Demand) -> int:
        state, holds = self._state, self._eligibility.holds
        may_have, copies = self._eligibility.of(demand), demand.copies
        work = DEMAND_COST + len(demand.chosen)
        chosen = self._eligibility.live(demand.chosen, may_have)
        others = [one for one in chosen if one.peer != demand.apart]
        holding = [one for one in others if holds(one.peer, demand.content)]
        if len(holding) >= copies:
            state.demands.choose(demand, self._ranked(demand, holding)[:copies])
            return work
        peers = {**demand.chosen, **dict.fromkeys(state.holders.of(demand.content))}
        working = sum(not one.has_failed(demand.content) for one in others)
        if working < copies and len(others) < copies + EXTRA_MAX:
            peers.update(dict.fromkeys(self._heaviest(demand, may_have)))
            work += len(state.agents)
        possible = self._eligibility.live(peers, may_have)
        possible = [one for one in possible if one.peer != demand.apart] or possible
        best = self._ranked(demand, possible)[:copies]
        stay = [peer for peer in self._ranked(demand, chosen) if peer not in best]
        is_met = demand.is_covered_by(peer for peer in best if holds(peer, demand.content))
        state.demands.choose(demand, best if is_met else [*best, *stay[:EXTRA_MAX]])
        return work + len(peers)

    def _heaviest(self, demand: Demand, may_have: MayHave) -> list[str]:
        """Return eligible agents by falling weight, until enough of them have room. Ranking all
        agents would be slow."""
        number, left, found = demand.number, demand.copies + CANDIDATES_MAX, list[str]()
        agents = self._state.agents.rows()
        for agent in sorted(agents, key=lambda one: -weight_of(one.number, number)):
            if not agent.gone and may_have(agent):
                found.append(agent.peer)
                left -= self._eligibility.has_room(agent, demand.size)
                if not left:
                    break
        return found

    def _ranked(self, demand: Demand, agents: Iterable[AgentRow]) -> list[str]:
        number = demand.number
        candidates = (self._candidate(demand, agent, number) for agent in agents)
        return spread(nlargest(demand.copies + CANDIDATES_MAX, candidates))

    def _candidate(self, demand: Demand, agent: AgentRow, number: int) -> Candidate:
        holds = self._eligibility.holds(agent.peer, demand.content)
        is_chosen = agent.peer in demand.chosen
        if is_chosen:  # its room may be less by what it has reserved for this copy
            outlook = Outlook.FAILED if agent.has_failed(demand.content) else Outlook.ABLE
        elif holds or self._eligibility.has_room(agent, demand.size):
            outlook = Outlook.ABLE
        else:
            outlook = Outlook.FULL
        return Candidate(
            outlook=outlook,
            runs=False,
            keeps_place=False,
            holds=holds,
            is_chosen=is_chosen,
            weight=weight_of(agent.number, number),
            peer=agent.peer,
            zone=agent.zone,
            host=agent.about.host,
        )

"""Chooses the agents of one demand, from cluster version 5 on. Pure.

Rules
-----
* Nobody is dismissed until the best agents (:mod:`~machine.placement.copies.spread`) hold the content. So
  a copy moves by being made first, agents that fail try again, and damaged copies heal each other.
* An agent that fails is joined by another, for as long as there is a source and a host with room.
* A copy that counts moves only to one more zone, or away from a host that needs its room for a
  placed version (:mod:`~machine.placement.copies.pressure`).
* An agent that has lost a copy by a restart stays chosen while it is away. If the demand had all
  its copies until then, nobody is chosen in its place.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Final

from tracker_raft.machine.placement.agents.holders import HolderTable
from tracker_raft.machine.placement.agents.rendezvous import weight_of
from tracker_raft.machine.placement.agents.table import AgentRow, AgentTable
from tracker_raft.machine.placement.copies.conditions import Absences, Failures
from tracker_raft.machine.placement.copies.demands import Demand, DemandTable, Mark
from tracker_raft.machine.placement.copies.passes import DEMAND_COST
from tracker_raft.machine.placement.copies.pressure import Pressure
from tracker_raft.machine.placement.copies.repair import EXTRA_MAX, Repair
from tracker_raft.machine.placement.copies.spread import Candidate, Outlook, spread
from tracker_raft.machine.swarm.swarm_table import SwarmTable

_PRESSED_COST: Final = 200
"""The work to find what is placed on an agent, counted in agents."""


class Choice:
    """The rules of choice. ``basics`` has those that version 4 shares."""

    def __init__(
        self,
        basics: Repair,
        agents: AgentTable,
        holders: HolderTable,
        demands: DemandTable,
        swarm: SwarmTable,
        away: Absences,
        failures: Failures,
        pressure: Pressure,
    ) -> None:
        self.has_dismissed = False
        """Whether an agent was dismissed, which gives it room. Whoever wants to know clears it."""
        self._basics = basics
        self._agents = agents
        self._holders = holders
        self._demands = demands
        self._swarm = swarm
        self._away = away
        self._failures = failures
        self._pressure = pressure

    def review(self, demand: Demand) -> int:
        """As :meth:`repair`, but fast for a demand that is met and has no reason to move."""
        zones = {one.zone for one in map(self._agents.live, demand.chosen) if one is not None}
        troubles = (
            self._pressure.is_over(one) or self.lets_down(demand, one) for one in demand.chosen
        )
        if self._is_spread(demand, zones) and not any(troubles):
            return DEMAND_COST + len(demand.chosen)
        return self.repair(demand)

    def repair(self, demand: Demand) -> int:
        """Choose again. Returns the work, counted in agents."""
        may_have = self._basics.eligibility(demand)
        work = DEMAND_COST + len(demand.chosen)
        present = self._basics.live(demand.chosen, may_have)
        staying = [one.peer for one in present]
        staying += (one for one in demand.marks if one in self._away and not self._agents.live(one))
        if self._waits_for_restart(demand, present):
            self._demands.choose(demand, staying)
            return work
        pressed = [one.peer for one in present if self._is_pressed_by(demand, one.peer)]
        leaving = {one for one in pressed if demand.content not in self._pressure.placed(one)}
        holders = (one for one in self._holders.of(demand.content) if one not in demand.chosen)
        known = [*present, *self._basics.live(holders, may_have)]
        candidates = [self._candidate(demand, one, one.peer in leaving) for one in known]
        best = _best(demand, candidates)
        work += len(known) + _PRESSED_COST * len(pressed)
        if not self._is_enough(demand, best):
            best = _best(demand, [*candidates, *self._newcomers(demand, may_have, known)])
            work += len(self._agents)
        peers = dict.fromkeys(one.peer for one in best)
        if sum(one.holds and one.peer != demand.apart for one in best) >= demand.copies:
            staying = self._still_trying(demand, best, candidates)
        self.has_dismissed |= not demand.chosen.keys() <= {*peers, *staying}
        self._demands.choose(demand, [*peers, *staying])
        for peer in demand.chosen:
            if peer in leaving and peer not in peers:
                self._demands.mark(demand, peer, Mark.LEAVING)
            elif demand.marks.get(peer) is Mark.LEAVING:
                self._demands.mark(demand, peer, None)
        return work

    def _waits_for_restart(self, demand: Demand, present: Iterable[AgentRow]) -> bool:
        """Whether copies are missing, but only those of agents that may be restarting."""
        held = sum(self._basics.holds(one.peer, demand.content) for one in present)
        awaited = sum(
            mark is Mark.MISSED and peer in self._away and not self._fails(peer, demand.content)
            for peer, mark in demand.marks.items()
        )
        return held < demand.copies <= held + awaited

    def lets_down(self, demand: Demand, peer: str) -> bool:
        """Whether an agent fails this demand. A placed name can fail beside an intact copy: its
        signer is refused, or its path cannot be switched."""
        if not self._fails(peer, demand.content):
            return False
        return not demand.is_kept or not self._basics.holds(peer, demand.content)

    def _fails(self, peer: str, content: bytes) -> bool:
        agent = self._agents.live(peer)
        return agent is not None and self._failures.has(agent, content)

    def _is_pressed_by(self, demand: Demand, peer: str) -> bool:
        """Whether this copy should make way on its host."""
        if not demand.is_kept or self._pressure.allowance(peer) is None:
            return False
        mark = demand.marks.get(peer)
        return mark is Mark.LEAVING or (mark is None and self._pressure.is_over(peer))

    def _is_spread(self, demand: Demand, zones: Collection[str]) -> bool:
        return len(zones) >= min(demand.copies, self._agents.zones)

    def _is_enough(self, demand: Demand, best: list[Candidate]) -> bool:
        """Whether no other agent could be better than these."""
        able = [one for one in best if one.outlook is Outlook.ABLE and one.peer != demand.apart]
        return len(able) == demand.copies and self._is_spread(demand, {one.zone for one in able})

    def _still_trying(
        self, demand: Demand, best: list[Candidate], candidates: Iterable[Candidate]
    ) -> list[str]:
        """The chosen agents that fail, and would be better than one of ``best`` if they did not."""
        zones = {one.zone for one in best}
        must_move = any(one.outlook is Outlook.LEAVING for one in best)
        return [
            one.peer
            for one in candidates
            if one.is_chosen
            and one.outlook is Outlook.FAILED
            and one.peer != demand.apart
            and (must_move or (len(zones) < demand.copies and one.zone not in zones))
        ]

    def _newcomers(
        self, demand: Demand, may_have: Callable[[AgentRow], bool], known: Iterable[AgentRow]
    ) -> list[Candidate]:
        """The heaviest other agents: enough hosts of each zone with room, and some without."""
        is_hopeful = len(demand.chosen) < demand.copies + EXTRA_MAX
        if not is_hopeful and not self._swarm.is_seeded(demand.content):
            return []
        number, seen = demand.number, {one.peer for one in known}
        able, others = list[Candidate](), list[Candidate]()
        hosts: dict[str, set[str]] = {}
        for agent in sorted(self._agents.rows(), key=lambda one: -weight_of(one.number, number)):
            if len(hosts.get(agent.zone, ())) >= demand.copies:
                continue
            if agent.gone or agent.peer in seen or not may_have(agent):
                continue
            one = self._candidate(demand, agent, is_leaving=False)
            if one.outlook is Outlook.ABLE and one.peer != demand.apart:
                able.append(one)
                hosts.setdefault(one.zone, set()).add(one.host)
                if len(hosts) >= demand.copies:
                    break
            elif is_hopeful:
                others.append(one)
        return [*able, *others]

    def _candidate(self, demand: Demand, agent: AgentRow, is_leaving: bool) -> Candidate:
        peer = agent.peer
        holds, is_chosen = self._basics.holds(peer, demand.content), peer in demand.chosen
        if self.lets_down(demand, peer) or (not holds and self._hides(demand, peer)):
            outlook, holds = Outlook.FAILED, False
        elif is_chosen:  # its room may be less by what it has reserved for this
            outlook = Outlook.LEAVING if is_leaving else Outlook.ABLE
        else:
            outlook = Outlook.ABLE if self._has_room(demand, agent, holds) else Outlook.FULL
        weight = weight_of(agent.number, demand.number)
        return Candidate(outlook, holds, is_chosen, weight, peer, agent.zone, agent.about.host)

    def _hides(self, demand: Demand, peer: str) -> bool:
        """Whether an agent still reports a copy that it has not served for a minute."""
        is_lost = demand.marks.get(peer) in (Mark.LOST, Mark.MISSED)
        return is_lost and peer in self._holders.of(demand.content) and peer not in self._away

    def _has_room(self, demand: Demand, agent: AgentRow, holds: bool) -> bool:
        allowance = self._pressure.allowance(agent.peer) if demand.is_kept else None
        if allowance is not None:
            return demand.size + self._demands.kept_bytes[agent.peer] <= allowance
        return holds or self._basics.has_room(agent, demand.size)


def _best(demand: Demand, candidates: list[Candidate]) -> list[Candidate]:
    others = {one.peer: one for one in candidates if one.peer != demand.apart}
    return [others[peer] for peer in spread(others.values())[: demand.copies]] or candidates

"""Chooses the agents of one demand, from cluster version 5 on. Pure.

To move a copy costs a transfer and risks the copy. So copies move seldom, and are made first:

* No agent is dismissed until the best agents (:mod:`.spread`) hold the content. Until then, agents
  that fail try again, and damaged copies heal each other.
* An agent that fails is joined by another, for as long as there is a source and a host with room.
* So is one that is late with a kept version (:mod:`.spares`).
* A copy that counts moves only to one more zone, or away from a host that needs its room for a
  placed version (:mod:`.pressure`).
* An agent that has lost a copy by a restart stays chosen while it is away. If the demand had all
  its copies until then, no other agent is chosen in its place.

To move a limited placement also stops a server. A release changes who holds the content and who
fails, so neither may move it:

* A host that runs the reference ranks above a chosen one, and that above one that holds the files.
* A chosen host that runs the reference keeps its place when it fails, because the rollout deals
  with that failure. It also keeps its place while it is away, with or without the new content.
* When such a host is replaced, it stays chosen until all the best hosts run the reference.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from tracker_raft.fleet.machine.agents.rendezvous import by_weight, weight_of
from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies import many
from tracker_raft.fleet.machine.copies.demands import Demand, Mark
from tracker_raft.fleet.machine.copies.eligibility import EXTRA_MAX, MayHave
from tracker_raft.fleet.machine.copies.passes import DEMAND_COST
from tracker_raft.fleet.machine.copies.spread import Candidate, Outlook, spread
from tracker_raft.fleet.machine.copies.state import CopyState

_PRESSED_COST: Final = 200
"""The cost of finding what is placed on one agent, in units of one examined agent."""


class Choice:
    """Chooses which agents hold the copies of a demand, and dismisses the others. The caller
    decides when."""

    def __init__(self, state: CopyState) -> None:
        self.has_dismissed = False
        """Whether an agent was dismissed, which gives it room. The caller resets this flag."""
        self._state = state
        self._eligibility = state.eligibility
        self._agents = state.agents
        self._demands = state.demands
        self._pressure = state.pressure
        self.many = many.ManyCopies(state)

    def review(self, demand: Demand) -> int:
        """Repair a demand only if one of its copies has a reason to move."""
        if self.many.takes(demand):
            return self.repair(demand)
        zones = {one.zone for one in map(self._agents.live, demand.chosen) if one is not None}
        troubles = (self._pressure.is_over(one) or self.fails(demand, one) for one in demand.chosen)
        if self._is_spread(demand, zones) and not any(troubles):
            return DEMAND_COST + len(demand.chosen)
        return self.repair(demand)

    def repair(self, demand: Demand) -> int:
        """Choose the agents of a demand again. Return the cost, as a number of agents examined."""
        if self.many.takes(demand):
            work, has_dismissed = self.many.repair(demand)
            self.has_dismissed |= has_dismissed
            return work
        may_have, away = self._eligibility.of(demand), self._state.away
        work = DEMAND_COST + len(demand.chosen)
        present = self._eligibility.live(demand.chosen, may_have)
        present += self._awaited_servers(demand, may_have)
        staying = [one.peer for one in present]
        staying += (one for one in demand.marks if one in away and not self._agents.live(one))
        if self._waits_for_restart(demand, present):
            self._demands.choose(demand, staying)
            return work
        pressed = [one.peer for one in present if self._is_pressed_by(demand, one.peer)]
        leaving = {one for one in pressed if demand.content not in self._pressure.placed(one)}
        candidates = [self._candidate(demand, o, is_leaving=o.peer in leaving) for o in present]
        holders, searched = self._other_holders(demand, may_have, candidates)
        known = [*present, *holders]
        candidates += (self._candidate(demand, one, is_leaving=False) for one in holders)
        best = _best(demand, self._contenders(demand, candidates))
        work += searched + len(known) + _PRESSED_COST * len(pressed)
        if not self._is_enough(demand, best):
            best = _best(demand, [*candidates, *self._newcomers(demand, may_have, known)])
            work += len(self._agents)
        peers = dict.fromkeys(one.peer for one in best)
        holding = (one.peer for one in best if one.holds)
        if demand.is_covered_by(
            o for o in holding if not self._state.spares.is_unproved(demand, o)
        ):
            self.has_dismissed |= self._state.spares.decide(demand)
            staying = self._still_trying(demand, best, candidates)
            staying += self._still_serving(best, candidates)
        self.has_dismissed |= not demand.chosen.keys() <= {*peers, *staying}
        self._demands.choose(demand, [*peers, *staying])
        for peer in demand.chosen:
            if peer in leaving and peer not in peers:
                self._demands.mark(demand, peer, Mark.LEAVING)
            elif demand.marks.get(peer) is Mark.LEAVING:
                self._demands.mark(demand, peer, None)
        self._state.spares.expect(demand)
        return work

    def remaining(self, demand: Demand, peers: list[str]) -> list[str]:
        """Return the agents that the next repair is expected to keep, when ``peers`` has too
        many."""
        if self.many.takes(demand):
            return self.many.remaining(demand, peers)
        holding = {
            peer
            for peer in peers
            if self._eligibility.holds(peer, demand.content) and not self.fails(demand, peer)
            if not self._state.spares.ranks_last(demand, peer, holds=True)
            if not self._state.spares.is_unproved(demand, peer)
        }
        if not demand.is_covered_by(holding):
            return peers
        return [peer for peer in peers if peer in holding or self._state.runs(demand, peer)]

    def fails(self, demand: Demand, peer: str) -> bool:
        """Whether a failure of an agent calls for another one. A placed name can fail beside an
        intact copy, when its signer is refused or its path cannot be switched."""
        state, agent = self._state, self._agents.live(peer)
        if agent is None or not state.failures.has(agent, state.next_content(demand, agent)):
            return False
        if demand.is_kept:
            holds = self._eligibility.holds(peer, demand.content)
            return not holds or state.checks.owes(demand, peer)
        return not (peer in demand.chosen and self._state.runs(demand, peer))

    def _other_holders(
        self, demand: Demand, may_have: MayHave, chosen: list[Candidate]
    ) -> tuple[list[AgentRow], int]:
        """Return the holders that compete with the chosen agents, and the cost of a search. Of many
        holders only the best compete, and only while the chosen ones lack something."""
        holders = self._state.holders.of(demand.content)
        if len(holders) <= many.FEW_MAX or not self._state.features.bounded_entries:
            return self._eligibility.live(holders - demand.chosen.keys(), may_have), 0
        best = _best(demand, chosen)
        if self._is_enough(demand, best) and all(one.holds for one in best):
            return [], 0
        numbers = self._state.matching.numbers
        agents = self._by_preference(demand, {one: numbers[one] for one in holders})
        serving = (one for one in agents if self._eligibility.holds(one.peer, demand.content))
        found = self._search(demand, may_have, serving, demand.chosen, is_hopeful=False)
        return self._eligibility.live((one.peer for one in found), may_have), len(holders)

    def _reports_failure(self, peer: str, content: bytes) -> bool:
        agent = self._agents.live(peer)
        return agent is not None and self._state.failures.has(agent, content)

    def _awaited_servers(self, demand: Demand, may_have: MayHave) -> list[AgentRow]:
        """Return the chosen agents that are gone, but still compete as if they were live."""
        if not self._state.is_limited(demand):
            return []
        awaited = (peer for peer in demand.chosen if self._state.is_awaited_server(demand, peer))
        agents = filter(None, map(self._agents.get, awaited))
        return [one for one in agents if one.gone and may_have(one)]

    def _waits_for_restart(self, demand: Demand, present: Iterable[AgentRow]) -> bool:
        """Whether copies are missing, but only those of agents that may be restarting."""
        held = sum(self._eligibility.holds(one.peer, demand.content) for one in present)
        awaited = sum(
            mark is Mark.MISSED
            and peer in self._state.away
            and not self._reports_failure(peer, demand.content)
            for peer, mark in demand.marks.items()
        )
        return held < demand.copies <= held + awaited

    def _is_pressed_by(self, demand: Demand, peer: str) -> bool:
        """Return whether this copy of a kept version should leave its host, to make room for a
        placed version."""
        if not demand.is_kept or self._pressure.allowance(peer) is None:
            return False
        mark = demand.marks.get(peer)
        return mark is Mark.LEAVING or (mark is None and self._pressure.is_over(peer))

    def _is_spread(self, demand: Demand, zones: Collection[str]) -> bool:
        return len(zones) >= min(demand.copies, self._state.zones_for(demand))

    def _is_enough(self, demand: Demand, best: list[Candidate]) -> bool:
        """Return whether ``best`` has enough able agents in enough zones, so that no others need to
        be searched."""
        able = [one for one in best if one.outlook is Outlook.ABLE and one.peer != demand.apart]
        return len(able) == demand.copies and self._is_spread(demand, {one.zone for one in able})

    def _contenders(self, demand: Demand, candidates: list[Candidate]) -> list[Candidate]:
        """Return the candidates that are compared first. An agent that merely holds the files
        competes for a limited placement only if these are not enough."""
        if not self._state.is_limited(demand):
            return candidates
        return [one for one in candidates if one.is_chosen or one.runs]

    def _still_trying(
        self, demand: Demand, best: list[Candidate], candidates: Iterable[Candidate]
    ) -> list[str]:
        """Return the chosen agents that fail or are late, and would otherwise beat one of
        ``best``."""
        zones = {one.zone for one in best}
        must_move = any(one.outlook is Outlook.LEAVING for one in best)
        return [
            one.peer
            for one in candidates
            if one.is_chosen
            and one.outlook in (Outlook.FAILED, Outlook.LATE)
            and one.peer != demand.apart
            and (must_move or (len(zones) < demand.copies and one.zone not in zones))
        ]

    def _still_serving(self, best: list[Candidate], candidates: Iterable[Candidate]) -> list[str]:
        """Return the chosen agents whose servers must go on until all of ``best`` have one."""
        if all(one.runs for one in best):
            return []
        return [one.peer for one in candidates if one.is_chosen and one.runs]

    def _newcomers(
        self, demand: Demand, may_have: MayHave, known: Iterable[AgentRow]
    ) -> list[Candidate]:
        """Return the best other agents: enough hosts of each zone with room, and some without."""
        is_hopeful = len(demand.chosen) < demand.copies + EXTRA_MAX
        if not is_hopeful and not self._state.swarm.is_seeded(demand.content):
            return []
        agents = self._by_preference(demand, self._state.matching.numbers)
        seen = {one.peer for one in known}
        return self._search(demand, may_have, agents, seen, is_hopeful=is_hopeful)

    def _search(
        self,
        demand: Demand,
        may_have: MayHave,
        agents: Iterable[AgentRow],
        seen: Collection[str],
        *,
        is_hopeful: bool,
    ) -> list[Candidate]:
        able, others = list[Candidate](), list[Candidate]()
        hosts: dict[str, set[str]] = {}
        full, zone_of, zones = set[str](), self._agents.zone_of, self._state.zones_for(demand)
        for agent in agents:
            if zone_of[agent.peer] in full or agent.peer in seen or not may_have(agent):
                continue
            has_enough = len(others) >= max(many.FEW_MAX, demand.copies) or not is_hopeful
            if has_enough and self._state.features.bounded_entries:
                holds = self._eligibility.holds(agent.peer, demand.content)
                if agent.peer not in demand.chosen and not self._has_room(demand, agent, holds):
                    continue
            one = self._candidate(demand, agent, is_leaving=False)
            if one.outlook is Outlook.ABLE and one.peer != demand.apart:
                able.append(one)
                hosts.setdefault(one.zone, set()).add(one.host)
                if len(hosts[one.zone]) >= demand.copies:
                    full.add(one.zone)
                if len(hosts) >= demand.copies or len(full) == zones:
                    break
            elif is_hopeful:
                others.append(one)
        return [*able, *others]

    def _by_preference(self, demand: Demand, numbers: Mapping[str, int]) -> Iterator[AgentRow]:
        """Yield agents by falling weight, but those that run a limited placement first."""
        peers = by_weight(numbers, demand.number)
        if self._state.is_limited(demand):
            running = self._state.servers.running_among(demand.name, peers)
            peers.sort(key=running.__contains__, reverse=True)
        return filter(None, map(self._agents.get, peers))

    def _candidate(self, demand: Demand, agent: AgentRow, *, is_leaving: bool) -> Candidate:
        peer = agent.peer
        holds, is_chosen = self._eligibility.holds(peer, demand.content), peer in demand.chosen
        if self.fails(demand, peer) or (not holds and self._hides(demand, peer)):
            outlook, holds = Outlook.FAILED, False
        elif is_chosen:  # its room may be less by what it has reserved for this copy
            outlook = Outlook.LEAVING if is_leaving else Outlook.ABLE
        else:
            outlook = Outlook.ABLE if self._has_room(demand, agent, holds) else Outlook.FULL
        if outlook is Outlook.ABLE and self._state.spares.ranks_last(demand, peer, holds=holds):
            outlook, holds = Outlook.LATE, False
        return Candidate(
            outlook=outlook,
            runs=self._state.runs(demand, peer),
            keeps_place=is_chosen and self._state.is_limited(demand),
            holds=holds,
            is_chosen=is_chosen,
            weight=weight_of(agent.number, demand.number),
            peer=peer,
            zone=agent.zone,
            host=agent.about.host,
        )

    def _hides(self, demand: Demand, peer: str) -> bool:
        """Whether an agent still reports a copy that it has not served for a minute."""
        is_lost = demand.marks.get(peer) in (Mark.LOST, Mark.MISSED)
        state = self._state
        return is_lost and peer in state.holders.of(demand.content) and peer not in state.away

    def _has_room(self, demand: Demand, agent: AgentRow, holds: bool) -> bool:
        allowance = self._pressure.allowance(agent.peer) if demand.is_kept else None
        if allowance is not None:
            return demand.size + self._demands.kept_bytes[agent.peer] <= allowance
        return holds or self._eligibility.has_room(agent, demand.size)


def _best(demand: Demand, candidates: list[Candidate]) -> list[Candidate]:
    others = {one.peer: one for one in candidates if one.peer != demand.apart}
    return [others[peer] for peer in spread(others.values())[: demand.copies]] or candidates

"""Chooses the agents of a placement with many copies, from cluster version 10 on. Pure.

:mod:`.choice` ranks every chosen agent in each repair, which takes too long for thousands. Here the
agents that can deliver stay without a ranking, and only the difference is chosen or dismissed. The
rules of :mod:`.choice` hold, but an agent that holds the files does not displace a chosen one that
can still fetch them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Set
from itertools import chain, filterfalse, islice
from typing import Final

from tracker_raft.fleet.machine.agents.rendezvous import by_weight
from tracker_raft.fleet.machine.copies.demands import Demand, Mark
from tracker_raft.fleet.machine.copies.eligibility import EXTRA_MAX
from tracker_raft.fleet.machine.copies.passes import DEMAND_COST
from tracker_raft.fleet.machine.copies.state import CopyState

FEW_MAX: Final = 64
"""A repair compares up to this many chosen agents, and as many other holders, one by one."""
_AGENTS_PER_COST: Final = 10
"""The number of agents that set operations pass while one agent is examined."""


class ManyCopies:
    """Repairs the placements for which :meth:`takes` is true."""

    def __init__(self, state: CopyState) -> None:
        self._state = state
        self._agents = state.agents
        self._demands = state.demands

    def takes(self, demand: Demand) -> bool:
        is_large = max(demand.copies, len(demand.chosen)) > FEW_MAX
        return is_large and not demand.is_kept and self._state.features.bounded_entries

    def repair(self, demand: Demand) -> tuple[int, bool]:
        """Return the cost, as a number of agents examined, and whether an agent was dismissed."""
        state, chosen = self._state, demand.chosen.keys()
        possible = state.matching.possible(demand.key)
        running = self._running(demand, chain(chosen, possible))
        present, away = self._present(demand, possible, running)
        failing = self._failing(demand, running)
        able, unfit = present - failing, chosen - present - away
        work = DEMAND_COST + (len(chosen) + len(possible)) // _AGENTS_PER_COST
        coming, going = list[str](), unfit
        if not self._waits_for_restart(demand, present, failing):
            if len(able) < demand.copies or self._lacks_a_zone(demand, able):
                coming = self._newcomers(demand, possible, able, running, failing)
                work += len(possible)
            has_surplus = not coming and len(present) + len(away) > demand.copies
            if has_surplus and len(holding := able & self._holding(demand)) >= demand.copies:
                going = chosen - self._staying(demand, able, holding, running, failing & present)
                work += len(able)
        self._demands.change(demand, coming, going)
        return work, bool(going)

    def remaining(self, demand: Demand, peers: list[str]) -> list[str]:
        """Return the agents that the next repair is expected to keep, when ``peers`` has too
        many."""
        running = self._running(demand, peers)
        holding = self._holding(demand).intersection(peers) - self._failing(demand, running)
        if len(holding) < demand.copies:
            return peers
        return [peer for peer in peers if peer in holding or peer in running]

    # -- the chosen agents ------------------------------------------------------------------------

    def _running(self, demand: Demand, peers: Iterable[str]) -> set[str]:
        is_limited = self._state.is_limited(demand)
        return self._state.servers.running_among(demand.name, peers) if is_limited else set()

    def _present(
        self, demand: Demand, possible: Mapping[str, int], running: Set[str]
    ) -> tuple[set[str], set[str]]:
        """Return the chosen agents that compete, and those that only stay while they are away. A
        drain or other labels dismiss an agent at once, so none of those is left."""
        state, may_have = self._state, self._state.eligibility.of(demand)
        present, away = demand.chosen.keys() & possible.keys(), set[str]()
        for peer in demand.chosen.keys() - self._agents.live_peers:
            if peer in state.away:
                if peer in running and (agent := self._agents.get(peer)) and may_have(agent):
                    present.add(peer)
                elif peer in demand.marks:
                    away.add(peer)
        return present, away

    def _holding(self, demand: Demand) -> set[str]:
        holds = self._state.eligibility.holds
        too_old = self._state.holders.unregistered(demand.chosen)
        return {*demand.holding, *(peer for peer in too_old if holds(peer, demand.content))}

    def _failing(self, demand: Demand, running: Set[str]) -> set[str]:
        """Return the agents, chosen or not, whose failure calls for another one."""
        state, content = self._state, demand.content
        failed = state.failures.of_content(self._agents, content)
        failed -= demand.chosen.keys() & failed & running
        unserved = (demand.marks.keys() & state.holders.of(content)).difference(demand.holding)
        return failed.union(peer for peer in unserved if peer not in state.away)

    def _waits_for_restart(self, demand: Demand, present: Set[str], failing: Set[str]) -> bool:
        """Whether copies are missing, but only those of agents that may be restarting."""
        if not demand.missed:
            return False
        held = len(self._holding(demand) & present)
        missed = (peer for peer, mark in demand.marks.items() if mark is Mark.MISSED)
        awaited = sum(peer in self._state.away and peer not in failing for peer in missed)
        return held < demand.copies <= held + awaited

    def _zones(self, peers: Iterable[str]) -> set[str]:
        return {*map(self._agents.zone_of.__getitem__, peers)}

    def _lacks_a_zone(self, demand: Demand, able: Set[str]) -> bool:
        most = min(demand.copies, self._state.zones_for(demand))
        return most > 1 and len(self._zones(able)) < most

    def _staying(
        self, demand: Demand, able: Set[str], holding: Set[str], running: Set[str], sick: Set[str]
    ) -> Set[str]:
        """Return the chosen agents that stay, now that enough of them hold the content."""
        numbers = self._state.matching.numbers
        ranked = by_weight({peer: numbers.get(peer, 0) for peer in sorted(able)}, demand.number)
        best = {*self._dealt(_first(running, _first(holding, ranked)), ())[: demand.copies]}
        if not best <= holding:
            return demand.chosen.keys()
        zones, zone_of = self._zones(best), self._agents.zone_of
        if len(zones) < demand.copies:  # it would add a zone, so it tries again
            trying = {peer for peer in sick if zone_of[peer] not in zones}
        else:
            trying = set()
        serving = set[str]() if best <= running else (able | sick) & running
        return best.union(trying, serving)

    # -- the others -------------------------------------------------------------------------------

    def _newcomers(
        self,
        demand: Demand,
        possible: Mapping[str, int],
        able: Set[str],
        running: Set[str],
        failing: Set[str],
    ) -> list[str]:
        """Return the agents to choose: as many as are missing, or else one for each empty zone."""
        state, zone_of, missing = self._state, self._agents.zone_of, demand.copies - len(able)
        is_hopeful = len(demand.chosen) < demand.copies + EXTRA_MAX
        if not is_hopeful and not state.swarm.is_seeded(demand.content):
            return []
        zones = self._zones(able) if missing <= 0 else set()
        barred = self._agents.draining().union(demand.chosen)
        others = {o: number for o, number in possible.items() if o not in barred}
        if zones:
            others = {o: number for o, number in others.items() if zone_of[o] not in zones}
        holders = {*state.demands.counted_among(others.keys(), demand.content)}
        ranked = by_weight(others, demand.number)
        ranked = _first(running, _first(holders, ranked))
        hopeful = self._dealt([*filterfalse(failing.__contains__, ranked)], able)
        fit = state.eligibility.with_room(hopeful, demand.size, holders)
        if missing <= 0:
            firsts = dict[str, str]()
            for peer in fit:
                firsts.setdefault(zone_of[peer], peer)
            return [*firsts.values()][: demand.copies - len(zones)]
        found = [*islice(fit, missing)]
        if len(found) < missing and is_hopeful:  # the estimate of their room may be wrong
            found += islice(filterfalse({*found}.__contains__, hopeful), missing - len(found))
            vacant = demand.copies - len(demand.chosen) - len(found)
            found += islice(filter(failing.__contains__, ranked), max(vacant, 0))
        return found

    def _dealt(self, ranked: list[str], beside: Iterable[str]) -> list[str]:
        """Order agents so that they spread over zones and then hosts, together with ``beside``."""
        agents = self._agents
        if agents.hosts < len(agents):
            ranked = _in_rounds(ranked, beside, agents.host_of)
        return _in_rounds(ranked, beside, agents.zone_of) if agents.zones > 1 else ranked


def _in_rounds(ranked: list[str], beside: Iterable[str], group_of: Mapping[str, str]) -> list[str]:
    """Take the best agent of each group, then the second, and so on. Those ``beside`` have taken
    the first places of their groups."""
    taken = dict(Counter(map(group_of.__getitem__, beside)))
    rounds = list[int]()
    for group in map(group_of.__getitem__, ranked):
        rounds.append(place := taken.get(group, 0))
        taken[group] = place + 1
    return [ranked[at] for at in sorted(range(len(ranked)), key=rounds.__getitem__)]


def _first(preferred: Set[str], ranked: list[str]) -> list[str]:
    """Move the preferred agents to the front, and keep the order otherwise."""
    return sorted(ranked, key=preferred.__contains__, reverse=True) if preferred else ranked

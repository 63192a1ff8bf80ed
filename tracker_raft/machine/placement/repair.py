"""Chooses agents for the demands that are not met. Pure.

Rules
-----
* A demand that is met is left alone, so an agent that joins moves no copy.
* An agent that fails stays chosen and tries again, and another one is chosen beside it. Once enough
  hold the content, the others are dismissed.
* After a change that may help, one pass goes over the unmet demands, in slices at the end of
  entries. Without a change there is none. The state of a pass is replicated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from heapq import nlargest
from itertools import islice
from typing import Any, Final, NamedTuple

from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.placement.agents import AgentRow, AgentTable
from tracker_raft.machine.placement.demands import Demand, DemandTable
from tracker_raft.machine.placement.holders import HolderTable
from tracker_raft.machine.placement.rendezvous import weight_of
from tracker_raft.machine.placement.spread import Candidate, Outlook, spread
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.agents import ZONE_LABEL, parse_labels
from tracker_raft.protocol.fields import check_int

EXTRA_MAX: Final = 8
"""Agents that stay chosen beyond the number of copies. Then no more are tried: what fails on so
many hosts would go round the fleet for ever."""
CANDIDATES_MAX: Final = 128
"""Beyond the number of copies, only so many of the best agents are compared by zone."""
SLICE_AGENTS: Final = 2_000
"""A slice ends once it has examined this many agents."""
SLICE_GAP_MS: Final = 100
UNMET, ALL = 1, 2
"""The demands that a pass goes over."""
_DEMAND_COST: Final = 10
"""The work for a demand, counted in agents."""


class _Pass(NamedTuple):
    """The row of ``repair``."""

    name: str
    on: str
    """The key of the last demand that it has seen."""
    scope: int
    next_scope: int
    """Of the pass after it; 0: there is none."""
    due_ms: int


class Repair:
    """The rules of choice, and the running pass."""

    def __init__(
        self,
        digest: Digest,
        agents: AgentTable,
        holders: HolderTable,
        demands: DemandTable,
        swarm: SwarmTable,
        namespaces: NamespaceTable,
    ) -> None:
        self._digest = digest
        self._agents = agents
        self._holders = holders
        self._demands = demands
        self._swarm = swarm
        self._namespaces = namespaces
        self._pass: _Pass | None = None

    # -- one demand -------------------------------------------------------------------------------

    def repair(self, demand: Demand) -> int:
        """Choose again. Returns the work, counted in agents."""
        may_have, copies = self.eligibility(demand), demand.copies
        work = _DEMAND_COST + len(demand.chosen)
        chosen = self._live(demand.chosen, may_have)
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
        possible = self._live(peers, may_have)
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
                left -= self._has_room(agent, demand.size)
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
        return peer in self._holders.of(content)

    def _live(self, peers: Iterable[str], may_have: Callable[[AgentRow], bool]) -> list[AgentRow]:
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
            outlook = Outlook.ABLE if holds or self._has_room(agent, demand.size) else Outlook.FULL
        where = agent.labels.get(ZONE_LABEL, ""), agent.about.host
        return Candidate(outlook, holds, is_chosen, weight_of(agent.number, number), peer, *where)

    def _has_room(self, agent: AgentRow, size: int) -> bool:
        holder, limit = self._holders.get(agent.peer), agent.about.store_limit_bytes
        if holder is None or not holder.has_reported:
            return not limit or size <= limit
        return size + self._demands.kept_bytes[agent.peer] <= holder.room_bytes

    # -- passes -----------------------------------------------------------------------------------

    @property
    def due_ms(self) -> int | None:
        return None if self._pass is None else self._pass.due_ms

    def begin(self, now_ms: int, scope: int = UNMET) -> None:
        """Something has changed that may give other choices."""
        if not (self._demands.all if scope == ALL else self._demands.unmet):
            return
        running = self._pass
        if running is None:
            self._move(_Pass("", "", scope, 0, now_ms + SLICE_GAP_MS))
        elif running.name:
            self._move(running._replace(next_scope=max(running.next_scope, scope)))
        else:
            self._move(running._replace(scope=max(running.scope, scope)))

    def run(self, now_ms: int) -> None:
        """Run a slice if it is due."""
        running = self._pass
        if running is None or now_ms < running.due_ms:
            return
        keys = self._demands.all if running.scope == ALL else self._demands.unmet
        after = keys.irange(running[:2], inclusive=(False, True))
        work = 0
        for name, on in [*islice(after, SLICE_AGENTS // _DEMAND_COST)]:
            work += self.repair(self._demands.all[name, on])
            if work >= SLICE_AGENTS:
                self._move(running._replace(name=name, on=on, due_ms=now_ms + SLICE_GAP_MS))
                return
        self._move(None)
        if running.next_scope:
            self.begin(now_ms, running.next_scope)

    def _move(self, to: _Pass | None) -> None:
        if self._pass is not None:
            self._digest.remove("repair", *self._pass)
        self._pass = to
        if to is not None:
            self._digest.add("repair", *to)

    def table(self) -> Table:
        """``repair``: the fields of the pass, or no row."""
        check = row_checks.each(_check_pass)
        return Table("repair", "repair", lambda _: 0, self._rows_after, check, self._load, None)

    def _rows_after(self, key: int | None) -> Iterator[tuple[int, Row]]:
        if key is None and self._pass is not None:
            yield 0, self._pass

    def _load(self, rows: Iterable[Any]) -> None:
        for row in rows:
            self._move(_Pass(*row))


def _check_pass(name: str, on: str, scope: int, next_scope: int, due_ms: int) -> None:
    if type(name) is not str or type(on) is not str:
        raise ValueError("a pass that is at no demand")
    check_int("scope", scope, UNMET, ALL)
    check_int("next_scope", next_scope, 0, ALL)
    row_checks.numbers(due_ms)

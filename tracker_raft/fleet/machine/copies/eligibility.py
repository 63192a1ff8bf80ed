"""Tells whether an agent may have a copy, has one, or has room for one. Pure.

The rules of all cluster versions share these tests, so old logs depend on their answers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Set
from typing import Final

from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.machine.copies.demands import Demand, DemandTable
from tracker_raft.fleet.protocol.agents import STORE_LABEL, parse_labels
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.swarm.swarm_table import SwarmTable

EXTRA_MAX: Final = 8
"""When this many agents are chosen beyond the number of copies, no more are tried. From cluster
version 5 on, hosts with room are still tried while the content has a source."""

MayHave = Callable[[AgentRow], bool]
"""Tells whether an agent may be chosen for one demand."""


class Eligibility:
    """Checks whether an agent may have a copy, has one, or has room for one."""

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

    def of(self, demand: Demand) -> MayHave:
        """Return a function that says whether an agent may be chosen for ``demand``. It does not
        check that the agent is live."""
        selector, sees = parse_labels(demand.on).items(), self._namespaces.readers(demand.name)
        return lambda agent: (
            selector <= agent.labels.items()
            and (not agent.store or (demand.is_kept and (STORE_LABEL, agent.store) in selector))
            and not self._agents.is_draining(agent)
            and (sees is None or sees(agent.about.actor))
            and (not demand.is_kept or self._holders.get(agent.peer) is not None)
        )

    def live(self, peers: Iterable[str], may_have: MayHave) -> list[AgentRow]:
        """Return the agents among ``peers`` that are live and pass the test."""
        return [one for one in map(self._agents.live, peers) if one is not None and may_have(one)]

    def holds(self, peer: str, content: bytes) -> bool:
        """Return whether an agent has a complete copy of ``content``. Agents before release 0.3.0
        report no copies, so the swarm answers for them."""
        if self._holders.get(peer) is None:
            return bool(self._swarm.has_all(peer, content))
        return self._demands.counts(peer, content)

    def with_room(self, peers: Iterable[str], size: int, holding: Set[str]) -> Iterator[str]:
        """Yield the agents among ``peers`` that have room, or need none because they are
        ``holding`` the content."""
        for peer in peers:
            agent = self._agents.get(peer)
            if agent is not None and (peer in holding or self.has_room(agent, size)):
                yield peer

    def has_room(self, agent: AgentRow, size: int) -> bool:
        """Return whether an agent has room for ``size`` more bytes. Until an agent has reported its
        room, only the limit of its store is known."""
        holder = self._holders.get(agent.peer)
        if holder is None or not holder.has_reported:
            limit = agent.about.store_limit_bytes
            return not limit or size <= limit
        return size + self._demands.kept_bytes.get(agent.peer, 0) <= holder.room_bytes

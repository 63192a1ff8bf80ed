"""The tables that the rules, the choice, the eviction and the replies share. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.placement.agents.holders import HolderTable
from tracker_raft.machine.placement.agents.table import AgentTable
from tracker_raft.machine.placement.copies.conditions import Absences, Failures
from tracker_raft.machine.placement.copies.demands import Demand, DemandTable
from tracker_raft.machine.placement.copies.eligibility import Eligibility
from tracker_raft.machine.placement.copies.passes import Passes
from tracker_raft.machine.placement.copies.pressure import Pressure
from tracker_raft.machine.placement.copies.servers import Servers
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.machine.swarm.swarm_table import SwarmTable


class CopyState:
    """The state of the copies, which outlasts a change of the rules.

    ``placed_on`` returns the references that are placed on an agent. ``wake`` is called with each
    agent whose assignments may have changed.
    """

    def __init__(
        self,
        digest: Digest,
        registry: Registry,
        swarm: SwarmTable,
        namespaces: NamespaceTable,
        agents: AgentTable,
        placed_on: Callable[[str], Iterable[str]],
        wake: Callable[[str], None],
    ) -> None:
        self.registry = registry
        self.swarm = swarm
        self.agents = agents
        self.wake = wake
        self.servers = Servers()
        self.holders = HolderTable(digest)
        self.demands = DemandTable(digest, registry, self.holders, swarm, wake)
        self.eligibility = Eligibility(agents, self.holders, self.demands, swarm, namespaces)
        self.away = Absences(digest)
        self.failures = Failures(digest)
        self.pressure = Pressure(digest, self.holders, self.demands, self.failures, placed_on)
        self.repairs = Passes("repair", digest, self.demands)
        """These passes replace copies that are missing."""
        self.reviews = Passes("review", digest, self.demands)
        """These passes look for copies that should move. They run apart, and delay no repair."""

    def tables(self) -> tuple[Table, ...]:
        parts = self.repairs, self.reviews, self.away, self.failures, self.pressure
        return *self.holders.tables(), *self.demands.tables(), *(one.table() for one in parts)

    def is_limited(self, demand: Demand) -> bool:
        """Whether a demand is a placement whose reference has a concurrency limit."""
        return not demand.is_kept and self.servers.is_limited(demand.name)

    def runs(self, demand: Demand, peer: str) -> bool:
        """Return whether the demand has an ``--at-once`` limit, and this agent's host runs some
        version of it."""
        return self.is_limited(demand) and self.servers.runs(demand.name, peer)

    def is_awaited_server(self, demand: Demand, peer: str) -> bool:
        """Whether an agent is away, and keeps its place because its host runs the reference."""
        return peer in self.away and self.runs(demand, peer)

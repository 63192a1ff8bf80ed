"""The tables that the rules, the choice, the eviction and the replies share. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice

from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.rendezvous import ChosenAgents
from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.machine.attempts import BASE_NAMES_MAX
from tracker_raft.fleet.machine.copies.checks import Checks
from tracker_raft.fleet.machine.copies.conditions import Absences, Failures
from tracker_raft.fleet.machine.copies.demands import KEPT, Demand, DemandTable
from tracker_raft.fleet.machine.copies.eligibility import Eligibility
from tracker_raft.fleet.machine.copies.passes import Passes
from tracker_raft.fleet.machine.copies.pressure import Pressure
from tracker_raft.fleet.machine.copies.servers import Servers
from tracker_raft.fleet.machine.copies.spares import Spares
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.protocol.agents import STORE_LABEL, FetchState, parse_labels
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.records import FileRecord
from tracker_raft.versions import Features


class CopyState:
    """The state of the copies, which outlasts a change of the rules.

    ``placed_on`` returns the references that are placed on an agent. ``wake`` is called with each
    agent whose assignments may have changed.
    """

    def __init__(
        self,
        digest: Digest,
        features: Features,
        registry: Registry,
        pushed: PushedVersions,
        swarm: SwarmTable,
        namespaces: NamespaceTable,
        agents: AgentTable,
        matching: ChosenAgents,
        placed_on: Callable[[str], Iterable[str]],
        wake: Callable[[str], None],
    ) -> None:
        self.features = features
        self.registry = registry
        self.pushed = pushed
        self.swarm = swarm
        self.agents = agents
        self.matching = matching
        self.wake = wake
        self.servers = Servers()
        self.holders = HolderTable(digest)
        self.demands = DemandTable(digest, features, registry, self.holders, swarm, wake)
        self.eligibility = Eligibility(agents, self.holders, self.demands, swarm, namespaces)
        self.checks = Checks(digest, features, agents, self.demands, self._is_placed_on, wake)
        self._namespaces = namespaces
        self.away = Absences(digest)
        self.failures = Failures(digest)
        self.pressure = Pressure(digest, self.holders, self.demands, self.failures, placed_on)
        self.spares = Spares(digest, self)
        self.demands.on_gained, self.demands.on_dismissed = (
            self.spares.gained,
            self.spares.dismissed,
        )
        self.repairs = Passes("repair", digest, self.demands)
        """These passes replace copies that are missing."""
        self.reviews = Passes("review", digest, self.demands)
        """These passes look for copies that should move. They run apart, and delay no repair."""

    def tables(self) -> tuple[Table, ...]:
        return (
            *self.holders.tables(),
            *self.demands.tables(),
            *(one.table() for one in (self.repairs, self.reviews, self.away)),
            *self.failures.tables(),
            self.pressure.table(),
            *self.checks.tables(),
            *self.spares.tables(),
        )

    def _is_placed_on(self, name: str, peer: str) -> bool:
        return self.servers.is_placed_on(name, peer)

    def count_others(self, peer: str, content: bytes, enough: int) -> int:
        """Count the copies on other agents that are not draining, up to ``enough``."""
        others = (self.agents.live(one) for one in self.demands.counted(content) if one != peer)
        staying = (one for one in others if one is not None and not self.agents.is_draining(one))
        return len([*islice(staying, enough)])

    def built_on(self, base: bytes) -> list[Demand]:
        """Return the demands of the running pushes that have this content as their base."""
        pushes = self.pushed.attempts.building_on(base)
        return [*filter(None, (self.demands.all.get((one.versioned, KEPT)) for one in pushes))]

    def base_first(self, demand: Demand, agent: AgentRow) -> FileRecord | None:
        """Return the base that an agent must fetch before a pushed version. Its publisher has only
        the new files, so one of the chosen agents needs the others."""
        registry, counts = self.registry, self.demands.counts
        push = self.pushed.attempts.get(demand.name.partition("@")[0], demand.content)
        if push is None or not (demand.is_kept and push.is_running and push.base):
            return None
        said = self.failures.report_of(agent, push.base)
        has_begun = said is not None and said.state == FetchState.FETCHING
        others = filter(None, map(self.agents.live, () if has_begun else demand.chosen))
        sources = [agent.peer, *(o.peer for o in others if not self.failures.has(o, push.content))]
        if any(counts(peer, push.base) or counts(peer, push.content) for peer in sources):
            return None
        names = registry.names_of(push.base, BASE_NAMES_MAX)
        seen = (name for name in names if self._namespaces.sees(agent.about.actor, name))
        records = (one for name in seen for one in registry.records_of(name))
        base = next((one for one in records if one.content == push.base), None)
        # Without a whole copy anywhere, a damaged one may still have all that the push inherits.
        return base if base and (base.origin or self.swarm.is_seeded(push.base)) else None

    def next_content(self, demand: Demand, agent: AgentRow) -> bytes:
        """Return the content that an agent works on for a demand."""
        base = self.base_first(demand, agent)
        return demand.content if base is None else bytes(base.content)

    def store_of(self, demand: Demand) -> str:
        """Return the :class:`peer.Store` whose instances meet a demand, or "" for the fleet."""
        return parse_labels(demand.on).get(STORE_LABEL, "") if self.features.stores else ""

    def zones_for(self, demand: Demand) -> int:
        """Return the most zones over which the copies of a demand could spread."""
        return self.agents.zones_of(self.store_of(demand))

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

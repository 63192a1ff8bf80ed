"""Applies the operations on copies: the reports of agents, drains, and kept versions. Pure.

The table records each change, and then passes it to the rules of the cluster's version, which
decide what to repair.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from copy import replace
from heapq import nsmallest
from itertools import islice
from typing import Any, Final

from tracker_raft.errors import Conflict, LimitReached, NotFound
from tracker_raft.fleet.machine.agents.holders import Holder
from tracker_raft.fleet.machine.agents.rendezvous import ChosenAgents
from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.machine.attempts import Kept
from tracker_raft.fleet.machine.copies import replies
from tracker_raft.fleet.machine.copies.demands import KEPT, Demand
from tracker_raft.fleet.machine.copies.eviction import (
    ANY_PURPOSE,
    Eviction,
    Need,
    Purpose,
)
from tracker_raft.fleet.machine.copies.hosts_for import HostsFor
from tracker_raft.fleet.machine.copies.passes import ALL
from tracker_raft.fleet.machine.copies.rules import CurrentRules, Rules
from tracker_raft.fleet.machine.copies.servers import Servers
from tracker_raft.fleet.machine.copies.state import CopyState
from tracker_raft.fleet.machine.legacy.copies4 import LegacyRules
from tracker_raft.fleet.machine.legacy.eviction8 import Eviction8
from tracker_raft.fleet.machine.legacy.eviction9 import Eviction9
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.protocol import copies as ops
from tracker_raft.machine.access.namespaces import NamespaceTable, View
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.deletion_rules import in_order
from tracker_raft.versions import Features

KEPT_MAX: Final = 100_000
"""A cluster keeps up to this many versions."""
TO_FETCH_MAX: Final = 32
"""An agent is assigned up to this many kept versions. The next ones follow when it holds these."""
FAILING_MAX: Final = 400
"""The most kept versions that an agent is assigned to try again, after it failed to fetch them."""


class CopyTable:
    """The copies of a cluster. A method that raises has changed nothing.

    ``placed`` returns the placed references of a name, and ``placed_on`` those on an agent.
    ``wake`` is called with each agent whose assignments may have changed.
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
        placed: Callable[[str], Iterable[str]],
        placed_on: Callable[[str], Iterable[str]],
        wake: Callable[[str], None],
    ) -> None:
        self._state = state = CopyState(
            digest, features, registry, pushed, swarm, namespaces, agents, matching, placed_on, wake
        )
        self.holders = state.holders
        self.demands = state.demands
        self.failures = state.failures
        self.eligibility = state.eligibility
        self.hosts_for = HostsFor(agents, self.holders, namespaces)
        self._features = features
        self._current, self._rules4 = CurrentRules(state), LegacyRules(state)
        swarm.on_seeder, swarm.dependents = self._seeder_changed, self.demands.all
        self.checks, self.spares = state.checks, state.spares
        self._evictions = Eviction(state), Eviction9(state)
        self.eviction8 = Eviction8(state, placed)
        self._registry = registry
        self._attempts = pushed.attempts
        self._agents = agents
        self._touched: dict[str, None] = {}
        """The names that this entry has changed, and that their demands have yet to follow."""

    def tables(self) -> tuple[Table, ...]:
        return self._state.tables()

    # -- choosing ---------------------------------------------------------------------------------

    @property
    def _rules(self) -> Rules:
        return self._current if self._features.served_copies else self._rules4

    def _seeder_changed(self, peer: str, content: bytes) -> None:
        self._rules.seeder_changed(peer, content)

    @property
    def servers(self) -> Servers:
        """The object to ask which version the server on each host has loaded. The rollouts
        install their own object here."""
        return self._state.servers

    @servers.setter
    def servers(self, servers: Servers) -> None:
        self._state.servers = servers

    def servers_changed(self, now_ms: int) -> None:
        """Schedule repairs after a host began or ceased to run a reference, so that its predecessor
        can be dismissed."""
        self._state.repairs.begin(now_ms)

    def repair(self, demand: Demand) -> int:
        """Choose the agents of a demand again. Return the cost, as a number of agents examined."""
        return self._rules.repair(demand)

    def reconsider(self, now_ms: int) -> None:
        """Schedule repairs, because a host may now take more copies or must give some away."""
        self._rules.reconsider(now_ms)

    def rights_changed(self, now_ms: int) -> None:
        self._state.repairs.begin(now_ms, ALL)

    @property
    def due_ms(self) -> int | None:
        """The time at which the next entry has work to do here, or None if there is no work."""
        times = (
            self._state.repairs.due_ms,
            self._state.reviews.due_ms,
            self._state.away.due_ms,
            self.spares.due_ms,
            self.checks.due_ms,
        )
        return min((time_ms for time_ms in times if time_ms is not None), default=None)

    def end_entry(self, now_ms: int) -> None:
        self._rules.end_entry(now_ms)
        self.checks.end_entry()

    # -- agents -----------------------------------------------------------------------------------

    def register(self, peer: str, run: int, now_ms: int) -> None:
        """Register an agent as one that reports copies. A new process starts without copies, and
        reports them again."""
        holder = self.holders.get(peer)
        if holder is None or holder.run != run:
            self._forget_process(peer)
            self.holders.revise(Holder(peer, run, holder.revision if holder else 0), now_ms)
            self._state.wake(peer)
            self._state.repairs.begin(now_ms)
            if holder is not None:
                self._rules.agent_restarted(peer, now_ms)

    def ask_for_reports(self, now_ms: int) -> None:
        """Make every agent report its copies again, with the fields of a new cluster version."""
        for peer in sorted(one.peer for one in self._agents.rows()):
            self.ask_for_report(peer, now_ms)

    def ask_for_report(self, peer: str, now_ms: int) -> None:
        """Make an agent compare all its copies with those that count."""
        if (holder := self.holders.get(peer)) is not None:
            self.holders.revise(holder, now_ms)
            self._state.wake(peer)

    def agent_reported(self, before: AgentRow | None, agent: AgentRow, now_ms: int) -> None:
        if before is None or before.gone or not before.is_like(agent):
            self._dismiss_unfit(agent)
            self._rules.agent_joined(agent, now_ms)
        else:
            self.follow_names(now_ms)
            self._rules.agent_reported(before, agent, now_ms)

    def report_failures(self, said: ops.ReportFailures, now_ms: int) -> dict[str, Any]:
        """Record the contents that an agent fails to fetch. Raises :class:`NotFound` or
        :class:`LimitReached`."""
        self.holders.require(said.peer)
        agent = self._agents.get(said.peer)
        assert agent is not None  # a holder ends with the lease of its agent
        before = self.failures.of(agent)
        self.failures.replace(said.peer, said.failures, said.codes)
        self.follow_names(now_ms)
        self._rules.failures_reported(agent, before, now_ms)
        return {}

    def agent_gone(self, peer: str, now_ms: int) -> None:
        chosen_for = self.demands.of_peer(peer)
        self._forget_process(peer)
        self.holders.drop(peer)
        self._rules.agent_gone(peer, chosen_for, now_ms)
        if chosen_for:
            self._state.repairs.begin(now_ms)

    def _forget_process(self, peer: str) -> None:
        self.failures.replace(peer, ())
        self._state.pressure.end(peer)
        self.checks.set_able(peer, is_able=False)
        self.demands.forget_unchosen(peer)
        for content in self.holders.remove_all(peer):
            self.demands.recount(peer, content)

    def _dismiss_unfit(self, agent: AgentRow) -> None:
        for demand in self.demands.of_peer(agent.peer):
            if not self._state.eligibility.of(demand)(agent):
                self.demands.dismiss(demand, agent.peer)

    def drain(self, wanted: ops.Drain, now_ms: int) -> list[str]:
        """Start or undo the drain of a host, and return its agents. Raises :class:`NotFound` or
        :class:`LimitReached`."""
        meant = self._agents.drain(wanted.host, undo=wanted.undo)
        for agent in meant:
            self._dismiss_unfit(agent)
        self.reconsider(now_ms)
        return [agent.peer for agent in meant]

    # -- their copies -----------------------------------------------------------------------------

    def report(self, said: ops.ReportCopies, now_ms: int) -> dict[str, Any]:
        """Record the copies that an agent has gained or lost, and its room. Raises
        :class:`NotFound` or :class:`Conflict`."""
        peer, holder = said.peer, self.holders.require(said.peer)
        if said.revision != holder.revision:
            raise Conflict(
                f"the copies of {peer!r} are at revision {holder.revision}, not {said.revision}; "
                f"nothing was changed"
            )
        self.follow_names(now_ms)
        for content in said.lost:
            self.demands.set_held(peer, content, held=False)
        refused, agent = list[bytes](), self._agents.get(peer)
        is_instance = agent is not None and bool(agent.store)  # it frees only what it has reported
        for content in said.held:
            has_room = not self.holders.is_full(peer) or peer in self.holders.of(content)
            demands = self.demands.of_content(content)
            if has_room or is_instance or any(peer in one.chosen for one in demands):
                self.demands.set_held(peer, content, held=True)
            else:
                refused.append(content)
        self.checks.report(said)
        for versioned in self.checks.open_ones():
            content = self.demands.resolve(versioned, staged=True)[0]
            if not self._attempts.running_with(content):  # else the push's end settles it
                self.checks.settle(versioned)
        after = holder._replace(has_reported=True, room_bytes=said.room_bytes, ready=said.ready)
        revision = self.holders.revise(after, now_ms)
        self._rules.copies_reported(said, holder, now_ms)
        return {"revision": revision, "refused": refused}

    @property
    def _eviction(self) -> Eviction:
        current, frozen = self._evictions
        return current if self._features.room_for_pushes else frozen

    def release(self, wanted: ops.ReleaseCopies, now_ms: int) -> dict[str, Any]:
        """Let an agent evict the copies that are not needed. They end in this same step, so when
        two agents ask for the last two copies at once, the second one in the log is refused."""
        self.follow_names(now_ms)
        peer, holder, registry = wanted.peer, self.holders.get(wanted.peer), self._registry
        purpose = Purpose(wanted.room_for, wanted.last_resort, wanted.only_duplicates)
        needed = [
            content
            for content in wanted.contents
            if (holder is None and not registry.names_of(content, 1))
            or self.need(peer, content, purpose) is not None
        ]
        if needed and wanted.room_for:
            return {"needed": needed}
        for content in (one for one in wanted.contents if one not in needed):
            self.demands.set_held(peer, content, held=False)
            # An older agent that is refused a part of its plan may evict nothing after all.
            if (wanted.last_resort or not needed) and not self.holders.of(content):
                self._eviction.evicted(peer, content, purpose)
        if holder is not None and len(needed) < len(wanted.contents):
            self.holders.revise(holder, now_ms)
            self._state.wake(peer)
        return {"needed": needed}

    def need(self, peer: str, content: bytes, purpose: Purpose = ANY_PURPOSE) -> Need | None:
        """Return why ``peer`` must keep its copy, or None if it may evict it."""
        rules = self._eviction if self._features.reasons else self.eviction8
        return rules.need(peer, content, purpose)

    def reasons(self, wanted: ops.ReadReasons, sees: View | None) -> dict[str, Any]:
        """Return the reply to ``reasons``."""
        contents = wanted.contents or self._page(wanted.agent, b"")[0]
        rows = (
            {"content": content, "name": version, "reasons": [*map(str, in_order(reasons))]}
            for content, version, reasons in self._eviction.shown(wanted.agent, contents)
            if reasons and (sees is None or sees(version.partition("@")[0]))
        )
        return {"copies": [*islice(rows, 2 * ops.CONTENTS_MAX)]}

    def ranks(self, wanted: ops.ReadRanks) -> dict[str, Any]:
        """Return the reply to ``ranks``."""
        found = (self._eviction.worth(wanted.peer, one, wanted.room_for) for one in wanted.contents)
        return {"copies": [{"rank": int(one.rank), "surplus": one.is_surplus} for one in found]}

    def held(self, wanted: ops.ReadHeldCopies) -> dict[str, Any]:
        """Return one page of an agent's copies, and whether each is needed. Raises
        :class:`NotFound`."""
        holder = self.holders.require(wanted.peer)
        contents, more = self._page(wanted.peer, wanted.after)
        peer, purpose = wanted.peer, Purpose(wanted.room_for, wanted.last_resort)
        rows = [{"content": one, "needed": bool(self.need(peer, one, purpose))} for one in contents]
        return {"revision": holder.revision, "run": holder.run, "copies": rows, "more": more}

    def needed(self, wanted: ops.ReadNeededCopies) -> dict[str, Any]:
        """Return one page of the copies that an agent must not evict. Raises :class:`NotFound`."""
        if not self.holders.require(wanted.agent).has_reported:
            raise NotFound(f"agent {wanted.agent!r} has not reported its copies yet")
        contents, more = self._page(wanted.agent, wanted.after)
        needs = filter(None, (self.need(wanted.agent, content) for content in contents))
        rows = [{"name": one.name, "planned": one.is_planned} for one in needs]
        last = (one for one in contents if not self._state.count_others(wanted.agent, one, 1))
        saved = sum(map(self._registry.backed_up.needs, last))
        after = contents[-1] if more else b""
        return {"copies": rows, "after": after, **({"backed_up": saved} if saved else {})}

    def _page(self, peer: str, after: bytes) -> tuple[list[bytes], bool]:
        contents = [*islice(self.holders.contents(peer, after), ops.CONTENTS_MAX + 1)]
        return contents[: ops.CONTENTS_MAX], len(contents) > ops.CONTENTS_MAX

    # -- kept versions ----------------------------------------------------------------------------

    def keep(self, wanted: ops.KeepVersion, now_ms: int) -> dict[str, Any]:
        """Set how many copies of a version the cluster keeps, where 0 ends the request. Raises
        :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
        self.follow_names(now_ms)
        key = self._registry.by_name(wanted.name).versioned, KEPT
        self.require_storeless(key[0])
        if not wanted.copies:
            self.demands.drop(key)
            self.checks.settle(key[0])
            self._rules.keeping_ended(now_ms)
            return self.copies_of(wanted.name)
        self.require_room(key[0])
        self.demand(replace(wanted, name=key[0]))
        return self.copies_of(wanted.name)

    def store_of(self, versioned: str) -> str:
        """Return the :class:`peer.Store` that keeps a version, or ""."""
        demand = self.demands.all.get((versioned, KEPT))
        return "" if demand is None else self._state.store_of(demand)

    def require_storeless(self, versioned: str) -> None:
        """Raise :class:`Conflict` if a store keeps a version. A version has one request for copies,
        so another one would take it out of its store."""
        if store := self.store_of(versioned):
            raise Conflict(
                f"the store {store!r} keeps {versioned!r} until it is removed; nothing was "
                f"changed. For another number of copies, put it again with that 'copies'. To bring "
                f"it to agents too, use 'place'"
            )

    def require_room(self, versioned: str) -> None:
        """Raise :class:`LimitReached` if keeping this version would exceed the limit on kept
        versions."""
        if (versioned, KEPT) not in self.demands.all and self.kept >= KEPT_MAX:
            raise LimitReached(
                f"{self.kept} versions are kept, limit {KEPT_MAX}; {versioned!r} is not. Remove "
                f"old versions first"
            )

    def demand(
        self, wanted: ops.KeepVersion, able: Collection[str] | None = None, base: bytes = b""
    ) -> None:
        """Store a request for copies of ``NAME@vN``, and choose its agents. If ``able`` is given,
        only those agents count for ``or_fewer``. Those that hold the content ``base`` come
        first."""
        key = wanted.name, KEPT
        on, copies, apart = wanted.on, wanted.copies, wanted.apart
        demand = self.demands.put(Demand(key, on, copies, copies, apart))
        if wanted.check:
            holding = self.holders.of(demand.content)
            self.checks.open(demand, self._registry.index, wanted.inherited, holding)
        if base and not demand.chosen:
            holders = sorted({*self.holders.of(base)}.intersection(able or ()))
            self.demands.choose(
                demand, [one for one in holders if one != apart][:copies] or holders
            )
        self.repair(demand)
        chosen = (peer for peer in demand.chosen if able is None or peer in able)
        others = sum(peer != apart and bool(self._agents.live(peer)) for peer in chosen)
        if wanted.or_fewer and others < copies:
            self.demands.put(Demand(key, on, copies, max(others, 1), apart))

    def adopt(self, demand: Demand, content: bytes, peers: list[str], now_ms: int) -> None:
        """Store the demand of a new version that ``peers`` have synced and serve. Their copies
        count before they report them, so they get no assignment."""
        self.follow_names(now_ms)
        for peer in peers:
            self._state.swarm.add_whole(peer, content)
            self.demands.set_held(peer, content, held=True)
        self.demands.choose(self.demands.put(demand), peers)

    def asked(self, versioned: str) -> Kept | None:
        """Return the copies that are requested for a version, or None if it is not kept."""
        demand = self.demands.all.get((versioned, KEPT))
        return None if demand is None else demand.row[1:]

    def ask_again(self, versioned: str, before: Kept | None, now_ms: int) -> None:
        """Restore the request for copies that :meth:`asked` returned earlier. Drop it if there was
        none, or if the version is gone."""
        key = versioned, KEPT
        if before is not None and self.demands.resolve(versioned)[0]:
            self.repair(self.demands.put(Demand(key, *before)))
        else:
            self.demands.drop(key)
        self.checks.settle(versioned)
        self.reconsider(now_ms)

    def is_complete(self, versioned: str) -> bool:
        """Whether a version is kept, and has its copies."""
        demand = self.demands.all.get((versioned, KEPT))
        return demand is not None and len(self.checks.confirmed(demand)) >= demand.least

    def name_changed(self, name: str) -> None:
        if self.demands.concern(name):
            self._touched[name] = None

    def follow_names(self, now_ms: int) -> None:
        """Let placements follow their names, and end the demands for versions that are gone."""
        if not self._touched:
            return
        touched, self._touched = self._touched, {}
        for name in touched:
            for one in self.demands.of_name(name):
                if self.demands.resolve(one.name, staged=one.is_kept) == (one.content, one.size):
                    self.demands.follow_stage(one)
                    continue
                if one.is_kept:
                    self.demands.drop(one.key)
                    self.checks.settle(one.name)
                else:
                    self.demands.put(Demand(one.key, one.on, one.copies, one.least))
                self.reconsider(now_ms)

    @property
    def kept(self) -> int:
        """The number of kept versions."""
        return self.demands.kept

    @property
    def missing(self) -> int:
        """The number of kept versions with fewer copies than wanted."""
        return len(self.demands.missing)

    # -- reads ------------------------------------------------------------------------------------

    def chosen(self, demand: Demand) -> list[str]:
        """Return the agents of a demand as replies show them."""
        return replies.chosen(self._state, self._rules, demand)

    def to_fetch(self, agent: AgentRow) -> tuple[list[str], list[str]]:
        """Return two queues of the kept versions that an agent must fetch or check: those to try,
        and those that have failed. They are apart so that failures cannot starve other versions.
        When a queue is too long, the versions that no peer serves are left out first."""
        fresh, failed = list[tuple[bool, bool, str]](), list[tuple[bool, bool, str]]()
        due = dict[str, bytes]()
        for one in (*self.demands.lacked_by(agent.peer), *self.checks.owed_by(agent.peer)):
            base = self._state.base_first(one, agent)
            due |= {one.name: one.content} if base is None else {base.versioned: base.content}
        for name, content in due.items():
            order = not self._state.swarm.is_seeded(content), content not in agent.reports
            (failed if self.failures.has(agent, content) else fresh).append((*order, name))
        if not due:
            return [], []
        return (
            sorted(name for *_, name in nsmallest(TO_FETCH_MAX, fresh)),
            [name for *_, name in nsmallest(FAILING_MAX, failed)],
        )

    def read_copies(self, name: str) -> dict[str, Any]:
        """Return the reply to ``copies``. ``keep`` answers without ``on``, because a write's reply
        is replicated state, and old logs must give the same one."""
        found = self.copies_of(name)
        demand = self.demands.all.get((self._registry.by_name_or_staged(name).versioned, KEPT))
        return {**found, "on": demand.on} if demand and demand.on else found

    def copies_of(self, name: str) -> dict[str, Any]:
        """Return the reply to ``copies``. Raises :class:`NotFound`."""
        return replies.copies_of(self._state, self._rules, name)

    def missing_page(self, wanted: ops.ReadMissingCopies, sees: View | None) -> dict[str, Any]:
        """Return the reply to ``missing_copies``."""
        return replies.missing_page(self.demands, wanted, sees)

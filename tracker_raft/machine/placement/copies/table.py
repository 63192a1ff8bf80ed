"""Counted copies: what agents report, what is kept, and who may evict what. Pure.

Rules
-----
* From cluster version 5 on, a copy counts only while the swarm lists its agent as having all of it.
* An agent may evict a copy unless it is *needed*: the agent is chosen for it, or too few others
  hold it. A demand needs its number of copies, any other placed or tagged version one.
* A release ends the copy in the same step. So of two agents that ask at once, the second one in the
  log is refused.
* Copies on a draining host are needed like any other, but allow nobody else to evict.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from heapq import nsmallest
from itertools import islice, takewhile
from typing import Any, Final, NamedTuple

from tracker_raft.errors import Conflict, LimitReached, NotFound
from tracker_raft.machine.access.namespaces import NamespaceTable, View
from tracker_raft.machine.names.attempts import Kept
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.placement.agents.holders import Holder, HolderTable
from tracker_raft.machine.placement.agents.table import AgentRow, AgentTable
from tracker_raft.machine.placement.copies.choice import Choice
from tracker_raft.machine.placement.copies.conditions import Absences, Failures
from tracker_raft.machine.placement.copies.demands import KEPT, Demand, DemandTable, Mark
from tracker_raft.machine.placement.copies.fetching import progress_of
from tracker_raft.machine.placement.copies.hosts_for import HostsFor
from tracker_raft.machine.placement.copies.passes import ALL, SLICE_AGENTS, Passes
from tracker_raft.machine.placement.copies.pressure import Pressure
from tracker_raft.machine.placement.copies.repair import Repair
from tracker_raft.machine.placement.copies.servers import Servers
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol import copies as ops
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord

KEPT_MAX: Final = 100_000
"""Kept versions of a cluster."""
TO_FETCH_MAX: Final = 32
"""Kept versions in the assignments of an agent. The next follow when it holds these."""
FAILING_MAX: Final = 400
"""Kept versions beyond those, which the agent has failed to get and tries again."""
PEERS_SHOWN: Final = 100
HOSTS_SHOWN: Final = 500
"""Of those that are chosen for a kept version."""
NAMES_MAX: Final = 16
"""Names of a content that are searched for tags. With more, it counts as tagged."""


class Need(NamedTuple):
    """Why a copy must stay."""

    name: str
    is_planned: bool
    """A demand replaces it."""


class CopyTable:
    """A method that raises has changed nothing.

    ``placed`` returns the placed references of a name, ``placed_on`` those on an agent. ``wake`` is
    called with each agent whose assignments may have changed.
    """

    def __init__(
        self,
        digest: Digest,
        registry: Registry,
        swarm: SwarmTable,
        namespaces: NamespaceTable,
        agents: AgentTable,
        placed: Callable[[str], Iterable[str]],
        placed_on: Callable[[str], Iterable[str]],
        wake: Callable[[str], None],
    ) -> None:
        self.servers = Servers()
        """Says what the hosts run. The rollouts replace it at cluster version 6."""
        self.holders = HolderTable(digest)
        self.demands = DemandTable(digest, registry, self.holders, swarm, wake)
        self.failures = Failures(digest)
        self.hosts_for = HostsFor(agents, self.holders, namespaces)
        self._away = Absences(digest)
        self._pressure = Pressure(digest, self.holders, self.demands, self.failures, placed_on)
        sources = agents, self.holders, self.demands, swarm
        self._rules = Repair(*sources, namespaces)
        self._choice = Choice(self._rules, *sources, self._away, self.failures, self._pressure)
        self._repairs = Passes("repair", digest, self.demands, self.repair)
        self._reviews = Passes("review", digest, self.demands, self._choice.review)
        """Look for copies that should move. They are apart, so that they delay no repair."""
        self._converges = False
        """Whether the cluster is at version 5."""
        self._stirred: dict[bytes, None] = {}
        """Contents for which this entry has changed who holds, serves or fails to get them."""
        self._withdrawn: dict[str, None] = {}
        """Agents that have ceased to serve a copy in this entry, as one does that stops."""
        self._registry = registry
        self._swarm = swarm
        self._agents = agents
        self._placed = placed
        self._wake = wake
        self._touched: dict[str, None] = {}
        """Names that this entry has changed."""

    def tables(self) -> tuple[Table, ...]:
        parts = self._repairs, self._reviews, self._away, self.failures, self._pressure
        return *self.holders.tables(), *self.demands.tables(), *(one.table() for one in parts)

    # -- choosing ---------------------------------------------------------------------------------

    def converge(self) -> None:
        """The cluster is at version 5."""
        if not self._converges:
            self._converges = True
            self.demands.count_only_served()
            self._swarm.on_seeder = self._seeder_changed

    def _seeder_changed(self, peer: str, content: bytes) -> None:
        if self.demands.recount(peer, content):
            self._stirred[content] = None
            if peer in self.holders.of(content) and not self.demands.counts(peer, content):
                self._withdrawn[peer] = None

    def repair(self, demand: Demand) -> int:
        """Choose again. Returns the work, counted in agents."""
        return (self._choice if self._converges else self._rules).repair(demand)

    def reconsider(self, now_ms: int) -> None:
        """A host may take copies that it could not take before, or must give some away."""
        self._repairs.begin(now_ms)
        if self._converges and (self._agents.zones > 1 or self._pressure):
            self._reviews.begin(now_ms, ALL)

    @property
    def due_ms(self) -> int | None:
        times = self._repairs.due_ms, self._reviews.due_ms, self._away.due_ms
        return min((time_ms for time_ms in times if time_ms is not None), default=None)

    def end_entry(self, now_ms: int) -> None:
        for peer in self._withdrawn:
            self._away.begin(peer, now_ms)
        self._withdrawn.clear()
        if self._away.expire(now_ms):
            self._repairs.begin(now_ms)
        if self._stirred:
            self._repair_stirred(now_ms)
        self._repairs.run(now_ms)
        self._reviews.run(now_ms)
        if self._choice.has_dismissed:
            self._choice.has_dismissed = False
            self.reconsider(now_ms)

    def _repair_stirred(self, now_ms: int) -> None:
        """At once: nobody is to see that all have failed while another agent could try. Only what
        exceeds a slice takes a pass, so one push costs the same beside any number of others."""
        stirred, self._stirred, work = sorted(self._stirred), {}, 0
        for content in stirred:
            for demand in self.demands.of_content(content):
                if work >= SLICE_AGENTS:
                    self._repairs.begin(now_ms)
                    return
                work += 1 if demand.is_met and demand.is_kept else self.repair(demand)

    # -- agents -----------------------------------------------------------------------------------

    def register(self, peer: str, run: int, now_ms: int) -> None:
        holder = self.holders.get(peer)
        if holder is None or holder.run != run:
            if holder is not None and self._converges:
                self._away.begin(peer, now_ms)
            self._forget_process(peer)
            self.holders.revise(Holder(peer, run, holder.revision if holder else 0), now_ms)
            self._wake(peer)
            self._repairs.begin(now_ms)

    def agent_reported(self, before: AgentRow | None, agent: AgentRow, now_ms: int) -> None:
        if before is None or before.gone or not before.is_like(agent):
            self._dismiss_unfit(agent)
            self.reconsider(now_ms)
            self._measure_pressure(agent.peer, now_ms)
            return
        self.follow_names(now_ms)
        if self._converges:
            self._failures_changed(agent, self.failures.of(before), now_ms)
            return
        contents = (one.content for one in agent.about.reports)
        failed = [one for one in contents if agent.has_failed(one) and not before.has_failed(one)]
        self._try_others(agent.peer, failed, now_ms)

    def report_failures(self, said: ops.ReportFailures, now_ms: int) -> dict[str, Any]:
        """Raises :class:`NotFound` or :class:`LimitReached`."""
        self.holders.require(said.peer)
        agent = self._agents.get(said.peer)
        assert agent is not None  # a holder ends with the lease of its agent
        before = self.failures.of(agent)
        self.failures.replace(said.peer, said.failures)
        self.follow_names(now_ms)
        self._failures_changed(agent, before, now_ms)
        return {}

    def _failures_changed(self, agent: AgentRow, before: list[bytes], now_ms: int) -> None:
        if (failed := self.failures.of(agent)) != before:
            self._measure_pressure(agent.peer, now_ms)
            self._stirred.update(dict.fromkeys({*failed} ^ {*before}))
            self._wake(agent.peer)

    def _try_others(self, peer: str, failed: Iterable[bytes], now_ms: int) -> None:
        """What cluster version 4 has in place of :meth:`_repair_stirred`."""
        work = 0
        for content in failed:
            for demand in self.demands.of_content(content):
                if peer in demand.chosen and work < SLICE_AGENTS:
                    work += self.repair(demand)
            self._repairs.begin(now_ms)

    def _measure_pressure(self, peer: str, now_ms: int) -> None:
        agent = self._agents.live(peer)
        if self._converges and agent is not None and self._pressure.update(agent):
            self.reconsider(now_ms)

    def agent_gone(self, peer: str, now_ms: int) -> None:
        chosen, agent = self.demands.of_peer(peer), self._agents.get(peer)
        self._forget_process(peer)
        self._withdrawn.pop(peer, None)
        for demand in chosen:
            if demand.marks.get(peer) not in (Mark.LOST, Mark.MISSED):
                self.demands.dismiss(demand, peer)
        if chosen and self._converges:  # a gone agent may be forgotten in the same entry
            self._away.begin(peer, 0 if agent is None else agent.alive_until_ms)
        self.holders.drop(peer)
        if chosen:
            self._repairs.begin(now_ms)

    def rights_changed(self, now_ms: int) -> None:
        self._repairs.begin(now_ms, ALL)

    def _forget_process(self, peer: str) -> None:
        self.failures.replace(peer, ())
        self._pressure.end(peer)
        for content in [*self.holders.contents(peer)]:
            self.demands.set_held(peer, content, held=False)

    def _dismiss_unfit(self, agent: AgentRow) -> None:
        for demand in self.demands.of_peer(agent.peer):
            if not self._rules.eligibility(demand)(agent):
                self.demands.dismiss(demand, agent.peer)

    def drain(self, wanted: ops.Drain, now_ms: int) -> dict[str, Any]:
        """Raises :class:`NotFound` or :class:`LimitReached`."""
        meant = self._agents.drain(wanted.host, undo=wanted.undo)
        for agent in meant:
            self._dismiss_unfit(agent)
        self.reconsider(now_ms)
        return {"agents": [agent.peer for agent in meant[:PEERS_SHOWN]]}

    # -- their copies -----------------------------------------------------------------------------

    def report(self, said: ops.ReportCopies, now_ms: int) -> dict[str, Any]:
        """Raises :class:`NotFound` or :class:`Conflict`."""
        peer, holder = said.peer, self.holders.require(said.peer)
        if said.revision != holder.revision:
            raise Conflict(
                f"the copies of {peer!r} are at revision {holder.revision}, not {said.revision}; "
                f"nothing was changed"
            )
        self.follow_names(now_ms)
        for content in said.lost:
            self.demands.set_held(peer, content, held=False)
        refused = list[bytes]()
        for content in said.held:
            is_chosen = any(peer in one.chosen for one in self.demands.of_content(content))
            if is_chosen or peer in self.holders.of(content) or not self.holders.is_full(peer):
                self.demands.set_held(peer, content, held=True)
            else:
                refused.append(content)
        if self._converges:
            self._stirred.update(dict.fromkeys((*said.held, *said.lost)))
        has_grown = _rounded(said.room_bytes) > _rounded(holder.room_bytes)
        if not self._converges or not holder.has_reported or has_grown:
            self.reconsider(now_ms)
        if self._converges and not holder.has_reported:  # it may take over from one that fails
            self._reviews.begin(now_ms, ALL)
        holder = holder._replace(has_reported=True, room_bytes=said.room_bytes, ready=said.ready)
        revision = self.holders.revise(holder, now_ms)
        self._measure_pressure(peer, now_ms)
        return {"revision": revision, "refused": refused}

    def release(self, wanted: ops.ReleaseCopies, now_ms: int) -> dict[str, Any]:
        self.follow_names(now_ms)
        peer, holder, needed = wanted.peer, self.holders.get(wanted.peer), list[bytes]()
        for content in wanted.contents:
            is_foreign = holder is None and not self._registry.names_of(content, 1)
            if is_foreign or self.need(peer, content) is not None:
                needed.append(content)
            else:
                self.demands.set_held(peer, content, held=False)
        if holder is not None and len(needed) < len(wanted.contents):
            self.holders.revise(holder, now_ms)
            self._wake(peer)
        return {"needed": needed}

    def need(self, peer: str, content: bytes) -> Need | None:
        """Why ``peer`` must keep its copy; None: it may evict it."""
        demands = self.demands.of_content(content)
        others = self._count_others(peer, content, max((one.least for one in demands), default=1))
        for demand in demands:
            if peer in demand.chosen or others < demand.least:
                record = self._registry.by_name_or_staged(demand.name)
                return Need(_versioned(record), is_planned=True)
        name = "" if others else self._tagged_or_placed(content)
        return Need(name, is_planned=False) if name else None

    def _count_others(self, peer: str, content: bytes, enough: int) -> int:
        others = (self._agents.live(one) for one in self._counted(content) if one != peer)
        staying = (one for one in others if one is not None and not self._agents.is_draining(one))
        return len([*islice(staying, enough)])

    def _counted(self, content: bytes) -> Iterator[str]:
        """The agents whose copy counts, in no order."""
        return (peer for peer in self.holders.of(content) if self.demands.counts(peer, content))

    def _tagged_or_placed(self, content: bytes) -> str:
        """Such a version with this content, as ``NAME@vN``; empty: there is none."""
        for count, name in enumerate(self._registry.names_of(content, NAMES_MAX + 1)):
            records = self._registry.records_of(name)
            tags = dict(records[-1].tags)
            meant: list[int | None] = [*tags.values()]
            for reference in self._placed(name):
                which = split_reference(reference)[1]
                meant.append(tags.get(which) if isinstance(which, str) else which)
                if which is None:
                    meant.append(records[-1].version)
            for record in records:
                if record.content == content and (record.version in meant or count == NAMES_MAX):
                    return _versioned(record)
        return ""

    def held(self, wanted: ops.ReadHeldCopies) -> dict[str, Any]:
        """Raises :class:`NotFound`."""
        holder = self.holders.require(wanted.peer)
        contents, more = self._page(wanted.peer, wanted.after)
        rows = [{"content": one, "needed": bool(self.need(wanted.peer, one))} for one in contents]
        return {"revision": holder.revision, "run": holder.run, "copies": rows, "more": more}

    def needed(self, wanted: ops.ReadNeededCopies) -> dict[str, Any]:
        """Raises :class:`NotFound`."""
        if not self.holders.require(wanted.agent).has_reported:
            raise NotFound(f"agent {wanted.agent!r} has not reported its copies yet")
        contents, more = self._page(wanted.agent, wanted.after)
        needs = filter(None, (self.need(wanted.agent, content) for content in contents))
        rows = [{"name": one.name, "planned": one.is_planned} for one in needs]
        return {"copies": rows, "after": contents[-1] if more else b""}

    def _page(self, peer: str, after: bytes) -> tuple[list[bytes], bool]:
        contents = [*islice(self.holders.contents(peer, after), ops.CONTENTS_MAX + 1)]
        return contents[: ops.CONTENTS_MAX], len(contents) > ops.CONTENTS_MAX

    # -- kept versions ----------------------------------------------------------------------------

    def keep(self, wanted: ops.KeepVersion, now_ms: int) -> dict[str, Any]:
        """Raises :class:`NotFound` or :class:`LimitReached`."""
        self.follow_names(now_ms)
        key = _versioned(self._registry.by_name(wanted.name)), KEPT
        if not wanted.copies:
            self.demands.drop(key)
            if self._converges:
                self.reconsider(now_ms)
            return self.copies_of(wanted.name)
        self.require_room(key[0])
        self.demand(replace(wanted, name=key[0]))
        return self.copies_of(wanted.name)

    def require_room(self, versioned: str) -> None:
        """Raises :class:`LimitReached` unless this version can be kept."""
        if (versioned, KEPT) not in self.demands.all and self.kept >= KEPT_MAX:
            raise LimitReached(
                f"{self.kept} versions are kept, limit {KEPT_MAX}; {versioned!r} is not. Remove "
                f"old versions first"
            )

    def demand(self, wanted: ops.KeepVersion, able: Collection[str] | None = None) -> None:
        """Keep ``NAME@vN``. ``able``: only these agents count for ``or_fewer``; None: all."""
        key = wanted.name, KEPT
        on, copies, apart = wanted.on, wanted.copies, wanted.apart
        demand = self.demands.put(Demand(key, on, copies, copies, apart))
        self.repair(demand)
        chosen = (peer for peer in demand.chosen if able is None or peer in able)
        others = sum(peer != apart and bool(self._agents.live(peer)) for peer in chosen)
        if wanted.or_fewer and others < copies:
            self.demands.put(Demand(key, on, copies, max(others, 1), apart))

    def asked(self, versioned: str) -> Kept | None:
        """What is asked for a version; None: it is not kept."""
        demand = self.demands.all.get((versioned, KEPT))
        return None if demand is None else demand.row[1:]

    def ask_again(self, versioned: str, before: Kept | None, now_ms: int) -> None:
        """Go back to what :meth:`asked` returned, as far as the version still exists."""
        key = versioned, KEPT
        if before is not None and self.demands.resolve(versioned)[0]:
            self.repair(self.demands.put(Demand(key, *before)))
        else:
            self.demands.drop(key)
        self.reconsider(now_ms)

    def is_complete(self, versioned: str) -> bool:
        """Whether a version is kept, and has its copies."""
        demand = self.demands.all.get((versioned, KEPT))
        return demand is not None and len(demand.holding) >= demand.least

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
                else:
                    self.demands.put(Demand(one.key, one.on, one.copies, one.least))
                self.reconsider(now_ms)

    @property
    def kept(self) -> int:
        """The number of kept versions."""
        return self.demands.kept

    @property
    def missing(self) -> int:
        """The number of those with fewer copies than wanted."""
        return len(self.demands.missing)

    def chosen(self, demand: Demand) -> list[str]:
        """The agents of a demand in order, without those that the next pass dismisses. Of those
        that are gone, only the ones that are waited for."""
        peers = sorted(one for one in demand.chosen if self._is_shown(demand, one))
        if len(peers) <= demand.copies:
            return peers
        holding = [peer for peer in peers if self._rules.holds(peer, demand.content)]
        if self._converges:
            holding = [peer for peer in holding if not self._choice.lets_down(demand, peer)]
        return holding if sum(peer != demand.apart for peer in holding) >= demand.copies else peers

    def _is_shown(self, demand: Demand, peer: str) -> bool:
        agent = self._agents.get(peer)
        return agent is not None and (not agent.gone or demand.marks.get(peer) is Mark.MISSED)

    def to_fetch(self, agent: AgentRow) -> tuple[list[str], list[str]]:
        """Kept versions that an agent lacks: those to try, and those that have failed. So failures
        keep no version from its turn. Beyond the limits, those that nobody serves are left out."""
        fresh, failed = list[tuple[bool, bool, str]](), list[tuple[bool, bool, str]]()
        for one in self.demands.lacked_by(agent.peer):
            order = not self._swarm.is_seeded(one.content), one.content not in agent.reports
            (failed if self.failures.has(agent, one.content) else fresh).append((*order, one.name))
        return (
            sorted(name for *_, name in nsmallest(TO_FETCH_MAX, fresh)),
            [name for *_, name in nsmallest(FAILING_MAX, failed)],
        )

    def copies_of(self, name: str) -> dict[str, Any]:
        """The reply to ``copies``. Raises :class:`NotFound`."""
        record = self._registry.by_name_or_staged(name)
        key, content = (_versioned(record), KEPT), record.content
        demand = self.demands.all.get(key) or Demand(key, "", 0, 0)
        agents = [*filter(None, map(self._agents.live, self.chosen(demand)))]
        if len(agents) > HOSTS_SHOWN:
            agents.sort(key=lambda one: self.failures.has(one, content))
        return {
            "file": record.to_wire(),
            "wanted": demand.least,
            "held": len(demand.holding),
            "hosts": [
                progress_of(one, content, one.peer in demand.holding, self._swarm, self.failures)
                for one in agents[:HOSTS_SHOWN]
            ],
            "holders": nsmallest(PEERS_SHOWN, self._counted(content)),
            "apart": demand.apart,
        }

    def missing_page(self, wanted: ops.ReadMissingCopies, sees: View | None) -> dict[str, Any]:
        """The reply to ``missing_copies``."""
        start = max(wanted.prefix, wanted.after)
        after = self.demands.missing.irange(start, inclusive=(start != wanted.after, True))
        names: Iterator[str] = takewhile(lambda name: name.startswith(wanted.prefix), after)
        if sees is not None:
            names = (name for name in names if sees(name.partition("@")[0]))
        found = [self.demands.all[name, KEPT] for name in islice(names, wanted.limit + 1)]
        rows = [*map(_missing_row, found[: wanted.limit])]
        return {"versions": rows, "more": len(found) > wanted.limit}


def _rounded(room_bytes: int) -> int:
    """Its first 8 bits. The rest changes all the time on a disk that others use."""
    rest = max(0, room_bytes.bit_length() - 8)
    return room_bytes >> rest << rest


def _versioned(record: FileRecord) -> str:
    return f"{record.name}@v{record.version}"


def _missing_row(demand: Demand) -> dict[str, Any]:
    name, version = split_reference(demand.name)
    return {"name": name, "version": version, "wanted": demand.least, "held": len(demand.holding)}

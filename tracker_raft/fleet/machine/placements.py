"""Placements: which hosts should have which names, and how far they are. Pure.

Rules
-----
* Whoever may write a name may place it. An agent gets only what its owner may see.
* A placement follows its name: a new version or a moved tag changes what its agents should have. It
  outlives the name. While nothing has the name, nothing is assigned.
* From cluster version 4 on, a placement with a number of copies is a demand
  (:mod:`.copies.table`). Before, its agents follow from their weights alone.
* What an agent should have is its *assignments*. Their *revision* is a hash of them. So all
  trackers agree on it, and an agent can change to another one.
* A placement may limit how many hosts switch at a time (:mod:`.rollouts`).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from copy import replace
from hashlib import blake2b
from itertools import accumulate, islice
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgpack

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Conflict, LimitReached, NotFound
from tracker_raft.fleet.machine.agents import table as agents
from tracker_raft.fleet.machine.agents.rendezvous import (
    SLICE_WEIGHTS,
    ChosenAgents,
    MayHave,
    PlacementKey,
)
from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.copies.demands import Demand
from tracker_raft.fleet.machine.copies.replies import PEERS_SHOWN
from tracker_raft.fleet.machine.copies.table import CopyTable
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.machine.rollouts.cluster import Rollouts
from tracker_raft.fleet.machine.rollouts.limits import Limit
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.progress import AgentProgress, DueVersion
from tracker_raft.fleet.protocol.agents import AgentReport, ReportAgent
from tracker_raft.fleet.protocol.copies import Drain, RegisterAgent, ReportCopies, ready_mark
from tracker_raft.fleet.protocol.placements import (
    COPIES_MAX,
    AddPlacement,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.rollouts import Preheat, SkipHost
from tracker_raft.machine.access.namespaces import NamespaceTable, View, rules
from tracker_raft.machine.names.history import ChangeHistory
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.origins.protocol.placed_repos import IMAGES, in_round, is_repo, mark_of
from tracker_raft.protocol.access import Actor, check_key
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.fields import is_wide_tag, split_reference
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.protocol.records import FileRecord
from tracker_raft.versions import Features

REVISION_BYTES: Final = 8
ASSIGNMENTS_BYTES_MAX: Final = 900_000
"""The size of an ``assignments`` reply up to which last good versions, and kept versions that
failed, are added."""
_ABOUT: Final = ("published_ms", "publisher", "meta")


class PlacementRow(NamedTuple):
    """One placement: a reference, the selector of its hosts, and its number of copies."""

    name: str
    on: str
    copies: int
    ends_ms: int
    """The logical time at which the placement expires, or 0 if it never does."""
    key: str
    """The key id of the user who made the placement. It is empty in a cluster without identity."""


class PlacementTable(TimedPart):
    """All placements and agents. A method that raises has changed nothing.

    ``show`` makes the record of a version as look-ups have it.
    """

    def __init__(
        self,
        limits: MachineLimits,
        digest: Digest,
        features: Features,
        changes: ChangeHistory,
        registry: Registry,
        pushed: PushedVersions,
        swarm: SwarmTable,
        namespaces: NamespaceTable,
        show: Callable[[FileRecord], dict[str, Any]],
        is_revoked: Callable[[str], bool],
    ) -> None:
        self.is_bound: Callable[[str], bool] = lambda name: False
        """Whether a name that is not published is bound to an origin. It may then be placed, and is
        assigned without a record."""
        self.bound_to: Callable[[str], str] = lambda name: ""
        self.key_changes: Callable[[], object] = object
        """Returns a stamp that changes with the known keys, whose join lines carry rights. With the
        default, no two stamps are equal."""
        self._features = features
        self._limits = limits
        self._digest = digest
        self._changes = changes
        self._registry = registry
        self._pushed = pushed
        self._namespaces = namespaces
        self._show = show
        self._agents = self.agents = AgentTable(limits, digest)
        self._agents.is_revoked = is_revoked
        self._chosen = ChosenAgents(self._who_may_have, self._rights_stamp)
        sources = registry, pushed, swarm, namespaces, self._agents, self._chosen
        self.copies = CopyTable(
            digest, features, *sources, self._placed, self._placed_on, self._reassign
        )
        self.copies.demands.on_placed = self._choice_changed
        members = Members(
            digest, self._agents, self._chosen, self.copies.demands, namespaces, self._ons
        )
        self.rollouts = Rollouts(
            digest,
            features,
            registry,
            pushed,
            namespaces,
            self._agents,
            self.copies,
            members,
            wake=self._wake,
            wake_placed=self._wake_placed,
        )
        self._agents.on_forgotten = self._forgotten
        self.progress = AgentProgress(
            self._agents, swarm, self.copies.holders, self.copies.failures
        )
        self._entry_rights = namespaces.generation
        """The namespaces' change counter at the start of the current entry, to detect changed
        rights."""
        self._rows: dict[PlacementKey, PlacementRow] = {}
        """All placements by (reference, selector). They are few, so they are sorted on demand."""
        self._by_name: dict[str, dict[PlacementKey, None]] = {}
        """The keys of the placements of each name, without its version or tag."""
        self._next_end_ms: int | None = None
        self._rights = namespaces.generation
        self._files: dict[str, dict[str, Any] | None] = {}
        """A cache of the version record that each placed reference names, valid until the name
        changes."""
        self._assignments: dict[str, dict[str, Any]] = {}
        """A cache of the assignment that agents get for each placed reference."""
        self._touched: dict[PlacementKey, None] = {}
        """Placements whose names have changed."""
        self._moved: dict[PlacementKey, None] = {}
        """The placements that now name another version, and whose agents are not yet marked as
        affected."""
        self.agent_rows = self._agents.all
        self.dependents = self._rows, self.copies.demands.all, pushed.overdue.to_review
        """Without a row in one of these, only time and the fleet's operations cause work here."""
        changes.named, changes.dependents = self.names_changed, self.dependents

    # -- agents -----------------------------------------------------------------------------------

    def report(self, said: ReportAgent, actor: Actor | None, now_ms: int) -> dict[str, Any]:
        """Record an agent's report or registration, and renew its lease. Raises
        :class:`LimitReached`."""
        before = self._agents.get(said.peer)
        agent = self._agents.put(said, actor, now_ms)
        if before is not None and not before.has_rights_of(agent):
            self._chosen.leave(agent.peer)  # and choose it again only for what it may have
        self._chosen.enter(agent.peer, agent.labels, is_apart=bool(agent.store))
        if before is None or before.gone or not before.is_like(agent):
            self.rollouts.table.agent_changed(agent.peer)
        if before is None:
            self.rollouts.current.agent_is_new(agent.peer, said.host)
        if self._features.renamed_hosts and (before is None or before.about.host != said.host):
            self.rollouts.current.agent_is_named(agent.peer, said.host)
        if isinstance(said, RegisterAgent):
            self.rollouts.table.agent_registers(said.peer, said.run)
            self.copies.register(said.peer, said.run, now_ms)
        self.copies.agent_reported(before, agent, now_ms)
        if self._features.hanging_disks:
            self.rollouts.current.agent_reported(agent)
        return {"lease_ms": agent.ttl_ms}

    def report_copies(self, said: ReportCopies, now_ms: int) -> dict[str, Any]:
        """Record the copies that an agent holds, and the versions that are ready on it. Raises
        :class:`NotFound` or :class:`Conflict`."""
        before = self.copies.holders.require(said.peer).ready
        reply = self.copies.report(said, now_ms)
        if said.ready != before:
            self.rollouts.current.marks_changed(said.peer, before, said.ready)
        return reply

    def drain(self, wanted: Drain, now_ms: int) -> dict[str, Any]:
        """Start or undo the drain of a host. Raises :class:`NotFound` or :class:`LimitReached`."""
        peers = self.copies.drain(wanted, now_ms)
        self.rollouts.current.host_drained(wanted.host, peers)
        return {"agents": peers[:PEERS_SHOWN]}

    def _forgotten(self, peer: str) -> None:
        self.copies.spares.forget(peer)
        self.rollouts.table.agent_changed(peer)

    def counts_served_copies_of(self, peer: str) -> bool:
        """Whether ``peer`` is an agent that reports copies, which count only while it serves them.
        An agent that has gone may be starting again."""
        agent = self._agents.get(peer)
        if agent is None or not self._features.served_copies:
            return False
        return agent.gone or self.copies.holders.get(peer) is not None

    def says_nothing_new(self, said: ReportAgent, actor: Actor | None) -> bool:
        """Whether a report only renews the lease. One with a rate also shows progress."""
        if not self._features.failure_codes:
            said = replace(said, codes=())
        agent = self._agents.live(said.peer)
        moves = any(AgentReport(*one).rate_bytes_s for one in said.reports)
        return agent is not None and agent.repeats(said, actor) and not moves

    def renew(self, peers: Iterable[object], now_ms: int) -> None:
        self._agents.renew(peers, now_ms)

    def expire(self, now_ms: int) -> None:
        """End the agent leases and the placements that have expired."""
        self._entry_rights, self.copies.spares.now_ms = self._namespaces.generation, now_ms
        self.rollouts.current.begin_entry(now_ms)
        for peer in self._agents.expire(now_ms, is_bounded=self._features.bounded_entries):
            self._agent_gone(peer, now_ms)
        if self._next_end_ms is not None and self._next_end_ms <= now_ms:
            for key, row in sorted(self._rows.items()):
                if row.ends_ms and row.ends_ms <= now_ms:
                    self._end(key)
            self.rollouts.table.settle()
        self.rollouts.current.expire()

    def _agent_gone(self, peer: str, now_ms: int) -> None:
        self._chosen.leave(peer)
        self.copies.agent_gone(peer, now_ms)
        self.rollouts.table.agent_gone(peer)

    def replace_agent(self, peer: str, now_ms: int) -> None:
        """End a live agent whose successor has another peer id, so no copy waits for its return."""
        self._agents.end(peer, now_ms)
        self._agent_gone(peer, now_ms)
        for demand in self.copies.demands.of_peer(peer):
            self.copies.demands.dismiss(demand, peer)

    def next_expiry_ms(self, time_ms: int) -> int | None:
        times = [self._agents.next_expiry_ms(), self._next_end_ms]
        times += self.copies.due_ms, self.rollouts.current.due_ms
        return min((time_ms for time_ms in times if time_ms is not None), default=None)

    # -- copies -----------------------------------------------------------------------------------

    def make_demand(self, row: PlacementRow) -> None:
        """Turn a placement into a demand, with the agents that their weights have chosen."""
        self._update()
        peers = self._chosen.of(row[:2])
        self._chosen.unplace(row[:2])
        self.copies.demands.choose(self._demand(row), peers)

    def _demand(self, row: PlacementRow) -> Demand:
        self._chosen.watch(row[:2])
        return self.copies.demands.put(Demand(row[:2], row.on, row.copies, row.copies))

    def end_entry(self, now_ms: int, place: Place) -> None:
        """Bring copies and rollouts up to date, and drop the overdue versions that they no longer
        need. Each drop may end further needs."""
        self._settle(now_ms)
        while self._pushed.overdue.to_review:
            index, position = self._changes.place
            if self._pushed.drop_overdue(self._registry, max(place, (index, position + 1))):
                self._settle(now_ms)

    def _settle(self, now_ms: int) -> None:
        self.copies.follow_names(now_ms)
        if self._entry_rights != self._namespaces.generation:
            self.copies.rights_changed(now_ms)
        self.copies.end_entry(now_ms)
        self.rollouts.table.settle()
        self.rollouts.current.end_entry()

    def _placed(self, name: str) -> list[str]:
        return [reference for reference, _ in self._by_name.get(name, ())]

    def _placed_on(self, peer: str) -> list[str]:
        """The references that are placed on an agent, in order."""
        placed = [*self._chosen.placed_on(peer), *self.copies.demands.placed_on(peer)]
        return sorted({name for name, _ in placed})

    def _wake(self, peers: Iterable[str]) -> None:
        self._chosen.affected.update(dict.fromkeys(peers))

    def _wake_placed(self, reference: str) -> None:
        self._moved.update(((reference, on), None) for on in self._ons(reference))

    def _reassign(self, peer: str) -> None:
        self._chosen.affected[peer] = None
        if not self._features.bounded_entries:
            self.rollouts.table.agent_changed(peer)

    def _choice_changed(
        self, reference: str, changed: Collection[str], staying: Collection[str]
    ) -> None:
        if self._features.bounded_entries:
            self._wake([*changed, *staying])
            self.rollouts.current.choice_changed(reference, changed)
        else:
            for peer in (*changed, *staying):
                self._reassign(peer)

    def _ons(self, reference: str) -> list[str]:
        """The selectors of the placements of a reference, in no order."""
        keys = self._by_name.get(reference.partition("@")[0], ())
        return [on for name, on in keys if name == reference]

    def _agents_of(self, key: PlacementKey) -> Collection[str]:
        demand = self.copies.demands.all.get(key)
        return self._chosen.of(key) if demand is None else self.copies.chosen(demand)

    # -- placements -------------------------------------------------------------------------------

    def place(self, wanted: AddPlacement, actor: Actor | None, now_ms: int) -> dict[str, Any]:
        """Add or replace a placement, and return it with its number of hosts. Raises
        :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
        if not self.is_bound(wanted.name) and not (wanted.ahead and self._may_come(wanted.name)):
            self._registry.by_name(wanted.name)  # raises if there is none
        key = wanted.name, wanted.on
        present = self._rows.get(key)
        if present is None:
            self._require_room(actor)
        elif wanted.ttl_ms and not present.ends_ms:
            raise Conflict(
                f"{wanted.name!r} is placed on {wanted.on or 'all hosts'} already, without an end; "
                f"nothing was done"
            )
        if not wanted.is_paced:
            self.rollouts.before_removing_limit(key)
        ends_ms = now_ms + wanted.ttl_ms if wanted.ttl_ms else 0
        owner = "" if actor is None else actor.key
        row = PlacementRow(*key, wanted.copies, ends_ms, owner)
        before = self.copies.demands.all.get(key)
        marks = {} if before is None else {**before.marks}
        if present is not None and isinstance(wanted, Preheat):
            self._end(key, keeps_demand=bool(wanted.copies))
        elif present is not None:
            self._drop(key, keeps_demand=bool(wanted.copies))
        self.rollouts.members.set_preheat(key, is_preheat=isinstance(wanted, Preheat))
        self._put(row)
        self.rollouts.soaks.put(key, wanted.soak_ms)
        if wanted.is_paced:
            self.rollouts.limits.put(Limit(*key, wanted.at_once, wanted.at_once_percent))
        if (demand := self.copies.demands.all.get(key)) is not None:
            if before is not None and before.content == demand.content:
                for peer, mark in marks.items():
                    self.copies.demands.mark(demand, peer, mark)
            self.copies.repair(demand)
        hosts = self._chosen.count(key) if demand is None else min(len(demand.chosen), row.copies)
        return {"placement": self._shown(row, now_ms), "hosts": hosts}

    def _may_come(self, reference: str) -> bool:
        """Return whether ``reference`` could be published later. A past version cannot, and its
        number without the ``v`` counts as a typing error."""
        name, which = split_reference(reference)
        if which is None or (isinstance(which, str) and not which.isdigit()):
            return True
        return not 0 < int(which) < self._registry.next_version(name)[0]

    def _require_room(self, actor: Actor | None) -> None:
        own = 0
        if actor is not None and not rules(actor):
            own = sum(row.key == actor.key for row in self._rows.values())
        for count, limit, whose in (
            (own, self._limits.placements_per_key_max, "of yours"),
            (len(self._rows), self._limits.placements_max, "in this cluster"),
        ):
            if count >= limit:
                raise LimitReached(f"{count} placements {whose}, limit {limit}; nothing was placed")

    def unplace(self, wanted: EndPlacement, now_ms: int) -> dict[str, Any]:
        """End the placements of a reference, or only the one with the given selector. Raises
        :class:`NotFound`."""
        ended = [row for row in self._of(wanted.name) if wanted.on in ("", row.on)]
        if not ended:
            raise NotFound(f"{self._not_placed(wanted.name, wanted.on)}; nothing was done")
        shown = [self._shown(row, now_ms) for row in ended]
        for row in ended:
            self._end((row.name, row.on))
        self.rollouts.table.settle()
        return {"placements": shown}

    def retry(self, name: str) -> dict[str, Any]:
        """Clear the failures of a rollout, and return the reply to ``retry_rollout``. Raises
        :class:`NotFound`."""
        self._require_placed(name)
        return self.rollouts.table.retry(name)

    def skip(self, wanted: SkipHost) -> dict[str, Any]:
        """Let a rollout go past a host, and return the reply to ``skip_host``. Raises
        :class:`NotFound` or :class:`Conflict`."""
        self._require_placed(wanted.name)
        return self.rollouts.current.skip(wanted)

    def _require_placed(self, name: str) -> None:
        if not self._of(name):
            raise NotFound(f"{self._not_placed(name)}; nothing was done")

    def _of(self, name: str) -> list[PlacementRow]:
        """The placements of exactly this reference."""
        keys = sorted(self._by_name.get(split_reference(name)[0], ()))
        return [self._rows[key] for key in keys if key[0] == name]

    def _not_placed(self, name: str, on: str = "") -> str:
        others = sorted(self._by_name.get(split_reference(name)[0], ()))
        if not others:
            return f"{name!r} is not placed"
        texts = [f"{one!r} on {selector or 'all hosts'}" for one, selector in others[:3]]
        return f"{name!r} is not placed{f' on {on}' if on else ''}, but {', '.join(texts)}"

    def _put(self, row: PlacementRow) -> None:
        key = row.name, row.on
        self._rows[key] = row
        self._by_name.setdefault(split_reference(row.name)[0], {})[key] = None
        self.rollouts.members.placements_changed(row.name)
        if row.ends_ms:
            self._note_ends()
        if row.copies and self._features.counted_copies:
            self._demand(row)
        else:
            self._chosen.place(key, row.copies)
        self._digest.add("placement", *row)
        self.rollouts.table.placements_changed(row.name)

    def _end(self, key: PlacementKey, *, keeps_demand: bool = False) -> None:
        """Drop a placement whose hosts leave the rollout."""
        limit, soak_ms = self.rollouts.limits.get(key), self.rollouts.soaks.of(key[0])
        self._drop(key, keeps_demand=keeps_demand)
        self.rollouts.placement_ended(limit)
        self.rollouts.soaks.pass_on(key[0], soak_ms)

    def _drop(self, key: PlacementKey, *, keeps_demand: bool) -> None:
        """Remove a placement. Its demand stays if the one that replaces it takes its agents."""
        row = self._rows.pop(key)
        name = split_reference(row.name)[0]
        del self._by_name[name][key]
        if not self._by_name[name]:
            del self._by_name[name]
        self.rollouts.members.placements_changed(row.name)
        if row.ends_ms:
            self._note_ends()
        self._chosen.unplace(key)
        if not keeps_demand:
            self.copies.demands.drop(key)
        self.rollouts.limits.drop(key)
        self.rollouts.soaks.put(key, None)
        self.rollouts.members.set_preheat(key, is_preheat=False)
        self.rollouts.table.placements_changed(row.name)
        self._touched.pop(key, None)
        self._moved.pop(key, None)
        self._files.pop(row.name, None)
        self._assignments.pop(row.name, None)
        self._digest.remove("placement", *row)

    def _note_ends(self) -> None:
        ends_ms = (row.ends_ms for row in self._rows.values() if row.ends_ms)
        self._next_end_ms = min(ends_ms, default=None)

    # -- who is affected --------------------------------------------------------------------------

    def names_changed(self, names: Iterable[str]) -> None:
        """Record that the versions or tags of ``names`` have changed."""
        if self._rows or self.copies.kept:
            for name in names:
                self._touched.update(self._by_name.get(name, {}))
                self.copies.name_changed(name)
                for reference, _ in self._by_name.get(name, ()):
                    self.rollouts.table.name_changed(reference)

    @property
    def has_changed(self) -> bool:
        """Whether any agent's assignments may have changed since the last :meth:`take_affected`."""
        waiting = self._touched or self._moved or self._chosen.affected
        return bool(waiting) or not self._chosen.is_settled

    @property
    def is_settled(self) -> bool:
        """Whether all agents are already chosen, so that :meth:`assignments` is fast."""
        return self._chosen.is_settled and self._rights == self._namespaces.generation

    def take_affected(self) -> dict[str, None]:
        """Return the agents whose assignments may have changed since the last call. Call it again
        while :attr:`has_changed`. The result leaves out agents that have only gained or lost
        rights."""
        self._update()
        self._chosen.settle(SLICE_WEIGHTS)
        left = SLICE_WEIGHTS
        while self._moved and left > 0 and self._chosen.is_settled:
            key = next(iter(self._moved))
            del self._moved[key]
            agents = self._agents_of(key)
            self._chosen.affected.update(dict.fromkeys(agents))
            left -= max(self._cost(key), len(agents))
        affected, self._chosen.affected = self._chosen.affected, {}
        return affected

    def _update(self) -> None:
        """Refresh the cached records and the chosen agents after changes of rights and names."""
        if self._rights != self._namespaces.generation:
            self._rights = self._namespaces.generation
            self._chosen.choose_again()
        touched, self._touched = self._touched, {}
        names = dict.fromkeys(name for name, _ in touched)
        unknown = {name for name in names if name not in self._files}
        before = {name: self._files.pop(name, None) for name in names}
        for key in touched:
            self._assignments.pop(key[0], None)
            may_differ = key[0] in unknown or key[0].startswith(IMAGES)  # in its round
            if _signed(before[key[0]]) != _signed(self._file(key[0])) or may_differ:
                self._moved[key] = None

    def _rights_stamp(self) -> object:
        return self._namespaces.generation, self._features.version, self.key_changes()

    def _who_may_have(self, name: str) -> MayHave | None:
        sees, agents = self._namespaces.readers(name), self._agents
        if sees is None:
            return None
        return lambda peer: (agent := agents.get(peer)) is not None and sees(agent.about.actor)

    def _cost(self, key: PlacementKey) -> int:
        """Return the most agents that must be examined to find those of a placement."""
        return 1 if self._namespaces.readers(key[0]) is None else len(self._agents)

    # -- reads ------------------------------------------------------------------------------------

    def assignments(self, peer: str) -> dict[str, Any]:
        """Return the reply to ``assignments``: the versions that this agent should have. Raises
        :class:`NotFound`."""
        if (agent := self._agents.live(peer)) is None:
            raise NotFound(f"agent {peer!r} has no lease here; report it again")
        self._update()
        found = list[dict[str, Any]]()
        placed = [name for name in self._placed_on(peer) if self._sees(agent, name)]
        for name in placed:
            if (assignment := self._assignment(name)) is not None:
                found.append(assignment)
            elif self._is_fetched_unpublished(name):
                found.append({"name": name})
        if (holder := self.copies.holders.get(peer)) is None:
            versions = [(one["name"], *_version_of(one.get("file"))) for one in found]
            return {"revision": _revision(versions), "assignments": _fitted(found)}
        found = [self._with_turn(one, peer) for one in found]
        assigned = {one["name"] for one in found}
        held = [
            self._with_turn({"name": name}, peer)
            for name in self.rollouts.replies.held(peer, placed)
            if name not in assigned and self._sees(agent, name)
        ]
        kept, failed = (self._kept(agent, names) for names in self.copies.to_fetch(agent))
        fitted = _fitted([*found, *kept])
        found, kept = fitted[: len(found)], fitted[len(found) :]
        self._add_fallbacks(found, peer, beside=[held, kept])
        for one in found:
            one["name"] = self._assigned_as(one["name"])
        if failed:
            left = ASSIGNMENTS_BYTES_MAX - len(msgpack.packb([found, held, kept]))
            sizes = accumulate(len(msgpack.packb(one)) for one in failed)
            kept += failed[: sum(size <= left for size in sizes)]
            kept.sort(key=itemgetter("name"))
        reply = {"assignments": found, "kept": kept, "run": holder.run}
        if held:
            reply["held"] = held
        if found and self._features.releases:
            reply["releases"] = True
        return {"revision": _revision(reply), **reply, "copies": holder.revision}

    def _is_fetched_unpublished(self, name: str) -> bool:
        """Return whether agents fetch ``name`` although it is unpublished: it has an origin, or is
        a container image. An image stays assigned between two rounds, while it is not bound."""
        return self.is_bound(name) or name.startswith(IMAGES)

    def _assigned_as(self, name: str) -> str:
        is_image = name.startswith(IMAGES) and self._file(name) is None
        return in_round(name, self.bound_to(name)) if is_image else name

    def _with_turn(self, assignment: dict[str, Any], peer: str) -> dict[str, Any]:
        """A copy of an assignment, with what the rollout of its reference asks of this agent."""
        name, found = assignment["name"], {**assignment}
        if self.rollouts.members.only_fetches(name, peer):
            found["fetch_only"] = True
        if hint := self.rollouts.replies.hint(name, peer):
            found["turn"] = hint
        return found

    def _add_fallbacks(self, assignments: list[dict[str, Any]], peer: str, beside: object) -> None:
        """Add the last good version to the assignments that need a fallback, while the reply has
        room. The others follow when the host runs these."""
        left = None
        for one in assignments:
            if (good := self.rollouts.replies.fallback(one["name"], peer)) is None:
                continue
            if left is None:  # the first one always fits into a frame
                left = ASSIGNMENTS_BYTES_MAX - len(msgpack.packb([assignments, beside]))
            one["fallback"] = _signed(self._show(good))
            left -= len(msgpack.packb(one["fallback"]))
            if left < 0:
                return

    def _assignment(self, name: str) -> dict[str, Any] | None:
        """Return the assignment that agents get for a reference, or None if it names no version."""
        if name not in self._assignments and (file := self._file(name)) is not None:
            self._assignments[name] = {"name": name, "file": _signed(file)}
        return self._assignments.get(name)

    def _kept(self, agent: agents.AgentRow, names: Iterable[str]) -> list[dict[str, Any]]:
        return [
            {"name": name, "file": _signed(self._show(self._registry.by_name_or_staged(name)))}
            | ({"check": n} if (n := self.copies.checks.number_for(agent.peer, name)) else {})
            for name in names
            if self._sees(agent, name)
        ]

    def _sees(self, agent: agents.AgentRow, reference: str) -> bool:
        """Return whether an agent may see the name of ``reference``. An agent that has lost a right
        stays chosen until the next pass."""
        return self._namespaces.sees(agent.about.actor, reference.partition("@")[0])

    def _file(self, name: str) -> dict[str, Any] | None:
        """Return the record that ``name`` refers to now, or None if there is none."""
        if name not in self._files:
            try:
                self._files[name] = self._show(self._registry.by_name(name))
            except NotFound:
                self._files[name] = None
        return self._files[name]

    def page(self, wanted: ReadPlacements, sees: View | None, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``placements``: one page of the placements that the caller sees."""
        self._update()
        found = [
            row
            for row in self.rows()
            if row.name.startswith(wanted.prefix)
            and row[:2] > (wanted.after, wanted.after_on)
            and (sees is None or sees(row.name))
        ]
        rows, left = list[dict[str, Any]](), SLICE_WEIGHTS
        possible: dict[tuple[str, str], int] = {}
        for row in found[: wanted.limit]:
            alike = row.on, namespace_of(row.name)
            if alike not in possible:
                if left <= 0:
                    break  # the next page has the others
                possible[alike] = self._chosen.count_possible(row[:2])
                left -= self._cost(row[:2])
            hosts = min(possible[alike], row.copies or COPIES_MAX)
            rows.append({**self._shown(row, now_ms), "hosts": hosts})
            is_pending = self._file(row.name) is None and not self._is_fetched_unpublished(row.name)
            if self._features.placing_ahead and is_pending:
                rows[-1]["pending"] = True
        return {"placements": rows, "more": len(found) > len(rows)}

    def agents_after(
        self, peer: str, limit: int, now_ms: int, *, with_keys: bool = False
    ) -> dict[str, Any]:
        """Return the reply to ``agents``: up to ``limit`` agents after ``peer``."""
        found = [*islice(self._agents.after(peer), limit + 1)]
        rows = [
            agents.shown(
                agent, now_ms, is_draining=self._agents.is_draining(agent), with_key=with_keys
            )
            for agent in found[:limit]
        ]
        for row in (one for one in rows if self._agents.live(one["peer"])):
            if (left_ms := self.copies.spares.marked_until_ms(row["peer"]) - now_ms) > 0:
                row["late_ms"] = left_ms
        return {"agents": rows, "more": len(found) > limit}

    def rollout(self, wanted: ReadRollout, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``rollout``: one page of hosts with their progress. Raises
        :class:`NotFound`."""
        rows = self._of(wanted.name)
        if not rows:
            raise NotFound(self._not_placed(wanted.name))
        placed = [self.due((row.name, row.on), now_ms) for row in rows]
        peers = {peer: None for one in placed for peer in one.peers}
        unassigned, file = sum(one.unassigned for one in placed), placed[0].file
        due = sorted(peer for peer in peers if peer > wanted.after)
        hosts = [self.progress.row(peer, placed[0]) for peer in due[: wanted.limit]]
        found = {"hosts": hosts, "unassigned": unassigned, "more": len(due) > wanted.limit}
        found |= self.rollouts.replies.of_rollout(wanted.name, now_ms)
        if file is None:
            return {**found, "bound": placed[0].is_bound}
        return {"file": file, **found}

    def __contains__(self, key: PlacementKey) -> bool:
        return key in self._rows

    def row(self, key: PlacementKey, now_ms: int) -> dict[str, Any]:
        """A placement, as in the reply to ``place``."""
        return self._shown(self._rows[key], now_ms)

    def _shown(self, row: PlacementRow, now_ms: int) -> dict[str, Any]:
        left_ms = max(0, row.ends_ms - now_ms)
        shown = {"name": row.name, "on": row.on, "copies": row.copies, "ttl_ms": left_ms}
        if (limit := self.rollouts.limit_of(row[:2])) is not None:
            shown |= {"at_once": limit.hosts} if limit.hosts else {"at_once_percent": limit.percent}
        if self.rollouts.members.is_preheat(row[:2]):
            shown["fetch_only"] = True
        elif (soak_ms := self.rollouts.soaks.of(row.name)) is not None:
            shown["soak_ms"] = soak_ms
        return shown

    def due(self, key: PlacementKey, now_ms: int = 0) -> DueVersion:
        """Return the version that a placement's agents should have, and who they are. Durations
        count up to ``now_ms``."""
        self._update()
        row, chosen = self._rows[key], self._agents_of(key)
        peers = dict.fromkeys(chosen)
        if not row.copies:  # else another host took the place of one that is gone
            peers.update(dict.fromkeys(self._gone_from(row)))
        peers.update(dict.fromkeys(self._silent_in_turn(row.name)))
        file, unassigned = self._file(row.name), max(0, row.copies - len(chosen))
        record = None if file is None else FileRecord.from_wire(file)
        is_bound = file is None and self._is_fetched_unpublished(row.name)
        name = self._assigned_as(row.name)
        content = mark_of(name) if is_bound or is_repo(row.name) else _version_of(file)[1]
        return DueVersion(
            file,
            is_bound,
            peers,
            unassigned,
            content,
            ready_mark(name, record),
            older_mark=self._older_mark(row.name, record),
            fetched_mark=ready_mark(name, record, fetch_only=True),
            hosts=self.rollouts.replies.hosts(row.name, now_ms),
            is_image=name != row.name,
        )

    def _gone_from(self, row: PlacementRow) -> Iterable[str]:
        """The gone agents of a placement, without those whose hosts were set up again."""
        gone, replies = self.progress.gone_from(row.on), self.rollouts.replies
        return (peer for peer in gone if not replies.is_replaced(row.name, peer))

    def _silent_in_turn(self, reference: str) -> list[str]:
        """Return the gone agents that still hold a turn to switch. No other host takes their place
        when a client waits for the rollout."""
        if (rollout := self.rollouts.current.all.get(reference)) is None or not rollout.busy:
            return []
        rows = (rollout.rows.get(agent.peer) for agent in self._agents.gone())
        return [row.peer for row in rows if row is not None and row.has_turn]

    def _older_mark(self, reference: str, record: FileRecord | None) -> bytes | None:
        """Return the ready mark of an agent that is too old for this tag, and was assigned
        ``NAME@vN`` instead.

        Return None if all agents understand the reference, or if that version is placed too, since
        any agent may then report its mark.
        """
        if record is None or not is_wide_tag(reference.partition("@")[2]):
            return None
        if self._of(record.versioned):
            return None
        return ready_mark(record.versioned, replace(record, pointer=b""))

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables of agents, placements, drains, copies and rollouts.
        ``placements`` has the fields of :class:`PlacementRow`, in their order."""
        key, check = itemgetter(1, 2), row_checks.each(_check_placement)
        rows = Table("placements", "placement", key, self._rows_after, check, self.load, all_rows)
        before = self._agents.table(self.load_agents), rows, self._agents.drains_table()
        return *before, *self.copies.tables(), *self.rollouts.tables()

    def _rows_after(self, key: PlacementKey | None) -> Iterator[tuple[PlacementKey, Row]]:
        for row in self.rows():
            if key is None or row[:2] > key:
                yield row[:2], row

    def rows(self) -> Iterator[PlacementRow]:
        """All placements in order."""
        for key in sorted(self._rows):
            yield self._rows[key]

    def load(self, rows: Iterable[Iterable[Any]]) -> None:
        for row in rows:
            self._put(PlacementRow(*row))

    def load_agents(self, rows: Iterable[tuple[str, int, int, bool, bytes]]) -> None:
        for agent in self._agents.load(rows):
            self._chosen.enter(agent.peer, agent.labels, is_apart=bool(agent.store))


def _version_of(file: dict[str, Any] | None) -> tuple[int, bytes]:
    """Return a record's version number and content id. With the name, they determine the revision
    of an unregistered agent's assignments."""
    return (0, b"") if file is None else (file["version"], file["content"])


def _signed(file: dict[str, Any] | None) -> dict[str, Any] | None:
    """Return a record without its tags, which leaves all that an agent verifies. That way all
    assignments fit a frame."""
    return None if file is None else {key: value for key, value in file.items() if key != "tags"}


def _fitted(assignments: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Shrink the assignments towards :data:`ASSIGNMENTS_BYTES_MAX` by removing time, publisher and
    metadata from the last ones. The agent looks those up itself."""
    excess = len(msgpack.packb(assignments)) - ASSIGNMENTS_BYTES_MAX
    fitted = [*assignments]
    for at, one in reversed([*enumerate(assignments)]):
        if excess <= 0:
            break
        if any(key in one.get("file", ()) for key in _ABOUT):
            file = {key: value for key, value in one["file"].items() if key not in _ABOUT}
            fitted[at] = {**one, "file": file, "short": True}
            excess -= len(msgpack.packb(one)) - len(msgpack.packb(fitted[at]))
    return fitted


def _revision(of: object) -> str:
    return blake2b(msgpack.packb(of), digest_size=REVISION_BYTES).hexdigest()


def _check_placement(name: str, on: str, copies: int, ends_ms: int, key: str) -> None:
    AddPlacement(name, on, copies)
    row_checks.numbers(ends_ms)
    if key != "":
        check_key(key)

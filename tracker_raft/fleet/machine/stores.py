"""The instances of each :class:`peer.Store`: who may get a put, and what each may free. Pure.

A put hands its bytes to the instances first, and then publishes the version, its tag and its demand
for copies in one operation. From then on :mod:`.copies` keeps those copies, as it does for a push.

Rules
-----
* **The last start has the id.** The copies of any earlier process with that id stop counting.
* **A fence orders puts and frees.** An instance confirms a copy with its present *fence*, which
  changes whenever the trackers let it free something. A put with another fence publishes nothing.
  So the bytes of a put that has lost its instance can go at once, without a lease.
* **A serial proves a removal.** An instance counts its own writes, here and on its disk. While both
  agree, this log has every version for which it took files in its present *era*. A content of that
  era without a version was therefore dropped, removed or never published. After a restore they
  differ, so a new era begins, and the instance frees no older files by itself.
* **A spare copy goes last,** when the chosen instances have all copies.
"""

from __future__ import annotations

from collections.abc import Iterator
from heapq import nsmallest
from itertools import islice, takewhile
from typing import Any, Final, NamedTuple

import msgpack

from tracker_raft.errors import Conflict, Forbidden, LimitReached, NotFound
from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies.demands import KEPT, Demand
from tracker_raft.fleet.machine.copies.spread import Candidate, Outlook, spread
from tracker_raft.fleet.machine.placements import PlacementTable
from tracker_raft.fleet.machine.pushes import PushTable
from tracker_raft.fleet.protocol import stores as ops
from tracker_raft.fleet.protocol.agents import ReportAgent, store_selector
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX, Drain
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.names import record as naming
from tracker_raft.machine.names.conditions import require_at
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.version_info import about_of
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.fields import INTEGER_MAX, check_int
from tracker_raft.protocol.retention import Tag
from tracker_raft.protocol.roles import READER
from tracker_raft.protocol.signatures import time_of

ROWS_MAX: Final = 10_000
"""The most instances of all stores together."""
OWN_WEIGHT: Final = 2
"""The instance that has the bytes keeps a copy, unless others have this many times its room."""


class Instance(NamedTuple):
    """The process that has an instance's id."""

    peer: str
    address: str
    run: int
    era: int
    serial: int
    fence: int


class StoreTable(StatePart):
    """The instances of all stores. A method that raises has changed nothing."""

    def __init__(
        self, digest: Digest, registry: Registry, placements: PlacementTable, pushes: PushTable
    ) -> None:
        self._rows = KeyedRows[bytes]("instances", digest)
        self._registry, self._placements, self._pushes = registry, placements, pushes
        self._copies, self._agents = placements.copies, placements.agents
        self._demands = placements.copies.demands

    def tables(self) -> tuple[Table, ...]:
        return (self._rows.table(_check_row),)

    def _get(self, store: str, instance: str) -> Instance | None:
        packed = self._rows.get(store, instance)
        return None if packed is None else Instance(*msgpack.unpackb(packed))

    def _put(self, store: str, instance: str, row: Instance) -> None:
        self._rows.put((store, instance), msgpack.packb(row))

    def _of(self, store: str) -> Iterator[tuple[str, Instance]]:
        rows = (row for _, row in self._rows.after((store,)))
        for _, instance, packed in takewhile(lambda row: row[0] == store, rows):
            yield instance, Instance(*msgpack.unpackb(packed))

    def _agent(self, row: Instance) -> AgentRow | None:
        """Return the agent of an instance, if this very process is registered."""
        holder = self._copies.holders.get(row.peer)
        return self._agents.live(row.peer) if holder and holder.run == row.run else None

    def _next_fence(self, row: Instance | None) -> int:
        """Return a fence that is new, also for a cluster that was restored."""
        return max(self._registry.index, row.fence + 1 if row else 1)

    # -- instances --------------------------------------------------------------------------------

    def open(self, wanted: ops.OpenInstance, actor: Actor | None, now_ms: int) -> dict[str, Any]:
        """Give an instance's id to a process. Raises :class:`Conflict`, :class:`Forbidden` or
        :class:`LimitReached`."""
        key = wanted.store, wanted.instance
        before, host = self._get(*key), ops.host_of(*key)
        if before is None:
            self._make_room(wanted.store)
        elif wanted.is_again and before.run > wanted.run:
            raise Conflict(f"a later process has the id {wanted.instance!r}, at {before.address}")
        named = filter(None, map(self._agents.live, sorted(self._agents.named({host}))))
        former = [one for one in named if one.store and one.peer != wanted.peer]
        if actor is not None and not actor.is_operator:
            for owner in filter(None, (one.about.actor for one in former)):
                if owner.name != actor.name:
                    raise Forbidden(
                        f"{owner.name} runs the instance {wanted.instance!r} of the store "
                        f"{wanted.store!r}; choose another id"
                    )
        for one in former:
            self._placements.replace_agent(one.peer, now_ms)
        if self._copies.holders.get(wanted.peer) is not None:
            self._copies.register(wanted.peer, wanted.run, now_ms)
        if wanted.is_empty and self._agents.is_drained(host, host):
            self._placements.drain(Drain(host, undo=True), now_ms)
        era, serial = wanted.next_era, wanted.serial
        if before and before.era == wanted.era and before.serial - serial in (0, 1):
            era, serial = before.era, before.serial
        fence = self._next_fence(before)
        self._put(*key, Instance(wanted.peer, wanted.address, wanted.run, era, serial, fence))
        return {"era": era, "fence": fence}

    def _make_room(self, store: str) -> None:
        """At a limit, forget an instance that is no longer listed among the agents."""
        rows = [(store, instance, row) for instance, row in self._of(store)]
        if len(rows) < ops.INSTANCES_MAX:
            if len(self._rows) < ROWS_MAX:
                return
            everywhere = (row for _, row in self._rows.after(None))
            rows = [(row[0], row[1], Instance(*msgpack.unpackb(row[2]))) for row in everywhere]
        if not (gone := [row[:2] for row in rows if self._agents.get(row[2].peer) is None]):
            raise LimitReached(
                f"a store may have {ops.INSTANCES_MAX} instances, and a cluster {ROWS_MAX}; this "
                f"one was not added"
            )
        self._rows.put(gone[0], None)

    def admit(self, said: ReportAgent, actor: Actor | None) -> None:
        """Refuse the report of an instance from a reader, or from a process that has lost the
        id."""
        if actor is not None and actor.role == READER:
            raise Forbidden("an instance of a store needs a publisher's key")
        row = self._get(said.store, said.host.partition(":")[2])
        if row is not None and row.peer != said.peer:
            raise Conflict(f"a later process is the instance {said.host}, at {row.address}")

    # -- puts -------------------------------------------------------------------------------------

    def _demand(self, store: str, versioned: str, copies: int) -> Demand:
        return Demand((versioned, KEPT), store_selector(store), copies, copies)

    def _check(self, name: str, tag: str, expected: int | None, size: int, by: Actor | None) -> int:
        """Raise what would refuse the next version of ``name``, and return its number."""
        registry = self._registry
        if expected is not None:
            require_at(name, tag, registry.history(name), expected)
        number = registry.next_version(name)[0]
        registry.require_room(name, number, size, by)
        registry.require_tags(name, [tag] if tag else [])
        self._copies.require_room(f"{name}@v{number}")
        return number

    def plan(self, wanted: ops.PlanPut, actor: Actor | None) -> dict[str, Any]:
        """Return the reply to ``plan_put``. Raises the refusals of :meth:`put`."""
        if not wanted.is_published:
            self._check(wanted.name, wanted.tag, wanted.expected, wanted.size, actor)
        may_have = self._copies.eligibility.of(self._demand(wanted.store, wanted.name, 1))
        rows, candidates = dict[str, list[str]](), list[Candidate]()
        for instance, row in self._of(wanted.store):
            if (agent := self._agent(row)) is None or not may_have(agent):
                continue
            room, holds = self._room(agent), self._demands.counts(row.peer, wanted.content)
            outlook = Outlook.ABLE if holds or room >= wanted.size else Outlook.FULL
            weight = room * (OWN_WEIGHT if instance == wanted.instance else 1)
            rows[row.peer] = [instance, row.peer, row.address]
            candidates.append(
                Candidate(
                    outlook, False, False, holds, False, weight, row.peer, agent.zone, instance
                )
            )
        return {
            "instances": [rows[peer] for peer in spread(candidates)],
            "next": self._registry.next_version(wanted.name),
        }

    def _room(self, agent: AgentRow) -> int:
        holder = self._copies.holders.require(agent.peer)
        known = holder.room_bytes if holder.has_reported else agent.about.store_limit_bytes
        return known - self._demands.kept_bytes.get(agent.peer, 0) if known else 0

    def put(self, wanted: ops.Put, actor: Actor | None, now_ms: int) -> dict[str, Any]:
        """Publish a version with its copies. Raises :class:`Conflict`, :class:`Outdated` or
        :class:`LimitReached`."""
        name, tag, registry = wanted.name, wanted.tag, self._registry
        self._copies.follow_names(now_ms)
        expected = wanted.expected if wanted.is_conditional else None
        number = self._check(name, tag, expected, wanted.size, actor)
        demand = self._demand(wanted.store, f"{name}@v{number}", len(wanted.holders))
        may_have, peers = self._copies.eligibility.of(demand), dict[str, str]()
        for instance, fence in wanted.holders:
            row = self._get(wanted.store, instance)
            if row and row.fence == fence and (agent := self._agent(row)) and may_have(agent):
                peers[instance] = row.peer
        if stale := [instance for instance, _ in wanted.holders if instance not in peers]:
            return {"created": False, "stale": stale}
        history = registry.history(name)
        naming.require_signed(name, wanted.signature, number, history.signed_ms)
        naming.require_signed(name, wanted.pointer, number, time_of(history.pointer(tag)))
        file = naming.fields_of(wanted, wanted.signature, about_of(0, "", wanted.meta))
        tags = [Tag(name, tag, number, None, wanted.pointer)] if tag else []
        self._pushes.publish(name, naming.Version.of(number, file, b""), tags, actor, wanted.keep)
        self._copies.adopt(demand, wanted.content, [*peers.values()], now_ms)
        return {"created": True, "file": registry.by_name(demand.name).to_wire()}

    # -- what may go ------------------------------------------------------------------------------

    def _may_go(self, peer: str, content: bytes) -> bool:
        if not (kept := [one for one in self._demands.of_content(content) if one.is_kept]):
            return self._is_unnamed(content)
        return all(peer not in one.chosen and len(one.holding) >= one.copies for one in kept)

    def _is_unnamed(self, content: bytes) -> bool:
        return not self._registry.names_of(content, 1)

    def leftovers(self, wanted: ops.ReadLeftovers) -> dict[str, Any]:
        """Return the reply to ``leftovers``."""
        row, after = self._get(wanted.store, wanted.instance), b""
        if row is None or row.peer != wanted.peer:
            return {"fence": 0, "peers": [], "going": [], "unnamed": [], "after": after}
        if not (asked := [*wanted.contents]):
            asked = [*islice(self._demands.unchosen(row.peer, wanted.after), CONTENTS_MAX)]
            after = asked[-1] if len(asked) == CONTENTS_MAX else after
        going = [content for content in asked if self._may_go(row.peer, content)]
        return {
            "fence": row.fence,
            "peers": [one.peer for _, one in self._of(wanted.store) if self._agent(one)],
            "going": going,
            "unnamed": [*filter(self._is_unnamed, going)],
            "after": after,
        }

    def free(self, wanted: ops.FreeCopies, now_ms: int) -> dict[str, Any]:
        """End the copies that may go, and return the others. Raises :class:`NotFound`."""
        key, peer = (wanted.store, wanted.instance), wanted.peer
        row = self._get(*key)
        is_own = row is not None and (row.peer, row.run) == (peer, wanted.run)
        if row is None or not is_own or wanted.serial - row.serial not in (0, 1):
            raise NotFound(f"this process has not opened the instance {wanted.instance!r} here")
        self._copies.follow_names(now_ms)
        needed = [content for content in wanted.contents if not self._may_go(peer, content)]
        for content in (going := sorted({*wanted.contents}.difference(needed))):
            self._demands.set_held(peer, content, held=False)
        if wanted.recount:
            self._copies.ask_for_report(peer, now_ms)
        fence = self._next_fence(row) if going else row.fence
        self._put(*key, row._replace(serial=wanted.serial, fence=fence))
        return {"needed": needed, "fence": fence}

    # -- status -----------------------------------------------------------------------------------

    def status(self, wanted: ops.ReadStore, sees: View | None) -> dict[str, Any]:
        """Return the reply to ``store``."""
        on, demands, shown = store_selector(wanted.store), self._demands, list[dict[str, Any]]()
        silent = set[str]()
        for instance, row in self._of(wanted.store):
            if (agent := self._agents.get(row.peer)) is None:
                continue
            if wanted.answered is not None and (instance, row.run) not in wanted.answered:
                silent.add(row.peer)
            shown.append(
                {
                    "id": instance,
                    "peer": row.peer,
                    "address": row.address,
                    "is_live": self._agent(row) is not None,
                    "is_draining": self._agents.is_draining(agent),
                    "bytes": demands.kept_bytes.get(row.peer, 0),
                }
            )
        doubtful = {demands.all[name, KEPT] for name in demands.missing}
        doubtful.update(one for peer in silent for one in demands.kept_by(peer))
        lacking = [o for o in doubtful if o.on == on and len(o.holding.keys() - silent) < o.copies]
        seen = (o for o in lacking if sees is None or sees(o.name.partition("@")[0]))
        page = nsmallest(wanted.limit, (o for o in seen if o.name > wanted.after), key=_name_of)
        return {
            "instances": shown,
            "versions": demands.kept_on.get(on, 0),
            "lacking": len(lacking),
            "files": [[one.name, one.content, one.copies] for one in page],
        }


def _name_of(demand: Demand) -> str:
    return demand.name


def _check_row(store: str, instance: str, packed: bytes) -> None:
    row = Instance(*msgpack.unpackb(packed))
    ops.OpenInstance(row.peer, store, instance, row.address, row.run, row.era)
    check_int("serial", row.serial, 0, INTEGER_MAX)
    check_int("fence", row.fence, 1, INTEGER_MAX)

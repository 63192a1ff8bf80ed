"""Applies operations and events to the rollouts of all placed references, from cluster version 6
on. Pure.

Operations change the row of one host (:mod:`.transitions`). Everything else that matters, such as
a moved tag or an agent that goes, only marks rows as dirty. :meth:`RolloutTable.settle` reviews
those (:mod:`.review`), notes a rollout that is complete, and wakes the agents whose turn has come.
What exceeds the work of one entry is left to later ones (:mod:`.catch_up`).

What to re-check when you change it: whatever a review reads must mark rows as dirty when it
changes, and rows must be changed in an order that does not depend on a set or a dict.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from operator import attrgetter
from typing import Any, Final, NamedTuple

from tracker_raft.errors import Conflict, LimitReached, NotFound
from tracker_raft.fleet.machine.agents.holders import HolderTable, marks_in
from tracker_raft.fleet.machine.agents.table import ENDED_MAX, AgentRow, AgentTable
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.copies.servers import Servers
from tracker_raft.fleet.machine.legacy import completion6, successors9
from tracker_raft.fleet.machine.lineage import undo_bases
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.machine.rollouts import service, transitions
from tracker_raft.fleet.machine.rollouts.catch_up import CatchUp, Effects
from tracker_raft.fleet.machine.rollouts.events import (
    EVENTS_MAX,
    Happened,
    RolloutEvent,
    event_of,
)
from tracker_raft.fleet.machine.rollouts.limits import LimitTable, halted_keeps_limit
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.provisional import provisional_changes
from tracker_raft.fleet.machine.rollouts.recorder import Recorder, with_passed
from tracker_raft.fleet.machine.rollouts.releases import latest_of, went_back_from
from tracker_raft.fleet.machine.rollouts.review import Review
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import (
    QUEUED,
    RESTORED_MS,
    SWITCHING,
    HostRow,
)
from tracker_raft.fleet.machine.rollouts.stored import StoredRows
from tracker_raft.fleet.protocol.agents import FetchState
from tracker_raft.fleet.protocol.failure_codes import FailureCode, is_caused_by
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.fleet.protocol.rollouts import ReportRunning, SkipHost
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.retention import Uses
from tracker_raft.machine.names.version_info import meta_in
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.deletion_rules import Reason
from tracker_raft.protocol.meta import meta_text
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.units import first_few
from tracker_raft.versions import Features

SPECIAL_MAX: Final = 100_000
"""The limit on rows that record more than a running version, such as queued or failed hosts. Beyond
it, each reference can still switch one host and halt."""
_TOLD: Final = attrgetter(
    "runs",
    "is_down",
    "is_exact",
    "is_leaving",
    "is_lagging",
    "has_command",
    "verdict",
    "state",
    "version",
    "content",
    "order",
    "asks",
    "presence",
    "programs",
    "left",
)
"""The fields of a row on which its agent's assignments depend."""


class Signals(NamedTuple):
    """The callbacks by which the rollout table notifies the rest of the state machine."""

    wake: Callable[[Iterable[str]], None]
    """A callback that receives agents whose assignments may have changed."""
    wake_placed: Callable[[str], None]
    """A callback that receives a reference whose agents may all have other assignments."""
    servers_changed: Callable[[str], None]
    """A callback that receives a reference when the set of hosts that run it has changed."""


class RolloutTable(Servers):
    """The rollouts of all placed references. A method that raises has changed nothing."""

    def __init__(
        self,
        digest: Digest,
        features: Features,
        registry: Registry,
        pushed: PushedVersions,
        namespaces: NamespaceTable,
        agents: AgentTable,
        holders: HolderTable,
        limits: LimitTable,
        members: Members,
        signals: Signals,
    ) -> None:
        self.all: dict[str, Rollout] = {}
        """The rollout of each placed reference. Other classes only read it."""
        self.stored = StoredRows(digest, self.all.get)
        """The stored rows of all rollouts. Other classes only read them."""
        self.events = deque[RolloutEvent](maxlen=EVENTS_MAX)
        self.now_ms = 0
        self._registry = registry
        self._overdue = pushed.overdue
        self._namespaces = namespaces
        self._agents = agents
        self._holders = holders
        self._limits = limits
        self._members = members
        self._signals = signals
        self._features = features
        self.review = Review(agents, holders, members)
        self.recorder = Recorder(registry, self.stored, self.review)
        self._by: str | None = None
        """The name of the user whose change is being processed, or None if that is not known."""
        self._by_name: dict[str, set[str]] = {}
        """The references of each name."""
        self._by_mark: dict[bytes, Rollout] = {}
        self._open: set[str] = set()
        """The references that name another version than the last good one."""
        self._gates: dict[str, tuple[object, ...]] = {}
        """Each rollout's shared conditions, such as a halt (:func:`_gates`), as they were when it
        was last settled."""
        self._rights = namespaces.generation
        self._is_new = True
        """Whether no entry has been applied since the state was loaded."""
        self._dirty_names: set[str] = set()
        """The references whose target version may have changed since the last :meth:`settle`."""
        self._dirty_placements: set[str] = set()
        self._dirty_peers: set[str] = set()
        self._dirty_rows: dict[str, set[str]] = {}
        """The agents that have been chosen for each reference, or dismissed."""
        self._dirty: set[str] = set()
        """References that may have completed, or have room for other hosts."""
        effects = Effects(self._put, self._dirty.add, signals.wake)
        self._catch_up = CatchUp(
            digest, features, self.all, self.stored, self.review, members, effects
        )
        self._slices = self._catch_up.slices

    def tables(self) -> tuple[Table, ...]:
        return *self.stored.tables(), *self._slices.tables()

    # -- operations -------------------------------------------------------------------------------

    def report(self, said: ReportTurn | ReportRunning) -> bool:
        """Apply an agent's report, and return whether it may begin its switch. Raises
        :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
        if self._holders.require(said.peer).run != said.run:
            raise Conflict(
                f"agent {said.peer!r} has registered again with another run; nothing changed"
            )
        self.settle()
        if (rollout := self.all.get(said.name)) is None:
            return False
        before = self._current(rollout, said.peer)
        if said.serial < before.serial:
            return False
        row = transitions.with_kind(rollout, before.changed(serial=said.serial), said)
        row, is_granted = self._after(rollout, row, said)
        if self._features.harmless_drains and row.verdict and not before.verdict:
            row = self.review.machines.skipped_if_drained(row)
        if before.is_plain and not row.is_plain:
            self._require_room(rollout, row)
        if said.peer in rollout.rows or self._members.is_placed(said.name, said.peer):
            self._put(rollout, row)
            if self._features.serving_hosts and not self._features.server_presence:
                lost = successors9.succeeded(rollout, self._agents, before, row)
                if lost is not None and not self.stored.is_replaced(row.host):
                    self._put(rollout, lost._replace(has_successor=True))
            self.settle()
        return is_granted

    def _after(
        self, rollout: Rollout, row: HostRow, said: ReportTurn | ReportRunning
    ) -> tuple[HostRow, bool]:
        if isinstance(said, ReportRunning):
            row = transitions.with_facts(row, said)
            if self._features.recovered_servers:
                row = transitions.recovered(rollout, row)
            return row, False
        is_member = self._members.is_member(row.name, row.peer)
        if said.step != TurnStep.ASK:
            row = transitions.reported(rollout, row, said, self.now_ms, is_member=is_member)
            return transitions.with_facts(row, said), False
        if not is_member:
            return transitions.parked(row, said), False
        return transitions.asked(rollout, transitions.with_facts(row, said), said, self.now_ms)

    def _require_room(self, rollout: Rollout, row: HostRow) -> None:
        is_first = not rollout.verdicts if row.verdict else row.has_turn and not rollout.busy
        if self.stored.special >= SPECIAL_MAX and not is_first:
            raise LimitReached(
                f"{self.stored.special} switches are queued, running or failed, limit "
                f"{SPECIAL_MAX}; retry or unplace the rollouts that have halted"
            )

    def retry(self, name: str) -> dict[str, Any]:
        """Clear the failures in a placed reference's rollout, and return the reply to
        ``retry_rollout``."""
        self.settle()
        count = self._catch_up.retried(self.all[name])
        self.settle()
        return {"cleared": count}

    def skip(self, wanted: SkipHost) -> dict[str, Any]:
        """Let a placed reference's rollout go past a host, and return the reply to ``skip_host``.
        Raises :class:`NotFound` or :class:`Conflict`."""
        self.settle()
        rollout = self.all[wanted.name]
        if not rollout.is_limited:
            raise Conflict(
                f"{wanted.name!r} is placed without --at-once, so no host holds up another; "
                f"nothing was done"
            )
        rows = [self._current(rollout, peer) for peer in self._peers_of(rollout, wanted.host)]
        lacking = [row for row in rows if not self.review.runs_target(rollout, row.peer)]
        for row in lacking:  # a command that hangs must not keep the turn from the others
            self._put(rollout, row._replace(is_skipped=True, is_down=row.is_down or row.has_turn))
        self.settle()
        return {"skipped": len(lacking)}

    def _peers_of(self, rollout: Rollout, host: str) -> list[str]:
        """Return the agents of a rollout with this host name or peer id. Raises
        :class:`NotFound`."""
        named = {row.peer for row in self.stored.of_host(host) if row.name == rollout.name}
        unrecorded = self._members.all(rollout.name) - rollout.rows.keys()
        agents = filter(None, map(self._agents.get, unrecorded))
        named.update(one.peer for one in agents if one.about.host == host)
        if host in rollout.rows or host in unrecorded:
            named.add(host)
        if named:
            return sorted(named)
        rows = map(rollout.rows.__getitem__, rollout.special - rollout.waiting)
        troubled = sorted({row.host for row in rows if row.peer in rollout.failed or row.is_down})
        others = f" These have failed: {first_few(troubled)}." if troubled else ""
        raise NotFound(f"no host of {rollout.name!r} is named {host!r}.{others} Nothing was done")

    def require_running(self, name: str) -> None:
        """Raise :class:`Conflict` if the rollout is halted. Call it before removing a reference's
        last limit."""
        self.settle()
        if (rollout := self.all[name]).is_halted:
            raise halted_keeps_limit(name, rollout.rows[rollout.verdicts[0][1]].host)

    def require_unfinished(self, name: str, number: int) -> None:
        """Raise :class:`Conflict` unless the reference's current release has this number and is not
        complete. Call it before an undo."""
        self.settle()
        history = self.all[name].history if name in self.all else ()
        if not history or history[-1].number != number:
            raise Conflict(
                f"release {number} of {name} is not the present one; nothing was changed"
            )
        if history[-1].state == ReleaseState.COMPLETE:
            raise Conflict(f"release {number} of {name} has completed; nothing was changed")

    def amend(self, rollout: Rollout, peer: str, **fields: Any) -> None:
        """Set fields of a host's row for a migration, and review the row."""
        self._put(rollout, self._row(rollout, peer)._replace(**fields), is_news=False)

    def rules_changed(self) -> None:
        """Review all rollouts after a migration, and wake their agents."""
        for name in sorted(self.all):
            self._dirty_placements.add(name)
            self._signals.wake_placed(name)
        self.settle()

    def wake_all(self) -> None:
        """Wake the agents of all rollouts, because their assignments have other keys."""
        for name, rollout in self.all.items():
            self._signals.wake_placed(name)
            self._signals.wake(rollout.leaving | rollout.turns)

    def written_by(self, actor: Actor | None) -> None:
        """Attribute to ``actor`` any release that its write has begun. Call it after each write."""
        if self._features.releases and (self._dirty_names or self._dirty_placements):
            self._by = "" if actor is None else actor.name
            self.settle()
            self._by = None

    # -- time -------------------------------------------------------------------------------------

    def begin_entry(self, now_ms: int) -> None:
        self.now_ms = now_ms
        self._slices.begin_entry()
        if self._is_new:  # loading has marked rows that the other replicas have reviewed long ago
            self._is_new, self._rights = False, self._namespaces.generation
            for dirty in (
                self._dirty,
                self._dirty_names,
                self._dirty_placements,
                self._dirty_peers,
                self._dirty_rows,
            ):
                dirty.clear()
            for rollout in self.all.values():
                self._note(rollout, _gates(rollout))

    def end_entry(self) -> None:
        """Run a slice of the backlogs if one is due. Call it after :meth:`settle`."""
        self._dirty.update(self._slices.run(self.now_ms))
        self.settle()

    @property
    def due_ms(self) -> int | None:
        row = self.stored.next_due()
        times = *self.stored.awaiting.values(), *self.stored.restarting.values()
        if (slice_ms := self._slices.due_ms) is not None:
            times += (slice_ms,)
        return min(times if row is None else (row.due_ms, *times), default=None)

    def expire(self) -> None:
        """Take the turns of silent hosts away, and let hosts try again after their pause."""
        for name, until_ms in sorted(self.stored.awaiting.items()):
            if until_ms <= self.now_ms:
                rollout = self.all[name]
                assert rollout.good is not None  # the deadline came from this row
                must_wait = until_ms == RESTORED_MS and rollout.is_open
                awaits_ms = self.now_ms + AWAY_MS if must_wait else 0
                self.stored.put_good(rollout, rollout.good._replace(awaits_ms=awaits_ms))
                self._dirty.add(name)
        restarting = self.stored.restarting.items()
        self._dirty.update(name for name, until_ms in restarting if until_ms <= self.now_ms)
        for _ in range(ENDED_MAX):
            if (row := self.stored.next_due()) is None or row.due_ms > self.now_ms:
                return
            rollout = self.all[row.name]
            if row.peer in rollout.outdated:
                self._put(rollout, row)
            elif not row.has_turn:
                self._put(rollout, transitions.backed_off(rollout, row))
            elif row.due_ms == RESTORED_MS:
                self._put(rollout, row._replace(due_ms=self.now_ms + AWAY_MS))
            else:
                self._put(rollout, transitions.fell_silent(rollout, row))

    # -- what happens to agents, names and placements ---------------------------------------------

    def agent_gone(self, peer: str) -> None:
        """Handle the end of an agent's lease. Under a limit, its host keeps its turn for as long as
        a restart may take."""
        agent = self._agents.get(peer)
        until_ms = self.now_ms if agent is None else agent.alive_until_ms + AWAY_MS
        for row in self._catch_up.current_of(peer):
            rollout = self.all[row.name]
            if row.has_turn and rollout.is_limited:
                self._put(rollout, row._replace(due_ms=until_ms))
            elif row.has_turn:
                self._put(rollout, transitions.fell_silent(rollout, row))
        self.agent_changed(peer)

    def agent_registers(self, peer: str, run: int) -> None:
        """Update the rows of an agent that has restarted. Call it before the new ``run`` is
        registered."""
        if (holder := self._holders.get(peer)) is not None and holder.run == run:
            return
        for before in self._catch_up.current_of(peer):
            rollout, had_turn = self.all[before.name], before.has_turn
            row = transitions.restarted(rollout, before, run)
            if row.has_turn:
                # An agent of release 0.4.0 sees a turn only beside a version that it should have.
                is_assigned = rollout.target and self._members.is_placed(row.name, peer)
                is_shown = row.is_exact or is_assigned
                row = row._replace(due_ms=0 if is_shown else self.now_ms + AWAY_MS)
            if had_turn:
                self._put(rollout, row)
            else:  # a review now would read the ready marks of the process before
                if row != before:
                    self.stored.put(rollout, peer, row)
                self._dirty.add(row.name)
        self.agent_changed(peer)

    def agent_is_new(self, peer: str, host: str) -> None:
        """Record that a new agent replaces the agents with the same host name, if they stay
        silent."""
        if self._features.ended_machines:
            for row in self.stored.of_host(host):
                if row.peer != peer:
                    self._put(self.all[row.name], row._replace(replaced_ms=self.now_ms))

    def agent_is_named(self, peer: str, host: str) -> None:
        """Give an agent's rows the name under which its host has come back."""
        for row in self.stored.of_peer(peer):
            if row.host != host:
                self._put(self.all[row.name], row._replace(host=host))

    def agent_reported(self, agent: AgentRow) -> None:
        """Take a turn away from a host whose disk hangs, because it can neither end the turn nor
        give it up."""
        for said in agent.about.reports:
            why = agent.code_of(said.content), said.message
            if said.state == FetchState.FAILED and is_caused_by(FailureCode.DISK_HANGS, *why):
                for row in self._catch_up.current_of(agent.peer):
                    rollout = self.all[row.name]
                    contents = row.content, rollout.target and rollout.target.content
                    if row.has_turn and rollout.is_limited and said.content in contents:
                        self._put(rollout, transitions.taken_away(rollout, row, said.message))

    def agent_changed(self, peer: str) -> None:
        """Mark an agent's rows for review, because its placements may have changed."""
        self._members.changed()
        self._dirty_peers.add(peer)

    def choice_changed(self, reference: str, peers: Collection[str]) -> None:
        """Mark rows for review, because these agents were chosen for a placement or dismissed."""
        self._members.changed()
        self._dirty_rows.setdefault(reference, set()).update(peers)
        if not self._slices.afford(len(peers)):  # the choice has taken the time of this entry
            self._slices.exhaust()

    def host_drained(self, host: str, peers: Iterable[str]) -> None:
        """Mark rows for review after the drain of a host name or peer id has begun or ended.
        ``peers`` are its agents."""
        if not self._features.bounded_entries:
            self.hosts_retired()
            return
        self._dirty_peers.update([host], peers, (row.peer for row in self.stored.of_host(host)))

    def hosts_retired(self) -> None:
        """Mark rows for review after a host was drained or revoked. If that host is down and gone,
        it no longer counts against the limit."""
        if self._features.bounded_entries:  # a revocation changes nothing while an agent is live
            for name, rollout in self.all.items():
                peers = self.review.machines.unattended(rollout)
                self._dirty_rows.setdefault(name, set()).update(peers)
            return
        for rollout in self.all.values():
            self._dirty_peers.update(
                rollout.special if self._features.ended_machines else rollout.down
            )
        if self._features.ended_machines:
            self._dirty_peers.update(self._agents.gone_peers)

    def marks_changed(self, peer: str, before: bytes, after: bytes) -> None:
        """Update the rollouts whose target version an agent newly reports as ready."""
        self.settle()
        for mark in sorted(marks_in(after) - marks_in(before)):
            if (rollout := self._by_mark.get(mark)) is not None:
                self._put(rollout, self._row(rollout, peer))
                self._dirty.add(rollout.name)
        self.settle()

    def name_changed(self, reference: str) -> None:
        self._dirty_names.add(reference)

    def placements_changed(self, reference: str) -> None:
        if reference not in self.all:
            self.all[reference] = rollout = Rollout(
                reference, self._features, self._limits, self._members
            )
            rollout.backlog = self.stored.backlogs.get(reference, rollout.backlog)
            self._by_name.setdefault(reference.partition("@")[0], set()).add(reference)
            self._aim(rollout, self._lookup(reference))
        self._members.changed()
        self._dirty_placements.add(reference)

    def settle(self) -> None:
        """Bring all rollouts up to date with the pending changes of rights, names, placements and
        agents."""
        has_other_rights = self._rights != self._namespaces.generation
        self._rights = self._namespaces.generation
        if has_other_rights and not self._features.bounded_entries:
            self._dirty_placements.update(self.all)
            has_other_rights = False
        if self._dirty_names or self._dirty_placements:
            for name in _taken(self._dirty_names):
                if name in self.all:
                    self._follow_name(self.all[name])
            for name in _taken(self._dirty_placements):
                self._follow_placements(self.all[name])
        if has_other_rights:
            for _, rollout in sorted(self.all.items()):
                is_closed = self._namespaces.readers(rollout.bare) is not None
                self._catch_up.rights_changed(rollout, is_closed=is_closed)
        if self._dirty_rows:
            rows, self._dirty_rows = self._dirty_rows, {}
            for name in sorted(rows.keys() & self.all.keys()):
                self._dirty.add(name)
                rollout = self.all[name]
                self._catch_up.review_rows(rollout, rollout.rows.keys() & rows[name])
        if self._dirty_peers:
            self._follow_agents(_taken(self._dirty_peers))
        while self._dirty:
            for name in _taken(self._dirty):
                self._conclude(self.all[name])

    def _follow_name(self, rollout: Rollout) -> None:
        before, target = rollout.target, self._lookup(rollout.name)
        self._aim(rollout, target)
        is_same = target is None if before is None else rollout.is_target(_version(before))
        good = rollout.good
        if good is not None and not self._exists(good.name, good.before, good.before_content):
            good = good._replace(before=0, before_content=b"", before_pointer=b"")
        if good is not None and not self._exists(good.name, good.version, good.content):
            good = good.earlier()
        if good is not None and not is_same:
            good = good._replace(awaits_ms=0)
        self.stored.put_good(rollout, good)
        if self._features.releases and not is_same:
            self.recorder.moved(rollout, self._by, self._registry.wall_ms)
        self._dirty.add(rollout.name)
        if is_same:
            self._catch_up.review_rows(rollout, rollout.unsettled() | rollout.lagging)
        else:
            self._catch_up.moved(rollout)

    def _follow_placements(self, rollout: Rollout) -> None:
        if self._members.exists(rollout.name):
            self._catch_up.placements_changed(rollout)
        else:
            self._end(rollout)

    def _end(self, rollout: Rollout) -> None:
        name = rollout.name
        self._catch_up.unplaced(rollout)
        self.stored.put_good(rollout, None)
        self.stored.put_history(rollout, ())
        self._aim(rollout, None)
        self._overdue.put(rollout.bare, ())  # to unplace is not to give up the way back
        del self.all[name]
        self._gates.pop(name, None)
        for names in (self._open, self._dirty, references := self._by_name[name.partition("@")[0]]):
            names.discard(name)
        if not references:
            del self._by_name[name.partition("@")[0]]

    def _follow_agents(self, peers: Iterable[str]) -> None:
        for rollout in self.all.values():
            if rollout.special or rollout.name in self._open:
                self._dirty.add(rollout.name)
        for peer in peers:
            if peer not in self._agents.live_peers:  # many leases may end in one entry
                self._slices.review_gone(peer)
                continue
            for row in self.stored.of_peer(peer):
                self._put(self.all[row.name], row)

    def _conclude(self, rollout: Rollout) -> None:
        """Note a rollout that has completed, and wake the hosts that may go on."""
        name, target, history = rollout.name, rollout.target, rollout.history
        if self._completes(rollout) and target is not None:
            self.events.append(RolloutEvent(self.now_ms, Happened.COMPLETED, name, target.version))
        if rollout.history != history:
            self._overdue.review(rollout.bare)
        if rollout.leaving:
            self._catch_up.review_leaving(rollout)
        if self._gates.get(name) != (gates := _gates(rollout)):
            self._signals.wake(rollout.special - rollout.waiting)
            self._catch_up.review_rows(rollout, rollout.unsettled())
            self._wake_for_gates(rollout)
            gates = _gates(rollout)
        self._note(rollout, gates)
        self._signals.wake(rollout.newly_called())

    def _completes(self, rollout: Rollout) -> bool:
        """Record the last good version, and return whether the target has just become that."""
        if not self._features.releases:
            return completion6.completes(rollout, self.review, self.stored)
        if rollout.target is not None and not rollout.history:  # it has just been placed
            self.recorder.moved(rollout, self._by, self._registry.wall_ms)
        return self.recorder.conclude(rollout, self.now_ms)

    def _wake_for_gates(self, rollout: Rollout) -> None:
        """Wake the agents whose assignments change with the rollout's overall state. Assignments
        say whether the reference has a limit and what to keep, and may offer the last good
        version."""
        if self._gates.get(rollout.name, (False, b"", 0))[:3] != _gates(rollout)[:3]:
            self._signals.wake_placed(rollout.name)
        elif rollout.is_limited:
            serving = (rollout.up & rollout.present) - rollout.absent
            to_keep, others = rollout.to_keep, self._members.all(rollout.name) - serving
            rows = zip(others, map(rollout.rows.get, others), strict=True)
            self._signals.wake(
                peer for peer, o in rows if o is None or not o.runs or (to_keep and o.only_links)
            )

    def _note(self, rollout: Rollout, gates: tuple[object, ...]) -> None:
        self._gates[rollout.name] = gates
        if rollout.is_open:
            self._open.add(rollout.name)
        else:
            self._open.discard(rollout.name)

    # -- rows -------------------------------------------------------------------------------------

    def _row(self, rollout: Rollout, peer: str) -> HostRow:
        """Return an agent's row in a rollout, or a blank one. The agent must have a row or be
        known."""
        if (row := rollout.rows.get(peer)) is not None:
            return row
        agent: AgentRow | None = self._agents.get(peer)
        assert agent is not None
        return HostRow(rollout.name, peer, agent.about.host)

    def _current(self, rollout: Rollout, peer: str) -> HostRow:
        """Return the row that a change builds on. An outdated one catches up first."""
        self._catch_up.update(rollout, peer)
        return self._row(rollout, peer)

    def shown(self, rollout: Rollout, peer: str) -> HostRow | None:
        """Return an agent's row as replies show it, with the work that is left to slices."""
        return self._catch_up.shown(rollout, peer, self.now_ms)

    def shown_of(self, peer: str) -> list[HostRow]:
        """Return an agent's rows in all rollouts, as :meth:`shown` does."""
        return self._catch_up.shown_of(peer, self.now_ms)

    def _put(self, rollout: Rollout, changed: HostRow, *, is_news: bool = True) -> None:
        """Bring a host's changed row in line with the rest of the state, store it, and signal the
        change. A change that is no news begins and ends no service."""
        peer, before = changed.peer, rollout.rows.get(changed.peer)
        is_outdated = peer in rollout.outdated
        if is_outdated and before is not None:
            changed = self._catch_up.with_missed(rollout, before, changed)
        if self._features.releases and before is not None:
            history = rollout.history
            self.recorder.host_changed(rollout, before, changed)
            if rollout.history is not history:  # lagging hosts may be queued for the failed version
                self._signals.wake_placed(rollout.name)
        known = before or HostRow(rollout.name, peer, changed.host)
        if self._features.server_presence and is_news:
            changed = service.with_service(rollout, self._members, known, changed, self.now_ms)
            if changed.began_in > known.began_in and self.stored.is_replaced(changed.host):
                changed = changed.changed(began_in=0)
        row = self.review.row(rollout, changed, self.now_ms)
        if self._features.passed_releases and before and row and before.runs != row.runs:
            row = with_passed(rollout, before, row)
        if row is not None:
            self.recorder.host_stored(rollout, row)
        is_added = before is None or not before.is_plain
        if row is not None and row.is_plain and is_added and self.stored.is_full:
            row = None
        if row == before and not is_outdated:
            return
        self.stored.put(rollout, peer, row)
        self._dirty.add(rollout.name)
        is_told = before is None or row is None or _TOLD(before) != _TOLD(row)
        before, row = known, row or HostRow(rollout.name, peer, changed.host)
        is_hinted = rollout.is_limited or not (before.is_plain and row.is_plain) or row.is_exact
        is_hinted |= before.has_command != row.has_command
        has_lapsed = is_outdated and before.only_waits and row.is_plain  # the move has woken it
        if (is_told or rollout.backlog.laps or is_outdated) and is_hinted and not has_lapsed:
            self._signals.wake((peer,))
        if before.runs and before.runs not in rollout.versions:
            self._overdue.review(rollout.bare)
        if bool(row.runs) != bool(before.runs):
            self._signals.servers_changed(rollout.name)
        if (event := event_of(rollout, before, row, self.now_ms)) is not None:
            self.events.append(event)
        if (pair := service.replacement(rollout, self._members, before, row)) is not None:
            self._put(rollout, pair[0]._replace(has_successor=True))
            self._put(rollout, pair[1]._replace(began_in=0, stands_for=pair[0].peer))

    def _lookup(self, reference: str) -> FileRecord | None:
        try:
            return self._registry.by_name(reference)
        except NotFound:
            return None

    def _exists(self, reference: str, version: int, content: bytes) -> bool:
        kept = self._registry.versions_of(reference.partition("@")[0])
        return any((one.version, one.content) == (version, content) for one in kept)

    def _unlike(self, target: FileRecord | None) -> frozenset[int]:
        if target is None:
            return frozenset()
        meta, kept = meta_text(target.meta), self._registry.versions_of(target.name)
        return frozenset(
            one.version
            for one in kept
            if one.content == target.content and meta_in(one.about) != meta
        )

    def _aim(self, rollout: Rollout, target: FileRecord | None) -> None:
        self._by_mark.pop(rollout.mark, None)
        rollout.aim_at(target, self._unlike(target))
        if target is not None:
            self._by_mark[rollout.mark] = rollout
        # No placement wakes a host that only keeps its link.
        self._signals.wake(rollout.leaving | rollout.turns)

    # -- what retention and the choice of copies ask ----------------------------------------------

    def is_limited(self, reference: str) -> bool:
        return self._features.host_records and reference in self._limits

    def runs(self, reference: str, peer: str) -> bool:
        if (rollout := self.all.get(reference)) is None:
            return False
        if (row := rollout.rows.get(peer)) is None:
            return self.review.has_mark(rollout, peer)
        return bool(row.runs) or row.has_turn or row.is_down or row.has_failed

    def running_among(self, reference: str, peers: Iterable[str]) -> set[str]:
        if (rollout := self.all.get(reference)) is None:
            return set()
        others = rollout.special - rollout.up
        troubled = (peer for peer in others if self.runs(reference, peer))
        return rollout.up.union(troubled, self.review.unrecorded(rollout)).intersection(peers)

    def handing_over(self, peer: str, content: bytes) -> str:
        for row in self.shown_of(peer):
            is_finishing = row.has_turn and not self._members.is_member(row.name, peer)
            if row.is_leaving or (is_finishing and self.is_limited(row.name)):
                for version in (row.runs, row.version):
                    if self._exists(row.name, version, content):
                        return f"{row.name.partition('@')[0]}@v{version}"
        return ""

    def of_name(self, name: str) -> list[Rollout]:
        return [self.all[reference] for reference in sorted(self._by_name.get(name, ()))]

    def is_placed_on(self, name: str, peer: str) -> bool:
        return any(self._members.is_member(one.name, peer) for one in self.of_name(name))

    def is_released(self, name: str, content: bytes) -> bool:
        going = (one for one in self.of_name(name) if not one.is_halted)
        return any(one.target and one.target.content == content for one in going)

    def has_halted(self, name: str, version: int) -> bool:
        at_it = [o for o in self.of_name(name) if o.target and o.target.version == version]
        return bool(at_it) and all(one.is_halted for one in at_it)

    def was_undone(self, name: str, version: int) -> bool:
        return any(went_back_from(one.history, version) for one in self.of_name(name))

    def provisional(self, name: str) -> Iterator[tuple[str, int, int]]:
        """Yield the changes that a job may take out, as a reference, a version and its parent."""
        history = self._registry.history(name)
        for one in self.of_name(name):
            changes = provisional_changes(one, history, self._features)
            yield from ((one.name, *change) for change in changes)

    def uses(self, name: str) -> Uses:
        """Yield the versions of ``name`` that its rollouts use. Each host of a large fleet may run
        another one, so only the newest of those are listed."""
        if not (rollouts := self.of_name(name)):
            return
        for one in rollouts:
            target, undo = one.target.version if one.target else 0, self.recorder.way_back(one)
            yield from ((target, Reason.RELEASED), (undo, Reason.UNDO))
            if not one.is_halted:
                yield target, Reason.RUNNING
            if one.good is not None and one.good.version != target:
                yield one.good.version, Reason.UNDO
            if one.good is not None and one.good.before != undo:
                yield one.good.before, Reason.SURPLUS
            if self._features.server_presence and not one.servers:
                proved = self.recorder.last_proved(one)
                if proved not in (0, target, undo):
                    yield proved, Reason.SURPLUS
        history = self._registry.history(name)
        for _, *versions in self.provisional(name):
            yield from ((version, Reason.SURPLUS) for version in versions)
        unfinished = {one.target.version for one in rollouts if one.target and one.is_open}
        for base in undo_bases(history, unfinished):
            tried = filter(None, (latest_of(one.history, base) for one in rollouts))
            if not any(one.is_given_up for one in tried):
                yield base, Reason.UNDO
        targets = {one.target.version for one in rollouts if one.target}
        coming = self.coming(name) - targets
        running = coming.union(*map(self.review.machines.running, rollouts))
        tagged = running & {version for _, version in history.tags}
        others = sorted(filter(history.has, running - tagged))[
            -self._registry.retention.versions_max :
        ]
        if self._features.room_for_pushes:  # a gone host has a copy of its own
            running = coming.union(targets, tagged, *map(self.review.machines.attended, rollouts))
        for version in (*sorted(tagged), *others):
            yield version, Reason.RUNNING if version in running else Reason.SURPLUS

    def coming(self, name: str) -> set[int]:
        """Return the versions of ``name`` that hosts are fetching, or waiting to switch to."""
        rollouts, kept = self.of_name(name), self._registry.versions_of(name)
        found, going = set[int](), [one.name for one in rollouts if one.is_open]
        for one in rollouts:
            peers = (one.special - one.outdated) | one.lagging | one.turns
            rows = map(one.rows.__getitem__, peers)
            found.update([row.version for row in rows if row.state in (QUEUED, SWITCHING)])
        for version in kept:
            fetching = self._agents.reporting.get((version.content, FetchState.FETCHING), ())
            if any(self._members.is_member(one, peer) for one in going for peer in fetching):
                found.add(version.version)
        return found


def _gates(rollout: Rollout) -> tuple[object, ...]:
    """Return the rollout-wide conditions, such as a halt, on which every host's row and assignments
    depend."""
    fallback = rollout.good if rollout.is_stalled else None
    states = rollout.is_halted, rollout.is_stalled, rollout.goes_back
    return rollout.is_limited, rollout.to_keep, rollout.proved, *states, fallback


def _version(record: FileRecord) -> tuple[int, bytes]:
    return record.version, bytes(record.content)


def _taken(dirty: set[str]) -> list[str]:
    """Empty a set, and return what it had in order."""
    taken = sorted(dirty)
    dirty.clear()
    return taken

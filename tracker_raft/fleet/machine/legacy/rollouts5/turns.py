"""Turns: which hosts may switch to a new version now, and which have failed to. Pure.

Rules
-----
* An agent has a row for a reference while it is queued, switches or has failed.
* A host gets its turn by its own ask. Each of its paces (:mod:`.paces`) must have a free
  place for it, after the hosts that were queued before. A host without a pace needs none.
* A host keeps its turn until it reports or its lease ends, also after a restart, when the version
  changes, and when it leaves the placement.
* A failure for the present version halts all paces of the reference. Only a retry, another version
  or the end of the last placement clears it. After a retry the failed hosts go first.
* An agent is woken whenever its :meth:`~TurnTable.hint` changes, and hardly any other is.

What to re-check when you change it: :meth:`~TurnTable.settle` must learn of everything that changes
an agent's placements or a reference's version. It must change nothing when nothing has changed,
because a machine that was loaded from a snapshot looks at more than one that was not.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from operator import itemgetter
from typing import Any, Final

from sortedcontainers import SortedDict

from tracker_raft.errors import Conflict, LimitReached, NotFound
from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.legacy.rollouts5.paces import Paces
from tracker_raft.fleet.machine.legacy.rollouts5.rows import (
    FAILED,
    QUEUED,
    RETURNING,
    SWITCHING,
    Line,
    TurnRow,
    Version,
    carried,
    check_turn,
    next_order,
    pace_id,
)
from tracker_raft.fleet.machine.rollouts.limits import LimitTable, halted_keeps_limit
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.progress import HostView
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table

TURNS_MAX: Final = 100_000
"""The limit on the turn rows of all references. Beyond it, each reference can still have one
switching host and one failure."""


class TurnTable:
    """Grants hosts their turns to switch, under cluster version 5. ``wake`` is called with each
    agent whose assignments may have changed."""

    def __init__(
        self,
        digest: Digest,
        registry: Registry,
        namespaces: NamespaceTable,
        agents: AgentTable,
        holders: HolderTable,
        limits: LimitTable,
        members: Members,
        wake: Callable[[str], None],
    ) -> None:
        self._digest = digest
        self._registry = registry
        self._namespaces = namespaces
        self._agents = agents
        self._holders = holders
        self._paces = Paces(limits, members)
        self._members = members
        self._wake = wake
        self._rows: SortedDict[tuple[str, str], TurnRow] = SortedDict()
        self._lines: dict[str, Line] = {}
        """The queued, switching and failed hosts of each reference. :meth:`settle` removes empty
        entries."""
        self._by_peer: dict[str, dict[str, None]] = {}
        self._rights = namespaces.generation
        self._renamed: dict[str, None] = {}
        """The references whose version may have changed since the last :meth:`settle`."""
        self._replaced: dict[str, None] = {}
        """The references whose placements may have changed since the last :meth:`settle`."""
        self._reassigned: dict[str, None] = {}
        """The agents whose placements may have changed since the last :meth:`settle`."""
        self._stirred: dict[str, None] = {}
        """The references in which a turn may have become free for a queued host."""

    # -- operations -------------------------------------------------------------------------------

    def report(self, said: ReportTurn) -> bool:
        """Apply an agent's report, and return whether it may begin its switch. Raises
        :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
        name, peer = said.name, said.peer
        if self._holders.require(peer).run != said.run:
            raise Conflict(f"agent {peer!r} has registered again with another run; nothing changed")
        self.settle()
        row, target, is_granted = self.get(name, peer), (said.version, said.content), False
        if row is None or (row.target == target and row.serial <= said.serial):
            if said.step == TurnStep.ASK:
                is_granted = self._ask(said, row)
            elif said.step != TurnStep.DONE:
                self._fail(said, row)
            elif row is not None and not row.is_failure:
                self._replace(row, None)
            if (row := self.get(name, peer)) is not None and row.state != FAILED:
                self._replace(row, row._replace(serial=said.serial))
            self.settle()
        return is_granted

    def _ask(self, said: ReportTurn, row: TurnRow | None) -> bool:
        if row is not None and row.state != QUEUED:
            is_halted = bool(row.paces) and self.is_halted(row.name)
            return row.state == SWITCHING and self._is_due(said) and not is_halted
        if not self._is_due(said):
            return False
        line = self._lines.get(said.name) or Line(None)
        asking = row or self._new(said, QUEUED, next_order(line.queued))
        is_granted = self._has_place(line, asking)
        if row is None and not (is_granted and not line.switching):
            self._require_room()
        if is_granted:
            self._replace(row, asking._replace(state=SWITCHING))
        else:
            self._replace(row, asking._replace(asks=asking.asks + 1))
        return is_granted

    def _fail(self, said: ReportTurn, row: TurnRow | None) -> None:
        line = self._lines.get(said.name) or Line(None)
        is_returning = said.step == TurnStep.RETURNING
        if row is None:
            if not self._is_due(said):
                return
            if line.failures:
                self._require_room()
        elif row.state == FAILED and is_returning:  # it comes late
            return
        order = row.order if row is not None and row.is_failure else next_order(line.failures)
        failed = row or self._new(said, RETURNING, order)
        failed = failed._replace(
            state=RETURNING,
            order=order,
            message=said.message or failed.message,
            previous=said.previous or failed.previous,
            is_cleared=failed.is_cleared or failed.target != self._present(said.name),
        )
        self._replace(row, failed if is_returning else failed.abandoned() or self._retried(failed))

    def _retried(self, row: TurnRow) -> TurnRow | None:
        """Return a row that puts a failed host first in the queue, so that a version that is still
        broken reaches no other host. Return None if no limit applies, the agent is gone or the
        version has changed."""
        paces = b"".join(sorted(self._paces.ids_for(row.name, row.peer)))
        is_there = self._holders.get(row.peer) is not None
        if not paces or not is_there or row.target != self._present(row.name):
            return None
        return TurnRow(row.name, row.peer, *row.target, row.host, QUEUED, 0, paces, row.asks + 1)

    def _is_due(self, said: ReportTurn) -> bool:
        """Whether the agent should have this version."""
        is_present = self._present(said.name) == (said.version, said.content)
        return is_present and self._members.is_placed(said.name, said.peer)

    def _new(self, said: ReportTurn, state: str, order: int) -> TurnRow:
        agent = self._agents.get(said.peer)
        assert agent is not None  # a holder ends with the lease of its agent
        paces = b"".join(sorted(self._paces.ids_for(said.name, said.peer)))
        target = said.version, said.content
        return TurnRow(said.name, said.peer, *target, agent.about.host, state, order, paces)

    def _require_room(self) -> None:
        if len(self._rows) >= TURNS_MAX:
            raise LimitReached(
                f"{len(self._rows)} switches are queued, running or failed, limit {TURNS_MAX}; "
                f"retry or unplace the rollouts that have halted"
            )

    def retry(self, name: str) -> dict[str, Any]:
        """Clear the failures of a rollout, and return the reply to ``retry_rollout``."""
        self.settle()
        line = self._lines.get(name) or Line(None)
        failures = [line.rows[peer] for _, peer in line.failures]
        for row in failures:
            self._replace(row, row.cleared() or self._retried(row))
        return {"cleared": len(failures)}

    def require_running(self, name: str) -> None:
        """Raise :class:`Conflict` if the rollout has halted. Call it before removing a limit."""
        self.settle()
        if self.is_halted(name):
            raise halted_keeps_limit(name, _first_failure(self._lines[name])["host"])

    def take_all(self) -> list[TurnRow]:
        """Empty the table, and return its rows in order."""
        self.settle()
        rows = [*self._rows.values()]
        for row in rows:
            self._replace(row, None)
        self.settle()
        return rows

    # -- what happens to agents, names and placements ---------------------------------------------

    def agent_gone(self, peer: str) -> None:
        for row in self._rows_of(peer):
            self._replace(row, row.abandoned())
        self.agent_changed(peer)

    def agent_registers(self, peer: str, run: int) -> None:
        """Update the rows of a restarted agent. The new process must queue again, but keeps the
        turns that its assignments show."""
        if (holder := self._holders.get(peer)) is None or holder.run == run:
            return
        self.settle()
        for row in self._rows_of(peer):
            is_shown = self._present(row.name) and self._members.is_placed(row.name, peer)
            if row.state == QUEUED or not is_shown:
                self._replace(row, row.abandoned())
            else:
                self._replace(row, row._replace(serial=0))

    def agent_changed(self, peer: str) -> None:
        """Mark an agent's rows for review, because its placements may have changed."""
        if self._paces or peer in self._by_peer:
            self._reassigned[peer] = None

    def name_changed(self, reference: str) -> None:
        if reference in self._lines:
            self._renamed[reference] = None

    def placements_changed(self, reference: str) -> None:
        self._paces.placements_changed(reference)
        if reference in self._lines:
            self._replaced[reference] = None

    def settle(self) -> None:
        """Process the pending changes of rights, names, placements and agents, and wake the hosts
        whose turn has come."""
        if self._rights != self._namespaces.generation:
            self._rights = self._namespaces.generation
            self._paces.rights_changed()
            self._stirred.update(dict.fromkeys(self._lines))
            closed = (name for name in self._lines if self._namespaces.readers(name) is not None)
            self._replaced.update(dict.fromkeys(closed))
        if not (self._renamed or self._replaced or self._reassigned or self._stirred):
            return
        for name in self._renamed:
            self._follow(name)
        for name in self._replaced:
            self._stirred[name] = None
            exists = self._members.exists(name)
            for row in [*self._lines[name].rows.values()]:
                self._replace(row, self._reviewed(row) if exists else None)
        for peer in self._reassigned:
            self._stirred.update(dict.fromkeys(self._paces.recount(peer)))
            for row in self._rows_of(peer):
                self._replace(row, self._reviewed(row))
        self._call()
        self._renamed, self._replaced, self._reassigned = {}, {}, {}

    def _follow(self, name: str) -> None:
        line, present = self._lines[name], self._present(name)
        if line.present != present:
            line.present = present
            for row in [*line.rows.values()]:
                self._replace(row, row.cleared())

    def _reviewed(self, row: TurnRow) -> TurnRow | None:
        """Return the row with the limits that now apply to its host, or None if the row should be
        removed."""
        if row.state == FAILED:
            return row
        ids = self._paces.ids_for(row.name, row.peer)
        if row.has_turn:
            ids |= {pace_id(pace) for pace in self._paces.of(row.name)}.intersection(row.pace_ids)
        elif not ids and not self._members.is_placed(row.name, row.peer):
            return None
        return row._replace(paces=b"".join(sorted(ids)))

    def _call(self) -> None:
        stirred, self._stirred = self._stirred, {}
        for name in stirred:
            if (line := self._lines.get(name)) is None:
                continue
            paces = (pace for pace in self._paces.of(name) if line.waits_for(pace_id(pace)))
            for peer in line.call({pace_id(pace): self._paces.limit(pace) for pace in paces}):
                self._wake(peer)
            if not line.rows:
                del self._lines[name]

    def _replace(self, before: TurnRow | None, row: TurnRow | None) -> None:
        """Replace an agent's row ``before`` by ``row``, and update the indexes. None stands for no
        row."""
        if row == before:
            return
        either = row or before
        assert either is not None  # they differ
        name, peer = key = either[:2]
        if name not in self._lines:
            self._lines[name] = Line(self._present(name))
        if before is not None:
            self._lines[name].remove(before)
            self._digest.remove("turn", *before)
        if row is None:
            del self._rows[key]
            del self._by_peer[peer][name]
            if not self._by_peer[peer]:
                del self._by_peer[peer]
        else:
            self._rows[key] = row
            self._by_peer.setdefault(peer, {})[name] = None
            self._lines[name].add(row)
            self._digest.add("turn", *row)
        self._stirred[name] = None
        self._wake(peer)

    # -- reads ------------------------------------------------------------------------------------

    def _present(self, name: str) -> Version | None:
        try:
            record = self._registry.by_name(name)
        except NotFound:
            return None
        return record.version, record.content

    def _rows_of(self, peer: str) -> list[TurnRow]:
        return [self._rows[name, peer] for name in self._by_peer.get(peer, ())]

    def _has_place(self, line: Line, row: TurnRow) -> bool:
        ids = row.pace_ids
        paces = (pace for pace in self._paces.of(row.name) if pace_id(pace) in ids)
        return all(
            line.has_place(pace_id(pace), self._paces.limit(pace), row.rank) for pace in paces
        )

    def is_halted(self, name: str) -> bool:
        line = self._lines.get(name)
        return line is not None and bool(line.failures) and bool(self._paces.of(name))

    def get(self, name: str, peer: str) -> TurnRow | None:
        row: TurnRow | None = self._rows.get((name, peer))
        return row

    def hint(self, name: str, peer: str) -> dict[str, Any]:
        """Return the ``turn`` field of an assignment, which tells an agent its state in the
        rollout. It leaves out the halt, which would wake every host."""
        row = self._rows.get((name, peer))
        is_paced = (row is not None and row.paces) or self._paces.ids_for(name, peer)
        hint: dict[str, Any] = {"paced": True} if is_paced else {}
        if row is not None:
            hint |= {"state": row.state, "version": row.version, "content": row.content}
            if row.state == QUEUED:
                hint["asks"] = row.asks
                if self._has_place(self._lines[name], row):
                    hint["may_ask"] = True
        return hint

    def of_rollout(self, name: str, now_ms: int) -> dict[str, Any]:
        """The keys ``at_once`` and ``halted`` of the reply to ``rollout``, where they apply."""
        found: dict[str, Any] = {"at_once": limit} if (limit := self._paces.total(name)) else {}
        if self.is_halted(name):
            found["halted"] = _first_failure(self._lines[name])
        return found

    def summary(self, name: str, now_ms: int) -> dict[str, Any] | None:
        """Return the counts of a rollout as ``switches`` lists them, or None if the reference has
        no rows."""
        if (line := self._lines.get(name)) is None:
            return None
        return {
            "name": name,
            "version": 0 if line.present is None else line.present[0],
            "at_once": self._paces.total(name),
            "queued": len(line.queued),
            "switching": line.switching,
            "failed": len(line.failures),
            "halted": self.is_halted(name),
            **({"failure": _first_failure(line)} if line.failures else {}),
        }

    def names(self) -> list[str]:
        """Return the references that have queued, switching or failed hosts."""
        return [*self._lines]

    def hosts(self, name: str, now_ms: int) -> Callable[[str], HostView]:
        """Return a function that gives an agent's state in the rollout of ``name``, by peer id."""

        def view(peer: str) -> HostView:
            if (row := self.get(name, peer)) is None:
                return HostView()
            return HostView(
                switch=SWITCHING if row.is_cleared else row.state,
                content=row.content,
                failure=(row.message, row.previous) if row.is_failure else None,
                is_held_back=True,
            )

        return view

    def fallback(self, name: str, peer: str) -> None:
        """Return None, because cluster version 5 has no last good version to fall back to."""

    def is_replaced(self, name: str, peer: str) -> bool:
        return False

    def held(self, peer: str, placed: list[str]) -> list[str]:
        """Return no references, because under cluster version 5 an agent keeps no link without an
        assigned version."""
        return []

    # -- snapshot ---------------------------------------------------------------------------------

    def table(self) -> Table:
        """Describe the snapshot table ``turns``: the fields of :class:`TurnRow`, in their order."""
        rows = self._after, row_checks.each(check_turn), self._load
        return Table("turns", "turn", itemgetter(1, 2), *rows, carried)

    def _after(self, key: tuple[str, str] | None) -> Iterator[tuple[tuple[str, str], Row]]:
        for found in self._rows.irange(key, inclusive=(False, True)):
            yield found, self._rows[found]

    def _load(self, rows: Iterable[Any]) -> None:
        self._rights = self._namespaces.generation
        for row in map(TurnRow._make, rows):
            if row[:2] in self._rows or not self._members.exists(row.name):
                raise ValueError("a turn that is repeated, or has no placement")
            if row.state != FAILED and self._holders.get(row.peer) is None:
                raise ValueError("a turn without an agent")
            self._replace(None, row)
            is_waiting = row.state == QUEUED or row.is_failure
            if is_waiting and row.target != self._lines[row.name].present:
                raise ValueError("a turn for a version that its name does not refer to")
        self._call()


def _first_failure(line: Line) -> dict[str, Any]:
    row = line.rows[line.failures[0][1]]
    return {"peer": row.peer, "host": row.host, "message": row.message, "previous": row.previous}

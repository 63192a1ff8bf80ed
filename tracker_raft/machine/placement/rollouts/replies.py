"""What agents and people are told of the rollouts, from cluster version 6 on. Pure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.placement.agents.table import AgentTable
from tracker_raft.machine.placement.copies.conditions import AWAY_MS, Failures
from tracker_raft.machine.placement.rollouts.members import Members
from tracker_raft.machine.placement.rollouts.progress import HostView
from tracker_raft.machine.placement.rollouts.review import is_held_back
from tracker_raft.machine.placement.rollouts.rollout import Rollout
from tracker_raft.machine.placement.rollouts.rows import (
    FAILED,
    IDLE,
    PARKED,
    QUEUED,
    RETURNING,
    SWITCHING,
    HostRow,
)
from tracker_raft.machine.placement.rollouts.table import RolloutTable
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord

UNFINISHED: Final = "its last switch did not finish"


class RolloutReplies:
    """Reads the table, and changes nothing. A reference that is not placed has empty answers."""

    def __init__(
        self,
        table: RolloutTable,
        registry: Registry,
        agents: AgentTable,
        failures: Failures,
        members: Members,
    ) -> None:
        self._table = table
        self._registry = registry
        self._agents = agents
        self._failures = failures
        self._members = members

    # -- for agents -------------------------------------------------------------------------------

    def hint(self, name: str, peer: str) -> dict[str, Any]:
        """The ``turn`` of an assignment. It leaves out the halt, which would wake every host."""
        if (rollout := self._table.all.get(name)) is None:
            return {}
        row = rollout.rows.get(peer)
        if row is None and not self._members.is_placed(name, peer):
            return {}
        hint: dict[str, Any] = {"paced": True} if rollout.is_limited else {}
        if row is None:
            is_asked = rollout.is_limited and not self._table.stored.is_full
            return hint | {"runs": 0} if is_asked and self._members.is_member(name, peer) else hint
        if rollout.is_limited or row.is_exact:
            hint["runs"] = row.runs
            if row.is_down:
                hint["down"] = True
        if row.state != IDLE:
            state = QUEUED if row.state == PARKED else row.state
            hint |= {"state": state, "version": row.version, "content": row.content}
        if row.state == QUEUED:
            hint["asks"] = row.asks
            if rollout.may_begin(row):
                hint["may_ask"] = True
        if row.has_turn and rollout.is_limited and rollout.goes_back:
            hint["back"] = True
        return hint

    def is_halted(self, name: str) -> bool:
        return name in self._table.all and self._table.all[name].is_halted

    def fallback(self, name: str, peer: str) -> FileRecord | None:
        """The last good version, if this agent should take it instead of the target."""
        rollout = self._table.all[name]
        good = rollout.good
        if good is None or not rollout.falls_back(rollout.rows.get(peer)):
            return None
        if not self._members.is_member(name, peer):
            return None
        bare, which = split_reference(name)
        record = self._registry.by_name(f"{bare}@v{good.version}")
        if isinstance(which, str) and record.signature and not good.pointer:
            return None  # a host could not check that the tag has ever named it
        return replace(record, pointer=good.pointer)

    def held(self, peer: str, placed: list[str]) -> list[str]:
        """The references whose links an agent keeps although it is assigned no version of them.
        ``placed``: those that are placed on it."""
        rows = self._table.stored.of_peer(peer)
        names = {row.name for row in rows if row.is_leaving or row.has_turn}
        for name in placed:
            rollout = self._table.all[name]
            if rollout.target is not None:
                names.discard(name)
            elif rollout.is_limited and self._members.is_member(name, peer):
                names.add(name)
        return sorted(names)

    # -- for people -------------------------------------------------------------------------------

    def hosts(self, name: str, now_ms: int) -> Callable[[str], HostView]:
        """Describes each agent of a reference."""
        rollout = self._table.all[name]

        def view(peer: str) -> HostView:
            row = rollout.rows.get(peer)
            if self._members.only_fetches(name, peer) and not (row and row.has_turn):
                return HostView(only_fetches=True, is_parked=bool(row and row.state == PARKED))
            return HostView() if row is None else _view(rollout, row, now_ms)

        return view

    def of_rollout(self, name: str, now_ms: int) -> dict[str, Any]:
        """The keys of the reply to ``rollout`` that are about the whole reference."""
        rollout = self._table.all[name]
        good = rollout.good
        found: dict[str, Any] = {
            "at_once": rollout.limit,
            "halted": _first_failure(rollout) if rollout.is_halted else None,
            "blocked": self._blocked(rollout, now_ms),
        }
        if good is not None:
            found |= {
                "last_good": good.version,
                "undo": good.before if rollout.repeats_good else good.version,
            }
        return {key: value for key, value in found.items() if value}

    def _blocked(self, rollout: Rollout, now_ms: int) -> dict[str, Any] | None:
        """The host that keeps a rollout from going on without an operator."""
        target = rollout.target
        if target is None or rollout.is_halted or not rollout.is_stalled or rollout.busy:
            return None
        if rollout.room():
            return None
        rows = [rollout.rows[peer] for peer in sorted(rollout.down)]
        causes = [self._why_it_cannot_try(row, target, now_ms) for row in rows]
        if not all(causes):
            return None
        return _failure(rows[0]) | {"message": f"{rows[0].message or UNFINISHED}; {causes[0]}"}

    def _why_it_cannot_try(self, row: HostRow, target: FileRecord, now_ms: int) -> str:
        """Empty: this host that is down may still try the target."""
        agent = self._agents.get(row.peer)
        if row.has_turn:
            return ""
        if agent is None or agent.gone:
            may_restart = agent is not None and now_ms < agent.alive_until_ms + AWAY_MS
            return "" if may_restart else "its agent is gone"
        if not self._members.is_member(row.name, row.peer):
            return "it has left the placement"
        if not self._failures.has(agent, target.content):
            return ""
        said = self._failures.report_of(agent, target.content)
        assert said is not None  # it has failed
        return f"it cannot get v{target.version}: {said.message}"

    def names(self) -> list[str]:
        """The references with hosts that are queued, switch, have failed or are down."""
        return [name for name, rollout in self._table.all.items() if _is_listed(rollout)]

    def summary(self, name: str, now_ms: int) -> dict[str, Any] | None:
        """As in the reply to ``switches``; None: the reference is not among :meth:`names`."""
        if (rollout := self._table.all.get(name)) is None or not _is_listed(rollout):
            return None
        states = rollout.states
        failed = [row for row in map(rollout.rows.__getitem__, rollout.special) if row.has_failed]
        found: dict[str, Any] = {
            "name": name,
            "version": 0 if rollout.target is None else rollout.target.version,
            "at_once": rollout.limit,
            "queued": states[QUEUED],
            "switching": states[SWITCHING] + states[RETURNING],
            "failed": len(failed),
            "halted": rollout.is_halted,
            "down": len(rollout.down),
        }
        if failed:
            found["failure"] = (
                _first_failure(rollout) if rollout.verdicts else _failure(min(failed))
            )
        if (blocked := self._blocked(rollout, now_ms)) is not None:
            found["blocked"] = blocked
        return found


def _is_listed(rollout: Rollout) -> bool:
    is_moving = any(rollout.states[one] for one in (QUEUED, SWITCHING, RETURNING, FAILED))
    return is_moving or bool(rollout.verdicts) or bool(rollout.down)


def _view(rollout: Rollout, row: HostRow, now_ms: int) -> HostView:
    switch = None if row.state in (IDLE, PARKED) else row.state
    if row.is_cleared:
        switch = SWITCHING
    elif row.verdict and row.state != RETURNING:
        switch = FAILED
    more: dict[str, Any] = {"runs": row.runs, "down": row.is_down, "skipped": row.is_skipped}
    more["retries"] = row.has_failed and not row.verdict and rollout.is_limited
    more = {key: value for key, value in more.items() if value}
    if row.has_turn:
        more["switching_ms"] = max(now_ms - row.since_ms, 0)
    return HostView(
        switch=switch,
        content=row.content,
        failure=(row.message, row.previous) if row.has_failed else None,
        is_held_back=is_held_back(rollout, row),
        keeps_turn=row.has_turn,
        more=more,
    )


def _first_failure(rollout: Rollout) -> dict[str, Any]:
    return _failure(rollout.rows[rollout.verdicts[0][1]])


def _failure(row: HostRow) -> dict[str, Any]:
    return {"peer": row.peer, "host": row.host, "message": row.message, "previous": row.previous}

"""Builds the replies that tell agents and people about rollouts, from cluster version 6 on.
Pure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS, Failures
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.progress import HostView
from tracker_raft.fleet.machine.rollouts.releases import COMPLETE, behind, latest_of
from tracker_raft.fleet.machine.rollouts.review import is_held_back
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import (
    FAILED,
    IDLE,
    PARKED,
    QUEUED,
    RETURNING,
    SWITCHING,
    HostRow,
)
from tracker_raft.fleet.machine.rollouts.soaks import Soaks
from tracker_raft.fleet.machine.rollouts.table import RolloutTable
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.releases import ReadReleases
from tracker_raft.fleet.protocol.rollouts import ReportSwitch
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep
from tracker_raft.machine.access.namespaces import View
from tracker_raft.machine.names.registry import Registry
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord

UNFINISHED: Final = "its last switch did not finish"
HISTORIES_MAX: Final = 40
"""The most release histories in one reply. This many fit a frame, even if full and with the longest
texts."""


class RolloutReplies:
    """Builds the replies about rollouts, and changes nothing. A reference that is not placed has
    empty answers."""

    def __init__(
        self,
        table: RolloutTable,
        registry: Registry,
        agents: AgentTable,
        failures: Failures,
        members: Members,
        soaks: Soaks,
    ) -> None:
        self._soaks = soaks
        self._table = table
        self._registry = registry
        self._agents = agents
        self._failures = failures
        self._members = members

    # -- for agents -------------------------------------------------------------------------------

    def hint(self, name: str, peer: str) -> dict[str, Any]:
        """Return the ``turn`` field of an assignment, which tells an agent its state in the
        rollout.

        Only a host that has taken the target without a server learns of a halt, which would
        otherwise wake every host. The same key makes it take the target again after a retry.
        """
        if (rollout := self._table.all.get(name)) is None:
            return {}
        row = self._table.shown(rollout, peer)
        if row is None and not self._members.is_placed(name, peer):
            return {}
        hint: dict[str, Any] = {"paced": True} if rollout.is_limited else {}
        if not self._members.only_fetches(name, peer):
            floor = rollout.history[-1].floor if rollout.history else 0
            hint |= {key: one for key, one in (("good", rollout.to_keep), ("floor", floor)) if one}
            if rollout.features.server_presence:
                hint |= self._for_servers(rollout, row)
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
        runs_target = rollout.target is not None and row.runs == rollout.target.version
        is_retried = row.is_absent and row.state == QUEUED
        if runs_target and row.only_links and (rollout.is_halted or is_retried) and rollout.to_keep:
            hint["halted"] = True
        return hint

    def _for_servers(self, rollout: Rollout, row: HostRow | None) -> dict[str, Any]:
        """Return the keys of a hint that tell a server what to begin with, and how long to soak."""
        hint: dict[str, Any] = {}
        proved = 0 if row is None and self._table.stored.is_full else rollout.proved
        if proved or (row is not None and row.has_command):
            hint["proved"] = proved
        if (soak_ms := self._soaks.of(rollout.name)) is not None:
            hint["soak_ms"] = soak_ms
        if row is None:
            return hint
        own = latest_of(rollout.history, row.runs)
        fails_here = row.verdict or row.presence == Presence.CRASHING
        is_undone = own and own.is_given_up and (own is not rollout.release or fails_here)
        more = {"presence": row.presence, "programs": row.programs, "left": row.left}
        if proved and is_undone and row.runs != proved:
            hint["undone"] = True
        return hint | {key: value for key, value in more.items() if value}

    def is_halted(self, name: str) -> bool:
        return name in self._table.all and self._table.all[name].is_halted

    def is_stale(self, said: ReportTurn) -> bool:
        """Whether a lagging host has asked for a version that it may not take."""
        rollout = self._table.all.get(said.name)
        if rollout is None or not (isinstance(said, ReportSwitch) and said.lagging):
            return False
        row = rollout.rows.get(said.peer) or HostRow(said.name, said.peer, "")
        version = said.version, said.content
        is_due = rollout.is_due(row._replace(is_lagging=True), version)
        return said.step == TurnStep.ASK and not is_due

    def fallback(self, name: str, peer: str) -> FileRecord | None:
        """The last good version, if this agent should take it instead of the target."""
        rollout = self._table.all[name]
        good = rollout.good
        if good is None or not rollout.falls_back(self._table.shown(rollout, peer)):
            return None
        if not self._members.is_member(name, peer):
            return None
        bare, which = split_reference(name)
        record = self._registry.by_name(f"{bare}@v{good.version}")
        if isinstance(which, str) and record.signature and not good.pointer:
            return None  # a host could not check that the tag has ever named it
        return replace(record, pointer=good.pointer)

    def proof(self, name: str, show: Callable[[FileRecord], dict[str, Any]]) -> dict[str, Any]:
        """Return the reply to ``proof``."""
        if (rollout := self._table.all.get(name)) is None:
            return {}
        found: dict[str, Any] = {"at_once": rollout.limit, "servers": rollout.servers}
        if (good := rollout.good) is not None:
            record = self._registry.by_name(f"{rollout.bare}@v{good.version}")
            found["last_good"] = show(replace(record, pointer=good.pointer, tags=()))
        return {key: value for key, value in found.items() if value}

    def held(self, peer: str, placed: list[str]) -> list[str]:
        """Return the references whose links an agent keeps although it is assigned no version of
        them. ``placed`` lists the references that are placed on it."""
        rows = self._table.shown_of(peer)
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
        """Return a function that gives an agent's state in the rollout of ``name``, by peer id."""
        rollout = self._table.all[name]

        def view(peer: str) -> HostView:
            row = self._table.shown(rollout, peer)
            if self._members.only_fetches(name, peer) and not (row and row.has_turn):
                return HostView(only_fetches=True, is_parked=bool(row and row.state == PARKED))
            if row is None:
                return HostView()
            found = _view(rollout, row, now_ms)
            return found._replace(more={**found.more, **self._in_release(rollout, row, now_ms)})

        return view

    def _in_release(self, rollout: Rollout, row: HostRow, now_ms: int) -> dict[str, Any]:
        """Return the reply fields that a host has from cluster version 7 on: ``server``,
        ``restarting`` and ``behind``."""
        if (release := rollout.release) is None:
            return {}
        until_ms = self._table.review.machines.restarts_until_ms(rollout, row)
        is_awaited = until_ms > now_ms or 0 < release.awaits_ms == until_ms
        if row.is_absent and row.has_command and release.awaits_ms and not release.is_proven:
            is_awaited = self._agents.live(row.peer) is None
        found = {
            "server": row.has_command,
            "restarting": is_awaited and release.state != COMPLETE,
            "behind": behind(rollout.history, row.runs) if row.runs else 0,
        }
        return {key: value for key, value in found.items() if value}

    def is_replaced(self, name: str, peer: str) -> bool:
        """Whether another agent has taken the place of one that is gone."""
        row = self._table.all[name].rows.get(peer)
        return row is not None and bool(row.replaced_ms) and not (row.verdict or row.has_turn)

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
        if rollout.features.releases:
            found["undo"] = self._table.recorder.way_back(rollout)
        if self._members.placements(name):  # a preheat releases nothing
            found |= _of_release(rollout)
        soak = {} if (soak_ms := self._soaks.of(name)) is None else {"soak_ms": soak_ms}
        return {key: value for key, value in found.items() if value} | soak

    def histories(self, wanted: ReadReleases, sees: View | None) -> dict[str, Any]:
        """Return the reply to ``releases``: one page of references, each with its release
        history."""
        names = sorted(
            name
            for name, rollout in self._table.all.items()
            if rollout.history and wanted.name in ("", rollout.bare)
            if name.startswith(wanted.prefix) and name > wanted.after
            if self._members.placements(name) and (sees is None or sees(name))
        )
        rows = [
            {"name": name, "releases": [one.shown() for one in self._table.all[name].history[::-1]]}
            for name in names[: min(wanted.limit, HISTORIES_MAX)]
        ]
        return {"references": rows, "more": len(names) > len(rows)}

    def _blocked(self, rollout: Rollout, now_ms: int) -> dict[str, Any] | None:
        """The host that keeps a rollout from going on without an operator."""
        target = rollout.target
        if target is None or rollout.is_halted or not rollout.is_stalled or rollout.busy:
            return None
        if rollout.room() or rollout.is_held or rollout.outdated:
            return None
        rows = [rollout.rows[peer] for peer in sorted(rollout.down)]
        rows.sort(key=lambda row: row.has_successor)
        causes = [self._why_it_cannot_try(row, target, now_ms) for row in rows]
        if not all(causes):
            return None
        return _failure(rows[0]) | {"message": f"{rows[0].message or UNFINISHED}; {causes[0]}"}

    def _why_it_cannot_try(self, row: HostRow, target: FileRecord, now_ms: int) -> str:
        """Return why a host that is down cannot try the target version, or an empty string if it
        still can."""
        agent = self._agents.get(row.peer)
        if row.has_turn:
            return ""
        if agent is None or agent.gone:
            may_restart = agent is not None and now_ms < agent.alive_until_ms + AWAY_MS
            return "" if may_restart else "its agent is gone"
        if not self._members.is_member(row.name, row.peer):
            return "it has left the placement"
        if row.is_absent:
            return "" if now_ms < row.absent_ms + AWAY_MS else "its server has not come back"
        if not self._failures.has(agent, target.content):
            return ""
        said = self._failures.report_of(agent, target.content)
        assert said is not None  # it has failed
        return f"it cannot get v{target.version}: {said.message}"

    def names(self) -> list[str]:
        """The references with hosts that are queued, switch, have failed or are down."""
        return [name for name, rollout in self._table.all.items() if _is_listed(rollout)]

    def summary(self, name: str, now_ms: int) -> dict[str, Any] | None:
        """Return the counts of a rollout as ``switches`` lists them, or None if the reference is
        not among :meth:`names`."""
        if (rollout := self._table.all.get(name)) is None or not _is_listed(rollout):
            return None
        states = rollout.states
        failed = rollout.failed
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
                _first_failure(rollout) if rollout.verdicts else _failure(rollout.rows[min(failed)])
            )
        if (blocked := self._blocked(rollout, now_ms)) is not None:
            found["blocked"] = blocked
        return found | _of_release(rollout)


def _of_release(rollout: Rollout) -> dict[str, Any]:
    if (release := rollout.release) is None:
        return {}
    return {"release": release.shown(), **({"unproven": True} if release.lacks_proof else {})}


def _is_listed(rollout: Rollout) -> bool:
    is_moving = any(rollout.states[one] for one in (QUEUED, SWITCHING, RETURNING, FAILED))
    lacks_proof = rollout.release is not None and rollout.release.lacks_proof
    return is_moving or lacks_proof or bool(rollout.verdicts) or bool(rollout.down)


def _view(rollout: Rollout, row: HostRow, now_ms: int) -> HostView:
    switch = None if row.state in (IDLE, PARKED) else row.state
    if row.is_cleared:
        switch = SWITCHING
    elif row.verdict and row.state != RETURNING:
        switch = FAILED
    more: dict[str, Any] = {"runs": row.runs, "down": row.is_down, "skipped": row.is_skipped}
    more["retries"] = row.has_failed and not row.verdict and rollout.is_limited
    more["presence"] = row.presence
    for key, names in ("programs", row.programs), ("left", row.left):
        more[key] = names and names.split(",")
    more = {key: value for key, value in more.items() if value}
    if row.has_failed and rollout.features.failure_codes:
        more["code"] = FailureCode.SWITCH_FAILED.value
    if row.has_turn:
        more["switching_ms"] = max(now_ms - row.since_ms, 0)
    return HostView(
        switch=switch,
        content=row.content,
        failure=(row.message, row.previous) if row.has_failed else None,
        is_held_back=is_held_back(rollout, row),
        keeps_turn=row.has_turn and (rollout.is_target(row.target) or not rollout.is_rollback),
        more=more,
    )


def _first_failure(rollout: Rollout) -> dict[str, Any]:
    return _failure(rollout.rows[rollout.verdicts[0][1]])


def _failure(row: HostRow) -> dict[str, Any]:
    return {"peer": row.peer, "host": row.host, "message": row.message, "previous": row.previous}

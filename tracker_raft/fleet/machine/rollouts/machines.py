"""Decides what a failure means once its machine has ended or is about to. Pure.

A row belongs to an agent's id, which lives in the store of a machine. Machines are reinstalled,
drained and scaled away, and the agents that failed on them never report that they work again. From
cluster version 7 on, such failures stop counting. Only a halt stands, because the version may be
what ended the machine, and an autoscaler would feed it one new host after another.
"""

from __future__ import annotations

from collections import Counter

from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.machine.copies.conditions import AWAY_MS
from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import IDLE, HostRow


class Machines:
    """Decides which failures stop counting because their machine was drained, replaced or removed.
    It only reads the agents and placements."""

    def __init__(self, agents: AgentTable, members: Members) -> None:
        self._agents = agents
        self._members = members

    def row(self, rollout: Rollout, row: HostRow) -> HostRow:
        """Return the row of a host without a turn, less the failures that no longer count."""
        agent = self._agents.get(row.peer)
        if agent is not None and agent.heard_ms > row.replaced_ms:
            row = row.changed(replaced_ms=0)  # it has run beside the other agent
        if agent is not None and not agent.gone:
            row = self.excused_if_drained(rollout, row)
        elif self._has_ended(row):
            runs = 0 if row.is_down else row.runs
            row = _without_failure(rollout, row).changed(runs=runs, has_command=False)
        elif not row.runs or not rollout.is_limited or row.fell_alone:
            row = _without_failure(rollout, row)
        if agent is None or not self._members.may_select(row.name, agent):
            row = row.changed(has_command=False)
            if agent is not None and row.is_down and rollout.features.server_presence:
                row = _without_failure(rollout, row).changed(runs=0)
        return row.changed(key=_key_of(row, agent) if row.is_down else "")

    def excused_if_drained(self, rollout: Rollout, row: HostRow) -> HostRow:
        """Skip a drained host that has failed, unless its failure halts the rollout."""
        is_troubled = row.is_down or row.has_failed
        if not is_troubled or (row.verdict and rollout.is_limited):
            return row
        return self.skipped_if_drained(row)

    def skipped_if_drained(self, row: HostRow) -> HostRow:
        if not self._agents.is_drained(row.peer, row.host):
            return row
        return row.changed(is_skipped=True, verdict=0)

    def running(self, rollout: Rollout) -> set[int]:
        """Return the versions that hosts run or switch to. A host whose agent has gone may still
        serve, unless its machine has ended."""
        rows = self._gone(rollout)
        return {*rollout.versions - Counter(row.runs for row in rows if self._has_ended(row))}

    def attended(self, rollout: Rollout) -> set[int]:
        """Return the running versions of the hosts that have a live agent or a turn."""
        rows = map(rollout.rows.get, self.unattended(rollout))
        return {*rollout.versions - Counter(row.runs for row in rows if row and not row.has_turn)}

    def unattended(self, rollout: Rollout) -> set[str]:
        """Return the hosts with a row whose agents are gone, or forgotten in a special state."""
        gone = rollout.rows.keys() & self._agents.gone_peers
        return gone | (rollout.special - self._agents.live_peers)

    def _gone(self, rollout: Rollout) -> list[HostRow]:
        return [rollout.rows[peer] for peer in rollout.rows.keys() & self._agents.gone_peers]

    def _has_ended(self, row: HostRow) -> bool:
        is_revoked = bool(row.key) and self._agents.is_revoked(row.key)
        is_replaced = bool(row.replaced_ms) or row.has_successor
        return is_replaced or is_revoked or self._agents.has_left(row.peer, row.host)

    def restarts_until_ms(self, rollout: Rollout, row: HostRow) -> int:
        """Return until when the release waits for a server whose agent has gone, or 0 if it does
        not wait.

        It does not wait for a server that has already tried the target, or that is skipped or
        absent. A rollback waits for none.
        """
        if row.is_absent or rollout.is_rollback:
            return 0
        agent, target = self._agents.get(row.peer), rollout.target
        if agent is None or not agent.gone or target is None or not row.has_command:
            return 0
        has_tried = target.version in (row.runs, row.version if row.message else 0)
        return 0 if has_tried or row.is_skipped else agent.alive_until_ms + AWAY_MS

    def awaited_until_ms(self, rollout: Rollout) -> int:
        """Return the latest time until which a rollout waits for a gone server to restart, or 0."""
        version = rollout.target and rollout.target.version
        rows = (row for row in self._gone(rollout) if row.has_command and row.runs != version)
        return max((self.restarts_until_ms(rollout, row) for row in rows), default=0)


def _without_failure(rollout: Rollout, row: HostRow) -> HostRow:
    row = row.changed(is_down=False, has_successor=False, fell_alone=False)
    if row.verdict and rollout.is_limited:
        return row
    return row.in_state(IDLE).changed(verdict=0)


def _key_of(row: HostRow, agent: AgentRow | None) -> str:
    actor = None if agent is None else agent.about.actor
    return row.key if actor is None else actor.key

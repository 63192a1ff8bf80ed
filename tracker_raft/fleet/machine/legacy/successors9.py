"""Chooses the lost server that a new one makes up for, at cluster versions 8 and 9. Pure."""

from __future__ import annotations

from tracker_raft.fleet.machine.agents.table import AgentTable
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import HostRow


def succeeded(
    rollout: Rollout, agents: AgentTable, before: HostRow, new: HostRow
) -> HostRow | None:
    """Return a lost server if a host has just begun to serve. One that is gone comes first."""
    if not new.serves or (before.has_command and before.runs):
        return None
    lost = []
    for row in map(rollout.rows.__getitem__, rollout.special):
        if row.runs and not (row.has_successor or row.is_skipped):
            is_here = agents.live(row.peer) is not None
            if row.is_down or (row.has_turn and not is_here):
                lost.append((is_here, row))
    return min(lost)[1] if lost else None

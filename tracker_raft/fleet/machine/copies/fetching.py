"""How far one agent is with fetching one content, as the replies to reads show it. Pure."""

from __future__ import annotations

from typing import Any

from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies.conditions import Failures
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.machine.swarm.swarm_table import SwarmTable


def progress_of(
    agent: AgentRow, content: bytes, has: bool, swarm: SwarmTable, failures: Failures
) -> dict[str, Any]:
    said = failures.report_of(agent, content)
    percent = rate_bytes_s = 0
    state, message = RolloutState.FETCHING.value, ""
    if agent.gone:
        state = RolloutState.GONE.value
    elif has:
        state, percent = RolloutState.HAS.value, 100
    elif said is not None:
        _, state, percent, rate_bytes_s, message = said
    elif (has_all := swarm.has_all(agent.peer, content)) is None:
        state = RolloutState.WAITING.value
    elif has_all:  # it is being synced to disk
        percent = 100
    code = failures.code_of(agent, content) if state == RolloutState.FAILED else ""
    return {
        "peer": agent.peer,
        "host": agent.about.host,
        "state": state,
        "percent": percent,
        "rate_bytes_s": rate_bytes_s,
        "message": message,
        **({"code": code} if code else {}),
    }

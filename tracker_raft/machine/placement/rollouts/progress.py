"""How far agents are with what they should have: reads for people. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

from tracker_raft.machine.placement.agents.holders import HolderTable
from tracker_raft.machine.placement.agents.table import AgentRow, AgentTable
from tracker_raft.machine.placement.copies.conditions import Failures
from tracker_raft.machine.placement.copies.fetching import progress_of
from tracker_raft.machine.placement.rollouts.turn_rows import QUEUED, SWITCHING, TurnRow
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.agents import parse_labels
from tracker_raft.protocol.placements import RolloutState


class DueVersion(NamedTuple):
    """What the agents of one placement should have now."""

    file: dict[str, Any] | None
    """None: no version has the name."""
    is_bound: bool
    """Then agents read it at its origin."""
    peers: dict[str, None]
    """The agents, also those that are gone and were not replaced."""
    unassigned: int
    """Copies for which no agent is there."""
    content: bytes
    """Under which agents report how far they are."""
    mark: bytes
    """What an agent reports once its jobs get this version."""
    older_mark: bytes | None
    """What an agent reports that is too old for the tag, and was assigned the version instead."""
    turns: Callable[[str], TurnRow | None]
    """The row of an agent that is queued, switches or has failed to."""


class AgentProgress:
    """Compares what agents should have with what they have."""

    def __init__(
        self, agents: AgentTable, swarm: SwarmTable, holders: HolderTable, failures: Failures
    ) -> None:
        self._failures = failures
        self._holders = holders
        self._agents = agents
        self._swarm = swarm

    def gone_from(self, on: str) -> Iterator[str]:
        """The agents that are gone and match a selector."""
        selector = parse_labels(on)
        for agent in self._agents.gone():
            if selector.items() <= agent.labels.items():
                yield agent.peer

    def divide(self, peers: Iterable[str], due: DueVersion) -> tuple[list[str], list[str]]:
        """Those of ``peers`` whose jobs get the version now, and the others. Agents that were
        forgotten meanwhile are left out."""
        has, lacks = list[str](), list[str]()
        for peer in peers:
            agent = self._agents.get(peer)
            if agent is not None:
                (has if self._has(agent, due) else lacks).append(peer)
        return has, lacks

    def row(self, peer: str, due: DueVersion) -> dict[str, Any]:
        """How far a known agent is, as in the reply to ``rollout``."""
        agent = self._agents.get(peer)
        assert agent is not None  # the caller took it from this table
        has = self._has(agent, due)
        row = progress_of(agent, due.content, has, self._swarm, self._failures)
        return row if (turn := due.turns(peer)) is None else _with_turn(row, turn, due)

    def _has(self, agent: AgentRow, due: DueVersion) -> bool:
        if due.turns(agent.peer) is not None:
            return False
        if (holder := self._holders.get(agent.peer)) is not None:
            # A mark outlasts an eviction until the next report. The copy does not.
            counts = due.file is None or agent.peer in self._holders.of(due.content)
            is_ready = any(holder.is_ready(one) for one in (due.mark, due.older_mark) if one)
            return is_ready and (counts or self._holders.is_full(agent.peer))
        # Without marks, an agent that has the content and refuses its signer reports a failure.
        has_all = not agent.gone and self._swarm.has_all(agent.peer, due.content)
        return bool(has_all) and not agent.has_failed(due.content)


def _with_turn(row: dict[str, Any], turn: TurnRow, due: DueVersion) -> dict[str, Any]:
    """``state`` keeps to the values that clients of release 0.3.0 know."""
    row["switch"] = SWITCHING if turn.is_cleared else turn.state
    if turn.is_failure:
        row |= {"message": turn.message, "previous": turn.previous}
        state = RolloutState.FAILED
    elif turn.content != due.content or row["state"] == RolloutState.FAILED:
        return row  # how far it is with fetching the present version
    else:
        state = RolloutState.WAITING if turn.state == QUEUED else RolloutState.FETCHING
    if row["state"] != RolloutState.GONE:
        row |= {"state": state.value, "percent": 100, "rate_bytes_s": 0}
    return row

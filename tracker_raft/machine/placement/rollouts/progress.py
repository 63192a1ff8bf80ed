"""Compares what agents should have with what they have, for people who watch a rollout. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from tracker_raft.machine.placement.agents.holders import HolderTable
from tracker_raft.machine.placement.agents.table import AgentRow, AgentTable
from tracker_raft.machine.placement.copies.conditions import Failures
from tracker_raft.machine.placement.copies.fetching import progress_of
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.protocol.agents import parse_labels
from tracker_raft.protocol.placed_repos import image_failure
from tracker_raft.protocol.placements import RolloutState
from tracker_raft.protocol.turns import SwitchState


class HostView(NamedTuple):
    """What a rollout knows of one agent, beyond its fetches and its ready marks."""

    switch: str | None = None
    """A :class:`SwitchState`; None: it is not queued, does not switch and has not failed."""
    content: bytes = b""
    """Of the version that ``switch`` is about."""
    failure: tuple[str, int] | None = None
    """Why its switch has failed, and the version that it returned to."""
    is_held_back: bool = False
    """It does not run the version, whatever its ready marks say."""
    keeps_turn: bool = False
    """It has a turn that outlasts its lease, so a wait must not leave it out as gone."""
    only_fetches: bool = False
    is_parked: bool = False
    """It only fetches, and its agent is too old to report that it is ready."""
    more: Mapping[str, Any] = MappingProxyType({})
    """Further keys of its row in the reply to ``rollout``."""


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
    fetched_mark: bytes
    """What an agent reports that only had to fetch it."""
    hosts: Callable[[str], HostView]
    is_image: bool = False


class AgentProgress:
    """Compares what agents should have with what they have."""

    def __init__(
        self, agents: AgentTable, swarm: SwarmTable, holders: HolderTable, failures: Failures
    ) -> None:
        self._failures = failures
        self._holders = holders
        self._agents = agents
        self._swarm = swarm

    def has_left(self, peer: str, host: str) -> bool:
        """Whether an agent is gone for good: it was drained before, or its key is revoked."""
        return self._agents.has_left(peer, host)

    def gone_from(self, on: str) -> Iterator[str]:
        """The agents that are gone, may come back, and match a selector."""
        selector = parse_labels(on)
        for agent in self._agents.gone():
            has_left = self.has_left(agent.peer, agent.about.host)
            if selector.items() <= agent.labels.items() and not has_left:
                yield agent.peer

    def divide(self, peers: Iterable[str], due: DueVersion) -> tuple[list[str], list[str]]:
        """Those of ``peers`` whose jobs get the version now, and the others. Agents that were
        forgotten meanwhile are left out."""
        has, lacks = list[str](), list[str]()
        for peer in peers:
            agent = self._agents.get(peer)
            if agent is not None:
                (has if self._has(agent, due, due.hosts(peer)) else lacks).append(peer)
        return has, lacks

    def row(self, peer: str, due: DueVersion) -> dict[str, Any]:
        """How far a known agent is, as in the reply to ``rollout``."""
        agent, view = self._agents.get(peer), due.hosts(peer)
        assert agent is not None  # the caller took it from this table
        has = self._has(agent, due, view)
        row = progress_of(agent, due.content, has, self._swarm, self._failures) | dict(view.more)
        if due.is_image:
            row["message"] = image_failure(row["message"])
        if has and due.file is not None and not view.only_fetches:
            row["runs"] = due.file["version"]
        return row if view.switch is None else _with_switch(row, view, due)

    def _has(self, agent: AgentRow, due: DueVersion, view: HostView) -> bool:
        if view.is_held_back:
            return False
        if (holder := self._holders.get(agent.peer)) is not None:
            # A mark outlasts an eviction until the next report. The copy does not.
            counts = due.file is None or agent.peer in self._holders.of(due.content)
            marks = due.mark, due.older_mark, due.fetched_mark if view.only_fetches else None
            is_ready = view.is_parked or any(holder.is_ready(one) for one in marks if one)
            return is_ready and (counts or self._holders.is_full(agent.peer))
        # Without marks, an agent that has the content and refuses its signer reports a failure.
        has_all = not agent.gone and self._swarm.has_all(agent.peer, due.content)
        return bool(has_all) and not agent.has_failed(due.content)


def _with_switch(row: dict[str, Any], view: HostView, due: DueVersion) -> dict[str, Any]:
    """``state`` keeps to the values that clients of release 0.3.0 know."""
    row["switch"] = view.switch
    is_gone = row["state"] == RolloutState.GONE
    if view.failure is not None:
        row["message"], row["previous"] = view.failure
        state = RolloutState.FAILED
    elif is_gone and view.keeps_turn:
        state = RolloutState.FETCHING
    elif view.content != due.content or row["state"] == RolloutState.FAILED:
        return row  # how far it is with fetching the present version
    else:
        state = RolloutState.WAITING if view.switch == SwitchState.QUEUED else RolloutState.FETCHING
    if not is_gone or view.keeps_turn:
        row |= {"state": state.value, "percent": 100, "rate_bytes_s": 0}
    return row

"""Compares what agents should have with what they have, for people who watch a rollout. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.machine.copies.conditions import Failures
from tracker_raft.fleet.machine.copies.fetching import progress_of
from tracker_raft.fleet.protocol.agents import parse_labels
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.origins.protocol.placed_repos import image_failure


class HostView(NamedTuple):
    """The state of one agent's switch in a rollout, beyond what its fetches and ready marks
    show."""

    switch: str | None = None
    """The host's :class:`SwitchState`, or None if it is not queued, switching or failed."""
    content: bytes = b""
    """The content id of the version that the host's switch is about."""
    failure: tuple[str, int] | None = None
    """The reason why the host's switch failed, and the version that it rolled back to."""
    is_held_back: bool = False
    """Whether the host is known not to run the version, even if it reports it as ready."""
    keeps_turn: bool = False
    """Whether the host's turn to switch outlasts its lease, so that a waiting client must not
    ignore it as gone."""
    only_fetches: bool = False
    is_parked: bool = False
    """Whether the host only fetches the version, and its agent is too old to report that it is
    ready."""
    more: Mapping[str, Any] = MappingProxyType({})
    """Further keys for the host's row in the reply to ``rollout``."""


class DueVersion(NamedTuple):
    """The version that the agents of one placement should have now, and those agents."""

    file: dict[str, Any] | None
    """The record of the version that the reference names, or None if it names none."""
    is_bound: bool
    """Whether the name is unpublished, so that agents read it from its origin."""
    peers: dict[str, None]
    """The placement's agents, including gone ones that were not replaced."""
    unassigned: int
    """The number of wanted copies for which no agent is available."""
    content: bytes
    """The id under which agents report their progress on this version."""
    mark: bytes
    """The hash that an agent reports once this version is ready for the jobs on its host."""
    older_mark: bytes | None
    """The ready mark of an agent that is too old for the tag, and was assigned the version
    instead."""
    fetched_mark: bytes
    """The ready mark of an agent that only had to fetch the version, without switching."""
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
        self.live, self.ending = agents.live, agents.ending

    @property
    def agents(self) -> int:
        """The number of agents, with those that have gone."""
        return len(self._agents)

    def has_left(self, peer: str, host: str) -> bool:
        """Whether an agent is gone for good: it was drained before, or its key is revoked."""
        return self._agents.has_left(peer, host)

    def gone_from(self, on: str) -> Iterator[str]:
        """The agents that are gone, may come back, and match a selector."""
        selector = parse_labels(on)
        for agent in self._agents.gone():
            has_left = self.has_left(agent.peer, agent.about.host)
            if selector.items() <= agent.labels.items() and not (has_left or agent.store):
                yield agent.peer

    def divide(self, peers: Iterable[str], due: DueVersion) -> tuple[list[str], list[str]]:
        """Split ``peers`` into the agents on which the version is ready, and the others. Agents
        that were forgotten meanwhile are left out. A host that is down or crashes is among the
        others, even if its link has moved."""
        has, lacks = list[str](), list[str]()
        for peer in peers:
            agent = self._agents.get(peer)
            if agent is not None:
                view = due.hosts(peer)
                is_sick = view.more.get("down") or view.more.get("presence") == Presence.CRASHING
                (has if self._has(agent, due, view) and not is_sick else lacks).append(peer)
        return has, lacks

    def row(self, peer: str, due: DueVersion) -> dict[str, Any]:
        """How far a known agent is, as in the reply to ``rollout``."""
        agent, view = self._agents.get(peer), due.hosts(peer)
        assert agent is not None  # the caller took it from this table
        has = self._has(agent, due, view)
        fetch = progress_of(agent, due.content, has, self._swarm, self._failures)
        row = fetch | dict(view.more)
        if fetch.get("code") == FailureCode.DISK_HANGS:  # that also ends the host's switch
            row["code"] = fetch["code"]
        if due.is_image and "code" not in row:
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
    """Add the state of a host's switch to its progress row. ``state`` keeps to the values that
    clients of release 0.3.0 know."""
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

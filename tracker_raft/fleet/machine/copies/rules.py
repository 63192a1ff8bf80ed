"""Decides when demands are repaired. Pure.

To repair every demand after every change would cost too much, so each event repairs only what it
can affect. :class:`Rules` names the events. :class:`CurrentRules` handles them from cluster version
5 on, and :mod:`~machine.legacy.copies4` handles them before that.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from tracker_raft.fleet.machine.agents.holders import Holder
from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies.choice import Choice
from tracker_raft.fleet.machine.copies.demands import Demand, Mark
from tracker_raft.fleet.machine.copies.passes import ALL, SLICE_AGENTS
from tracker_raft.fleet.machine.copies.state import CopyState
from tracker_raft.fleet.protocol.copies import ReportCopies


class Rules(Protocol):
    """The interface of the rules for choosing copies, which differ between cluster versions. The
    rules receive each event after it was recorded."""

    def repair(self, demand: Demand) -> int:
        """Choose the agents of a demand again. Return the cost, as a number of agents examined."""

    def remaining(self, demand: Demand, peers: list[str]) -> list[str]:
        """Return the agents that the next repair is expected to keep, when ``peers`` has too
        many."""

    def reconsider(self, now_ms: int) -> None:
        """Schedule repairs, because a host may now take more copies or must give some away."""

    def agent_joined(self, agent: AgentRow, now_ms: int) -> None:
        """Handle an agent that is new, has returned, or has other labels or rights."""

    def agent_restarted(self, peer: str, now_ms: int) -> None:
        """Handle a restart, in which a new process has registered under an agent's peer id."""

    def agent_reported(self, before: AgentRow, agent: AgentRow, now_ms: int) -> None:
        """Handle the progress report of a live agent."""

    def agent_gone(self, peer: str, chosen_for: list[Demand], now_ms: int) -> None:
        """Handle the end of an agent's lease, which also ends its copies."""

    def failures_reported(self, agent: AgentRow, before: list[bytes], now_ms: int) -> None:
        """Handle an agent's new list of failures. ``before`` has the contents that failed until
        now."""

    def copies_reported(self, said: ReportCopies, before: Holder, now_ms: int) -> None:
        """Handle an agent's report of its copies and its room."""

    def seeder_changed(self, peer: str, content: bytes) -> None:
        """Handle a peer that has begun or ceased to serve a whole content."""

    def keeping_ended(self, now_ms: int) -> None:
        """Handle a user's request to stop keeping a version."""

    def end_entry(self, now_ms: int) -> None:
        """Run the repairs that are due, after all operations of a log entry."""


class CurrentRules:
    """The rules from cluster version 5 on. Once faults end, they meet every demand that can be
    met."""

    def __init__(self, state: CopyState) -> None:
        self._state = state
        self._choice = Choice(state)
        self._dirty: dict[bytes, None] = {}
        """The contents for which this entry has changed who holds, serves or fails to get them."""
        self._failed: set[bytes] = set()
        """Those of them that an agent has begun or ceased to fail on."""
        self._withdrawn: dict[str, None] = {}
        """The agents that have ceased to serve a copy in this entry, as one does when it stops."""

    def repair(self, demand: Demand) -> int:
        return self._choice.repair(demand)

    def remaining(self, demand: Demand, peers: list[str]) -> list[str]:
        return self._choice.remaining(demand, peers)

    def reconsider(self, now_ms: int) -> None:
        state = self._state
        state.repairs.begin(now_ms)
        if state.agents.zones > 1 or state.pressure:
            state.reviews.begin(now_ms, ALL)

    def agent_joined(self, agent: AgentRow, now_ms: int) -> None:
        self.reconsider(now_ms)
        self._measure_pressure(agent.peer, now_ms)

    def agent_restarted(self, peer: str, now_ms: int) -> None:
        self._state.away.begin(peer, now_ms)
        self._mark_dirty(self._state.spares.restarted(peer))

    def agent_reported(self, before: AgentRow, agent: AgentRow, now_ms: int) -> None:
        self.failures_reported(agent, self._state.failures.of(before), now_ms)
        self._mark_dirty(self._state.spares.reported(before, agent))

    def agent_gone(self, peer: str, chosen_for: list[Demand], now_ms: int) -> None:
        state = self._state
        self._withdrawn.pop(peer, None)
        for demand in chosen_for:
            had_copy = demand.marks.get(peer) in (Mark.LOST, Mark.MISSED)
            if not had_copy and not state.runs(demand, peer):
                state.demands.dismiss(demand, peer)
        if chosen_for:
            agent = state.agents.get(peer)  # it may have been forgotten in the same entry
            state.away.begin(peer, 0 if agent is None else agent.alive_until_ms)

    def failures_reported(self, agent: AgentRow, before: list[bytes], now_ms: int) -> None:
        if (failed := self._state.failures.of(agent)) != before:
            self._measure_pressure(agent.peer, now_ms)
            self._mark_dirty(changed := {*failed} ^ {*before})
            self._failed |= changed
            self._state.wake(agent.peer)

    def copies_reported(self, said: ReportCopies, before: Holder, now_ms: int) -> None:
        self._mark_dirty((*said.held, *said.lost))
        if before.has_reported and (said.held or said.checked):
            self._state.spares.progressed(said.peer)
        self._mark_dirty(checked := [content for content, _ in said.checked])
        self._state.spares.checked(checked)
        if not before.has_reported or _rounded(said.room_bytes) > _rounded(before.room_bytes):
            self.reconsider(now_ms)
        if not before.has_reported:  # it may take over from an agent that fails
            self._state.reviews.begin(now_ms, ALL)
        self._measure_pressure(said.peer, now_ms)

    def keeping_ended(self, now_ms: int) -> None:
        self.reconsider(now_ms)

    def end_entry(self, now_ms: int) -> None:
        state = self._state
        for peer in self._withdrawn:
            state.away.begin(peer, now_ms)
        self._withdrawn.clear()
        if state.away.expire(now_ms):
            state.repairs.begin(now_ms)
        late, has_mark_ended = state.spares.expire()
        self._mark_dirty(late)
        if has_mark_ended:
            self.reconsider(now_ms)
        if self._dirty:
            self._repair_dirty(now_ms)
        state.repairs.run(now_ms, self._choice.repair)
        state.reviews.run(now_ms, self._choice.review)
        if self._choice.has_dismissed:
            self._choice.has_dismissed = False
            self.reconsider(now_ms)

    def seeder_changed(self, peer: str, content: bytes) -> None:
        state = self._state
        self._base_changed(content)
        if state.demands.recount(peer, content):
            self._dirty[content] = None
            if peer in state.holders.of(content) and not state.demands.counts(peer, content):
                self._withdrawn[peer] = None

    def _mark_dirty(self, contents: Iterable[bytes]) -> None:
        for content in contents:
            self._dirty[content] = None
            self._base_changed(content)

    def _base_changed(self, content: bytes) -> None:
        """Let the agents of a push choose again between its base and its own content."""
        pushes = self._state.pushed.attempts.running_with(content)
        bases = content, *(one.base for one in pushes)
        for demand in (one for base in bases for one in self._state.built_on(base)):
            self._dirty[demand.content] = None
            for peer in demand.chosen:
                self._state.wake(peer)

    def _repair_dirty(self, now_ms: int) -> None:
        """Repair the demands whose contents this entry has affected.

        This happens in the same entry, so that no reader sees all chosen agents failed while
        another could try. Only the work beyond one slice is left to a pass. So is a placement
        with many copies, unless an agent fails: a copy that arrives there seldom changes anything.
        """
        dirty, self._dirty, work = sorted(self._dirty), {}, 0
        failed, self._failed = self._failed, set()
        for content in dirty:
            for demand in self._state.demands.of_content(content):
                if work >= SLICE_AGENTS:
                    self._state.repairs.begin(now_ms)
                    return
                if self._choice.many.takes(demand) and content not in failed:
                    if demand.marks or len(demand.chosen) > demand.copies:
                        self._state.repairs.begin(now_ms)
                    continue
                is_done = demand.is_met and not self._state.checks.number(demand.name)
                work += 1 if is_done and demand.is_kept else self.repair(demand)

    def _measure_pressure(self, peer: str, now_ms: int) -> None:
        agent = self._state.agents.live(peer)
        if agent is not None and self._state.pressure.update(agent):
            self.reconsider(now_ms)


def _rounded(room_bytes: int) -> int:
    """Round free space down to its 8 highest bits. The rest changes all the time on a disk that
    other programs use."""
    rest = max(0, room_bytes.bit_length() - 8)
    return room_bytes >> rest << rest

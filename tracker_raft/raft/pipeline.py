"""Advances the log of one replica: it proposes or forwards operations, and commits, applies and
answers them.

Every write passes here on each tracker, so this module holds nothing else. What only time or
another event asks for is done in full steps (:mod:`tracker_raft.raft.replica`), a few times a
second.
"""

from __future__ import annotations

from tracker_raft.config import RaftTiming
from tracker_raft.raft.election.driver import ElectionDriver
from tracker_raft.raft.election.transfer import LeadershipTransfer
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.proposals.proposals import Proposals
from tracker_raft.raft.reconfiguration.applier import ConfigurationApplier
from tracker_raft.raft.transport.outgoing import Outgoing
from tracker_raft.raft.wakeups import StepKind, StepScheduler

_FOLLOWER = Role.FOLLOWER


class LogPipeline:
    """Runs the parts of one step of a replica in their order. :mod:`tracker_raft.raft.replica`
    explains that order."""

    def __init__(
        self,
        timing: RaftTiming,
        engine: Engine,
        proposals: Proposals,
        outgoing: Outgoing,
        elections: ElectionDriver,
        transfer: LeadershipTransfer,
        applier: ConfigurationApplier,
        steps: StepScheduler,
    ) -> None:
        self._engine = engine
        self._proposals = proposals
        self._outgoing = outgoing
        self._elections = elections
        self._transfer = transfer
        self._applier = applier
        self._steps = steps
        self._heartbeat_s = timing.heartbeat_s

    def move(self, now_s: float, *, full: bool = False) -> None:
        """Take one step: propose or forward operations, commit and apply entries, answer, and send.
        With ``full``, also tick the engine for its time-driven work."""
        engine, proposals, outgoing = self._engine, self._proposals, self._outgoing
        committed, applied = engine.raftCommitIndex, engine.raftLastApplied
        proposals.expire(now_s)
        if may_tick := engine.may_tick:
            if engine.role is _FOLLOWER:
                outgoing.flush()  # sync and acknowledge new entries before applying older ones
            if full or proposals.waiting:
                proposals.hand_on(now_s)
                may_tick = engine.may_tick  # what was just proposed may wait for this disk alone
            if full:
                engine.send_what_is_new(now_s)
                if may_tick:
                    engine.doTick(0)
                self._elections.ticked()
            elif may_tick:
                engine.move_log(now_s)
            if full or engine.raftLastApplied != applied:
                self._applier.step()
                proposals.note_leadership(now_s, full=full)
            proposals.reads.wake(now_s)
        outgoing.flush()
        if (engine.has_more or proposals.may_propose(now_s)) and engine.may_tick:
            self._steps.request(self.step_kind)
        elif engine.raftCommitIndex > committed and self._transfer.waits:
            self._steps.request(StepKind.FULL)  # the transfer may go on now
        due_s = engine.deadline()
        if due_s <= now_s:  # this tick could not act on it: no node is linked, and a link kicks
            due_s = now_s + self._heartbeat_s
        self._steps.log_step_due(proposals.due_s(due_s, now_s), now_s)

    @property
    def step_kind(self) -> StepKind:
        """The kind of step to request when the log can advance. A leadership transfer needs full
        steps."""
        return StepKind.FULL if self._transfer.waits else StepKind.LOG

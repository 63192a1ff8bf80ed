"""The operations and reads of one replica, from their arrival to their answers.

The facade of this package. A leader proposes what waits, a follower forwards it to the leader;
:meth:`Proposals.hand_on` decides which, in each step.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial

from tracker_raft.config import NodeConfig
from tracker_raft.errors import P2PError
from tracker_raft.raft.election.transfer import LeadershipTransfer
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.interfaces import Links, MachineHost
from tracker_raft.raft.membership.members import Membership
from tracker_raft.raft.proposals.forwarding import Forwarding
from tracker_raft.raft.proposals.proposer import Proposer
from tracker_raft.raft.proposals.queue import ProposalQueue
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.raft.wakeups import WAITING_S, StepKind, StepScheduler
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.histogram import Histogram

log = logging.getLogger(__name__)


class Proposals:
    """Carries one replica's writes and reads from their arrival to their answers.

    Writes enter through ``queue``, reads through ``reads``, and the messages of other trackers
    through ``forwarding``.
    """

    def __init__(
        self,
        config: NodeConfig,
        engine: Engine,
        links: Links,
        host: MachineHost,
        transfer: LeadershipTransfer,
        steps: StepScheduler,
        boundary: Boundary,
        wall_ms: Callable[[], int] = int,
    ) -> None:
        timing = config.timing
        self.queue = ProposalQueue(
            pending_max=config.limits.intake_max,
            operation_bytes_max=timing.entry_bytes_max // 2,
            boundary=boundary,
            work_of=lambda op, size: host.machine.work_of(op, size),
        )
        self.reads = Reads(config, engine, partial(steps.request, StepKind.LOG), boundary)
        self.forwarding = Forwarding(
            *(engine, self.queue, self.reads.barrier, links, host, steps, boundary),
            limits=config.limits,
            leaderless_s=2 * timing.election_timeout_s,
            silence_s=2 * timing.heartbeat_s,
        )
        self.answer_reads = self.reads.wake  # bound here: one call less in each step
        self._proposer = Proposer(
            engine, self.queue, host, links, timing.together_bytes, steps.time, wall_ms
        )
        self._barrier = self.reads.barrier
        self._engine = engine
        self._transfer = transfer
        self._steps = steps
        self._together_bytes = timing.together_bytes
        self._round_after_s = 4 * timing.heartbeat_s
        self._leading = False
        """Whether this node leads and has applied the no-op of its term, from which logical time
        continues."""

    # -- in each step ------------------------------------------------------------------------------

    def expire(self, now_s: float) -> None:
        """Fail the operations and reads whose deadline has passed. Each step begins with this."""
        self._proposer.step_s = now_s
        self.queue.expire(now_s)
        self._barrier.expire(now_s)

    @property
    def commits(self) -> Histogram:
        """Durations from proposing an entry to applying it."""
        return self._proposer.commits

    @property
    def waiting(self) -> bool:
        """Whether an operation or a read waits to be proposed, confirmed or forwarded."""
        return bool(self.queue.waiting or self._barrier.waiting)

    def hand_on(self, now_s: float) -> None:
        """Propose the waiting operations if this node leads, or else forward them to the leader.
        Without a leader they keep waiting."""
        if self._engine.leads and self._leading:
            if not self._transfer.paused:
                self._proposer.leave_first_version(now_s)
            if self._proposer.leaves_first_version:
                return
            if not (self._transfer.paused or self._proposer.gathers(now_s)):
                self._proposer.propose(now_s)
            self.forwarding.ask_term(tuple(self._engine.voters), self._round_after_s)
        elif self._engine.role is not Role.LEADER:
            self.queue.refuse_remote()
            self.forwarding.ask_leader(self.forwarding.leader, self._together_bytes)

    def may_propose(self, now_s: float) -> bool:
        """Whether operations that gathered for the next entry may enter the log: the entry before
        was just committed."""
        if not (self._leading and self.queue.waiting) or self._transfer.paused:
            return False
        proposer = self._proposer
        return self._engine.leads and not (proposer.gathers(now_s) or proposer.leaves_first_version)

    def note_leadership(self, now_s: float, *, full: bool) -> None:
        """Begin to propose once this leader has applied the no-op of its term. In a ``full`` step,
        also advance logical time, which may have passed without an entry."""
        engine = self._engine
        if engine.leads and not self._leading:
            self._leading = True
            self._proposer.begin(now_s)
            at = engine.raftCurrentTerm, engine.raftLastApplied
            log.info("leads term %d from entry %d on", *at)
            self._steps.kick()
        elif self._leading and full:
            self._proposer.pass_time(now_s)

    def due_s(self, due_s: float, now_s: float) -> float:
        """Return when the waiting operations and reads next need a step of the replica, ``due_s``
        at the latest."""
        if (deadline_s := self.queue.next_deadline_s()) is not None:
            due_s = min(due_s, deadline_s)
        if self.queue.waiting or len(self.reads):
            due_s = min(due_s, now_s + WAITING_S)
            if self._leading and self._proposer.gathers(now_s):
                due_s = min(due_s, self._proposer.gathered_s)
        return due_s

    # -- what changes ------------------------------------------------------------------------------

    def members_changed(self, membership: Membership) -> None:
        """Use the voters of the new ``membership`` to confirm reads."""
        self._barrier.set_voters(membership.other_voters)

    def lost_leadership(self) -> None:
        """Return what was proposed and is not committed to whoever asked for it."""
        self._leading = False
        self.queue.lost_leadership()
        self._barrier.lost_leadership()

    def link_lost(self, node: str) -> None:
        """Repeat the requests that were sent over the broken link to ``node``, and answer none that
        came over it."""
        self.forwarding.link_lost(node)
        self.queue.link_lost(node)
        self._barrier.link_lost(node)

    def refuse_all(self, error: P2PError) -> None:
        """Fail all waiting operations and reads with ``error``, because this tracker stops."""
        self.queue.refuse_all(error)
        self.reads.refuse_all(error)

"""One tracker's replica, which takes operations, replicates them through the log and answers them.

Everything runs on one loop (:mod:`tracker_raft.raft.interfaces`); nothing here is touched by a
second thread. Work is done in *steps* (:mod:`tracker_raft.raft.wakeups`): whatever arrived since
the last one (operations, reads, messages) is handled together, so that one log entry and one sync
serve all of it. An idle replica sleeps until its next deadline.

The order of a step is the safety argument (S4, S5 of the library's defects):

1. A leader packs the operations that wait into an entry and appends it to its log, unless they
   gather while an entry is on its way (:meth:`Proposals._gathers`). A follower forwards them.
2. The engine ticks: commit, apply (callbacks answer proposers), send.
3. Messages leave, and the disk gets the new journal records. What promises durability leaves when
   they are durable (:mod:`tracker_raft.raft.transport.outgoing`).

A follower does part 3 before part 2 as well, and part 3 alone when it only received entries. A
leader counts itself towards a majority as soon as an acknowledgement arrives. So acknowledgements
above its own durable index wait, and a node that is alone ticks only when its journal is durable.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Hashable
from copy import replace
from typing import Any

from tracker_raft.config import NodeConfig
from tracker_raft.errors import Busy, Damaged, LocalError, P2PError, Removed, ShuttingDown
from tracker_raft.machine.applied import Applied
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import log_view
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.dispatch import Dispatcher, step_needed
from tracker_raft.raft.divergence import CHECK_EVERY, DivergenceCheck, FatalReplicaError
from tracker_raft.raft.election.driver import ElectionDriver
from tracker_raft.raft.election.status import Election
from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.election.transfer import Done, LeadershipTransfer
from tracker_raft.raft.engine import filters
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.engine.replication import COMMIT_TOLD_S
from tracker_raft.raft.interfaces import Links, Scheduler
from tracker_raft.raft.log.directory import DiskWriter, Storage
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.members import IndexedConfiguration, membership_at_start
from tracker_raft.raft.pipeline import LogPipeline
from tracker_raft.raft.proposals.admission import AdmissionControl
from tracker_raft.raft.proposals.logical_clock import ReadingClock
from tracker_raft.raft.proposals.pending import ReplyCallback
from tracker_raft.raft.proposals.proposals import Proposals
from tracker_raft.raft.proposals.read_index import ReadDone
from tracker_raft.raft.reconfiguration.applier import ConfigurationApplier
from tracker_raft.raft.reconfiguration.history_keeper import HistoryKeeper
from tracker_raft.raft.reconfiguration.leader import Done as ChangeDone
from tracker_raft.raft.reconfiguration.leader import Reconfiguration
from tracker_raft.raft.snapshot.file import Snapshot, SnapshotDone
from tracker_raft.raft.snapshot.manager import SnapshotManager
from tracker_raft.raft.startup.bootstrap import ERA_BITS
from tracker_raft.raft.startup.load import LoadedState
from tracker_raft.raft.status import ReplicaStatus
from tracker_raft.raft.transport.outgoing import Outgoing
from tracker_raft.raft.wakeups import StepKind, StepScheduler
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.histogram import Histogram
from tracker_raft.support.net.budgets import BudgetUse

log = logging.getLogger(__name__)

STOPS = (FatalReplicaError, LocalError, Damaged, OSError)
"""The errors that end this node when a message raises them: its disk failed, it was removed, it
diverged, or the message brought an entry that it does not know. Any other error only closes the
message's link."""
_FLUSH, _LOG = StepKind.FLUSH, StepKind.LOG


class Replica:
    """This node's part in the replicated state machine. ``links.owner`` must be this object.

    The parts are built in order, each from those before it. They call back through one small
    interface each, which this class implements: :class:`~wakeups.StepTaker`,
    :class:`~transport.outgoing.DurabilityListener`, :class:`~engine.engine.EngineHost`,
    :class:`~snapshot.manager.SnapshotHost` and :class:`~transport.link.LinkOwner`.
    """

    def __init__(
        self,
        config: NodeConfig,
        *,
        recovered: LoadedState,
        storage: Storage,
        writer: DiskWriter,
        links: Links,
        scheduler: Scheduler,
        on_fatal: Callable[[str], None],
        boundary: Boundary | None = None,
        wall_ms: Callable[[], int] = int,
    ) -> None:
        """Build the replica's parts from the ``recovered`` state, and request the first step.
        ``wall_ms`` gives the Unix time that dates new versions. By default they get no date."""
        self.config = config
        self.boundary = boundary or Boundary(scheduler.time)
        self.machine = recovered.machine
        self.journal = journal = recovered.journal
        self.links = links
        self._time = scheduler.time
        self._clock = ReadingClock()
        self.removed = False
        """Whether the replica stopped because this node was removed from the cluster."""
        self._on_fatal = on_fatal
        self._closed = False
        self.membership = membership_at_start(config, journal, recovered.members)
        self.membership.history = recovered.history()
        self._disk_hangs_s = 0.0
        self._timeout = timeout = ElectionTimeout(config.timing.election_timeout_s)
        self._steps = steps = StepScheduler(scheduler, timeout, self)
        self.take_requested_step = steps.do_requested
        self.kick = steps.kick
        self._outgoing = Outgoing(config, links, journal, writer, steps, timeout, self)
        self.engine = engine = self._make_engine()
        self._transfer = LeadershipTransfer(engine, links, config.timing.heartbeat_s)
        self._elections = ElectionDriver(
            config, engine, links, scheduler, timeout, self._transfer, steps.kick
        )
        self._proposals = Proposals(
            config, engine, links, self, self._transfer, steps, self.boundary, wall_ms
        )
        self._divergence = DivergenceCheck(config, engine, links)
        self.snapshots = SnapshotManager(
            config, self, storage, writer, journal, links, scheduler, durable=recovered.snapshot
        )
        stored = recovered.stored_history
        self._history = HistoryKeeper(
            config, self.membership, engine, journal, links, stored, scheduler.time
        )
        listeners = self._elections, self._proposals.reads, self._divergence, self._history
        self._applier = ConfigurationApplier(
            config, self.membership, engine, journal, links, listeners, self._history
        )
        self._reconfiguration = Reconfiguration(
            config, engine, self.membership, links, self._transfer, timeout, self, scheduler.time
        )
        self._dispatcher = self._make_dispatcher()
        self._pipeline = self._make_pipeline()
        # These two StepTaker methods are bound directly, because every write calls them often.
        self.flush = self._outgoing.flush
        self.move_log = self._pipeline.move
        self.kick()

    def _make_engine(self) -> Engine:
        return Engine(
            self.config.node,
            self.membership.other_voters,
            outgoing=self._outgoing,
            journal=self.journal,
            timing=self.config.timing,
            host=self,
            applied=self.machine.applied or 1,
        )

    def _make_dispatcher(self) -> Dispatcher:
        receivers = (
            self._proposals.forwarding,
            self._elections,
            self.snapshots,
            self._applier,
            self._divergence,
            self._history,
        )
        parts = self._outgoing, self._elections, self._history
        return Dispatcher(self.engine, self.journal, self.links, *parts, receivers)

    def _make_pipeline(self) -> LogPipeline:
        return LogPipeline(
            self.config.timing,
            self.engine,
            self._proposals,
            self._outgoing,
            self._elections,
            self._transfer,
            self._applier,
            self._steps,
        )

    # -- for the server ----------------------------------------------------------------------------

    def submit(
        self,
        packed: bytes,
        deadline_s: float,
        done: ReplyCallback,
        *,
        own: bool = False,
        op: str = "",
        since_s: float = math.inf,
    ) -> None:
        """Get one operation (:func:`~tracker_raft.protocol.entries.pack_operation`) into the log.

        ``own`` marks an operation of this tracker, not of a client. ``op`` names an operation that
        the cluster version may not allow yet. ``since_s`` is when a client's request arrived, in
        loop time.

        ``done`` is called once, soon after ``deadline_s`` (loop time) at the latest: with the state
        machine's reply and its position, or with ``no_leader`` or ``outcome_unknown``. Raises
        :class:`Busy`, :class:`TooLarge` or :class:`ShuttingDown`, and then does not call it.
        """
        if self._steps.stopped:
            raise ShuttingDown("this tracker is stopping; not run")
        self._proposals.queue.add(packed, deadline_s, done, own=own, op=op, since_s=since_s)
        self._steps.request(_LOG)

    def read(
        self,
        level: Level,
        seen: int,
        deadline_s: float,
        done: ReadDone,
        *,
        owner: str = "",
        holder: Hashable = "",
    ) -> None:
        """Call ``done`` once, when :attr:`machine` may be queried at ``level``, or with an error.
        :meth:`Reads.read` explains the arguments."""
        self._proposals.reads.read(level, seen, deadline_s, done, owner=owner, holder=holder)

    def admission_refusal(self) -> Busy | None:
        """Return a :class:`Busy` error if there is no room for a client's write now, else None."""
        return self._proposals.queue.refusal()

    @property
    def admission(self) -> AdmissionControl:
        """The admission control, which counts the writes of clients. Callers must not change it."""
        return self._proposals.queue.admission

    @property
    def commits(self) -> Histogram:
        """The durations from proposing an entry to applying it, measured while this node leads."""
        return self._proposals.commits

    def budgets(self) -> tuple[BudgetUse, BudgetUse]:
        """Return how much of the limits on writes and on reads in progress is used."""
        admission, reads = self.admission, self._proposals.reads.slots
        writes = BudgetUse("writes", admission.under_way, admission.limit, admission.refused)
        return writes, reads.use("reads")

    def members_index(self) -> int:
        """Return the index of the newest committed entry that lists the members, or 0 if they still
        come from the settings."""
        return self.membership.settled.index

    def log_tail(self, limit: int) -> dict[str, Any]:
        """The last entries of the log, as :func:`~tracker_raft.protocol.log_view.tail` shows
        them."""
        return log_view.tail(self.journal.entries, limit, self.engine.raftCommitIndex)

    def add_member(
        self,
        node: str,
        storage_id: str,
        raft: str,
        endpoint: str,
        deadline_s: float,
        done: ChangeDone,
    ) -> None:
        """Add ``node`` to the cluster through :meth:`Reconfiguration.add`. This node must be the
        leader."""
        self._reconfiguration.add(node, storage_id, raft, endpoint, deadline_s, done)
        self.kick()

    def remove_member(self, node: str, deadline_s: float, done: ChangeDone) -> None:
        """Remove ``node`` from the cluster through :meth:`Reconfiguration.remove`. This node must
        be the leader."""
        self._reconfiguration.remove(node, deadline_s, done)
        self.kick()

    def wait_to_join(self, waits: bool) -> None:
        """Stop being a founder, and wait to be added to the cluster of the listed members; or be a
        founder again. The log must be empty."""
        self._steps.guarded(lambda: self._applier.wait_to_join(waits))

    def introduced(self, me: NodeHello) -> NodeHello:
        """Return the hello ``me`` with this node's role and founding."""
        founding = self.machine.founding
        return replace(me, leads=self.leads, founding=founding.id if founding else 0)

    def called_by(self, hello: NodeHello) -> None:
        """Take the hello of a tracker that has shown its certificate, and may be no member."""
        self._steps.guarded(self._history.called_by, hello)

    def is_displaced_by(self, hello: NodeHello) -> bool:
        """Whether this node is the only voter of a cluster that a secret has founded, and ``hello``
        is from the leader of another founding that has this node as a voter.

        A cluster that was restored, recovered or upgraded did not begin empty, and is never
        displaced.
        """
        own, node = self.machine.founding, self.config.node
        if self.machine.applied >> ERA_BITS:
            return False
        if own is None or own.is_late or own.id == hello.founding or not self.config.by_secret:
            return False
        return hello.leads and node in hello.members and self.membership.in_force.voters == (node,)

    def transfer_leadership(self, target: str | None, patience_s: float, done: Done) -> None:
        """Transfer this node's leadership to ``target``, or with None to the member that is most up
        to date.

        ``done`` is called once, within ``patience_s``. Raises :class:`BadRequest` for a target that
        is no other member, :class:`NoLeader` when this node does not lead.
        """
        self._transfer.begin(target, self._steps.time() + patience_s, done)
        self.kick()

    def take_snapshot(self, index: int, done: SnapshotDone) -> None:
        """Call ``done`` once a durable snapshot holds entry ``index``, which is applied."""
        self.snapshots.take(index, done)

    def status(self) -> ReplicaStatus:
        engine, journal = self.engine, self.journal
        return ReplicaStatus(
            role=engine.role.name.lower(),
            leader=self.leader,
            term=engine.raftCurrentTerm,
            commit=engine.raftCommitIndex,
            applied=engine.raftLastApplied,
            state_hash=self.machine.state_hash,
            log_entries=len(journal),
            journal_syncs=journal.syncs,
            disk_full=journal.full and not journal.lacks_descriptors,
            lacks_descriptors=journal.full and journal.lacks_descriptors,
            snapshot=0 if self.snapshots.durable is None else self.snapshots.durable.index,
            elections=self._elections.status(journal),
            disk_hangs_s=self._disk_hangs_s,
        )

    @property
    def leader(self) -> str | None:
        """The leader this node believes in, if it is this node or linked to it."""
        return self._proposals.forwarding.leader

    @property
    def commit(self) -> int:
        """The index up to which this node knows the log to be committed."""
        return self.engine.raftCommitIndex

    @property
    def last_election(self) -> Election | None:
        """The last election that this process knows of."""
        return self._elections.election

    def time_ms(self) -> int:
        """Return the logical time now. The state machine has only the time of the newest entry."""
        return self._clock.read_ms(self.machine.time_ms, self._time())

    @property
    def leads(self) -> bool:
        """Whether this node is the leader, as far as it knows."""
        return self.engine.role is Role.LEADER

    def close(self) -> None:
        """Stop, and answer whatever is pending. The loop must still run."""
        if self._closed:
            return
        self._closed = True
        self._steps.stop()
        self._elections.close()
        self.snapshots.close()
        stopping = ShuttingDown("this tracker is stopping; not run")
        self._proposals.queue.refuse_all(stopping)
        self._proposals.reads.refuse_all(stopping)
        self._reconfiguration.refuse_all(stopping)

    # -- steps (StepTaker) -------------------------------------------------------------------------

    def take_full_step(self, now_s: float) -> None:
        self._elections.adjust_timeout(now_s)
        if self.journal.writing or self._disk_hangs_s:
            self._watch_disk(now_s)
        if self.engine.may_tick:
            self.engine.lead_alone()
            self._elections.step()
            self._transfer.step(now_s)
            self._reconfiguration.step(now_s)
        self._pipeline.move(now_s, full=True)
        self._clock.read_ms(self.machine.time_ms, now_s)
        self.snapshots.consider()
        self._steps.full_step_due(self._due_s(now_s), now_s)

    def _due_s(self, now_s: float) -> float:
        """When the next full step is due. A leader takes one with each heartbeat, so that it wakes
        once for both. It takes none for the append that tells a commit."""
        if self.leads:
            due_s, soonest_s = self.engine.deadline(), now_s + 2 * COMMIT_TOLD_S
        else:
            due_s, soonest_s = self._elections.deadline_s(), now_s
        if due_s <= soonest_s:
            due_s = now_s + self.config.timing.heartbeat_s
        for part in (self._transfer, self._reconfiguration, self._history):
            if (deadline_s := part.deadline_s()) is not None:
                due_s = min(due_s, deadline_s)
        return due_s

    def failed(self, error: Exception) -> None:
        log.critical("the replica stops: %s", error, exc_info=not isinstance(error, P2PError))
        self.removed = isinstance(error, Removed)
        self._on_fatal(str(error) or type(error).__name__)

    # -- the disk (DurabilityListener) -------------------------------------------------------------

    def acknowledgement_released(self, node: str, message: Message) -> None:
        self._dispatcher.raft_message(node, message, waited=True)
        self._steps.request(self._pipeline.step_kind)

    def log_durable(self) -> None:
        if not self.engine.voters and not self.journal.full:  # a sole voter ticks once synced
            self.kick()

    def disk_full(self) -> None:
        """Stop leading and campaigning, because the disk is full. Reads go on, and the next step
        asks for room again."""
        self.engine.step_down()
        self._elections.postpone(2 * self.config.timing.election_timeout_s)

    def _watch_disk(self, now_s: float) -> None:
        """Keep this node from campaigning while its disk hangs, and from leading if others can."""
        disk, timeout, voters = self._outgoing.disk, self._timeout, self.engine.voters
        hangs_s = disk.hangs_s(now_s, timeout.usual_sync_s(now_s))
        if hangs_s and not self._disk_hangs_s:
            if timeout.late_s > hangs_s / 2:  # the process was paused, so the sync may have ended
                return
            log.error("the disk hangs: a sync of the log has taken %.1f s so far", hangs_s)
        elif self._disk_hangs_s and not hangs_s:
            log.warning("the disk works again after %.1f s", self._disk_hangs_s)
        self._disk_hangs_s = hangs_s
        ahead = [node for node in self._outgoing.gate.ahead(self.term) if node in voters]
        if self.leads and 2 * len(ahead) > len(voters) + 1:
            disk.overtaken(now_s)
            if hangs_s and disk.is_slowest(now_s):
                self._elections.give_way(ahead[0])
        if hangs_s and voters and not self.leads:
            self._elections.postpone(2 * timeout.setting_s)

    # -- the engine (EngineHost) -------------------------------------------------------------------

    def apply(self, index: int, payload: bytes | None) -> tuple[int, Applied] | None:
        if payload is None:
            self.machine.skip(index)
            return None
        begun_s = self._time()
        applied = self.machine.apply(index, payload)
        if applied.stop is not None:
            raise FatalReplicaError(f"entry {index}: {applied.stop}")
        if index % CHECK_EVERY == 0:
            self._divergence.applied(index, self.machine.state_hash)
        self.snapshots.replay_s += self._time() - begun_s
        return index, applied

    def role_changed(self, old: Role, new: Role) -> None:
        if old is Role.LEADER:
            self._proposals.lost_leadership()
            self._reconfiguration.lost_leadership()
        log.info("becomes %s", new.name.lower())
        self.kick()

    def follower_lags(self, node: str) -> None:
        self.snapshots.offer(node)

    # -- snapshots (SnapshotHost) ------------------------------------------------------------------

    @property
    def term(self) -> int:
        return int(self.engine.raftCurrentTerm)

    def members_at(self, index: int) -> IndexedConfiguration | None:
        return self.membership.for_snapshot(index)

    def install(self, snapshot: Snapshot, machine: TrackerMachine, leader: str) -> None:
        """Continue from a snapshot that is durable here, unless the log is beyond it already."""
        self._steps.guarded(self._install, snapshot, machine, leader)

    def _install(self, snapshot: Snapshot, machine: TrackerMachine, leader: str) -> None:
        if snapshot.index <= self.engine.raftLastApplied:
            return
        if self.journal.term_at(snapshot.index) != snapshot.term:
            self.journal.restart_at(snapshot.index, snapshot.term)
            self._applier.restarted(snapshot.members)
        machine.take_over_from(self.machine)
        self.machine = machine
        self.engine.installed(snapshot.index)
        self.engine.send(leader, filters.acknowledge(snapshot.index))
        self.kick()

    def fail(self, failure: LocalError) -> None:
        self._steps.fail(failure)

    # -- links (LinkOwner) -------------------------------------------------------------------------

    def link_up(self, node: str, *, other_run: bool) -> None:
        self._steps.guarded(self.engine.link_up, node)
        self._elections.link_up(node, other_run=other_run)
        self._history.link_up(node)
        self._applier.link_up(node)
        self.kick()

    def link_down(self, node: str) -> None:
        self._steps.guarded(self.engine.link_down, node)
        self._outgoing.link_down(node)
        self._proposals.forwarding.link_lost(node)
        if not self._steps.stopped:
            self._elections.link_down(node)
        self.kick()

    def list_shown(self, message: Message, *, asked: bool = False) -> bool:
        attested, is_new = self._applier.read(message), list[Any]()
        self._steps.guarded(lambda: is_new.append(self._applier.shown(attested, asked=asked)))
        return is_new == [True]

    def link_message(self, node: str, message: Message) -> None:
        if self._steps.stopped:
            return
        before = self.engine.leadership
        try:
            self._dispatcher.received(node, message)
        except STOPS as error:
            self._steps.fail(error)
            return
        if before != self.engine.leadership or self._transfer.waits:
            self.kick()
        elif kind := step_needed(message):
            self._steps.request(kind)

    def link_read(self, node: str) -> None:
        """Take a step at once for the messages that were just read from ``node``. Only new
        operations wait, so that others can join them."""
        moves = self.engine.advances and self.engine.may_tick
        self._steps.at_once(_LOG if moves else _FLUSH)

"""Linearizable reads: at which log index may a read be answered?

Theory (Raft thesis, 6.4). A leader that has applied the no-op of its own term notes its commit
index, then asks all members to confirm its term. Once a majority has, itself included, no newer
leader can have acknowledged anything before the question was sent. So the noted index covers every
operation acknowledged before the read arrived. The read then waits until that index is applied on
the tracker that answers. All reads of one step share a round. A follower asks the leader for the
index, with one question for all reads of a step (:mod:`.forwarding`).

::

    probe      {"term": t, "round": n}      leader to all
    probed     {"term": t, "round": n}      my term is t, too
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from functools import partial
from heapq import heapify, heappop, heappush

from msgspec import Struct

from tracker_raft.config import NodeConfig
from tracker_raft.errors import Busy, NoLeader, P2PError
from tracker_raft.protocol.operation import Level
from tracker_raft.raft.engine.engine import Engine
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.membership.members import Membership
from tracker_raft.raft.proposals.pending import HERE
from tracker_raft.raft.wakeups import StepKind, StepScheduler
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net.budgets import Reservation, Reservations

READS_RETRY_S = 0.1
"""How long a client should wait before it repeats a read that was refused as busy. One round
answers all reads that wait, so there is room soon or not at all."""

GONE_MIN = 64
"""The number of answered reads that may stay in the heap of waiting reads, however few others
wait."""

ReadDone = Callable[[P2PError | None], None]
"""The callback of a read. It is called once: with None when the state machine may be queried, or
with an error."""
Granted = Callable[[int | None], None]
"""The callback of another tracker's read. It is called once, with the log index to wait for, or
with None if there is none."""


class _Read(Struct, eq=False):
    """A read that waits for its log index, and then for that entry to be applied."""

    deadline_s: float
    done: ReadDone | None = None
    granted: Granted | None = None
    """Takes the place of ``done`` if the read came from another tracker. That one waits for the
    entry, and retries by itself."""
    slot: Reservation | None = None
    has_index: bool = False
    answered: bool = False


class _Round(Struct):
    """Reads that share one question: to ``leader`` for an index, or with :data:`HERE` to the voters
    whether this node still leads. Only the second kind uses the last three fields."""

    leader: str
    reads: list[_Read]
    confirmed: set[str]
    index: int = 0
    asked_s: float = 0.0


class Reads:
    """All reads of one tracker that are not answered yet, at any level.

    At most ``limits.reads_max`` wait at a time. Beyond that a new read takes the slot of one whose
    owner has most of them, or is refused as ``busy`` (:mod:`tracker_raft.support.net.budgets`).
    """

    def __init__(
        self,
        config: NodeConfig,
        engine: Engine,
        links: Links,
        steps: StepScheduler,
        boundary: Boundary,
    ) -> None:
        self._engine = engine
        self._links = links
        self._steps = steps
        self._boundary = boundary
        self._repeat_after_s = 4 * config.timing.heartbeat_s
        self.slots = Reservations("reads wait", config.limits.reads_max)
        self.waiting: list[_Read] = []
        """The reads that are in no round yet. Callers must not change it."""
        self._rounds: dict[int, _Round] = {}
        self._numbers = 0
        self._by_index: list[tuple[int, int, _Read]] = []
        """A heap of the reads that have their index, and wait until it is applied here. One that
        has lost its slot stays in it for a while."""
        self._arrivals = 0
        self.behind = 0
        """The number of unanswered reads in that heap."""
        self._refusal: P2PError | None = None

    # -- arriving --------------------------------------------------------------------------------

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
        """Call ``done`` once: when the state machine may be queried at ``level``, or with an error.

        ``seen`` is the newest index that the client has seen, for the level ``session``.
        ``deadline_s`` is a time of the replica's loop. ``holder`` is the connection that asks, and
        ``owner`` is whose it is. Empty values stand for this tracker.
        """
        if self._refusal is not None:
            done(self._refusal)
            return
        if level is Level.LOCAL or (
            level is Level.SESSION and self._engine.raftLastApplied >= seen
        ):
            done(None)
            return
        read = _Read(deadline_s, done)
        try:
            read.slot = self.slots.take(owner, holder, partial(self._give_up, read))
        except Busy as busy:
            done(Busy(busy.message, retry_after_s=READS_RETRY_S))
            return
        if level is Level.SESSION:
            self._grant(read, seen)
        else:
            self.waiting.append(read)
            self._steps.request(StepKind.LOG)

    def add_forwarded(self, deadline_s: float, granted: Granted) -> None:
        """Take in the question of another tracker for an index. This node must be the leader."""
        self.waiting.append(_Read(deadline_s, None, granted))

    # -- finding the index, on the leader --------------------------------------------------------

    def confirm_term(self) -> None:
        """Ask the voters to confirm that this node still leads, for all waiting reads. A round that
        has taken long is repeated, because its probes were lost with a link."""
        if not (self.waiting or self._rounds):
            return
        now_s = self._steps.time()
        for number, asked in list(self._rounds.items()):
            if asked.asked_s < now_s - self._repeat_after_s:
                self.waiting += self._rounds.pop(number).reads
        if self.waiting:
            self._begin_round(now_s)

    def _begin_round(self, now_s: float) -> None:
        engine = self._engine
        reads, self.waiting = self.waiting, []
        index = engine.raftCommitIndex
        if not engine.voters:
            for read in reads:
                self._grant(read, index)
            return
        self._numbers += 1
        self._rounds[self._numbers] = _Round(HERE, reads, set(), index, now_s)
        probe = {"type": "probe", "term": engine.raftCurrentTerm, "round": self._numbers}
        for node in tuple(engine.voters):
            self._links.send(node, probe)
        engine.send_now()  # the followers that asked need these entries to answer

    def probe_received(self, node: str, term: int, number: int) -> None:
        """Confirm ``term`` to the leader ``node``, if it is this node's term too."""
        if term == self._engine.raftCurrentTerm:
            self._links.send(node, {"type": "probed", "term": term, "round": number})

    def confirmed(self, node: str, term: int, number: int) -> None:
        """Count the confirmation of ``term`` that ``node`` gave in round ``number``."""
        is_current = self._engine.leads and term == self._engine.raftCurrentTerm
        if is_current and (asked := self._rounds.get(number)) is not None:
            asked.confirmed.add(node)
            self._grant_if_confirmed(number)

    def members_changed(self, membership: Membership) -> None:
        """Count the confirmations again, now that the engine has other voters."""
        for number in list(self._rounds):
            self._grant_if_confirmed(number)

    def _grant_if_confirmed(self, number: int) -> None:
        asked, voters = self._rounds[number], self._engine.voters
        votes = 1 + len(asked.confirmed.intersection(voters))
        if asked.leader == HERE and 2 * votes > 1 + len(voters):
            del self._rounds[number]
            for read in asked.reads:
                self._grant(read, asked.index)

    def lost_leadership(self) -> None:
        """Let this tracker's reads wait for the next leader, and send those of others back."""
        self.take_back(HERE)
        for read in self.waiting:
            if read.granted is not None:
                self._answer(read, NoLeader("this tracker does not lead any more"))
        self.waiting = [read for read in self.waiting if not read.answered]

    # -- finding the index, on a follower --------------------------------------------------------

    def handed_to(self, leader: str) -> int:
        """Group all waiting reads into one question to ``leader``, and return its number."""
        self._numbers += 1
        self._rounds[self._numbers] = _Round(leader, self.waiting, set())
        self.waiting = []
        return self._numbers

    def returned(self, number: int, index: int | None, node: str) -> bool:
        """Give the reads of question ``number`` the ``index`` with which ``node`` answered.

        None means that the node does not lead. The result is then False, so that it is not asked
        again at once. Answers of a node that was not asked are ignored.
        """
        asked = self._rounds.get(number)
        if asked is None or asked.leader != node:
            return True
        del self._rounds[number]
        if index is None:
            self.waiting += asked.reads
            return False
        for read in asked.reads:
            self._grant(read, index)
        return True

    def take_back(self, leader: str) -> None:
        """Requeue the reads that ``leader`` has not answered, because its answer is lost or too
        late."""
        for number, asked in list(self._rounds.items()):
            if asked.leader == leader:
                self.waiting += self._rounds.pop(number).reads

    # -- waiting for the entry -------------------------------------------------------------------

    def _grant(self, read: _Read, index: int) -> None:
        """Let ``read`` go on, now that its log index is known."""
        if read.answered:
            return
        if read.granted is not None:
            read.answered = True
            read.granted(index)
        elif self._engine.raftLastApplied >= index:
            self._answer(read, None)
        else:
            read.has_index = True
            self.behind += 1
            self._arrivals += 1
            heappush(self._by_index, (index, self._arrivals, read))
            self._steps.request(StepKind.LOG)

    def wake(self, now_s: float) -> None:
        """Answer the reads whose index is applied, and refuse those that waited too long for it."""
        if not self._by_index:
            return
        applied = self._engine.raftLastApplied
        while self._by_index and self._by_index[0][0] <= applied:
            self._answer(heappop(self._by_index)[2], None)
        late = [row for row in self._by_index if row[2].deadline_s <= now_s]
        if late:
            self._by_index = [row for row in self._by_index if row[2].deadline_s > now_s]
            heapify(self._by_index)
            for index, _, read in late:
                why = f"entry {index} did not arrive here in time, {applied} did"
                self._answer(read, NoLeader(why))

    def _answer(self, read: _Read, error: P2PError | None) -> None:
        """End ``read`` and free its slot, unless it has ended before."""
        if read.answered:
            return
        read.answered = True
        if read.granted is not None:
            read.granted(None)
            return
        if read.has_index:
            self.behind -= 1
        done, slot = read.done, read.slot
        assert done is not None and slot is not None
        read.done = read.slot = None  # the slot refers to the read: leave no cycle to the collector
        self.slots.release(slot)
        self._boundary.guard("read", done, error)  # this usually runs within a step of the replica

    # -- failing ---------------------------------------------------------------------------------

    def _give_up(self, read: _Read, error: P2PError) -> None:
        """Fail ``read`` with ``error``, because another read takes its slot."""
        self._answer(read, error)
        gone = len(self._by_index) - self.behind
        if gone > GONE_MIN and gone > self.behind:
            self._by_index = [row for row in self._by_index if not row[2].answered]
            heapify(self._by_index)

    def expire(self, now_s: float) -> None:
        """Refuse the reads whose deadline is over before they have an index."""
        if not (self.waiting or self._rounds):
            return
        for reads in self._without_index():
            for read in reads:
                if read.deadline_s <= now_s:
                    self._answer(read, NoLeader("no leader confirmed the read in time"))
            reads[:] = [read for read in reads if not read.answered]
        self._rounds = {number: asked for number, asked in self._rounds.items() if asked.reads}

    def return_to_clients(self) -> None:
        """Refuse all waiting reads, because no leader has been reachable for some time."""
        waiting, self.waiting = self.waiting, []
        for read in waiting:
            self._answer(read, NoLeader("no leader is reachable from here"))

    def refuse_all(self, error: P2PError) -> None:
        """Refuse what waits, and every later read, with ``error``."""
        self._refusal = error
        for reads in (*self._without_index(), [read for _, _, read in self._by_index]):
            for read in reads:
                self._answer(read, error)
        self.waiting, self._rounds, self._by_index = [], {}, []

    def _without_index(self) -> list[list[_Read]]:
        return [self.waiting, *(asked.reads for asked in self._rounds.values())]

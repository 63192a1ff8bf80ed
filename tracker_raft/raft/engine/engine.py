"""PySyncObj as this project uses it: ticked by hand, without threads, sockets or pickle.

It is written for one version of the library's source (``pysyncobj==0.3.17``).
``tests/unit/tracker_raft/raft/engine/test_engine_guard.py`` fails with a clear message when another
one is installed. ``docs/internals/architecture.md`` says which parts of Raft are left to the
library.

The library never campaigns by itself: :meth:`Engine.campaign` lets it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from enum import Enum
from operator import attrgetter
from typing import Any, Protocol, Self

from pysyncobj import FAIL_REASON, SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from tracker_raft.config import RaftTiming
from tracker_raft.errors import Unsupported
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.engine import filters
from tracker_raft.raft.engine.patched_pysyncobj import syncobj
from tracker_raft.raft.engine.replication import LEADS, Replication
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.membership import configuration
from tracker_raft.support.system import real_time as time

REGULAR, NO_OP = 0, 1
_REGULAR = bytes((REGULAR,))
MEMBERS = configuration.KIND[0]
INERT = frozenset({NO_OP, 2, 3, MEMBERS})
"""Kinds of entries that only advance the index: the library's own, and configurations, which are in
force as soon as they are appended."""
NEVER_S = 1e12
"""The election time-out that PySyncObj is given. It is so long that the library never campaigns by
itself."""


class EngineNode(int, Node):  # type: ignore[misc]  # the library is untyped
    """A node that is also the number which its id spells. The library iterates over sets of nodes,
    so their hashes must be the same in every process, and it looks up dozens for each write."""

    id = property(attrgetter("_id"))
    __repr__ = Node.__repr__

    def __new__(cls, id: str) -> Self:
        return super().__new__(cls, int.from_bytes(b"\x01" + id.encode()))

    def __init__(self, id: str) -> None:
        Node.__init__(self, id)


class EngineNodes(dict[str, EngineNode]):
    """The other nodes by id, made when first asked for. The library's tables are keyed by these
    objects, so there is one for each id."""

    def __missing__(self, node: str) -> EngineNode:
        member = self[node] = EngineNode(node)
        return member


class Role(Enum):
    """The Raft role of a node, numbered as PySyncObj numbers it."""

    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = LEADS


_ROLES = tuple(Role)


class _NoSnapshots:
    """Replaces the library's snapshots: it has none here, and reports which follower needs one."""

    def __init__(self, follower_lags: Callable[[EngineNode], None]) -> None:
        self._follower_lags = follower_lags

    def getTransmissionData(self, node: EngineNode) -> None:
        self._follower_lags(node)

    def cancelTransmisstion(self, node: EngineNode) -> None:
        return None


class Sender(Protocol):
    """The interface through which the engine sends messages to other nodes."""

    def send(self, node: str, message: Message) -> bool:
        """Queue a message; False when there is no link."""


class EngineHost(Protocol):
    """The callbacks that the Raft engine needs from its replica."""

    def apply(self, index: int, payload: bytes | None) -> Any:
        """Apply a committed entry; ``payload`` is None if it only advances the index. Returns what
        the callback of its proposer gets. Must not raise for anything that a client sent."""

    def role_changed(self, old: Role, new: Role) -> None: ...

    def follower_lags(self, node: str) -> None:
        """Handle a follower that needs entries that the journal no longer has."""


class _EngineTransport(Transport):  # type: ignore[misc]  # the library is untyped
    """The transport that the library sends through."""

    def __init__(self, send: Callable[[EngineNode, Message], bool]) -> None:
        super().__init__(None, None, None)
        self.send = send


# The library reads CLOCK_MONOTONIC_RAW, which drifts from the event loop's clock. Deadlines pass
# between the two, so both must read the same clock. Only the engine's instance is changed.
syncobj.monotonicTime = time.quick_monotonic


class Engine(Replication):
    """One node's instance of PySyncObj, which keeps the role and term, counts votes and replicates
    entries."""

    def __init__(
        self,
        node: str,
        others: Collection[str],
        *,
        outgoing: Sender,
        journal: SegmentJournal,
        timing: RaftTiming,
        host: EngineHost,
        applied: int = 1,
    ) -> None:
        """Set up PySyncObj on ``journal``. ``applied`` is the index of the snapshot that the state
        begins with."""
        self.node = node
        self._host = host
        self._log = journal
        self._outgoing = outgoing
        self._last_index_seen = 0
        self.forced = False
        """Whether the vote requests that leave now are forced, so that voters answer even while
        they believe in a live leader."""
        self._asked_to_campaign = False
        conf = SyncObjConf(
            autoTick=False,
            journalFile=journal,
            appendEntriesUseBatch=True,
            appendEntriesPeriod=timing.heartbeat_s,
            appendEntriesBatchSizeBytes=timing.append_batch_bytes,
            raftMinTimeout=timing.election_timeout_s,  # this and the next two are checked, not used
            raftMaxTimeout=timing.election_timeout_s * 2,
            connectionTimeout=timing.election_timeout_s * 2,
            leaderFallbackTimeout=timing.election_timeout_s,
            commandsWaitLeader=True,
            commandsQueueSize=0,
            dynamicMembershipChange=False,
            onStateChanged=lambda old, new: host.role_changed(Role(old), Role(new)),
        )
        super().__init__(
            EngineNode(node),
            [EngineNode(other) for other in others],
            conf,
            nodeClass=EngineNode,
            transport=_EngineTransport(self._send_to),
        )
        self.nodes = EngineNodes({str(node.id): node for node in self.otherNodes})
        """Every node that was ever linked or a member: the very objects that key the library's
        tables, so look-ups need no comparison."""
        self.voters: dict[str, EngineNode] = {}
        """The other voters, by id in order."""
        self.members: dict[str, EngineNode] = {}
        """The other voters and learners."""
        self.set_members(others, ())
        self._SyncObj__serializer = _NoSnapshots(self._follower_lags)
        self.installed(applied)

    # -- overridden ------------------------------------------------------------------------------

    def _SyncObj__doApplyCommand(self, command: bytes) -> Any:
        """Give a regular command to the host; every other kind only advances the index.

        The library's own version and membership commands are never proposed here, and would be
        unpickled. So they are treated as no-ops. A kind that a newer version wrote stops the node:
        ignoring it would be divergence.
        """
        index = self._SyncObj__raftLastApplied + 1
        if command[0] == REGULAR:
            return self._host.apply(index, command[1:])
        if command[0] not in INERT:
            raise Unsupported(f"entry {index} is of kind {command[0]}: a newer version wrote it")
        return self._host.apply(index, None)

    def _follower_lags(self, node: EngineNode) -> None:
        """Report to the host that ``node`` needs entries that the journal no longer has.

        Sending continues from the end of the log. Otherwise the library's loop would fill the link
        with empty messages for a whole period. The follower's answer leads back here.
        """
        self._SyncObj__raftNextIndex[node] = self._log.last_index + 1
        self._host.follower_lags(str(node.id))

    def _SyncObj__tryLogCompaction(self) -> None:
        """Do nothing, so that PySyncObj never compacts the log by itself."""

    def _checkCommandsToApply(self) -> None:
        """Do nothing, because :meth:`propose` bypasses PySyncObj's queue of commands."""

    def _SyncObj__onBecomeLeader(self) -> None:
        """Become leader, unless this node is the only voter. Such a node becomes leader in
        :meth:`lead_alone`, once its vote is durable, because the library would commit the no-op in
        this very tick."""
        if self._SyncObj__otherNodes:
            super()._SyncObj__onBecomeLeader()

    def lead_alone(self) -> None:
        """Become leader if this node is alone: its vote is durable, so it has won."""
        if not self._SyncObj__otherNodes and self.role is Role.CANDIDATE:
            super()._SyncObj__onBecomeLeader()

    def _SyncObj__generateRaftTimeout(self) -> float:
        """Return an endless time-out, so that only :mod:`tracker_raft.raft.election.policy` starts
        a campaign."""
        return NEVER_S

    # -- the members -----------------------------------------------------------------------------

    def set_members(self, voters: Collection[str], learners: Collection[str]) -> None:
        """Use these other voters from now on, and send the log to these learners ("read-only" nodes
        of the library). Called when a configuration is appended or truncated."""
        self.voters.clear()
        self.voters.update((node, self.nodes[node]) for node in sorted(voters))
        before = dict(self.members)
        self.members.clear()
        self.members.update((node, self.nodes[node]) for node in sorted({*voters, *learners}))
        self._SyncObj__otherNodes = set(self.voters.values())
        self._SyncObj__readonlyNodes = {self.nodes[node] for node in learners}
        for node in self.members.keys() - before.keys():
            member = self.members[node]
            self._SyncObj__raftNextIndex[member] = self._log.last_index + 1
            self._SyncObj__raftMatchIndex[member] = 0
            self._SyncObj__lastResponseTime[member] = syncobj.monotonicTime()
        for node in before.keys() - self.members.keys():
            self._SyncObj__raftNextIndex.pop(before[node], None)
            self._SyncObj__raftMatchIndex.pop(before[node], None)
            self._SyncObj__lastResponseTime.pop(before[node], None)

    # -- what the replica asks -------------------------------------------------------------------

    @property
    def role(self) -> Role:
        return _ROLES[self._SyncObj__raftState]

    @property
    def leader(self) -> str | None:
        """The id of the leader as far as this node knows, perhaps its own. It may be out of
        date."""
        node: EngineNode | None = self._getLeader()
        return None if node is None else node.id

    @property
    def last_log(self) -> tuple[int, int]:
        """The term and index of the log's last entry, which voters compare (Raft paper, 5.4.1)."""
        return self._log.entries[-1][2], self._log.last_index

    @property
    def leads(self) -> bool:
        """Whether this node is the leader and has applied the no-op of its own term. Only then may
        it propose."""
        applied: int = self._SyncObj__raftLastApplied
        return self._SyncObj__raftState == LEADS and applied >= (self._SyncObj__noopIDx or 0)

    @property
    def voted_for(self) -> str | None:
        """Whom this node voted for in the current term."""
        voted: str | None = self._SyncObj__votedForNodeId
        return voted

    def deadline(self) -> float:
        """Return the monotonic time at which PySyncObj must act next: the next heartbeat on a
        leader, else infinity."""
        return (
            self._SyncObj__newAppendEntriesTime if self._SyncObj__raftState == LEADS else math.inf
        )

    def matched(self, node: EngineNode) -> int:
        """Return the index up to which the log of ``node`` is known to match this leader's."""
        return int(self._SyncObj__raftMatchIndex.get(node, 0))

    # -- what the replica does -------------------------------------------------------------------

    def send(self, node: str, message: Message) -> bool:
        """Queue a message of the engine; False when there is no link. Acknowledgements are stamped
        with the term (S2)."""
        return self._send_to(self.nodes[node], message)

    def _send_to(self, node: EngineNode, message: Message) -> bool:
        if message["type"] != "append_entries":
            if not filters.is_raft(message):
                return False  # a command left in the library's queue would go its own way
            message = filters.outgoing(message, self._SyncObj__raftCurrentTerm, forced=self.forced)
        return self._outgoing.send(node.id, message)

    def link_up(self, node: str) -> None:
        """Tell PySyncObj that ``node`` is linked, so that it sends to that node from now on."""
        self._SyncObj__transport._onNodeConnected(self.nodes[node])

    def link_down(self, node: str) -> None:
        self._SyncObj__transport._onNodeDisconnected(self.nodes[node])

    def propose(self, payload: bytes, callback: Callable[[Any, int], None]) -> int:
        """Append an entry as the leader, and return its index. The next tick sends it. ``callback``
        gets what the host returned, or the reason of a failure. It may never be called if another
        node becomes leader."""
        return self.append(_REGULAR + payload, callback)

    def campaign(self, *, forced: bool = False) -> None:
        """Let the next tick raise the term and request votes. With ``forced``, voters answer even
        while they believe in a live leader."""
        self._SyncObj__raftElectionDeadline: float = 0.0
        self._asked_to_campaign, self.forced = True, forced

    def campaigned(self) -> bool:
        """Whether this tick raised the term, as :meth:`campaign` asked."""
        if not self._asked_to_campaign:
            return False
        campaigned = self._SyncObj__raftElectionDeadline > 0
        self._SyncObj__raftElectionDeadline = NEVER_S  # for one tick only
        self._asked_to_campaign = self.forced = False
        return bool(campaigned)

    def learn_commit(self, node: str, index: int) -> None:
        """Raise the commit index to ``index``, because the leader ``node`` has answered an
        operation of that entry.

        If the entry here at that index is of the current term, it is the same one, as a term has
        one leader (Raft paper, 5.3: log matching). Otherwise nothing follows, and an append will
        tell.
        """
        ours = self._log.term_at(index) == self._SyncObj__raftCurrentTerm
        if ours and self.role is Role.FOLLOWER and self.leader == node:
            self._SyncObj__raftCommitIndex = max(index, self._SyncObj__raftCommitIndex)

    def observe_term(self, term: int) -> None:
        """Become a follower in another member's ``term`` if it is higher, whoever may lead it."""
        if term > self.raftCurrentTerm:
            self.step_down()
            self._SyncObj__raftLeader = None
            self._SyncObj__setCurrentTerm(term, None)

    def set_leader_timeout(self, seconds: float) -> None:
        """Set how long a leader goes on without answers from a majority before it steps down."""
        self._SyncObj__conf.leaderFallbackTimeout = seconds

    def discount_pause(self, seconds: float, now_s: float) -> None:
        """Take ``seconds`` off each voter's silence, because this leader itself was paused and sent
        no heartbeat for that long."""
        responses = self._SyncObj__lastResponseTime
        for node in self.voters.values():
            responses[node] = min(responses.get(node, now_s) + seconds, now_s)

    def majority_silent_s(self, now_s: float) -> float:
        """Return how long this leader has had no answer from a majority, counting itself."""
        last = self._SyncObj__lastResponseTime
        responses: list[float] = sorted([last.get(node, 0.0) for node in self.voters.values()])
        return now_s - responses[len(responses) // 2] if responses else 0.0

    def installed(self, index: int) -> None:
        """Mark the entries up to ``index`` as committed and applied, because a snapshot replaced
        the state and the log."""
        self._SyncObj__raftLastApplied = index
        self._SyncObj__raftCommitIndex = max(index, self._SyncObj__raftCommitIndex)

    def step_down(self) -> None:
        """Become a follower, because this node cannot do a leader's work. Others will campaign."""
        if self.role is not Role.FOLLOWER:
            self._SyncObj__setState(Role.FOLLOWER.value)
            self._SyncObj__raftLeader = None

    def record_response(self, node: EngineNode) -> None:
        """Record on the leader that the follower ``node`` is alive, even if a disk delays its
        acknowledgement."""
        if self.role is Role.LEADER:
            self._SyncObj__lastResponseTime[node] = syncobj.monotonicTime()

    def last_response_s(self, node: EngineNode) -> float:
        """Return the monotonic time at which ``node`` last answered this leader."""
        return float(self._SyncObj__lastResponseTime.get(node, 0.0))

    def deliver(self, node: EngineNode, message: Message) -> None:
        """Give a filtered message to the library.

        On a successful acknowledgement the library may set ``nextIndex`` back, and send again what
        is on its way. Links are first in, first out, so that needs no repeat.
        """
        if message["type"] != "next_node_idx":
            self._SyncObj__onMessageReceived(node, message)
        elif node.id in self.members:  # the library has no place for a former member
            next_index = self._SyncObj__raftNextIndex
            ahead = 0 if message["reset"] else next_index.get(node, 0)
            self._SyncObj__onMessageReceived(node, message)
            if ahead and next_index[node] < ahead:
                next_index[node] = ahead


__all__ = ["FAIL_REASON", "Engine", "EngineNode", "Role"]

"""Routes each message from another tracker to the part of the replica that handles it.

Only members are linked, and not every member may send everything (:data:`REQUIRED`). Votes and
acknowledgements must come from members in force, and a leader's messages from nodes that may lead.
A malformed message closes its sender's link. No message ends this node, with two exceptions: a
majority of the members in force shows that its state has diverged
(:class:`~tracker_raft.raft.divergence.FatalReplicaError`), or that it was removed.
"""

from __future__ import annotations

import logging
from typing import Protocol

from tracker_raft.errors import BadRequest, Unsupported
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.election.driver import ElectionDriver
from tracker_raft.raft.engine import filters
from tracker_raft.raft.engine.engine import Engine
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.membership.configuration import is_members, read_command
from tracker_raft.raft.reconfiguration.history_keeper import HistoryKeeper
from tracker_raft.raft.transport.outgoing import Outgoing
from tracker_raft.raft.wakeups import StepKind
from tracker_raft.support.checks import brief

log = logging.getLogger(__name__)

MEMBER, VOTER, LEADER, CANDIDATE = "member", "voter", "leader", "candidate"
REQUIRED = {
    "next_node_idx": MEMBER,
    "alive": MEMBER,
    "response_vote": VOTER,
    "pre_voted": VOTER,
    "probed": VOTER,
    "term_hint": VOTER,
    "append_entries": LEADER,
    "timeout_now": LEADER,
    "snapshot_offer": LEADER,
    "snapshot_part": LEADER,
    "answered": LEADER,
    "read_at": LEADER,
    "probe": LEADER,
    "request_vote": CANDIDATE,
    "pre_vote": CANDIDATE,
}
"""What the sender of a message must be: a member or a voter in force, or a node that may lead or
campaign, as far as this node can tell. Other messages are taken from every linked node. So only
voters raise the term here, or are counted."""
UNSYNCED_MAX = 100_000
"""A follower takes no more entries into memory while this many wait for its disk."""
OPERATIONS = frozenset({"forward", "answered", "read", "read_at", "probed"})
"""The types of messages about operations and reads, after which the log may advance."""
SILENT = frozenset({"append_entries", "next_node_idx", "alive", "state", "probe"})
"""The types of messages that are handled, and perhaps answered, on arrival. They need no step of
the replica unless they changed something."""
_NO_STEP = StepKind.NOTHING


def step_needed(message: Message) -> StepKind:
    """Return the kind of step that the replica must take for a message that changed nothing on
    arrival."""
    kind = message.get("type")
    if type(kind) is not str or message.get("reset") is True:
        return StepKind.FULL
    if kind in OPERATIONS:
        return StepKind.LOG
    return _NO_STEP if kind in SILENT else StepKind.FULL


class Receiver(Protocol):
    """A part of the replica that handles some types of messages from other trackers."""

    def received(self, node: str, message: Message) -> bool:
        """Handle the message, or return False if it is for another receiver. Raises
        :class:`BadRequest`, ``KeyError``, ``TypeError`` or ``ValueError`` for a malformed one."""


class Dispatcher:
    """Routes a replica's incoming messages to the engine or to one of ``receivers``. The receivers
    are tried in order, so put the busiest first."""

    def __init__(
        self,
        engine: Engine,
        journal: SegmentJournal,
        links: Links,
        outgoing: Outgoing,
        elections: ElectionDriver,
        history: HistoryKeeper,
        receivers: tuple[Receiver, ...],
    ) -> None:
        self._engine = engine
        self._nodes = engine.nodes
        self._journal = journal
        self._links = links
        self._gate, self._epochs = outgoing.gate, outgoing.epochs
        self._elections = elections
        self._history = history
        self._receivers = receivers
        self._votes: tuple[int, set[str]] = 0, set()
        """A term, and the nodes that voted for this node in it. PySyncObj alone would count a
        repeated vote twice."""

    def received(self, node: str, message: Message) -> None:
        """Route a message from the linked ``node``, or ignore it if that node may not send it."""
        kind = message.get("type")
        if type(kind) is not str:
            self._hand_on(node, message)
        elif self._is_allowed(node, REQUIRED.get(kind), message):
            if kind not in filters.RAFT_TYPES:
                self._hand_on(node, message)
            elif message.get("entries") != () or not self._take_idle_heartbeat(node, message):
                self.raft_message(node, message)

    def _take_idle_heartbeat(self, node: str, message: Message) -> bool:
        """Answer ``message`` if it only repeats what this node knows, and return whether it does.
        The filters and the engine would change nothing for it."""
        engine, journal = self._engine, self._journal
        term, last = engine.raftCurrentTerm, journal.last_index
        known = {
            "type": "append_entries",
            "term": term,
            "commit_index": engine.raftCommitIndex,
            "entries": (),
            "prevLogIdx": last,
            "prevLogTerm": journal.entries[-1][2],
            "flight": self._epochs.answered,
        }
        if message != known or engine.leader != node or journal.durable < journal.position:
            return False
        self._elections.append_received(node, known, waits=False)
        engine.send(node, filters.acknowledge(last))
        return True

    def _is_allowed(self, node: str, required: str | None, message: Message) -> bool:
        match required:
            case "member":
                return self._links.is_member(node)
            case "leader":
                is_allowed = self._links.may_lead(node)
            case "voter":
                return node in self._engine.voters and self._links.is_member(node)
            case "candidate":
                is_allowed = self._links.may_campaign(node)
            case _:
                return True
        return is_allowed and (not self._history.is_wary or self._history.admits(node, message))

    def _hand_on(self, node: str, message: Message) -> None:
        kind = message.get("type")
        try:
            for receiver in self._receivers:
                if receiver.received(node, message):
                    return
        except (BadRequest, KeyError, TypeError, ValueError) as error:
            self._links.drop(node, f"malformed {kind!r}: {error!r}")
        else:
            self._links.drop(node, f"message type {brief(kind)}")

    # -- the engine's messages ---------------------------------------------------------------------

    def raft_message(self, node: str, message: Message, *, waited: bool = False) -> None:
        """Filter a Raft message and give what is left of it to the engine.

        ``waited`` says that the message is an acknowledgement that already waited at the durability
        gate.
        """
        engine = self._engine
        here = filters.Situation(
            engine.raftCurrentTerm, engine.raftCommitIndex, engine.raftLastApplied, self._journal
        )
        verdict = filters.incoming(message, here)
        if verdict.fatal is not None:
            # One member alone ends no node. This one takes no more from that leader.
            self._links.report_problem(node, verdict.fatal)
            return
        if verdict.malformed is not None:
            self._links.drop(node, verdict.malformed)
            return
        deliver = verdict.deliver
        match message["type"]:
            case "append_entries":
                for command, _, _ in message["entries"] if "prevLogIdx" in message else ():
                    if is_members(command) and not self._is_readable(node, command):
                        return
                self._epochs.answering(message)
                unsynced = self._journal.position - self._journal.durable
                if (self._journal.full or unsynced > UNSYNCED_MAX) and deliver is not None:
                    deliver, verdict = filters.heartbeat(message, here), filters.DROP
            case "next_node_idx" if deliver is not None:
                if not waited and self._gate.must_wait(node, deliver, self._journal.durable_index):
                    engine.record_response(self._nodes[node])
                    deliver = None
                elif deliver["reset"]:
                    deliver = self._epochs.current(node, deliver)
            case "request_vote":
                self._elections.vote_requested(node, message)
                deliver = None
            case "response_vote" if not self._is_new_vote(node, message["term"]):
                deliver = None
            case "timeout_now":
                self._elections.timeout_now(node, message)
                deliver = None
        if deliver is not None:
            engine.deliver(self._nodes[node], deliver)
            if deliver["type"] == "next_node_idx" and deliver["reset"]:
                self._continue_from(deliver["next_node_idx"])
            if deliver["type"] == "append_entries":
                self._elections.append_received(
                    node, deliver, waits=self._journal.durable < self._journal.position
                )
        if (answer := verdict.answer) is not None:
            if answer["type"] == "term_hint":
                answer = {**answer, "led": self._elections.knows_leader}
            self._answer(node, answer)

    def _is_readable(self, node: str, command: bytes) -> bool:
        """Return whether a configuration entry can be read, and drop the link if it is malformed.
        An entry of a newer version passes: it ends this node, which cannot go on without it."""
        try:
            read_command(command)
        except Unsupported:
            return True
        except BadRequest as error:
            self._links.drop(node, error.message)
            return False
        return True

    def _continue_from(self, index: int) -> None:
        """Send the entries from ``index`` on, which a follower asked for, without waiting for the
        next heartbeat. Do nothing if the follower needs a snapshot."""
        if index > self._journal.first_index:
            self._engine.send_now()

    def _answer(self, node: str, answer: Message) -> None:
        if filters.is_raft(answer):
            self._engine.send(node, answer)
        elif self._journal.full or self._journal.durable == self._journal.position:
            # A term hint follows the vote request of that term, which waits for the disk. Sent
            # before it, it would let a leader take the leadership back from its successor.
            self._links.send(node, answer)

    def _is_new_vote(self, node: str, term: int) -> bool:
        if node not in self._engine.voters:
            return False
        if term != self._engine.raftCurrentTerm:
            return False  # nor must it make this node forget who voted in its own term
        if self._votes[0] != term:
            self._votes = term, set()
        known, self._votes = node in self._votes[1], (term, self._votes[1] | {node})
        return not known

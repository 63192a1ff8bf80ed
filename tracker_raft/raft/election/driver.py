"""Carries out what :mod:`tracker_raft.raft.election.policy` decides, and gives it the facts.

This is the shell around the policy: it knows the engine, the links and the clock. When the link to
the leader breaks, it finds out whether the leader's process is gone. Pre-votes are two messages of
this project; vote requests are the library's, delivered when the policy says so.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from functools import partial

from tracker_raft.config import NodeConfig
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.election import events, policy
from tracker_raft.raft.election.events import LastLog, NodeState, PreVote
from tracker_raft.raft.election.leader_changes import LeaderChanges, Reason
from tracker_raft.raft.election.policy import Elections
from tracker_raft.raft.election.status import Election, ElectionStatus
from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.election.transfer import LeadershipTransfer
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.engine.filters import TERM_JUMP_MAX
from tracker_raft.raft.interfaces import Links, Reconnect, Scheduler
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.membership.members import Membership
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.output.elections import because
from tracker_raft.support.output.rare_log import RareLog

log = logging.getLogger(__name__)

RECONNECT_TRIES = 8
RECONNECT_PAUSE_S = 0.002
"""The pause between two attempts to reconnect to a lost leader. A dying process may still complete
a handshake, so one attempt is not enough."""


class ElectionDriver:
    """Runs the elections of one node. The replica calls :meth:`step` before each tick of the
    engine, and :meth:`ticked` after it."""

    def __init__(
        self,
        config: NodeConfig,
        engine: Engine,
        links: Links,
        scheduler: Scheduler,
        timeout: ElectionTimeout,
        transfer: LeadershipTransfer,
        kick: Callable[[], None],
    ) -> None:
        """Create the driver. It calls ``kick()`` to ask the replica for a full step."""
        self._engine = engine
        self._nodes = engine.nodes
        self._links = links
        self._scheduler = scheduler
        self._timeout = timeout
        self._transfer = transfer
        self._kick = kick
        self._closed = False
        self._alive_sent_s = -math.inf
        self._role = engine.role
        self._elections = Elections(
            config.node, len(engine.voters) + 1, config.timing.stagger_s, self._state()
        )
        self._node = config.node
        self.election: Election | None = None
        """The last election that this process knows of."""
        self._cause, self._reason = "", Reason.UNKNOWN
        """Why there is no leader, as text and as a :class:`Reason`, noted since the last leader's
        last append. It is used only in reports."""
        self._changes = LeaderChanges()
        self._rare_log = RareLog(scheduler.time)
        self._append_s, self._leader_term = -math.inf, 0

    def _state(self) -> NodeState:
        engine, now_s = self._engine, self._scheduler.time()
        return NodeState(
            now_s,
            timeout_s=self._timeout.timeout_s(now_s),
            leads=engine.role is Role.LEADER,
            term=engine.raftCurrentTerm,
            leader=engine.leader,
            log=LastLog(*engine.last_log),
            linked=self._links.connected,
            late_s=self._timeout.late_s,
            catching_up=engine.applies_more,
            vote_s=self._timeout.vote_s(now_s),
            reply_s=self._timeout.reply_s(now_s),
        )

    # -- a step of the replica ---------------------------------------------------------------------

    def deadline_s(self) -> float:
        return self._rests_until_s() or self._elections.deadline_s(self._state())

    def _rests_until_s(self) -> float | None:
        """Return until when the policy has nothing to decide, or None if it must be asked."""
        if self._engine.role is Role.LEADER:
            return None if self._elections.has_requests else math.inf
        now_s = self._scheduler.time()
        return self._elections.rests_until_s(now_s, self._timeout.timeout_s(now_s))

    def step(self) -> None:
        """Carry out the election actions that are due, before a tick of the engine. If this node is
        to campaign, that tick starts the campaign."""
        if self._rests_until_s():
            return
        for action in self._elections.step(self._state()):
            match action:
                case events.AskPreVotes(request):
                    self._note_cause()
                    self._ask_all(request)
                case events.AnswerPreVote(node, number, granted):
                    term = self._engine.raftCurrentTerm
                    verdict = "would vote for" if granted else "would not vote for"
                    if (more := self._rare_log.due(f"{verdict} {node} {term}")) is not None:
                        log.info("%s %s%s", verdict, node, more)
                    answer = {"type": "pre_voted", "round": number, "granted": granted}
                    self._links.send(node, {**answer, "term": term})
                case events.DeliverVote(node, message):
                    self._deliver_vote(node, message)
                case events.AdoptTerm(term):
                    self._engine.observe_term(term)
                case events.Campaign(forced):
                    self._note_cause()
                    self._engine.campaign(forced=forced)

    def _ask_all(self, request: PreVote) -> None:
        ask = {
            "type": "pre_vote",
            "term": request.term,
            "round": request.round,
            "last_log_index": request.log.index,
            "last_log_term": request.log.term,
        }
        if (more := self._rare_log.due(f"asks {request.term}")) is not None:
            log.info("asks whether it would be elected in term %d%s", request.term, more)
        for node in self._links.connected:
            if node in self._engine.voters:
                self._links.send(node, ask)

    def _deliver_vote(self, node: str, message: Message) -> None:
        engine = self._engine
        engine.deliver(self._nodes[node], message)
        if engine.raftCurrentTerm == message["term"] and engine.voted_for == node:
            self._elections.voted(node, self._state())

    def ticked(self) -> None:
        """Record whether the engine's last tick began a campaign, or won or lost the leadership."""
        before, self._role = self._role, self._engine.role
        if self._engine.campaigned():
            self._elections.campaigned(self._state())
        elif before is Role.LEADER and self._role is not Role.LEADER:
            reason = Reason.HANDED_OVER if self._transfer.waits else Reason.STEPPED_DOWN
            self._set_cause(reason, self._cause or f"{self._node} stopped leading")
            self._elections.lost_leadership(self._state())
        if before is not Role.LEADER and self._role is Role.LEADER:
            self._note_election(self._node)

    def _note_cause(self) -> None:
        leader = self._engine.leader
        if self._cause:
            return
        if not self._engine.voters:
            self._set_cause(Reason.NO_LEADER, "alone")
        elif leader is None or leader == self._node or self._append_s == -math.inf:
            self._set_cause(Reason.NO_LEADER, "no leader was known")
        else:
            silent_s = self._scheduler.time() - self._append_s
            self._set_cause(Reason.SILENT, f"leader {leader} silent for {silent_s:.2f} s")

    def _set_cause(self, reason: Reason, cause: str) -> None:
        self._reason, self._cause = reason, cause

    def _note_election(self, leader: str) -> None:
        term, now_s = self._engine.raftCurrentTerm, self._scheduler.time()
        if self.election is not None:
            reason = self._reason if self._cause else Reason.UNKNOWN
            if (warning := self._changes.changed(reason, now_s)) is not None:
                log.warning("%s", warning)
        self.election = Election(term, leader, self._cause, now_s)
        if leader == self._node:
            log.info("elected in term %d%s", term, because(self._cause))

    def status(self, journal: SegmentJournal) -> ElectionStatus:
        engine, now_s = self._engine, self._scheduler.time()
        silent_s: float | None = now_s - self._append_s
        behind = None
        if engine.role is Role.LEADER:
            last, silent_s = journal.last_index, 0.0
            behind = {n: last - engine.matched(member) for n, member in engine.members.items()}
        elif engine.leader is None or self._append_s == -math.inf:
            silent_s = None
        return ElectionStatus(
            election_timeout_s=self._timeout.timeout_s(now_s),
            election_timeout_set_s=self._timeout.setting_s,
            late_s=self._timeout.lateness_s(now_s),
            sync_s=self._timeout.sync_s(now_s),
            changes=self._changes.seen(now_s),
            election=self.election,
            election_ago_s=None if self.election is None else now_s - self.election.at_s,
            leader_silent_s=silent_s,
            behind=behind,
            log_bytes=journal.disk_bytes,
        )

    def adjust_timeout(self, now_s: float) -> None:
        """Adjust how long a majority may be silent before this node steps down as leader."""
        engine, timeout = self._engine, self._timeout
        if engine.role is Role.LEADER and engine.voters:
            if timeout.late_s > policy.LATE_TIMEOUTS * timeout.setting_s:
                engine.discount_pause(timeout.late_s, now_s)
            timeout.observe(engine.majority_silent_s(now_s) - timeout.heartbeat_s, now_s)
        engine.set_leader_timeout(timeout.timeout_s(now_s))

    def members_changed(self, membership: Membership) -> None:
        """Give the election policy the voters of the new ``membership``."""
        self._elections.set_voters(membership.other_voters, votes=membership.votes)

    @property
    def knows_leader(self) -> bool:
        """Whether this node believes that somebody leads its term."""
        return self._engine.leader is not None and self._elections.believes(self._state())

    def postpone(self, seconds: float) -> None:
        """Keep this node from campaigning for ``seconds``, because its disk cannot take a
        leader's entries."""
        self._elections.postpone(self._scheduler.time() + seconds)

    def give_way(self, successor: str) -> None:
        """Stop leading because this node's disk hangs, and let ``successor`` campaign at once."""
        log.warning("gives way to %s, whose disk works", successor)
        self._set_cause(Reason.STEPPED_DOWN, f"the disk of {self._node} hangs")
        self._engine.send(successor, {"type": "timeout_now", "term": self._engine.raftCurrentTerm})
        self._engine.step_down()

    def close(self) -> None:
        self._closed = True

    # -- what members say --------------------------------------------------------------------------

    def append_received(self, leader: str, message: Message, *, waits: bool) -> None:
        """Record an append from the leader, which restarts the election time-out. ``waits`` says
        that the acknowledgement waits for this node's disk, so the leader is sent a heartbeat
        meanwhile."""
        if message["term"] != self._engine.raftCurrentTerm:
            return
        now_s, term = self._scheduler.time(), message["term"]
        timeout = self._timeout
        if term == self._leader_term:
            timeout.observe(now_s - self._append_s - timeout.heartbeat_s, now_s)
        self._elections.append_received(now_s, timeout.timeout_s(now_s), term)
        self._append_s, self._leader_term = now_s, term
        if self.election is None or self.election.term != term:
            self._note_election(leader)
        if not self._elections.transfer_pending:  # a later append keeps the reason of the transfer
            self._cause = ""
        if waits and now_s >= self._alive_sent_s + timeout.heartbeat_s:
            self._alive_sent_s = now_s
            self._links.send(leader, {"type": "alive", "term": term})

    def vote_requested(self, node: str, message: Message) -> None:
        """Give the election policy a vote request that passed the filters."""
        self._elections.vote_requested(node, message, self._state())

    def timeout_now(self, node: str, message: Message) -> None:
        """Handle the message with which the leader transfers its leadership to this node."""
        if node == self._engine.leader and message["term"] == self._engine.raftCurrentTerm:
            log.info("leader %s transfers its leadership to this node", node)
            self._set_cause(Reason.HANDED_OVER, f"leadership transferred by {node}")
            self._elections.transferred()

    def received(self, node: str, message: Message) -> bool:
        """Handle a message about elections, or return False for any other. Raises
        :class:`BadRequest`, ``KeyError`` or ``ValueError`` for a malformed one."""
        match message.get("type"):
            case "pre_vote":
                last = LastLog(
                    _number(message, "last_log_term"), _number(message, "last_log_index")
                )
                request = PreVote(_number(message, "term"), last, _number(message, "round"))
                self._elections.pre_vote_requested(node, request, self._state())
            case "pre_voted":
                if type(message["granted"]) is not bool:
                    raise ValueError(f"granted is {message['granted']!r}")
                self._elections.pre_vote_answered(
                    node,
                    _number(message, "round"),
                    message["granted"],
                    self._term(message),
                    self._state(),
                )
            case "alive":
                if _number(message, "term") == self._engine.raftCurrentTerm:
                    self._engine.record_response(self._nodes[node])
            case "term_hint":
                term = self._term(message)
                if self._engine.role is Role.LEADER:
                    log.info("%s has seen term %d already", node, term)
                    self._set_cause(Reason.STEPPED_DOWN, f"{node} had seen term {term} already")
                    led = message.get("led") is True or self._transfer.waits
                    self._elections.term_hinted(term, led=led)
            case _:
                return False
        return True

    def _term(self, message: Message) -> int:
        """Return the term of ``message``, after checking that it is not too high to adopt."""
        most = min(self._engine.raftCurrentTerm + TERM_JUMP_MAX, INDEX_MAX)
        return check_int("term", message["term"], 0, most)

    # -- links -------------------------------------------------------------------------------------

    def link_up(self, node: str, *, other_run: bool) -> None:
        """Handle a new link to ``node``. ``other_run`` says that the node's process has restarted,
        so it no longer leads."""
        self._elections.link_up(self._state())
        if other_run and self._follows(node):
            self._leader_gone(node, Reconnect.OTHER_RUN)

    def link_down(self, node: str) -> None:
        """Handle a broken link. If it was the leader's, find out whether the leader's process is
        gone."""
        self._elections.link_lost(node)
        if self._follows(node):
            self._investigate(node, RECONNECT_TRIES)

    def _follows(self, node: str) -> bool:
        return self._engine.leader == node and self._engine.role is Role.FOLLOWER

    def _investigate(self, leader: str, tries: int) -> None:
        if tries and not self._closed and self._follows(leader) and not self._links.linked(leader):
            self._links.reconnect(leader, partial(self._reconnected, leader, tries))

    def _reconnected(self, leader: str, tries: int, reconnect: Reconnect) -> None:
        if self._closed or not self._follows(leader) or self._links.linked(leader):
            return
        if policy.leader_is_gone(reconnect):
            self._leader_gone(leader, reconnect)
        elif reconnect is Reconnect.NO_ANSWER:
            again_s = self._scheduler.time() + RECONNECT_PAUSE_S
            self._scheduler.call_at(again_s, self._investigate, leader, tries - 1)

    def _leader_gone(self, leader: str, reconnect: Reconnect) -> None:
        self._set_cause(Reason.GONE, f"leader {leader} is gone ({reconnect.value})")
        log.info("%s", self._cause)
        self._elections.leader_gone(leader, self._state())
        self._kick()


def _number(message: Message, name: str) -> int:
    return check_int(name, message[name], 0, INTEGER_MAX)

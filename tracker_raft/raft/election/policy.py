"""Decides when a node campaigns, and whom it votes for. Pure: it takes facts and returns actions.

PySyncObj campaigns when its time-out is over, and so deposes whoever leads. Here a node campaigns
when :class:`Elections` says so, and votes when :class:`Elections` delivers a request. Each fact
comes with the :class:`NodeState` of its moment; :meth:`Elections.step` returns what to do.

Theory
------
* **Proof before time-out.** The kernel closes the sockets of a killed process, so a broken link is
  a hint. A reconnect proves it if it is refused, or if another run of the same node answers. A
  silent leader is replaced after the time-out.
* **Pre-vote** (Raft thesis, 9.6). Before it raises its term, a node asks the others whether they
  would vote for it. A node that cannot win disturbs nobody.
* **Stickiness** (Raft thesis, 4.2.3). A node that believes in a live leader grants no pre-vote. It
  does not refuse either: it *holds* the request and judges it when its own belief ends. So a
  candidate that noticed the death a moment earlier wins at once, not a time-out later. Two kinds of
  vote requests carry ``forced`` and are not held: those of a leadership transfer, and those of a
  leader that moves to a higher term.
* **Term hint.** A node of a newer term ignores a leader of an older one, which would never learn
  why. So it sends the term, and the leader campaigns above it at once, forced: it has the best log.
  If the hint says that somebody leads that term, the old leader just follows.
* **Order instead of chance.** All nodes compute the same order of campaigning from their links: by
  node id, without the lost leader, nodes that still apply entries last. A node that granted a
  pre-vote favours that candidate for a moment. It holds other requests meanwhile, unless their
  candidate has a better log, or an equal one and a lower id. So two candidates do not split the
  votes. A node that is asked by a candidate with a worse log campaigns itself.
* **A paused node waits once more.** A machine that stops for a moment stops all its nodes alike,
  and the silence then is nobody's death. A node whose own step came late waits for one more
  heartbeat, twice in a row at most.

A second attempt follows after 1 to 2 time-outs; the factor differs from node to node. Each further
failed attempt doubles that, up to :data:`FAILED_ATTEMPTS_MAX` times. A vote waits for two disks:
neither candidate nor voter tries anything else before those can be done.

Check after a change: ``test_policy.py``, and the simulation, which checks that no healthy leader is
deposed and that a connected majority finds a leader.
"""

from __future__ import annotations

import math
import zlib
from collections.abc import Collection
from typing import Any

from tracker_raft.raft.election.events import (
    Action,
    AdoptTerm,
    AnswerPreVote,
    AskPreVotes,
    Campaign,
    DeliverVote,
    Favourite,
    HeldRequest,
    LastLog,
    NodeState,
    PreVote,
    PreVoteRound,
)
from tracker_raft.raft.interfaces import Reconnect
from tracker_raft.support.backoff import backoff_s

HELD_TIMEOUTS = 2.0
"""The longest that a vote or pre-vote request is held, in election time-outs. Its candidate asks
again by then."""
LATE_TIMEOUTS = 1 / 8
"""How late a step must begin, in election time-outs, for the node to conclude that it was paused
itself."""
LOOK_AGAIN_TIMEOUTS = 1 / 3
"""How much longer a node that was paused waits for its leader, in election time-outs. It is more
than one heartbeat period."""
LOOKS = 2
FAILED_ATTEMPTS_MAX = 4
"""The number of failed election attempts after which the pause between them stops doubling."""
FAVOUR_STAGGERS = 3.0
"""How long a node favours a candidate to which it granted a pre-vote, in staggers. A stagger is the
delay between two nodes in the order of campaigning."""


def leader_is_gone(reconnect: Reconnect) -> bool:
    return reconnect in (Reconnect.REFUSED, Reconnect.OTHER_RUN)


def rank(node: str, reachable: Collection[str], leader: str | None) -> int:
    """Return the place of ``node`` in the order of campaigning. The order is by node id, among
    ``node`` and the ``reachable`` members, without the lost ``leader``. All members compute the
    same order from the same links."""
    return sorted({node, *reachable} - {leader}).index(node)


class Elections:
    """Decides when one node campaigns, and when it answers other candidates. Times are in seconds
    of one monotonic clock."""

    def __init__(self, node: str, members: int, stagger_s: float, state: NodeState) -> None:
        self._node = node
        self._members = members
        self._voters: frozenset[str] | None = None
        """The voters other than this node. None means that every linked node counts."""
        self._votes = True
        """Whether this node is a voter, and so may campaign."""
        self._stagger_s = stagger_s
        self._append_s = state.now_s
        """When the leader's last append arrived. Until the first append, it is the time of this
        node's start."""
        self._grace_until_s = state.now_s + state.timeout_s
        """The time until which a newly started node assumes that there is a leader that has not
        reached it yet."""
        self._due_s = state.now_s if members == 1 else self._grace_until_s
        self._ranked = False
        """Whether ``_due_s``, the time to campaign, already includes the delay for this node's
        place in the order of campaigning."""
        self._looks = LOOKS
        self._look_again_s = -math.inf
        """The time until which the leader's silence is ignored, because this node itself was
        paused."""
        self._silent = False
        """Whether the leader was silent for too long. Only a leader's append resets it."""
        self._gone: str | None = None
        """A leader whose process is proved to be gone."""
        self._forced = False
        self.transfer_pending = False
        """Whether the leader of ``_leader_term`` is transferring its leadership to this node."""
        self._leader_term = 0
        self._observe = 0
        self._rounds = 0
        self._failed_attempts = 0
        """The number of pre-votes and campaigns that have failed since the last append of a
        leader."""
        self._voted_s = -math.inf
        """When this node last requested votes, or voted."""
        self._round: PreVoteRound | None = None
        self._favourite: Favourite | None = None
        self._held: dict[str, HeldRequest] = {}
        self._answers: list[Action] = []

    # -- facts -------------------------------------------------------------------------------------

    def set_voters(self, voters: frozenset[str], *, votes: bool) -> None:
        """Set the voters other than this node. ``votes`` says whether this node is a voter too.

        A node that is no voter never campaigns. It grants votes like any other, because the
        candidate may know newer members.
        """
        self._members, self._voters, self._votes = len(voters) + votes, voters, votes
        if not votes:
            self._round, self._forced, self.transfer_pending = None, False, False

    def append_received(self, now_s: float, timeout_s: float, term: int) -> None:
        """Restart the election time-out, because an append arrived from the leader of ``term``."""
        self._append_s = now_s
        self._due_s, self._ranked = now_s + timeout_s, False
        self._grace_until_s = self._look_again_s = -math.inf
        self._looks = LOOKS
        self._gone = self._round = self._favourite = None
        self._forced = self._silent = False
        self._failed_attempts, self._voted_s = 0, -math.inf
        # An append right behind the transfer, in the same read, does not cancel it.
        self.transfer_pending = self.transfer_pending and term == self._leader_term
        self._leader_term = term

    def leader_gone(self, leader: str, state: NodeState) -> None:
        """Campaign without waiting for the time-out, because the leader's process is proved to be
        gone."""
        self._gone = leader
        self._campaign_at(state.now_s + self._wait_s(leader, state))

    def lost_leadership(self, state: NodeState) -> None:
        """Record that this node stopped leading, and wait one time-out so that another campaigns
        first."""
        self._failed_attempts, self._voted_s = 0, -math.inf
        self._postpone(state.now_s + state.timeout_s)

    def postpone(self, until_s: float) -> None:
        """Do not campaign before ``until_s``, because this node cannot do a leader's work until
        then."""
        self._postpone(until_s)
        self._forced = self.transfer_pending = False

    def transferred(self) -> None:
        """Record that the leader transfers its leadership to this node, which campaigns in the next
        step."""
        self.transfer_pending = True

    def term_hinted(self, term: int, *, led: bool = False) -> None:
        """Record a member's answer to this leader that the term is already ``term``. This node
        adopts the term and campaigns, unless ``led`` says that the member follows a leader of that
        term."""
        self._observe, self._forced = max(self._observe, term), not led

    def campaigned(self, state: NodeState) -> None:
        """Record that this node raised its term and requested votes, and schedule the next
        attempt."""
        self._round, self._forced, self.transfer_pending = None, False, False
        self._voted_s = state.now_s
        self._favour(self._node, state)
        self._postpone(state.now_s + state.attempt_s * (1 + self._chance()) * self._doubled())
        self._failed_attempts += 1

    def voted(self, candidate: str, state: NodeState) -> None:
        """Record that this node voted for ``candidate``, and give that candidate time to win."""
        self._forced, self._voted_s = False, state.now_s
        self._favour(candidate, state)
        self._postpone(state.now_s + state.attempt_s)

    def link_lost(self, node: str) -> None:
        """Drop the held vote or pre-vote request of ``node``, whose link broke."""
        self._held.pop(node, None)

    def link_up(self, state: NodeState) -> None:
        """Retry a failed election attempt soon, because it may succeed with the link that came
        up."""
        if self._failed_attempts and not state.leads and self._votes and not self.believes(state):
            self._failed_attempts = 0
            self._campaign_at(state.now_s + self._wait_s(state.leader, state))

    def pre_vote_requested(self, node: str, request: PreVote, state: NodeState) -> None:
        """Hold a pre-vote of ``node`` for :meth:`step` to answer. It replaces that node's earlier
        request."""
        self._held[node] = HeldRequest(state.now_s, request.log, request, {})

    def vote_requested(self, node: str, message: dict[str, Any], state: NodeState) -> None:
        """Hold a vote request of ``node`` in place of its earlier request. One that is forced, or
        not for a newer term, is delivered in the next step instead."""
        log = LastLog(message["last_log_term"], message["last_log_index"])
        if message.get("forced") is True or message["term"] <= state.term:
            self._answers.append(DeliverVote(node, message))  # the engine refuses an old term
            self._note_candidate(node, log, message["term"], state)
        else:
            self._held[node] = HeldRequest(state.now_s, log, None, message)

    def pre_vote_answered(
        self, node: str, number: int, granted: bool, term: int, state: NodeState
    ) -> None:
        """Record the answer of ``node`` to the pre-vote round ``number``. ``term`` is that node's
        own term."""
        if self._round is None or number != self._rounds:
            return
        if granted:
            self._round.granted.add(node)
        elif term >= self._round.term:
            self._round = None
            if term > state.term:
                self._observe = max(self._observe, term)
            # Somebody may be campaigning in that term already: let it win.
            self._postpone(state.now_s + FAVOUR_STAGGERS * self._stagger_s)

    # -- what follows ------------------------------------------------------------------------------

    def believes(self, state: NodeState) -> bool:
        """Return whether this node believes that a leader is alive, perhaps itself."""
        if state.leads or state.now_s < self._grace_until_s:
            return True
        return state.leader not in (None, self._gone) and not self._is_silent(state)

    def _is_silent(self, state: NodeState) -> bool:
        return self._silent or state.now_s >= self._ends_s(state)

    def _ends_s(self, state: NodeState) -> float:
        """Return when this node will consider its leader lost, unless another append arrives."""
        return max(self._append_s + state.timeout_s, self._look_again_s)

    def _look_again(self, state: NodeState) -> None:
        """Give a silent leader a little more time if this node itself was paused."""
        late = state.late_s > LATE_TIMEOUTS * state.timeout_s
        if late and self._looks and not self._silent and state.now_s >= self._ends_s(state):
            self._looks -= 1
            self._look_again_s = state.now_s + LOOK_AGAIN_TIMEOUTS * state.timeout_s

    @property
    def has_requests(self) -> bool:
        """Whether a message or a transfer waits for :meth:`step`. A leader has no other work."""
        asked = self._answers or self._held or self._observe
        return bool(asked or self._forced or self.transfer_pending)

    def rests_until_s(self, now_s: float, timeout_s: float) -> float | None:
        """Return :meth:`deadline_s` if :meth:`step` has nothing to do for a voter that does not
        lead, because its leader was heard in time. Otherwise return None."""
        is_heard = now_s < self._due_s and now_s < self._append_s + timeout_s
        rests = is_heard and self._votes and self._round is None and not self.has_requests
        return self._due_s if rests else None

    def deadline_s(self, state: NodeState) -> float:
        """Return when :meth:`step` must run next, even if no message arrives."""
        if self._answers or self._observe or self._forced or self.transfer_pending:
            return state.now_s
        if state.leads:
            return math.inf
        due_s = self._due_s if self._round is None else self._round.until_s
        due_s = due_s if self._votes else math.inf
        if self._held:
            if self.believes(state):
                due_s = min(due_s, max(self._ends_s(state), self._grace_until_s))
            elif self._favourite is not None:
                due_s = min(due_s, self._favourite.until_s)
        return due_s

    def step(self, state: NodeState) -> list[Action]:
        """Return the election actions that are due now, such as answering a candidate or
        campaigning."""
        actions, self._answers = self._answers, []
        self._look_again(state)
        self._silent = self._is_silent(state)
        observe, self._observe = self._observe > state.term and self._observe, 0
        forced, self._forced, self.transfer_pending = (
            self._forced or self.transfer_pending,
            False,
            False,
        )
        if observe:
            actions.append(AdoptTerm(observe))
        if forced and self._votes and (observe or not state.leads):
            return [*actions, Campaign(forced=True)]
        self._judge_held(state, actions)
        if not state.leads and self._votes:
            self._consider(state, actions)
        return actions

    def _judge_held(self, state: NodeState, actions: list[Action]) -> None:
        believes = self.believes(state)
        for node, held in list(self._held.items()):
            over = state.now_s >= held.since_s + HELD_TIMEOUTS * state.timeout_s
            if over or (not believes and self._judge(node, held, state, actions)):
                del self._held[node]

    def _judge(self, node: str, held: HeldRequest, state: NodeState, actions: list[Action]) -> bool:
        """Add the answer to a held vote or pre-vote request to ``actions``, or return False to keep
        holding it."""
        if held.ask is None:
            actions.append(DeliverVote(node, held.message))
            self._note_candidate(node, held.log, held.message["term"], state)
            return True
        if held.ask.term <= state.term or held.log < state.log:
            actions.append(AnswerPreVote(node, held.ask.round, granted=False))
            if held.log < state.log:
                self._campaign_at(state.now_s + self._wait_s(node, state))
            return True
        favourite = self._favourite
        if (
            favourite is not None
            and favourite.node != node
            and state.now_s < favourite.until_s
            and not favourite.gives_way_to(node, held.log)
        ):
            return False
        until_s = state.now_s + FAVOUR_STAGGERS * self._stagger_s + state.vote_s
        self._favourite = Favourite(node, held.log, until_s)
        self._round = None
        self._postpone(until_s)
        actions.append(AnswerPreVote(node, held.ask.round, granted=True))
        return True

    def _note_candidate(self, node: str, log: LastLog, term: int, state: NodeState) -> None:
        """Campaign soon if the candidate ``node`` has a higher term but a worse log than this node.
        Its term deposes the leader although it cannot win, so waiting for the time-out would only
        prolong the time without a leader."""
        if not state.leads and term > state.term and log < state.log:
            self._campaign_at(state.now_s + self._wait_s(node, state))

    def _consider(self, state: NodeState, actions: list[Action]) -> None:
        """Ask for pre-votes, or campaign when a majority would vote for this node."""
        if self._round is not None:
            if len(self._of_voters(self._round.granted)) + 1 > self._members / 2:
                self._round = None
                actions.append(Campaign(forced=False))
            elif state.now_s >= self._round.until_s:
                self._round = None
                self._postpone(state.now_s + state.attempt_s * self._chance() * self._doubled())
                self._failed_attempts += 1
            return
        if state.now_s < self._due_s:
            return
        decided_s = self._voted_s + state.attempt_s + state.vote_s
        if state.now_s < decided_s:  # the votes may still be waiting for a slow disk
            self._due_s, self._ranked = decided_s, True
            if self._favourite is not None:
                self._favourite.until_s = self._due_s
            return
        if self._members == 1:
            actions.append(Campaign(forced=False))
            return
        if self.believes(state):
            self._due_s = max(self._ends_s(state), self._grace_until_s)
            return
        if not self._ranked:
            self._ranked = True
            self._due_s += self._wait_s(state.leader, state)
            if state.now_s < self._due_s:
                return
        self._rounds += 1
        self._round = PreVoteRound(state.term + 1, state.now_s + state.attempt_s, set())
        self._favour(self._node, state)
        actions.append(AskPreVotes(PreVote(state.term + 1, state.log, self._rounds)))

    # -- parts -------------------------------------------------------------------------------------

    def _wait_s(self, other: str | None, state: NodeState) -> float:
        """Return how long this node waits for its turn to campaign. ``other`` is a node that cannot
        win, and gets no turn."""
        linked = self._of_voters(state.linked)
        place = rank(self._node, linked, other)
        if state.catching_up:
            place += len(linked) + 1
        return place * self._stagger_s

    def _of_voters(self, nodes: Collection[str]) -> list[str]:
        return [node for node in nodes if self._voters is None or node in self._voters]

    def _favour(self, node: str, state: NodeState) -> None:
        until_s = state.now_s + FAVOUR_STAGGERS * self._stagger_s + state.vote_s
        self._favourite = Favourite(node, state.log, until_s)

    def _doubled(self) -> float:
        """Return the factor for the pause before the next election attempt. It doubles with each
        failure."""
        return backoff_s(self._failed_attempts, 1.0, 2.0**FAILED_ATTEMPTS_MAX)

    def _campaign_at(self, due_s: float) -> None:
        """Campaign at ``due_s`` at the latest. No delay for the order of campaigning is added."""
        if due_s < self._due_s:
            self._due_s, self._ranked = due_s, True

    def _postpone(self, due_s: float) -> None:
        """Campaign at ``due_s`` at the earliest. No delay for the order of campaigning is added."""
        self._due_s, self._ranked = max(due_s, self._due_s), True

    def _chance(self) -> float:
        """Return a pseudo-random number from 0 to 1 that differs for each node and election
        attempt."""
        return zlib.crc32(f"{self._node} {self._rounds}".encode()) / 2**32

    def __repr__(self) -> str:
        round_ = "no round" if self._round is None else f"round {self._rounds}"
        return f"<Elections {self._node} due={self._due_s:.3f} {round_} held={sorted(self._held)}>"

"""When to campaign, and whom to vote for. Pure: facts in, actions out.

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
"""A request is held for at most so many time-outs; its candidate asks again by then."""
LATE_TIMEOUTS = 1 / 8
"""A step that begins more than so many time-outs late does not trust its clock."""
LOOK_AGAIN_TIMEOUTS = 1 / 3
"""More than one heartbeat period."""
LOOKS = 2
FAILED_ATTEMPTS_MAX = 4
"""After so many failed attempts the pause between them is no longer doubled."""
FAVOUR_STAGGERS = 3.0
"""A granted candidate is favoured for so many staggers."""


def leader_is_gone(reconnect: Reconnect) -> bool:
    return reconnect in (Reconnect.REFUSED, Reconnect.OTHER_RUN)


def rank(node: str, reachable: Collection[str], leader: str | None) -> int:
    """The place of ``node`` in the order of campaigning: by node id, among itself and the members
    it is linked to, without the lost leader. All members compute the same order from the same
    links."""
    return sorted({node, *reachable} - {leader}).index(node)


class Elections:
    """What one node knows of leaders and candidates. Times in seconds of one monotonic clock."""

    def __init__(self, node: str, members: int, stagger_s: float, state: NodeState) -> None:
        self._node = node
        self._members = members
        self._voters: frozenset[str] | None = None
        """The other voters; None: every linked node counts."""
        self._votes = True
        """This node is a voter, so it may campaign."""
        self._stagger_s = stagger_s
        self._append_s = state.now_s
        """When the leader's last append arrived; at the start, as if it had been just now."""
        self._grace_until_s = state.now_s + state.timeout_s
        """Until then there may be a leader that has not reached this new process yet."""
        self._due_s = state.now_s if members == 1 else self._grace_until_s
        self._ranked = False
        """``_due_s`` includes this node's place in the order of campaigning."""
        self._looks = LOOKS
        self._look_again_s = -math.inf
        """Until then silence proves nothing: this node itself was paused."""
        self._silent = False
        """The leader was silent for too long. Only an append of it undoes that."""
        self._gone: str | None = None
        """A leader whose process is proved to be gone."""
        self._forced = False
        self.transfer_pending = False
        """The leader of ``_leader_term`` transfers its leadership to this node."""
        self._leader_term = 0
        self._observe = 0
        self._rounds = 0
        self._failed_attempts = 0
        """Attempts of either kind since the last append of a leader: all failed."""
        self._voted_s = -math.inf
        """When this node last requested votes, or voted."""
        self._round: PreVoteRound | None = None
        self._favourite: Favourite | None = None
        self._held: dict[str, HeldRequest] = {}
        self._answers: list[Action] = []

    # -- facts -------------------------------------------------------------------------------------

    def set_voters(self, voters: frozenset[str], *, votes: bool) -> None:
        """Use these other voters from now on; ``votes``: this node is one as well. A node that is
        none never campaigns. It grants votes like any other: the candidate may know newer members.
        """
        self._members, self._voters, self._votes = len(voters) + votes, voters, votes
        if not votes:
            self._round, self._forced, self.transfer_pending = None, False, False

    def append_received(self, now_s: float, timeout_s: float, term: int) -> None:
        """An append of the leader of ``term`` arrived."""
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
        """The process of the leader this node follows is proved to be gone."""
        self._gone = leader
        self._campaign_at(state.now_s + self._wait_s(leader, state))

    def lost_leadership(self, state: NodeState) -> None:
        """This node stopped leading; another one is to try first."""
        self._failed_attempts, self._voted_s = 0, -math.inf
        self._postpone(state.now_s + state.timeout_s)

    def postpone(self, until_s: float) -> None:
        """This node cannot keep what a leader promises before then."""
        self._postpone(until_s)
        self._forced = self.transfer_pending = False

    def transferred(self) -> None:
        """The leader transfers its leadership to this node."""
        self.transfer_pending = True

    def term_hinted(self, term: int, *, led: bool = False) -> None:
        """A member answered this leader that the term is ``term`` already. ``led``: and that it
        follows the leader of that term."""
        self._observe, self._forced = max(self._observe, term), not led

    def campaigned(self, state: NodeState) -> None:
        """This node raised its term and requested votes."""
        self._round, self._forced, self.transfer_pending = None, False, False
        self._voted_s = state.now_s
        self._favour(self._node, state)
        self._postpone(state.now_s + state.attempt_s * (1 + self._chance()) * self._doubled())
        self._failed_attempts += 1

    def voted(self, candidate: str, state: NodeState) -> None:
        """This node voted: it waits for the winner."""
        self._forced, self._voted_s = False, state.now_s
        self._favour(candidate, state)
        self._postpone(state.now_s + state.attempt_s)

    def link_lost(self, node: str) -> None:
        """Drop the request that came over a broken link."""
        self._held.pop(node, None)

    def link_up(self, state: NodeState) -> None:
        """A link came up: an attempt may succeed now."""
        if self._failed_attempts and not state.leads and self._votes and not self.believes(state):
            self._failed_attempts = 0
            self._campaign_at(state.now_s + self._wait_s(state.leader, state))

    def pre_vote_requested(self, node: str, request: PreVote, state: NodeState) -> None:
        """A pre-vote of ``node`` arrived. It replaces an earlier request."""
        self._held[node] = HeldRequest(state.now_s, request.log, request, {})

    def vote_requested(self, node: str, message: dict[str, Any], state: NodeState) -> None:
        """A vote request of ``node`` arrived. It replaces an earlier request."""
        log = LastLog(message["last_log_term"], message["last_log_index"])
        if message.get("forced") is True or message["term"] <= state.term:
            self._answers.append(DeliverVote(node, message))  # the engine refuses an old term
            self._note_candidate(node, log, message["term"], state)
        else:
            self._held[node] = HeldRequest(state.now_s, log, None, message)

    def pre_vote_answered(
        self, node: str, number: int, granted: bool, term: int, state: NodeState
    ) -> None:
        """``node`` answered the pre-vote ``number``; its own term is ``term``."""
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
        """Whether this node believes in a live leader, itself perhaps."""
        if state.leads or state.now_s < self._grace_until_s:
            return True
        return state.leader not in (None, self._gone) and not self._is_silent(state)

    def _is_silent(self, state: NodeState) -> bool:
        return self._silent or state.now_s >= self._ends_s(state)

    def _ends_s(self, state: NodeState) -> float:
        """When the belief in the leader ends without another append."""
        return max(self._append_s + state.timeout_s, self._look_again_s)

    def _look_again(self, state: NodeState) -> None:
        """Put that off if this node itself was paused."""
        late = state.late_s > LATE_TIMEOUTS * state.timeout_s
        if late and self._looks and not self._silent and state.now_s >= self._ends_s(state):
            self._looks -= 1
            self._look_again_s = state.now_s + LOOK_AGAIN_TIMEOUTS * state.timeout_s

    def deadline_s(self, state: NodeState) -> float:
        """When :meth:`step` has something to do although nothing happens."""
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
        """What to do now."""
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
        """Answer a request, or return False to hold it."""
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
        """A vote request goes to the engine. A candidate that cannot win still ends the wait with
        its higher term: waiting for the time-out would only prolong the time without a leader."""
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
        if state.now_s < decided_s:  # a disk took longer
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
        """How long this node waits before it campaigns, ``other`` being a node that cannot win."""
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
        """The factor for the pause before the next attempt."""
        return backoff_s(self._failed_attempts, 1.0, 2.0**FAILED_ATTEMPTS_MAX)

    def _campaign_at(self, due_s: float) -> None:
        """Campaign then at the latest, the place in the order included."""
        if due_s < self._due_s:
            self._due_s, self._ranked = due_s, True

    def _postpone(self, due_s: float) -> None:
        """Campaign then at the earliest, the place in the order included."""
        self._due_s, self._ranked = max(due_s, self._due_s), True

    def _chance(self) -> float:
        """From 0 to 1, different for each node and attempt."""
        return zlib.crc32(f"{self._node} {self._rounds}".encode()) / 2**32

    def __repr__(self) -> str:
        round_ = "no round" if self._round is None else f"round {self._rounds}"
        return f"<Elections {self._node} due={self._due_s:.3f} {round_} held={sorted(self._held)}>"

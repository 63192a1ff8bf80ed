"""The facts that the election policy takes, and the actions it returns. Plain values.

:mod:`tracker_raft.raft.election.policy` decides, :mod:`tracker_raft.raft.election.driver` carries
out.
"""

from __future__ import annotations

import math
from typing import Any

from msgspec import Struct


class LastLog(Struct, frozen=True, order=True):
    """The term and index of a log's last entry. Voters compare it, and the greater log is more up
    to date (Raft paper, 5.4.1)."""

    term: int
    index: int


class NodeState(Struct, frozen=True):
    """The facts about this node at one moment, from which the election policy decides."""

    now_s: float
    timeout_s: float
    """How long a leader may be silent now."""
    leads: bool
    term: int
    leader: str | None
    """The leader that this node follows, if any. It is the node's own id while it leads."""
    log: LastLog
    linked: tuple[str, ...]
    late_s: float = 0.0
    """How late this step of the replica began. The node itself did nothing for that long."""
    catching_up: bool = False
    """Whether committed entries are still to be applied. The node could win an election, but cannot
    lead until it has applied them."""
    vote_s: float = 0.0
    """How long disk syncs may delay the answer to a vote request that is sent now."""
    reply_s: float = math.inf
    """How long others may take to answer now, disks not counted. It may be shorter than a long
    time-out: asking again deposes nobody, and shortens the time without a leader."""

    @property
    def attempt_s(self) -> float:
        """How long one attempt to be elected may take, disks not counted."""
        return min(self.reply_s, self.timeout_s)


class PreVote(Struct, frozen=True):
    """A request that asks whether a node would vote for the sender in ``term``. ``round`` matches
    the answers to the request."""

    term: int
    log: LastLog
    round: int


# -- what a node keeps of them --------------------------------------------------------------------


class HeldRequest(Struct):
    """A vote or pre-vote request that waits until this node no longer believes that its leader is
    alive."""

    since_s: float
    log: LastLog
    ask: PreVote | None
    """The held pre-vote. None means that a vote request is held, in ``message``."""
    message: dict[str, Any]


class Favourite(Struct):
    """The candidate that this node supports until ``until_s``, perhaps itself."""

    node: str
    log: LastLog
    until_s: float

    def gives_way_to(self, node: str, log: LastLog) -> bool:
        if log != self.log:
            return log > self.log
        return node < self.node


class PreVoteRound(Struct):
    """This node's own pre-vote, while it is under way."""

    term: int
    until_s: float
    granted: set[str]


# -- what follows ----------------------------------------------------------------------------------


class AskPreVotes(Struct, frozen=True):
    """An action that sends a pre-vote request to all voters."""

    request: PreVote


class AnswerPreVote(Struct, frozen=True):
    """An action that answers the pre-vote of ``node``."""

    node: str
    round: int
    granted: bool


class DeliverVote(Struct, frozen=True):
    """An action that gives the vote request of ``node`` to the engine now."""

    node: str
    message: dict[str, Any]


class Campaign(Struct, frozen=True):
    """An action that raises the term and requests votes. With ``forced``, voters answer even while
    they believe in a live leader."""

    forced: bool


class AdoptTerm(Struct, frozen=True):
    """An action that makes this node a follower in another member's higher term."""

    term: int


Action = AskPreVotes | AnswerPreVote | DeliverVote | Campaign | AdoptTerm

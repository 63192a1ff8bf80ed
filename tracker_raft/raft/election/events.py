"""The facts that the election policy takes, and the actions it returns. Plain values.

:mod:`tracker_raft.raft.election.policy` decides, :mod:`tracker_raft.raft.election.driver` carries
out.
"""

from __future__ import annotations

import math
from typing import Any

from tracker_raft.support.structs import dataclass


@dataclass(frozen=True, slots=True, order=True)
class LastLog:
    """Where a log ends. Votes are decided by it (Raft paper, 5.4.1); greater is better."""

    term: int
    index: int


@dataclass(frozen=True, slots=True)
class NodeState:
    """This node at one moment."""

    now_s: float
    timeout_s: float
    """How long a leader may be silent now."""
    leads: bool
    term: int
    leader: str | None
    """Whom this node follows, if anyone; itself when it leads."""
    log: LastLog
    linked: tuple[str, ...]
    late_s: float = 0.0
    """How late this step began: for so long the node itself did nothing."""
    catching_up: bool = False
    """Committed entries are still to be applied: it could win, but not lead until it has applied
    them."""
    vote_s: float = 0.0
    """How long disks may delay a vote that is requested now."""
    reply_s: float = math.inf
    """How long others may take to answer now, disks not counted. It may be shorter than a long
    time-out: asking again deposes nobody, and shortens the time without a leader."""

    @property
    def attempt_s(self) -> float:
        """How long one attempt to be elected may take, disks not counted."""
        return min(self.reply_s, self.timeout_s)


@dataclass(frozen=True, slots=True)
class PreVote:
    """Would you vote for me in ``term``? ``round`` tells the answers apart."""

    term: int
    log: LastLog
    round: int


# -- what a node keeps of them --------------------------------------------------------------------


@dataclass(slots=True)
class HeldRequest:
    """A request that waits until this node no longer believes in its leader."""

    since_s: float
    log: LastLog
    ask: PreVote | None
    """None: it is a vote request, in ``message``."""
    message: dict[str, Any]


@dataclass(slots=True)
class Favourite:
    """The candidate that this node helps at the moment, perhaps itself."""

    node: str
    log: LastLog
    until_s: float

    def gives_way_to(self, node: str, log: LastLog) -> bool:
        if log != self.log:
            return log > self.log
        return node < self.node


@dataclass(slots=True)
class PreVoteRound:
    """This node's own pre-vote, while it is under way."""

    term: int
    until_s: float
    granted: set[str]


# -- what follows ----------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class AskPreVotes:
    """Send this request to all voters."""

    request: PreVote


@dataclass(frozen=True, slots=True)
class AnswerPreVote:
    """Answer the pre-vote of ``node``."""

    node: str
    round: int
    granted: bool


@dataclass(frozen=True, slots=True)
class DeliverVote:
    """Hand this vote request to the engine now."""

    node: str
    message: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Campaign:
    """Raise the term and request votes. ``forced``: voters must not hold the request."""

    forced: bool


@dataclass(frozen=True, slots=True)
class AdoptTerm:
    """Adopt this term of another member, as a follower."""

    term: int


Action = AskPreVotes | AnswerPreVote | DeliverVote | Campaign | AdoptTerm

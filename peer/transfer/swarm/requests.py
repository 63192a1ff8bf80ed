"""The outstanding requests of each peer. Pure.

Each piece belongs to at most one request. But another peer may take over the end of a request
(*stealing*), and near the end of a download a request may be *extra*: its pieces belong to another
one.
"""

from __future__ import annotations

from dataclasses import field

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.transfer.swarm.rates import Rate
from tracker_raft.support.structs import dataclass


@dataclass(slots=True, eq=False)
class OutstandingRequest:
    """One request without a complete reply. ``run`` is what was sent."""

    run: Run
    end: int
    """Pieces from here on were stolen."""
    extra: bool = False
    """Its pieces belong to another request."""
    got: int = 0
    """Received pieces, from the first one on."""
    in_turn: bool = False
    """Sent because the peer had said that it can send."""


@dataclass(slots=True, eq=False)
class PeerState:
    """The state of one connected peer."""

    has: Ranges | None
    """None: all pieces."""
    start_at: int | None = None
    outstanding: list[OutstandingRequest] = field(default_factory=list)
    """In the order of sending."""
    go_on_at: int | None = None
    rate: Rate = field(default_factory=Rate)
    busy_until_s: float = 0.0
    idle_since_s: float | None = None
    queued: bool = False
    """It will say when it can send."""
    takes_turns: bool = False
    """It had more to send than it could at once."""
    is_crowded: bool = False
    """Others waited for it when it got its last request."""
    has_turn: bool = False
    """It said that it can send, and got no request since."""
    bytes: int = 0
    proposals: list[int] = field(default_factory=list)
    """Unused ones before ``start_at``, latest last: each connection brings its own."""
    is_fetcher: bool = False
    """It lacked pieces when it connected."""
    sends_first_copies: bool = False
    """It had pieces that it had sent to nobody when it answered a request."""
    distance: int = 1
    """See :func:`~peer.transfer.swarm.rates.distance`."""
    added: int = 0
    """Its connections beyond the usual two (:mod:`peer.transfer.swarm.widening`)."""

    def has_all(self, first: int, end: int) -> bool:
        return self.has is None or self.has.covers(first, end)

    def has_some(self, run: Run) -> bool:
        return self.has is None or bool(self.has.within(run.first, run.end))

    def request_for(self, run: Run) -> OutstandingRequest | None:
        return next((request for request in self.outstanding if request.run == run), None)

    def bytes_ahead(self, pieces: PieceMap) -> int:
        """Requested and not received; approximate where the last pieces of files are short."""
        count = sum(request.run.count - request.got for request in self.outstanding)
        return count * pieces.piece_bytes


def missing_pieces(request: OutstandingRequest, verified: Ranges) -> list[tuple[int, int]]:
    """The pieces that a request has yet to deliver, without stolen ones."""
    missing: list[tuple[int, int]] = []
    start = request.run.first
    for first, after in [
        *verified.within(request.run.first, request.end),
        (request.end, request.end),
    ]:
        if start < first:
            missing.append((start, first))
        start = max(start, after)
    return missing

"""The outstanding requests of each peer. Pure.

Each piece belongs to at most one request. But another peer may take over the end of a request
(*stealing*), and near the end of a download a request may be *extra*: its pieces belong to another
one.
"""

from __future__ import annotations

from msgspec import Struct, field

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.transfer.swarm.rates import Rate


class OutstandingRequest(Struct, eq=False):
    """A request that has no complete reply yet. ``run`` is the pieces that it asked for."""

    run: Run
    end: int
    """The end of the pieces that this request still owns. Another peer has taken over the later
    ones."""
    extra: bool = False
    """Whether this is a duplicate request, whose pieces belong to another one."""
    got: int = 0
    """The number of pieces received so far, counted from the start of the run."""
    in_turn: bool = False
    """Whether the request was sent in answer to the peer's notice that it can send."""


class PeerState(Struct, eq=False):
    """The state of one connected peer."""

    has: Ranges | None
    """The pieces that the peer has. None means all of them."""
    start_at: int | None = None
    outstanding: list[OutstandingRequest] = field(default_factory=list)
    """The unanswered requests to the peer, in the order of sending."""
    go_on_at: int | None = None
    rate: Rate = field(default_factory=Rate)
    busy_until_s: float = 0.0
    idle_since_s: float | None = None
    queued: bool = False
    """Whether this download waits in the peer's send queue, until the peer says that it can
    send."""
    takes_turns: bool = False
    """Whether the peer has ever queued this download, because it had more to send than it could at
    once."""
    is_crowded: bool = False
    """Whether other downloads were waiting for the peer when it got the last request."""
    has_turn: bool = False
    """Whether the peer has said that it can send, and has got no request since."""
    bytes: int = 0
    proposals: list[int] = field(default_factory=list)
    """The unused starting pieces that the peer proposed before ``start_at``, the latest last. Each
    connection brings its own."""
    is_fetcher: bool = False
    """Whether the peer lacked pieces when it connected, and so is downloading too."""
    has_manifest: bool = False
    """Whether the peer has the manifest even without a piece."""
    is_far: bool = False
    """Whether the download has a zone, and the peer is not in it."""
    sends_first_copies: bool = False
    """Whether the peer, in answer to a request, has proposed pieces that it had sent to nobody."""
    distance: int = 1
    """The factor by which the peer's round trip multiplies its requests in flight. See
    :func:`~peer.transfer.swarm.rates.distance`."""
    added: int = 0
    """The number of connections to the peer beyond the usual two
    (:mod:`peer.transfer.swarm.parallel_connections`)."""

    def connection_rate(self, now_s: float) -> float | None:
        """Return the peer's bytes per second, or one connection's share once some were added."""
        rate = self.rate.bytes_s(now_s)
        return rate / (2 + self.added) if rate is not None and self.added else rate

    def has_all(self, first: int, end: int) -> bool:
        return self.has is None or self.has.covers(first, end)

    def has_some(self, run: Run) -> bool:
        return self.has is None or bool(self.has.within(run.first, run.end))

    def request_for(self, run: Run) -> OutstandingRequest | None:
        return next((request for request in self.outstanding if request.run == run), None)

    def bytes_ahead(self, pieces: PieceMap) -> int:
        """Return the bytes that are requested but not received. It is approximate where the last
        pieces of files are short."""
        count = sum(request.run.count - request.got for request in self.outstanding)
        return count * pieces.piece_bytes


def missing_pieces(request: OutstandingRequest, verified: Ranges) -> list[tuple[int, int]]:
    """Return the pieces that a request has yet to deliver, without stolen ones."""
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

"""The two exceptions to "no piece is requested twice": stealing and the endgame. Pure.

Both give work to an idle peer, and both estimate how late the requests of others will be complete.
A silent peer is expected to stay silent for as long again. Names such as ``steal_factor`` are
fields of :class:`~peer.limits.Tuning`.

* **stealing**: the thief takes over the end of the latest request, if the owner would deliver it
  ``steal_factor`` times later than the thief, and neither within ``steal_after_s`` nor
  within ``steal_after_pieces`` usual times of a piece. The piece in transit stays with its
  owner, unless that is silent.
* **endgame**: one late piece is requested from a second peer, and from a third if the second is
  silent as well. The first one to deliver wins. Duplicate requests to peers that do send are
  limited to ``endgame_bytes_max``.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges, first_common
from peer.limits import Tuning
from peer.transfer.swarm.requests import OutstandingRequest, PeerState, missing_pieces


class StealContext(Struct, frozen=True):
    """The state from which to decide whether the idle peer ``me`` takes over or duplicates late
    requests."""

    peers: Mapping[str, PeerState]
    me: str
    verified: Ranges
    pieces: PieceMap
    now_s: float
    tuning: Tuning
    piece_s: float = 0.0
    """The time that a peer usually takes for a piece."""

    @property
    def after_s(self) -> float:
        """The time that a piece must take before it can count as late."""
        return max(float(self.tuning.steal_after_s), self.tuning.steal_after_pieces * self.piece_s)

    @property
    def mine(self) -> PeerState:
        return self.peers[self.me]

    def others(self) -> list[PeerState]:
        return [
            state for peer, state in self.peers.items() if peer != self.me and state.outstanding
        ]

    def lateness_s(self, owner: PeerState, ahead: int) -> float:
        """Estimate the time until ``owner`` has delivered the next ``ahead`` bytes."""
        silent_s = owner.rate.silent_s(self.now_s)
        rate = owner.rate.bytes_s(self.now_s)
        return max(ahead / rate, silent_s) if rate else silent_s


def steal(around: StealContext, run_bytes: int) -> OutstandingRequest | None:
    """Cut off the end of a slow peer's request, and return it as a request for the idle peer.
    Return None if nothing is worth stealing."""
    mine, pieces = around.mine, around.pieces
    rate = mine.rate.bytes_s(around.now_s)
    if mine.outstanding or rate is None:
        return None
    factor = around.tuning.steal_factor
    worth_s = max(factor * pieces.piece_bytes / rate, around.after_s)
    latest: tuple[float, OutstandingRequest, int] | None = None
    for owner in around.others():
        silent = owner.rate.silent_s(around.now_s) >= around.after_s
        ahead = 0
        for place, request in enumerate(owner.outstanding):
            ahead += (request.run.count - request.got) * pieces.piece_bytes
            late_s = around.lateness_s(owner, ahead)
            first = _not_begun(request, around.verified, under_way=place == 0 and not silent)
            if first is None or late_s < worth_s or not mine.has_all(first, request.end):
                continue
            if latest is None or late_s >= latest[0]:
                latest = (late_s, request, first)
    if latest is None:
        return None
    _, request, first = latest
    count = pieces.fitting(first, request.end - first, run_bytes)
    request.end -= count
    return OutstandingRequest(Run(request.end, count), request.end + count)


def _not_begun(request: OutstandingRequest, verified: Ranges, *, under_way: bool) -> int | None:
    """Return the piece from which on none of a request has arrived or is in transit, or None."""
    missing = [] if request.extra else missing_pieces(request, verified)
    if not missing or missing[-1][1] != request.end:
        return None
    first = missing[-1][0] + (under_way and len(missing) == 1)
    return first if first < request.end else None


def duplicate(around: StealContext) -> OutstandingRequest | None:
    """Return a second request for one late piece, or None if no piece is late, or too many are
    duplicated."""
    if around.mine.outstanding:
        return None
    doubled = Ranges()
    for owner in around.others():
        if owner.rate.silent_s(around.now_s) >= around.after_s:
            continue  # silent as well: it costs no bytes, and the piece may never arrive
        for request in owner.outstanding:
            if request.extra:
                doubled.add(request.run.first, request.run.end)
    bytes_max = around.tuning.endgame_bytes_max
    if doubled.count and (doubled.count + 1) * around.pieces.piece_bytes > bytes_max:
        return None
    for owner in around.others():
        # A piece that arrives in a moment is not worth its bytes.
        late_s = around.lateness_s(owner, owner.bytes_ahead(around.pieces))
        if late_s < around.after_s:
            continue
        for request in owner.outstanding:
            if not request.extra and (run := _one_of(request, around, doubled)) is not None:
                return OutstandingRequest(run, run.end, extra=True)
    return None


def _one_of(request: OutstandingRequest, around: StealContext, doubled: Ranges) -> Run | None:
    """Return one missing piece of a request that the idle peer has, and that has no second request
    yet."""
    missing = Ranges(*missing_pieces(request, around.verified)).minus(doubled)
    has = around.mine.has
    part = first_common([missing] if has is None else [missing, has], 0, around.pieces.count)
    return Run(part[0], 1) if part is not None else None

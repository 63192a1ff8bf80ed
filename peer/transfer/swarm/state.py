"""Records what one download knows: its pieces, those of each peer, and the requests. Pure.

:mod:`peer.transfer.swarm.scheduler` decides the next requests from it, and lists the rules of both.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.limits import DEFAULT_TUNING
from peer.transfer.swarm.availability import Availability
from peer.transfer.swarm.cross_zone import CrossZonePolicy, Mode, Situation
from peer.transfer.swarm.rates import PieceTime
from peer.transfer.swarm.requests import OutstandingRequest, PeerState, missing_pieces
from tracker_raft.errors import BadRequest

PREFERENCES_MAX = 8


class SwarmState:
    """The state of one download, which the events that it reports keep up to date."""

    def __init__(self, crossing: CrossZonePolicy) -> None:
        self.crossing = crossing
        self._in_zone: Ranges | None = None
        """The pieces that connected peers of the own zone have, or None until that is needed."""
        self._far_peers = 0
        self._pieces: PieceMap | None = None
        self._manifest_asked: dict[str, float] = {}
        self._wanted = Ranges()
        self._free = Ranges()
        self._withheld = Ranges()
        self._started = Ranges()
        self._preferred: list[Run] = []
        self._verified = Ranges()
        self._availability = Availability(0)
        self._peers: dict[str, PeerState] = {}
        self._piece_time = PieceTime()
        self._given_up: dict[str, str] = {}
        self._banned: dict[str, str] = {}
        self.bytes_verified = 0
        """The total size of the wanted pieces that are verified."""

    # -- events that the download reports ----------------------------------------------------------

    def connected(
        self,
        peer: str,
        has: Ranges | None = None,
        *,
        start_at: int | None = None,
        distance: int = 1,
        is_far: bool = False,
        has_lost: bool = False,
        has_manifest: bool = False,
    ) -> None:
        """Record that ``peer`` is connected and accepts requests. ``has`` is its pieces, or None
        for all. ``is_far`` says that this peer has a zone, and that ``peer`` is not in it.

        A second connection only adds to its pieces, unless the peer ``has_lost`` some since.
        ``has_manifest`` matters for a peer without a piece, such as a sharer who has edited all.
        """
        state, self._in_zone = self._peers.get(peer), None
        if state is None:
            state = self._peers[peer] = PeerState(self._clipped(has), start_at, distance=distance)
            state.is_fetcher, state.is_far = state.has is not None, is_far
            self._far_peers += is_far
            self._count_in(state.has)
        elif has_lost:
            self._count_out(state.has)
            state.has = self._clipped(has)
            self._count_in(state.has)
        elif state.has is not None:
            before, now = state.has, self._clipped(has)
            self._count_out(before)
            state.has = None if now is None else self._clipped(before.plus(now))
            self._count_in(state.has)
        state.has_manifest |= has_manifest

    def announced(self, peer: str, first: int, count: int) -> None:
        """Record that ``peer`` has gained these pieces. Raises :class:`BadRequest` if they do not
        exist. A peer with two connections announces everything twice."""
        state = self._peers.get(peer)
        if state is None:
            return
        if self._pieces is not None and first + count > self._pieces.count:
            raise BadRequest(f"announced pieces {Run(first, count)} of {self._pieces.count}")
        if state.has is None:
            return
        new = Ranges(*state.has.gaps(first, first + count))
        self._count_in(new)
        state.has.add(first, first + count)
        if self._in_zone is not None and not state.is_far:
            self._in_zone.add(first, first + count)
        if self._pieces is not None and state.has.count == self._pieces.count:
            self._count_out(state.has)
            state.has = None
            self._count_in(None)

    def described(self, pieces: PieceMap, wanted: Ranges | None = None) -> None:
        """Record that a valid manifest has arrived. Call it once. ``wanted`` is the pieces to
        fetch, or None for all."""
        self._pieces, self._in_zone = pieces, None
        self._manifest_asked.clear()
        self._wanted = Ranges((0, pieces.count)) if wanted is None else wanted.copy()
        self._free = self._wanted.copy()
        self._availability = Availability(pieces.count)
        for state in self._peers.values():
            state.has = self._clipped(state.has)
            self._count_in(state.has)

    def withhold(self, first: int, end: int) -> None:
        """Hold back requests for these pieces until :meth:`release`. Call it directly after
        :meth:`described`."""
        self._withheld.add(first, end)
        self._free.remove(first, end)

    def release(self, first: int, count: int) -> None:
        """Allow withheld pieces to be requested, as when their hashes have become known."""
        for start, end in self._withheld.within(first, first + count):
            self._withheld.remove(start, end)
            for missing in self._verified.gaps(start, end):
                self._free.add(*missing)

    def take_back(self, first: int, count: int) -> None:
        """Withhold released pieces again, except those that are already requested."""
        for start, end in list(self._free.within(first, first + count)):
            self.withhold(start, end)

    def manifest_ended(self, peer: str) -> None:
        """Record that the request to ``peer`` for the manifest has ended, so that another peer can
        be asked."""
        self._manifest_asked.pop(peer, None)

    def lost(self, peer: str) -> None:
        """Record that the last connection to ``peer`` has ended, and free its requests. It may
        connect again."""
        self.manifest_ended(peer)
        state = self._peers.pop(peer, None)
        if state is not None:
            self._far_peers, self._in_zone = self._far_peers - state.is_far, None
            self._count_out(state.has)
            for request in state.outstanding:
                self._free_again(request)

    def verified(self, first: int, count: int) -> None:
        """Record that these pieces are verified and on disk."""
        self._free.remove(first, first + count)
        self._started.remove(first, first + count)
        for start, end in self._wanted.within(first, first + count):
            new = self._verified.gaps(start, end)
            self._verified.add(start, end)
            if self._pieces is not None:
                self.bytes_verified += sum(self._pieces.bytes_of(a, b - a) for a, b in new)

    def arrived(self, peer: str, run: Run, first: int, count: int, now_s: float) -> None:
        """Record that ``peer`` has delivered these verified pieces of a requested run, and update
        its rate."""
        self.verified(first, count)
        state = self._peers.get(peer)
        if state is None or self._pieces is None:
            return
        size = self._pieces.bytes_of(first, count)
        state.bytes += size
        self._piece_time.measured(state.rate.silent_s(now_s) / count)
        state.rate.delivered(size, now_s)
        self.crossing.delivered(size, count, now_s, is_far=state.is_far)
        if (request := state.request_for(run)) is not None:
            request.got = first + count - run.first
            state.is_crowded = state.is_crowded and request.in_turn

    def ended(self, peer: str, run: Run) -> None:
        """Record that a request has ended, complete or not. Its unverified pieces can be requested
        again."""
        state = self._peers.get(peer)
        request = state.request_for(run) if state is not None else None
        if state is None or request is None:
            return
        state.outstanding.remove(request)
        if not state.outstanding:
            state.rate.rested()
        self._free_again(request)

    def busy(self, peer: str, until_s: float) -> None:
        """Record that ``peer`` accepts no requests before ``until_s``."""
        if (state := self._peers.get(peer)) is not None:
            state.busy_until_s = max(state.busy_until_s, until_s)

    def widened(self, peer: str, added: int) -> None:
        """Record that ``peer`` has ``added`` connections beyond the usual two."""
        if (state := self._peers.get(peer)) is not None:
            state.added = added

    def queued(self, peer: str, run: Run) -> None:
        """Record that ``peer`` sends to others now, and will say when it can send to this download.
        The pieces of ``run`` can be requested elsewhere meanwhile."""
        self.ended(peer, run)
        if (state := self._peers.get(peer)) is not None:
            state.queued = state.takes_turns = state.is_crowded = True

    def turn(self, peer: str, start_at: int | None = None) -> None:
        """Record that ``peer`` can send now. ``start_at`` proposes a piece that it has sent to few
        others."""
        if (state := self._peers.get(peer)) is not None:
            state.queued, state.has_turn = False, True
            if start_at is not None:
                state.start_at, state.go_on_at = start_at, None

    def left_queue(self, peer: str) -> None:
        """Record that the connection that waited in the queue of ``peer`` has ended, so no turn
        will come."""
        if (state := self._peers.get(peer)) is not None:
            state.queued = False

    def proposed(self, peer: str, start_at: int | None) -> None:
        """Record that ``peer`` proposes the piece ``start_at``, which it has sent to nobody, for
        the next request."""
        if start_at is not None and (state := self._peers.get(peer)) is not None:
            if state.go_on_at is None and state.start_at is not None and not state.takes_turns:
                kept = DEFAULT_TUNING.requests_in_flight_crowd
                state.proposals = [*state.proposals, state.start_at][-kept:]
            state.sends_first_copies = True
            state.start_at, state.go_on_at = start_at, None

    def ban(self, peer: str, reason: str) -> None:
        """Ban ``peer`` for sending wrong bytes or breaking the protocol. ``reason`` continues a
        sentence that begins with its name."""
        self._banned.setdefault(peer, reason)
        self.lost(peer)

    def refused(self, peer: str, reason: str) -> None:
        """Give up ``peer``, because it does not serve what it announced. ``reason`` continues a
        sentence that begins with its name."""
        self._given_up.setdefault(peer, reason)
        self.lost(peer)

    def forgive(self, peer: str) -> None:
        """Forget that ``peer`` was banned or given up, because the trackers report it at a new
        address."""
        self._banned.pop(peer, None)
        self._given_up.pop(peer, None)

    def prefer(self, first: int, count: int) -> None:
        """Fetch these pieces before all others, because a reader waits for them. The latest call
        comes first."""
        run = Run(first, count)
        self._preferred = [run, *(old for old in self._preferred if old != run)][:PREFERENCES_MAX]

    def watch_zone(self, rank: int, near_bytes: int, patience_s: float, now_s: float) -> bool:
        """Record how the own zone delivers (:class:`~peer.transfer.swarm.cross_zone.Situation`).
        Return whether far peers may get other requests than before."""
        crossing, left_bytes, offered_bytes, awaited = self.crossing, min(rank, 1), 0, None
        before = crossing.imports, crossing.mode, crossing.serves_reader
        if self._pieces is not None:
            left = self.missing().minus(self._withheld)
            parts = (left.within(run.first, run.end) for run in self._preferred)
            awaited = next((part[0][0] for part in parts if part), None)
            if left and rank and self._preferred:  # a reader will want the withheld pieces next
                left = self.missing()
            far = [one for one in self._peers.values() if one.is_far]
            if not rank:
                runs = (request.run for one in far for request in one.outstanding)
                coming = Ranges(*((run.first, run.end) for run in runs))
                left = left.overlap(self._near_pieces()).minus(coming)
            left_bytes = self._size(left)
            if crossing.mode is Mode.LOOKING:
                offered_bytes = max((self._size(left, one) for one in far), default=0)
        seen = Situation(rank, patience_s, near_bytes, left_bytes, offered_bytes, awaited)
        crossing.update(seen, now_s)
        return before != (crossing.imports, crossing.mode, crossing.serves_reader)

    # -- queries -----------------------------------------------------------------------------------

    @property
    def done(self) -> bool:
        return self._pieces is not None and self._verified.count == self._wanted.count

    def useless(self, peer: str) -> str | None:
        """Return why ``peer`` gets no further requests, or None."""
        return self._banned.get(peer) or self._given_up.get(peer)

    def could_send(self, peer: str, run: Run) -> bool:
        """Return whether ``peer`` has a piece of ``run``, and this download is not in its queue."""
        state = self._peers.get(peer)
        return state is not None and not state.queued and state.has_some(run)

    def busy_peers(self, now_s: float) -> list[str]:
        """Return the connected peers that accept no requests now."""
        return [peer for peer, state in self._peers.items() if now_s < state.busy_until_s]

    def sources(self, now_s: float, *, far: bool | None = None) -> tuple[int, int]:
        """Count the connected peers that have the manifest or a missing piece: those that can send
        now, and those that serve others first. ``far`` counts only far or only near ones."""
        missing = None if self._pieces is None else self.missing()
        are_busy = [
            state.queued or now_s < state.busy_until_s
            for state in self._peers.values()
            if far in (None, state.is_far)
            if state.has is None
            or state.outstanding
            or (state.has or state.has_manifest if missing is None else state.has.overlap(missing))
        ]
        return are_busy.count(False), are_busy.count(True)

    def unneeded(self, peer: str, run: Run) -> bool:
        """Return whether a requested run is no longer needed from ``peer``."""
        state = self._peers.get(peer)
        request = state.request_for(run) if state is not None else None
        if request is None or request.got:
            return False
        return self._verified.covers(request.run.first, request.end)  # checked before every request

    def unavailable(self) -> Ranges:
        """Return the pieces that could be requested, but that no connected peer has."""
        return self._free.overlap(self._availability.nowhere())

    def first_lacking(self, run: Run) -> int | None:
        """Return the first piece of ``run`` that is missing, and that no connected peer has."""
        parts = self._availability.nowhere().within(run.first, run.end)
        return next((gap[0] for part in parts for gap in self._verified.gaps(*part)), None)

    @property
    def banned(self) -> Mapping[str, str]:
        """The reason for each banned peer, by its name."""
        return MappingProxyType(self._banned)

    @property
    def given_up(self) -> Mapping[str, str]:
        """The reason for each peer that was given up because it refused to serve, by its name."""
        return MappingProxyType(self._given_up)

    @property
    def free_count(self) -> int:
        """The number of missing pieces that can be requested, and have no outstanding request."""
        return self._free.count

    @property
    def asked_peers(self) -> int:
        """The number of peers with outstanding requests, without fetchers that take turns. Those
        have more takers than uplink, so the swarm loses nothing if this download drops them."""
        asked = (state for state in self._peers.values() if state.outstanding)
        return sum(not (state.is_fetcher and state.takes_turns) for state in asked)

    @property
    def bytes_left(self) -> int:
        """The total size of the missing pieces. It is too high where the last pieces of files are
        short."""
        piece_bytes = self._pieces.piece_bytes if self._pieces else 0
        return (self._wanted.count - self._verified.count) * piece_bytes

    @property
    def requestable(self) -> int:
        """The number of missing pieces that are not withheld."""
        if not self._withheld:
            return self._wanted.count - self._verified.count
        return self.missing().minus(self._withheld).count

    def missing(self) -> Ranges:
        """Return the wanted pieces that are not verified; empty until the manifest has arrived."""
        return self._wanted.minus(self._verified)

    def awaited(self) -> Ranges:
        """Return the missing pieces that are not withheld."""
        return self.missing().minus(self._withheld)

    def availability(self, piece: int) -> int:
        """Return how many connected peers have ``piece``."""
        return self._availability.of(piece)

    def has_of(self, peer: str) -> Ranges:
        """Return the pieces that ``peer`` is known to have. The set is empty if it is not
        connected."""
        state = self._peers.get(peer)
        if state is None:
            return Ranges()
        if state.has is None:
            return Ranges((0, self._pieces.count if self._pieces else 0))
        return state.has.copy()

    def rate_of(self, peer: str, now_s: float) -> float | None:
        """Return the bytes per second of ``peer`` while it had requests, or None until it has
        delivered any."""
        state = self._peers.get(peer)
        return state.rate.bytes_s(now_s) if state is not None else None

    def _near_pieces(self) -> Ranges:
        if self._in_zone is None:
            self._in_zone = Ranges()
            for peer, state in self._peers.items():
                if not state.is_far:
                    self._in_zone = self._in_zone.plus(self.has_of(peer))
        return self._in_zone

    def _size(self, some: Ranges, at: PeerState | None = None) -> int:
        """Return the bytes of these pieces, or of those that the peer ``at`` has."""
        assert self._pieces is not None
        if at is not None and at.has is not None:
            some = some.overlap(at.has)
        return sum(self._pieces.bytes_of(first, end - first) for first, end in some)

    # -- bookkeeping -------------------------------------------------------------------------------

    def _clipped(self, has: Ranges | None) -> Ranges | None:
        """Return a peer's pieces without those that do not exist, since bitmaps are padded. Return
        None if the peer has all pieces."""
        if has is None or self._pieces is None:
            return has
        clipped = has.overlap(Ranges((0, self._pieces.count)))
        return None if clipped.count == self._pieces.count else clipped

    def _count_in(self, has: Ranges | None) -> None:
        if self._pieces is None:
            return
        if has is None:
            self._availability.complete_peers += 1
        else:
            self._availability.gained(has)

    def _count_out(self, has: Ranges | None) -> None:
        if self._pieces is None:
            return
        if has is None:
            self._availability.complete_peers -= 1
        else:
            self._availability.dropped(has)

    def _free_again(self, request: OutstandingRequest) -> None:
        """Free the undelivered pieces of a request that has ended. They get priority if a part of
        it arrived."""
        if request.extra:
            return
        for start, end in missing_pieces(request, self._verified):
            self._free.add(start, end)
            if request.got:
                self._started.add(start, end)

    def __repr__(self) -> str:
        asked = {
            peer: [str(request.run) for request in state.outstanding]
            for peer, state in self._peers.items()
        }
        count = self._wanted.count if self._pieces else "?"
        return (
            f"<Swarm {self._verified.count}/{count} verified, "
            f"{self._free.count} free, asked={asked}, banned={sorted(self._banned)}>"
        )

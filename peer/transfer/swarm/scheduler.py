"""Decides which pieces a download requests from which peer. Pure.

It knows no socket, thread, clock or file. The download
(:mod:`peer.transfer.download.downloader`) calls it under one lock, to report events with their time
and to ask what a connection should do next.

A *run* is a row of consecutive pieces in one request. A piece is *free* if it is wanted and no
request covers it. A download is in a *crowd* if it can request from other peers what one peer
cannot send now. A *crowded* peer has other downloads waiting in its queue, and a *fetcher* is a
peer that was itself downloading when it connected.

Names such as ``ahead_s`` are fields of :class:`~peer.limits.Tuning`.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_brain.py``,
``tests/property/test_swarm_properties.py``):

* **manifest first**: one peer is asked for the manifest. The next one is asked if that fails, or
  takes longer than ``manifest_wait_s``.
* **withheld**: pieces without a known hash are not requested, though they are wanted. There are
  some while a content is still being read at its origin (:mod:`peer.origins`).
* **once**: no piece is requested while another request for it is outstanding, nor after it is
  verified. The two exceptions below are counted.
* **stealing**: an idle peer takes over what another one would deliver later by
  ``steal_factor``: the end of its last run first, and never the piece in transit, unless that peer
  is silent.
* **endgame, the last resort**: if no piece is free and none can be stolen, a piece may be requested
  from a second peer, up to ``endgame_bytes_max`` at any moment.
* **nothing is lost**: pieces that a peer did not deliver, for whatever reason, are free again at
  once, except those that were verified or stolen.
* **eight in flight**: a peer has at most ``requests_in_flight_max`` requests over all
  connections, ``requests_in_flight_crowd`` in a crowd, and beyond the second no more than it
  delivers in ``ahead_s``.
* **more to a far peer**: outside a crowd, both limits grow with the round trip once the peer's rate
  is known. A rate alone would not do: a first burst makes a near, limited peer look fast.
* **more over more connections**: outside a crowd, each connection beyond the usual two adds half of
  the requests in flight, and a run is what one connection delivers.
* **late choice**: a request that would have to wait in the queue of a peer ends at once, and its
  pieces are free. The next piece is chosen when the peer says that it can send, one at a time.
* **receivers take turns, too**: while :data:`DELIVERING_MAX` crowded peers deliver, another one of
  them gets no request, unless it is much faster or a reader waits. Otherwise some peers receive
  from many at a time, and others from few.
* **times follow the pieces**: what counts as late or slow grows with the measured time of a piece
  (:class:`~peer.transfer.swarm.rates.PieceTime`), so slow links cause no duplicate requests.
* **the seeder is spared**: while enough partial peers have requests, a complete peer gets one
  request at a time. Many peers ask it, so its uplink stays busy, and the partial peers do the rest.
* **one copy from the publisher**: among few peers, a seeder that proposed pieces is not asked for
  those that another fetcher has and delivers at :data:`SPARING_PART` of its rate, unless a reader
  waits.
* **runs by rate and time**: a run is what the peer delivers in ``run_s``.
* **long runs from a fast peer**: outside a crowd, a peer that has proved fast gets runs beyond
  ``run_bytes_target``, unless a reader waits.
* **blocks in a crowd**: a request costs the same CPU time whatever its size. So a crowd trades a
  large content in whole blocks if links are fast or this host is short of CPU time, unless a reader
  waits or the peer offers no long runs. On slow links, single pieces spread sooner.
* **the zone first**: a peer of another zone gets only the requests that
  :mod:`peer.transfer.swarm.crossing` allows, and first those for pieces that the own zone lacks.
* **wrong bytes ban a peer**: it gets no further request in this download, and the reason is kept.
* **false announcements**: announcing a piece that does not exist is a protocol violation.
* **a refusal ends a source**: a peer that answers a request with an error gets no further requests,
  but is not reported as banned. A busy peer is asked again at the time that it gave.
* **idle peers are disconnected** after ``idle_close_s`` without a piece to give, for a while.
* **progress**: a connected peer with a free piece and room gets a request.
* **done**: the download is done when every wanted piece is verified; a content without pieces is
  done from the start.

:mod:`peer.transfer.swarm.picker` chooses the pieces. When you change something, run the property
test: it compares every step with a model of the outstanding requests.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Mapping
from types import MappingProxyType

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.limits import DEFAULT_TUNING, Tuning
from peer.transfer.swarm.availability import Availability
from peer.transfer.swarm.crossing import Crossing, Mode, Situation
from peer.transfer.swarm.decisions import (
    LOOK_AGAIN_PIECES,
    LOOK_AGAIN_S,
    Decision,
    Disconnect,
    Done,
    GiveUp,
    RequestManifest,
    RequestRun,
    Wait,
)
from peer.transfer.swarm.held import PASS_S
from peer.transfer.swarm.picker import BLOCK_BYTES, PickerPeer, Priorities, block_pieces, pick
from peer.transfer.swarm.rates import PieceTime, batch_bytes, long_run_bytes, run_bytes
from peer.transfer.swarm.requests import OutstandingRequest, PeerState, missing_pieces
from peer.transfer.swarm.stealing import StealContext, duplicate, steal
from tracker_raft.errors import BadRequest

PREFERENCES_MAX = 8
SPARING_PART = 0.5
"""The fraction of the publisher's rate at which another fetching peer is preferred to the
publisher. Two such peers together deliver as much as the publisher would."""
DELIVERING_MAX = 4
"""The most peers with a send queue that a download receives from at a time. It equals the number
that a seeder sends to at a time (:mod:`peer.transfer.upload.send_queue`)."""
DELIVERING_S = 0.2
"""The time without a piece after which a peer is slow, and no longer counts as delivering."""
DELIVERING_PIECES = 1.0
"""The silence, in units of the usual time per piece, after which a peer no longer counts as
delivering. It applies if it is longer than :data:`DELIVERING_S`."""
FAST_BLOCK_S, SLOW_BLOCK_S = 0.5, 6.0
"""Links are fast if a block usually takes up to the first time. A peer that needs more than the
second gets short runs."""
STARVED_BLOCK_S = 24.0
"""That second time on a host that is short of CPU time, which short runs would slow further."""
LAG_S, LAG_WEIGHT = 0.01, 0.1
"""A download is short of CPU time if the moving average of its timers' delays reaches the first
value. One delay counts for at most four times that, so it takes three to get there. That state ends
at half the value."""
MUCH_FASTER = 4
"""A peer that is over this many times as fast as a delivering peer need not wait for that one."""


class Swarm:
    """The state of one download, which decides what to request from each peer. All randomness comes
    from ``random_source``."""

    def __init__(
        self,
        random_source: random.Random,
        *,
        sequential: bool = False,
        tuning: Tuning = DEFAULT_TUNING,
        crossing: Crossing | None = None,
    ) -> None:
        self.tuning = tuning
        self.crossing = crossing or Crossing()
        self._in_zone: Ranges | None = None
        """The pieces that connected peers of the own zone have, or None until that is needed."""
        self._far_peers = 0
        self._random = random_source
        self._sequential = sequential
        self._pieces: PieceMap | None = None
        self._block, self._lag_s, self.is_short_of_cpu = 1, 0.0, False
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
        self.delay_s = 0.0
        """The time that any answer may take on this host now (:mod:`peer.transfer.swarm.budget`).
        No piece is expected sooner."""
        self.bytes_verified = 0
        """The total size of the wanted pieces that are verified."""
        self.pieces_stolen = 0
        """The number of pieces that idle peers have taken over from slow ones."""
        self.pieces_doubled = 0
        """The number of pieces that were requested from a second peer near the end of the
        download."""

    # -- events that the download reports ----------------------------------------------------------

    def connected(
        self,
        peer: str,
        has: Ranges | None = None,
        *,
        start_at: int | None = None,
        distance: int = 1,
        is_far: bool = False,
    ) -> None:
        """Record that ``peer`` is connected and accepts requests. ``has`` is its pieces, or None
        for all. ``is_far`` says that this peer has a zone, and that ``peer`` is not in it.

        A second connection can only add to its pieces.
        """
        state, self._in_zone = self._peers.get(peer), None
        if state is None:
            state = self._peers[peer] = PeerState(self._clipped(has), start_at, distance=distance)
            state.is_fetcher, state.is_far = state.has is not None, is_far
            self._far_peers += is_far
            self._count_in(state.has)
        elif state.has is not None:
            before, now = state.has, self._clipped(has)
            self._count_out(before)
            state.has = None if now is None else self._clipped(before.plus(now))
            self._count_in(state.has)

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
        is_large = block_pieces(pieces) * pieces.piece_bytes >= self.tuning.run_bytes_target
        self._block = block_pieces(pieces) if is_large and self.tuning.lengthens_runs else 1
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

    def unavailable(self) -> Ranges:
        """Return the pieces that could be requested, but that no connected peer has."""
        return self._free.overlap(self._availability.nowhere())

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
        """Record how the own zone delivers (:class:`~peer.transfer.swarm.crossing.Situation`).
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

    # -- decisions --------------------------------------------------------------------------------

    def next(self, peer: str, now_s: float, *, long_bytes_max: int = 0) -> Decision:
        """Decide what a connection to ``peer`` with room for one more request should do now.

        ``long_bytes_max`` is the size of the longest run that this connection can request. With 0,
        runs keep their usual size.
        """
        if self.done:
            return Done()
        if (reason := self.useless(peer)) is not None:
            return GiveUp(reason)
        state = self._peers.get(peer)
        if state is None:
            return Wait()
        if now_s < state.busy_until_s:
            return Wait(min(state.busy_until_s - now_s, 1.0))
        if self._pieces is None:
            return self._next_for_manifest(peer, now_s)
        if state.queued:
            return self._rest_or_wait(state, now_s)
        if not self._has_room(state, now_s, self._pieces) or self._is_spared(state, now_s):
            return self._look_again()
        if state.is_far:
            request = self._import(peer, now_s, self._pieces, long_bytes_max)
        else:
            request = self._pick(
                state, self._free, now_s, self._pieces, long_bytes_max
            ) or self._steal_or_duplicate(self._peers, peer, now_s, self._pieces)
        if request is None:
            return self._rest_or_wait(state, now_s)
        request.in_turn, state.has_turn = state.has_turn, False
        state.outstanding.append(request)
        state.rate.asked(now_s)
        state.idle_since_s = None
        return RequestRun(request.run)

    def batch_bytes(self, peer: str, now_s: float) -> int:
        """Return how many bytes from ``peer`` to verify and write together. A reader gets each
        piece at once."""
        state = self._peers.get(peer)
        if state is None or self._preferred or self._sequential:
            return 0
        return batch_bytes(state.connection_rate(now_s) or 0.0, state.bytes)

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
            or (state.has if missing is None else state.has.overlap(missing))
        ]
        return are_busy.count(False), are_busy.count(True)

    def unneeded(self, peer: str, run: Run) -> bool:
        """Return whether a requested run is no longer needed from ``peer``."""
        state = self._peers.get(peer)
        request = state.request_for(run) if state is not None else None
        if request is None or request.got:
            return False
        return self._verified.covers(request.run.first, request.end)  # checked before every request

    @property
    def in_crowd(self) -> bool:
        """Whether the download is in a crowd: it can request from other peers what one cannot send
        now.

        That holds with many peers. It also holds if another peer fetches too, unless a seeder is
        far away and so needs many requests ahead. Near peers that only take from an importer do not
        count for it.
        """
        peers: Collection[PeerState] = self._peers.values()
        if 0 < self._far_peers < len(peers) and not self.crossing.rank:
            peers = [one for one in peers if one.is_far or one.bytes or one.outstanding]
        if len(peers) >= int(self.tuning.many_peers):
            return True
        is_shared = len(peers) > 1 and any(one.has is not None for one in peers)
        return is_shared and all(one.is_fetcher or one.distance == 1 for one in peers)

    @property
    def trades_blocks(self) -> bool:
        """Whether the download asks for whole blocks, and passes them on whole."""
        if self._block == 1 or self._preferred or self._sequential or not self.in_crowd:
            return False
        usual_s = self._piece_time.usual_s
        return self.is_short_of_cpu or 0 < self._block * usual_s <= FAST_BLOCK_S

    def lagged(self, seconds: float) -> None:
        """Record how late a timer of the download has fired."""
        if seconds >= 0:  # an event may end the wait early
            self._lag_s += LAG_WEIGHT * (min(seconds, 4 * LAG_S) - self._lag_s)
            self.is_short_of_cpu = self._lag_s >= (LAG_S / 2 if self.is_short_of_cpu else LAG_S)

    @property
    def piece_s(self) -> float:
        """How long a piece usually takes to arrive."""
        return max(self._piece_time.usual_s, self.delay_s)

    @property
    def done(self) -> bool:
        return self._pieces is not None and self._verified.count == self._wanted.count

    def _next_for_manifest(self, peer: str, now_s: float) -> Decision:
        newest_s = max(self._manifest_asked.values(), default=None)
        waiting = newest_s is not None and now_s - newest_s < self.tuning.manifest_wait_s
        has = self._peers[peer].has
        nothing = has is not None and not has  # a peer without a piece has no manifest yet
        if waiting or nothing or peer in self._manifest_asked:
            return Wait()
        self._manifest_asked[peer] = now_s
        return RequestManifest()

    def _has_room(self, state: PeerState, now_s: float, pieces: PieceMap) -> bool:
        flight_max = self.tuning.requests_in_flight_max
        if self.in_crowd:
            flight_max = min(flight_max, self.tuning.requests_in_flight_crowd)
            if state.outstanding and state.has is None:
                partial = sum(1 for one in self._peers.values() if one.outstanding and one.has)
                if partial >= self.tuning.many_peers - 1:
                    flight_max = min(flight_max, self.tuning.requests_in_flight_spared)
        if state.takes_turns:  # a second request would choose its piece too early
            return not state.outstanding and self._may_take_turn(state, now_s)
        rate = state.rate.bytes_s(now_s)
        times = 1 if rate is None or self.in_crowd else state.distance
        if state.added and not self.in_crowd:  # shorter runs limit the time ahead
            return bool(2 * len(state.outstanding) < (2 + state.added) * times * flight_max)
        if len(state.outstanding) >= times * flight_max:
            return False
        if len(state.outstanding) < 2 or rate is None:
            return True
        return state.bytes_ahead(pieces) < times * rate * float(self.tuning.ahead_s)

    def _is_spared(self, asked: PeerState, now_s: float) -> bool:
        """Return whether to spare the seeder ``asked``, because other fetching peers have all free
        pieces and are fast enough."""
        are_many = len(self._peers) >= DEFAULT_TUNING.many_peers
        if asked.is_fetcher or not asked.sends_first_copies or are_many:
            return False
        rate, left = asked.rate.bytes_s(now_s), self._free
        if rate is None or not left or self._preferred or self._sequential:
            return False
        for one in self._peers.values():
            is_ready = one.is_fetcher and not one.queued and now_s >= one.busy_until_s
            if is_ready and (one.rate.bytes_s(now_s) or 0.0) >= SPARING_PART * rate:
                left = Ranges() if one.has is None else left.minus(one.has)
        return not left

    def _may_take_turn(self, asked: PeerState, now_s: float) -> bool:
        """Return whether ``asked`` may get a request now. If it has a queue, fewer than
        :data:`DELIVERING_MAX` other such peers may be delivering."""
        known = asked.rate.bytes_s(now_s)
        if known is None or not asked.is_crowded or self._preferred:
            return True
        crowded = [one.rate for one in self._peers.values() if one.is_crowded and one.outstanding]
        slow_s = max(DELIVERING_S, DELIVERING_PIECES * self.piece_s)
        delivering = sum(
            rate.silent_s(now_s) < slow_s and (rate.bytes_s(now_s) or 0.0) * MUCH_FASTER >= known
            for rate in crowded
        )
        return delivering < DELIVERING_MAX

    def _import(
        self, peer: str, now_s: float, pieces: PieceMap, long_bytes_max: int
    ) -> OutstandingRequest | None:
        """Return the next request to a peer of another zone, if it may get one."""
        state, crossing, request = self._peers[peer], self.crossing, None
        far, lacking = self._peers, self._free
        if self._far_peers < len(far):
            far = {name: one for name, one in far.items() if one.is_far}
            lacking = lacking.minus(self._near_pieces())
        if not crossing.rank:
            senders = (bool(one.outstanding) for one in far.values() if one is not state)
            if (most := crossing.senders_max(now_s)) < len(far) and sum(senders) >= most:
                return None
            request = self._pick(state, lacking, now_s, pieces, long_bytes_max)
            request = request or self._steal_or_duplicate(far, peer, now_s, pieces)
        elif crossing.serves_reader:
            awaited = lacking.overlap(Ranges(*((run.first, run.end) for run in self._preferred)))
            request = self._pick(state, awaited, now_s, pieces, 0)
        if request is not None or crossing.mode is not Mode.CROSSING:
            return request
        requests = sum(len(one.outstanding) for one in far.values())
        if not crossing.takes(self._size(self.missing(), state), far_requests=requests):
            return None
        long_bytes_max = long_bytes_max if crossing.imports else 0
        request = (
            self._pick(state, lacking, now_s, pieces, long_bytes_max)
            or self._pick(state, self._free, now_s, pieces, long_bytes_max)
            or self._steal_or_duplicate(self._peers, peer, now_s, pieces, is_late=True)
        )
        if request is not None:
            crossing.asked(pieces.bytes_of(request.run.first, request.run.count), now_s)
        return request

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

    def _pick(
        self, state: PeerState, free: Ranges, now_s: float, pieces: PieceMap, long_bytes_max: int
    ) -> OutstandingRequest | None:
        rate = state.connection_rate(now_s)
        bytes_max = run_bytes(rate, self.tuning)
        if rate and self.tuning.lengthens_runs and not self._needs_short_runs:
            left = self._free.count * pieces.piece_bytes
            bytes_max = max(bytes_max, min(long_run_bytes(rate, state.bytes, left), long_bytes_max))
        block_bytes = min(self._block * pieces.piece_bytes, long_bytes_max)
        if rate is None:
            block_bytes = min(block_bytes, BLOCK_BYTES)
        slow_s = STARVED_BLOCK_S if self.is_short_of_cpu else SLOW_BLOCK_S
        is_slow = rate is not None and block_bytes > rate * slow_s
        if takes_block := bool(block_bytes) and not is_slow and self.trades_blocks:
            bytes_max = block_bytes
        pieces_max = self.tuning.run_pieces_max
        asked = PickerPeer(
            *(state.has, state.go_on_at, state.start_at, bytes_max, pieces_max),
            in_crowd=self.in_crowd,
            takes_block=takes_block,
        )
        preferred = [Ranges((preferred.first, preferred.end)) for preferred in self._preferred]
        priorities = Priorities(preferred, self._started, self._sequential)
        run = pick(free, asked, self._availability, pieces, self._random, priorities)
        if run is None:
            return None
        self._free.remove(run.first, run.end)
        self._started.remove(run.first, run.end)
        state.go_on_at = run.end
        if state.proposals:
            state.start_at, state.go_on_at = state.proposals.pop(), None
        return OutstandingRequest(run, run.end)

    @property
    def _needs_short_runs(self) -> bool:
        """Whether other peers or a reader may soon change which pieces should come next."""
        return self.in_crowd or bool(self._preferred) or self._sequential

    def _steal_or_duplicate(
        self,
        among: Mapping[str, PeerState],
        peer: str,
        now_s: float,
        pieces: PieceMap,
        *,
        is_late: bool = False,
    ) -> OutstandingRequest | None:
        """Return a request that takes over pieces from a slow peer ``among`` these, or else one
        that asks for a late piece a second time. Return None if neither is worth it. ``is_late``
        says that the usual time of a piece is itself too long."""
        piece_s = 0.0 if is_late else self.piece_s
        around = StealContext(among, peer, self._verified, pieces, now_s, self.tuning, piece_s)
        request = steal(around, run_bytes(self._peers[peer].rate.bytes_s(now_s), self.tuning))
        if request is not None:
            self.pieces_stolen += request.run.count
        elif not self._free and (request := duplicate(around)) is not None:
            self.pieces_doubled += request.run.count
        return request

    def _rest_or_wait(self, state: PeerState, now_s: float) -> Decision:
        if state.outstanding:
            return self._look_again()
        if state.idle_since_s is None:
            state.idle_since_s = now_s
        idle_close_s = self.tuning.idle_close_s
        if now_s - state.idle_since_s >= idle_close_s:
            return Disconnect()
        # Time alone gives this peer work only if it has a piece that another peer is late with.
        if not state.queued and any(
            state.has_some(request.run)
            for other in self._peers.values()
            for request in other.outstanding
        ):
            return self._look_again()
        return Wait(min(idle_close_s, max(1.0, 2 * self.delay_s)))

    def _look_again(self) -> Wait:
        run_s = self.piece_s
        if self._free and self.trades_blocks:  # near the end, a late piece must be noticed soon
            run_s = max(run_s, min(self._block * run_s, PASS_S))
        return Wait(max(LOOK_AGAIN_S, LOOK_AGAIN_PIECES * run_s))

    # -- queries -----------------------------------------------------------------------------------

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

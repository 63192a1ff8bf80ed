"""Decides which pieces a download requests from which peer. Pure.

It knows no socket, thread, clock or file. The download
(:mod:`peer.transfer.download.downloader`) calls it under one lock, to report events with their time
(:mod:`peer.transfer.swarm.state`), and to ask what a connection should do next.

A *run* is a row of consecutive pieces in one request. A piece is *free* if it is wanted and no
request covers it. A download is in a *crowd* if it can request from other peers what one peer
cannot send now. A *crowded* peer has other downloads waiting in its queue, and a *fetcher* is a
peer that was itself downloading when it connected.

Names such as ``ahead_s`` are fields of :class:`~peer.limits.Tuning`.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_scheduler.py``,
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
  :mod:`peer.transfer.swarm.cross_zone` allows, and first those for pieces that the own zone lacks.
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

from peer.content.pieces import PieceMap
from peer.content.ranges import Ranges
from peer.limits import DEFAULT_TUNING, Tuning
from peer.transfer.swarm.cross_zone import CrossZonePolicy, Mode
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
from peer.transfer.swarm.rates import batch_bytes, long_run_bytes, run_bytes
from peer.transfer.swarm.requests import OutstandingRequest, PeerState
from peer.transfer.swarm.state import SwarmState
from peer.transfer.swarm.stealing import StealContext, duplicate, steal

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


class PieceScheduler(SwarmState):
    """Decides from the state of one download what to request from each peer. All randomness comes
    from ``random_source``."""

    def __init__(
        self,
        random_source: random.Random,
        *,
        sequential: bool = False,
        tuning: Tuning = DEFAULT_TUNING,
        crossing: CrossZonePolicy | None = None,
    ) -> None:
        super().__init__(crossing or CrossZonePolicy())
        self.tuning = tuning
        self._random = random_source
        self._sequential = sequential
        self._block, self._lag_s, self.is_short_of_cpu = 1, 0.0, False
        self.delay_s = 0.0
        """The time that any answer may take on this host now (:mod:`peer.transfer.swarm.budget`).
        No piece is expected sooner."""
        self.pieces_stolen = 0
        """The number of pieces that idle peers have taken over from slow ones."""
        self.pieces_doubled = 0
        """The number of pieces that were requested from a second peer near the end of the
        download."""

    def described(self, pieces: PieceMap, wanted: Ranges | None = None) -> None:
        super().described(pieces, wanted)
        is_large = block_pieces(pieces) * pieces.piece_bytes >= self.tuning.run_bytes_target
        self._block = block_pieces(pieces) if is_large and self.tuning.lengthens_runs else 1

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

    def _next_for_manifest(self, peer: str, now_s: float) -> Decision:
        newest_s = max(self._manifest_asked.values(), default=None)
        waiting = newest_s is not None and now_s - newest_s < self.tuning.manifest_wait_s
        state = self._peers[peer]
        nothing = state.has is not None and not state.has and not state.has_manifest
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
            state.has,
            state.go_on_at,
            state.start_at,
            bytes_max,
            pieces_max,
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

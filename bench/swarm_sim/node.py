"""One peer of a simulated swarm: the real brain, contacts, choice and slots, and lines to others.

What the shells of the product do (:mod:`peer.transfer.download.connections`,
:mod:`peer.transfer.download.pipeline`, :mod:`peer.transfer.upload.connection`,
:mod:`peer.transfer.upload.announcements`) is done here on a virtual clock, as far as it decides
what happens when. Left out: the manifest (everybody has it from the start), disks, the size of
requests and news, wrong bytes, and connections that are left from an earlier download.
"""

from __future__ import annotations

import random
from collections import deque
from typing import Protocol, cast

from bench.swarm_sim.links import Flow, Link
from bench.swarm_sim.pipe import LOOK_AT_LEAST_S, LOOK_EARLY_S, LOOK_S, Line, Pipe, Sending
from bench.swarm_sim.processors import Processor
from bench.swarm_sim.scenario import Scenario
from bench.swarm_sim.tracker import Tracker
from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges
from peer.limits import DEFAULT_TUNING, RUN_BYTES_MAX, PeerLimits
from peer.trackers import Trackers
from peer.transfer.announce.trackers import PeerFinder
from peer.transfer.download.peer_table import PeerTable
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol.messages import EXCHANGED_MAX
from peer.transfer.swarm.decisions import Disconnect, Done, GiveUp, RequestRun, Wait
from peer.transfer.swarm.held import PASS_S
from peer.transfer.swarm.known_peers import FRUITLESS_MAX, KnownPeer, KnownPeers
from peer.transfer.swarm.peer_selection import Candidate, PeerSelection, layered
from peer.transfer.swarm.peers_needed import PeersNeeded
from peer.transfer.swarm.picker import block_pieces
from peer.transfer.swarm.scheduler import PieceScheduler
from peer.transfer.upload.first_copies import FirstCopies, Proposals
from peer.transfer.upload.seeder import CONNECT_AGAIN_S
from peer.transfer.upload.slots import Slots
from tracker_raft.protocol.records import PeerRecord

TICK_S = 0.25
"""How often a download looks for places to fill. The product: 0.1 s."""


class Surroundings(Sending, Protocol):
    """What a node needs of the simulated world: the content, the tracker, and the other nodes."""

    seed: int
    scenario: Scenario
    limits: PeerLimits
    content: bytes
    pieces: PieceMap
    tracker: Tracker
    nodes: dict[str, Node]

    def new_processor(self) -> Processor: ...
    def zone_of(self, node: Node) -> str: ...

    def record(self, node: Node) -> PeerRecord: ...

    def flow(self, source: Node, target: Node) -> Flow: ...

    def join(self, node: Node) -> None: ...

    def finished(self, node: Node) -> None: ...

    def start(self, pipe: Pipe[Node]) -> None: ...

    def next_piece(self, pipe: Pipe[Node]) -> None: ...

    def received(self, pipe: Pipe[Node]) -> int: ...

    def stop(self, pipe: Pipe[Node]) -> None: ...


class Node:
    """``brain`` is None for who has everything."""

    def __init__(
        self, world: Surroundings, name: str, up: Link, down: Link, rack: int, *, complete: bool
    ) -> None:
        self.world, self.name, self.up, self.down, self.rack = world, name, up, down, rack
        self.random = random.Random(f"{world.seed} {name}")
        self.processor = world.new_processor()
        self.pool = PeerPool(world.limits)
        """Only its budget is used."""
        self.met: set[str] = set()
        """The peers to which a connection exists, in use or idle."""
        self.alive = self.joined = self.done = False
        self.ups = [(0.0, up.capacity)]
        """What it could send from each time on."""
        self.complete = complete
        self.here = Ranges((0, world.pieces.count)) if complete else Ranges()
        self.mask = (1 << world.pieces.count) - 1 if complete else 0
        """The same as a number: what one has and another lacks is one operation."""
        self.slots = {is_far: Slots(world.limits.upload_slots_max) for is_far in (False, True)}
        self.line: Line[Node] = Line(world, self._give_turn)
        self.followers: dict[Pipe[Node], None] = {}
        """Who fetches from here."""
        self.gained: list[int] = []
        """Not told yet."""
        self.told_s = 0.0
        self.zone = world.zone_of(self)
        self.proposals = Proposals(
            world.pieces.count, self.random.random(), block_pieces(world.pieces)
        )
        if complete:
            self.proposals.completed()
        self.sent_bytes = self.near_bytes = self.crossed_bytes = 0
        """Sent; received from its zone; received from other racks."""
        self.began_s = 0.0
        self.ended_s: float | None = None
        self.brain: PieceScheduler | None = None
        self.idle: dict[Pipe[Node], None] = {}
        self.asked: dict[int, int] = {}
        """How often each piece is asked for at the moment."""
        self.looking = self.ticking = False

    # -- fetching ---------------------------------------------------------------------------------

    def begin(self, choice: PeerSelection) -> None:
        """Start, or come back with what is here."""
        world = self.world
        self.alive = True
        self.brain = PieceScheduler(self.random)
        self.brain.described(world.pieces)
        for first, end in self.here:
            self.brain.verified(first, end - first)
        self.choice, most = layered(choice), world.limits.fetch_peers_max
        self.table = PeerTable(
            world.record(self), self.brain, self.choice, most, self.random, self.pool
        )
        # The table reads only ``greeted`` and ``loan`` of a connection.
        self.known_peers = cast("KnownPeers[Pipe[Node]]", self.table)
        self.need = PeersNeeded(most)
        trackers = cast(Trackers, world.tracker)  # a finder calls only ``peers``
        self.finder = PeerFinder(
            trackers, world.content, random_source=self.random, own=world.record(self)
        )
        self.ask_interval_s = DEFAULT_TUNING.ask_interval_min_s
        self.rechoose_at_s = world.now_s + world.limits.rechoose_s
        self.pipes: dict[Pipe[Node], None] = {}
        self.ask_tracker(self.brain)
        if not self.ticking:
            self.ticking = True
            world.after(TICK_S * self.random.random(), self.tick, None)

    def ask_tracker(self, brain: PieceScheduler) -> None:
        """Ask for peers, again and again until the download ends."""
        world = self.world
        if brain is not self.brain or not self.alive:
            return
        if not self.joined and world.now_s > self.began_s:
            world.join(self)
        before = len(self.known_peers)
        if self.table.lacks_peers or not brain.sources(world.now_s)[0]:
            self.table.add(self.finder())
        self.connect()
        if len(self.known_peers) == before or self.here:
            self.ask_interval_s *= 2
        wait_s = min(self.ask_interval_s, world.limits.ask_interval_s)
        world.after(wait_s, self.ask_tracker, brain)

    def tick(self, _: None) -> None:
        if self.brain is None or not self.alive:
            self.ticking = False
            return
        self.connect()
        self.world.after(TICK_S, self.tick, None)

    def connect(self) -> None:
        """Fill the places, and make room at times: as
        :meth:`peer.transfer.download.connections.DownloadConnections.connect`."""
        brain, now_s, limits = self.brain, self.world.now_s, self.world.limits
        if brain is None or not self.alive:
            return
        budget = self.pool.budget
        self.need.update(self.world.pieces.count - self.here.count, now_s, budget.patience_s(now_s))
        brain.delay_s = budget.delay_s(now_s)
        if self.zone:
            self._watch_zone()
        places, busy = limits.fetch_peers_max - len(self.pipes), brain.busy_peers(now_s)
        if places <= 0 and now_s < self.rechoose_at_s and not busy:
            return
        candidates = self.known_peers.candidates({*brain.banned, *brain.given_up}, now_s)
        if self.zone:
            candidates, _ = self.table.usable(now_s)
        if chosen := self.table.choose(candidates, self.need.peers, now_s):
            dials = sum(
                not (one.greeted or one.loan.is_overdue(budget, now_s)) for one in self.pipes
            )
            for entry in chosen[: max(budget.handshakes_max(now_s) - dials, 0)]:
                self._open(self.known_peers[entry.peer])
            return
        others = sum(not one.connected for one in candidates)
        for pipe in [self._pipe_to(peer) for peer in busy[:others]]:
            self.close(pipe, "", left_busy=True)
        if busy and others:
            self.connect()
            return
        if now_s >= self.rechoose_at_s:
            self.rechoose_at_s = now_s + limits.rechoose_s
            waiting = [one for one in candidates if not one.connected]
            if waiting and places <= 0:
                self._make_room(waiting)

    def _watch_zone(self) -> None:
        now_s = self.world.now_s
        if self.table.may_be_importer(now_s):
            if not self.joined:
                self.world.join(self)
            self.table.add(self.finder())
            self.table.order.has_tried = True
        under_way = (one for one in self.pipes if one.active and one.source.zone == self.zone)
        near_bytes = self.near_bytes + sum(map(self.world.received, under_way))
        if self.table.watch_zone(near_bytes, now_s):
            self.wake()
        for pipe in [self._pipe_to(one.peer) for one in self.table.surplus(now_s)]:
            pipe.is_retired = True
            self.look(pipe)

    def _pipe_to(self, peer: str) -> Pipe[Node]:
        return next(one for one in self.pipes if one.source.name == peer)

    def _make_room(self, waiting: list[Candidate]) -> None:
        for pipe in self.pipes:
            self._measure(pipe)
        connected = [
            self.known_peers.candidate(self.known_peers[one.source.name]) for one in self.pipes
        ]
        released = self.choice.release(connected, waiting)
        for pipe in [one for one in self.pipes if one.source.name == released]:
            self.close(pipe, "was let go", rested=True)

    def _open(self, known_peer: KnownPeer[Pipe[Node]]) -> None:
        world = self.world
        source = world.nodes[known_peer.peer]
        pipe = Pipe(self, source, world.flow(source, self), world.now_s)
        known_peer.connections.add(pipe)
        self.pipes[pipe] = None
        costs, is_new = world.scenario.costs, source.name not in self.met
        cpu_s = costs.greeting_s + is_new * costs.handshake_s
        is_refused = len(source.followers) >= world.limits.serve_connections_max  # before TLS
        ends = [self] if is_refused else [self, source]
        work_s = max(end.processor.take(cpu_s, world.now_s) for end in ends)
        round_trips = 4 if is_new else 1  # TCP, TLS and the hello come before the first request
        world.after(2 * round_trips * world.scenario.latency_s + work_s, self._greet, pipe)

    def _greet(self, pipe: Pipe[Node]) -> None:
        brain, source, limits = self.brain, pipe.source, self.world.limits
        if pipe.closed or brain is None:
            return
        if not source.alive:
            self.close(pipe, "is gone")
        elif len(source.followers) >= limits.serve_connections_max:
            self.known_peers[source.name].answered = True
            self.close(pipe, "is busy", retry_s=CONNECT_AGAIN_S)
        else:
            self.met.add(source.name)
            self.pool.budget.delayed(self.world.now_s - pipe.loan.since_s, self.world.now_s)
            pipe.greeted = self.known_peers[source.name].answered = True
            source.followers[pipe] = None
            is_far = self.table.is_far(self.table[source.name])
            if source.complete:
                source.proposals.completed()
                start_at = copies.propose() if (copies := self._copies_at(source)) else None
                brain.connected(source.name, start_at=start_at, is_far=is_far)
            else:
                brain.connected(source.name, source.here.copy(), is_far=is_far)
            self._introduce(source)
            self.look(pipe)
            self.connect()

    def _introduce(self, source: Node) -> None:
        """Those who fetch from one peer hear of each other, as by
        :class:`peer.transfer.upload.announcements.Announcements`."""
        world = self.world
        others = [one.node for one in source.followers if one.node is not self]
        for other in others[-EXCHANGED_MAX:]:
            self.known_peers.learn_from_peer(world.record(other))
        if source.brain is not None:
            source.known_peers.learn_from_peer(world.record(self))

    def look(self, pipe: Pipe[Node]) -> None:
        """Ask for what the brain decides; as
        :meth:`peer.transfer.download.pipeline.DownloadConnection.transfer`."""
        brain, now_s = self.brain, self.world.now_s
        if brain is None or pipe.closed or not pipe.greeted:
            return
        if pipe.is_retired:
            if not pipe.queue:
                self.close(pipe, "")
            return
        if len(pipe.queue) > 1 and (brain.pieces_stolen or brain.pieces_doubled):
            self._cancel(pipe, brain)
        while True:
            decision = brain.next(pipe.source.name, now_s, long_bytes_max=RUN_BYTES_MAX)
            if not isinstance(decision, RequestRun):
                break
            pipe.queue.append((decision.run, 0))
            for piece in range(decision.run.first, decision.run.end):
                self.asked[piece] = self.asked.get(piece, 0) + 1
            if not pipe.starting and not pipe.active:
                self._request(pipe)
        if isinstance(decision, Wait):
            if not pipe.queue:
                self.idle[pipe] = None
                pipe.look_at_s = now_s + LOOK_AT_LEAST_S
                if not self.looking:
                    self.looking = True
                    wait_s = LOOK_EARLY_S if brain.free_count else LOOK_S
                    self.world.after(wait_s, self._look_again, brain)
            return
        self.idle.pop(pipe, None)
        if isinstance(decision, Done):
            self._finish()
        elif isinstance(decision, Disconnect | GiveUp):
            self.close(pipe, "", rested=isinstance(decision, Disconnect))

    def _request(self, pipe: Pipe[Node]) -> None:
        pipe.starting = True
        self.world.after(2 * self.world.scenario.latency_s, self._start, pipe)

    def _cancel(self, pipe: Pipe[Node], brain: PieceScheduler) -> None:
        head, *rest = pipe.queue
        kept = [one for one in rest if not brain.unneeded(pipe.source.name, one[0])]
        if len(kept) < len(rest):
            for run, _ in rest:
                if (run, 0) not in kept:
                    self._ended(pipe, run, brain)
            pipe.queue = deque([head, *kept])

    def _ended(self, pipe: Pipe[Node], run: Run, brain: PieceScheduler) -> None:
        """A run that was asked for is over, however."""
        brain.ended(pipe.source.name, run)
        for piece in range(run.first, run.end):
            self.asked[piece] -= 1
            if not self.asked[piece]:
                del self.asked[piece]

    def _look_again(self, brain: PieceScheduler) -> None:
        self.looking = False
        if brain is self.brain and self.alive:
            self.wake()

    def wake(self) -> None:
        """Everybody without work looks again, if there is anything to be had from its source."""
        lacks, now_s = ~self.mask, self.world.now_s
        for pipe in list(self.idle):
            if pipe.source.mask & lacks or now_s >= pipe.look_at_s:
                self.idle.pop(pipe, None)
                self.look(pipe)

    # -- what comes -------------------------------------------------------------------------------

    def _start(self, pipe: Pipe[Node]) -> None:
        """A request has arrived, and nothing is under way. If it has to wait, its pieces are free
        again, with those of the requests behind it. Another is sent when the turn comes."""
        pipe.starting = False
        brain = self.brain
        if pipe.closed or brain is None or not pipe.queue:
            return
        if not self._has_slot(pipe, brain):
            return
        run, is_far = pipe.queue[0][0], self._is_far_for(pipe.source)
        size, is_held = self.world.pieces.bytes_of(run.first, run.count), pipe.source.feeds_zone
        if pipe.source.line.ask(pipe, size, is_far and is_held):
            if copies := self._copies_at(pipe.source):
                copies.sent(run.first, run.count)
            if brain.in_crowd:
                brain.proposed(pipe.source.name, self._proposal_of(pipe.source))
            pipe.began_s = self.world.now_s
            self.world.start(pipe)
            return
        for run, _ in pipe.queue:
            brain.queued(pipe.source.name, run)
            self._ended(pipe, run, brain)
        pipe.queue.clear()
        self.wake()

    @property
    def feeds_zone(self) -> bool:
        return self.complete or self.proposals.imports

    def _is_far_for(self, source: Node) -> bool:
        return bool(source.zone) and source.zone != self.zone

    def _copies_at(self, source: Node) -> FirstCopies | None:
        return source.proposals.to(is_far=self._is_far_for(source))

    def _proposal_of(self, source: Node) -> int | None:
        copies = self._copies_at(source)
        return None if copies is None else copies.propose_next()

    def _has_slot(self, pipe: Pipe[Node], brain: PieceScheduler) -> bool:
        """Whether the source has a slot for us; if not, it is asked again when it said."""
        source, now_s = pipe.source, self.world.now_s
        if len(source.followers) <= self.world.limits.upload_slots_max:
            return True
        wait_s = source.slots[self._is_far_for(source)].take(pipe, now_s)
        if wait_s <= 0:
            return True
        source.line.leave(pipe)
        brain.busy(source.name, now_s + wait_s)
        for run, _ in pipe.queue:
            self._ended(pipe, run, brain)
        pipe.queue.clear()
        self.world.after(wait_s, self.look, pipe)
        self.wake()
        return False

    def _give_turn(self, pipe: Pipe[Node]) -> None:
        self.world.after(self.world.scenario.latency_s, pipe.node.take_turn, pipe)

    def take_turn(self, pipe: Pipe[Node]) -> None:
        """The source can send now."""
        if pipe.closed or self.brain is None:
            return
        self.brain.turn(pipe.source.name, self._proposal_of(pipe.source))
        self.look(pipe)
        if not pipe.queue and not pipe.closed:  # it says so, and the next one has its turn
            self.world.after(self.world.scenario.latency_s, pipe.source.line.leave, pipe)
        elif pipe.queue and not pipe.starting:
            self._request(pipe)

    def arrived(self, pipe: Pipe[Node]) -> None:
        """The piece that was under way is here."""
        brain, world = self.brain, self.world
        if brain is None:
            return
        run, got = pipe.queue[0]
        piece, size = run.first + got, world.pieces.bytes_of(run.first + got, 1)
        pipe.bytes += size
        pipe.source.sent_bytes += size
        self.near_bytes += size * (pipe.source.zone == self.zone)
        self.crossed_bytes += size * (pipe.source.rack != self.rack)
        brain.arrived(pipe.source.name, run, piece, 1, world.now_s)
        if piece not in self.here:
            self.here.add(piece, piece + 1)
            self.mask |= 1 << piece
            pipe.untold.append(piece)
        is_held = brain.trades_blocks and world.now_s < pipe.began_s + PASS_S
        while pipe.untold and (got + 1 == run.count or not is_held):
            self._tell(pipe.untold.pop(0))
        if got + 1 < run.count:
            pipe.queue[0] = (run, got + 1)
        else:
            pipe.queue.popleft()
            self._ended(pipe, run, brain)
        if got + 1 < run.count:
            world.next_piece(pipe)
        else:
            world.stop(pipe)
            pipe.source.line.sent(pipe, world.pieces.bytes_of(run.first, run.count))
            if pipe.queue:  # the next request is there already
                self._start(pipe)
        if not self.joined:
            world.join(self)
        self.look(pipe)
        if brain is self.brain and brain.done:
            self._finish()

    def _finish(self) -> None:
        world = self.world
        self.done = True
        for pipe in list(self.pipes):
            self.close(pipe, "")
        self.brain = None
        self.complete = True
        world.finished(self)

    def close(
        self,
        pipe: Pipe[Node],
        trouble: str,
        *,
        rested: bool = False,
        left_busy: bool = False,
        retry_s: float = 0.0,
    ) -> None:
        """A connection is over; as the end of
        :meth:`peer.transfer.download.connections.DownloadConnections._use`."""
        brain, world = self.brain, self.world
        if pipe.closed or brain is None:
            return
        self._measure(pipe)
        known_peer = self.known_peers[pipe.source.name]
        for run, _ in pipe.queue:
            self._ended(pipe, run, brain)
        self._drop(pipe)
        known_peer.connections.discard(pipe)
        brain.lost(pipe.source.name)
        if pipe.bytes:
            self.known_peers.delivered(known_peer)
        if trouble and not rested:
            self.known_peers.broke(known_peer, trouble, world.now_s, fruitless=False)
            known_peer.retry_at_s = max(known_peer.retry_at_s, world.now_s + retry_s)
            if known_peer.fruitless >= FRUITLESS_MAX:
                brain.refused(pipe.source.name, trouble)
        elif rested:
            self.known_peers.rest(known_peer, world.now_s)
        elif left_busy:
            self.known_peers.leave_busy(known_peer, world.now_s)
        if not brain.done:
            self.wake()

    def _drop(self, pipe: Pipe[Node]) -> None:
        pipe.closed = True
        while pipe.untold:
            self._tell(pipe.untold.pop(0))
        if pipe.active:
            self.world.stop(pipe)
        pipe.queue.clear()
        self.pipes.pop(pipe, None)
        self.idle.pop(pipe, None)
        pipe.source.followers.pop(pipe, None)
        pipe.source.slots[self._is_far_for(pipe.source)].leave(pipe)
        pipe.source.line.leave(pipe)

    def _measure(self, pipe: Pipe[Node]) -> None:
        if self.brain is not None:
            known_peer = self.known_peers[pipe.source.name]
            rate = self.brain.rate_of(pipe.source.name, self.world.now_s)
            known_peer.rate_bytes_s = known_peer.rate_bytes_s if rate is None else rate

    # -- serving ----------------------------------------------------------------------------------

    def _tell(self, piece: int) -> None:
        """The first new piece is announced at once, the next ones together."""
        if self.zone and self.brain is not None:
            self.proposals.gained(piece, 1, is_import=self.brain.crossing.imports)
        if not self.gained:
            now_s = self.world.now_s
            self.told_s = max(
                self.told_s + DEFAULT_TUNING.tell_interval_s, now_s + self.world.scenario.latency_s
            )
            self.world.after(self.told_s - now_s, self._tell_all, None)
        self.gained.append(piece)

    def _tell_all(self, _: None) -> None:
        """News of pieces to all that lack them, as
        :class:`peer.transfer.upload.announcements.Announcements`."""
        news = Ranges(*((piece, piece + 1) for piece in self.gained))
        self.gained.clear()
        if self.alive:
            for pipe in list(self.followers):
                pipe.node.hear(pipe, news)

    def hear(self, pipe: Pipe[Node], news: Ranges) -> None:
        """``pipe`` brings news: its source has got these pieces."""
        if self.brain is None or pipe.closed:
            return
        lacks = news.minus(self.here)
        unasked = False
        for first, end in lacks:
            self.brain.announced(pipe.source.name, first, end - first)
            unasked = unasked or any(piece not in self.asked for piece in range(first, end))
        # What others were asked for is nothing to do; it is not worth a decision.
        if unasked and pipe in self.idle:
            del self.idle[pipe]
            self.look(pipe)

    def leave(self) -> None:
        """Go, without a word to other peers: their connections break."""
        self.alive = self.joined = False
        if self.brain is not None:
            for pipe in list(self.pipes):
                self._drop(pipe)
            self.brain = None
        self.idle.clear()
        self.asked.clear()
        self.met.clear()
        for pipe in list(self.followers):
            pipe.node.close(pipe, "broke off")

    def __repr__(self) -> str:
        return f"<Node {self.name} {self.here.count} pieces, {self.brain!r}>"

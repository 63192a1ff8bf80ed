"""Runs one download: it finds peers, supervises the connections, and ends with a complete file or a
clear error.

There are three kinds of threads: that of the caller, which starts connections, checks time limits
and reports progress; those of its scope, which talk to the trackers
(:mod:`peer.transfer.download.peer_search`), copy equal pieces
(:mod:`peer.transfer.download.equal_pieces`) and start writeback; and one for each connection
(:mod:`peer.transfer.download.pipeline`). They share one lock, the condition ``changed``, for the
swarm and the tables. Pieces are not handled under it.

Every wait has a limit. A peer that sends too little is disconnected, retried with back-off, and
given up after some fruitless connections. A download without a byte of content for
``stall_timeout_s`` fails and says what is missing; it fails after ``Tuning.grace_s`` if every
known peer was given up and the trackers name no other. Waiting for a busy peer or for the pool
is no stall.

A download with a :class:`~peer.transfer.download.partial_service.PartialService` serves its pieces
while it runs.
"""

from __future__ import annotations

import math
import random
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from peer.content.manifest import Manifest, content_id, decode
from peer.content.pieces import Run, Span
from peer.content.ranges import Ranges
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.destination import (
    check_destination,
    exists,
    free_bytes,
    without_delivery,
)
from peer.files.partials.resume import RepairablePieces, manifest_to_repair
from peer.files.partials.writeback import STEP_BYTES, write_back
from peer.limits import DEFAULT_TUNING, PeerLimits
from peer.progress import AgentProgress, Fetched, Progress, RateMeter
from peer.support.counters import DownloadCounts, FetchCounters
from peer.tasks import Cancel, Scope
from peer.tasks.scope import Closing
from peer.transfer.delta.receiving import DeltaReceiver
from peer.transfer.download.arriving import Demand
from peer.transfer.download.connection_owner import IdleConnection, Rebuilt
from peer.transfer.download.connections import DownloadConnections
from peer.transfer.download.equal_pieces import Copies
from peer.transfer.download.errors import Cancelled, NoSource
from peer.transfer.download.giving_up import TURN_S_MAX, Shortage, Silence
from peer.transfer.download.interfaces import PieceSource, TrackerView
from peer.transfer.download.missing_files import named
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.options import DEFAULTS, DownloadOptions
from peer.transfer.download.partial_service import PartialService
from peer.transfer.download.peer_search import PeerSearch
from peer.transfer.download.peer_table import Outlook, PeerTable
from peer.transfer.download.pool import PeerPool
from peer.transfer.download.time_limits import MORE_TIME
from peer.transfer.protocol import messages
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.swarm.cross_zone import CrossZonePolicy
from peer.transfer.swarm.held import HeldPieces
from peer.transfer.swarm.peer_selection import (
    PeerSelection,
    UcbSelection,
    layered,
)
from peer.transfer.swarm.peers_needed import PIECES_PER_PEER
from peer.transfer.swarm.scheduler import PieceScheduler
from peer.transfer.swarm.zone_order import NO_SELECTION, selection_of
from tracker_raft.errors import BadRequest, Busy, P2PError, Unavailable
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.awaiting import step_aside
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from peer.files.live_fetch import LiveFetch

STRANDED_S = 0.25
"""A download that has had no source for this long lets other awaited calls go first."""
TICK_S = 0.1
"""The interval at which a download checks its time limits and reports progress."""
SLOW_TICK_S = 0.5
"""The longest interval between a download's checks. Among many peers, the interval grows with the
time that a piece takes."""
MANY_KNOWN = 32
"""Among this many known peers, a host that is short of CPU time handles events together, once for
each of its usual delays. A pass for each event would take half of its time."""
ZONE_PART = 1 / 4
"""The most of its stall time-out that a download waits for its zone before it dials far peers."""
HAND_OVER_PART = 1 / 2
"""An importer that does not seed serves its zone for at most this part of its own time longer."""
TINY_PIECES = 1 / 32
"""A content up to this part of a piece is smaller than the messages that would keep it in a
zone."""


class FallbackSource(Protocol):
    """Brings a download the pieces that no peer has."""

    @property
    def works(self) -> bool:
        """Whether the source is trying to get pieces now."""

    @property
    def trouble(self) -> str:
        """Why the source has failed, for the download's error message, or empty text."""

    def look(self, download: Download, scope: Scope, silent_s: float) -> None:
        """Begin to work in ``scope`` if that is due after ``silent_s`` without progress. The
        download calls this at each of its checks, so it must not block."""


class Download:
    """The download of one content from other peers. Call :meth:`run` once.

    Attributes:
        error: The error that :meth:`run` has raised, or None if it has raised none.
    """

    ended = False
    """Whether :meth:`run` has returned, or raised :attr:`error`."""
    error: BaseException | None = None
    is_stranded = False
    """Whether it has had no source for a while, so that its callers can only wait."""
    expects_data = True
    """Whether the download has a source or may soon have one, however slow the fleet is."""
    deltas: DeltaReceiver | None = None
    last_resort: FallbackSource | None = None
    _copies: Copies | None = None
    _failure: P2PError | None = None
    _manifest_alone: Manifest | None = None
    """The manifest, if the caller needs no piece and the download has therefore ended."""

    def __init__(
        self,
        content: bytes,
        destination: Path,
        trackers: TrackerView,
        own: PeerRecord,
        options: DownloadOptions = DEFAULTS,
        *,
        service: PartialService | None = None,
        neighbours: Neighbours | None = None,
        limits: PeerLimits | None = None,
        tls: PeerTls | None = None,
        progress: Callable[[Progress], object] | None = None,
        counters: FetchCounters | None = None,
        selection: PeerSelection | None = None,
        random_source: random.Random | None = None,
        source: PieceSource | None = None,
        cancel: Cancel | None = None,
        pool: PeerPool | None = None,
    ) -> None:
        """Prepare the download of ``content`` to ``destination``.

        ``own`` describes this peer, with the address of ``service`` or an empty one. ``tls`` is its
        identity, with which it uses only peers of its cluster. ``neighbours`` are the other fetches
        of the content on this machine, and None means that the network is used at once. ``source``
        brings pieces that no peer has. ``progress`` is called in the thread of :meth:`run`, about
        ten times a second. Setting ``cancel`` acts as :meth:`cancel`. ``pool`` lends the
        connections, and None means that the download has a pool of its own.
        """
        limits, chance = limits or PeerLimits(), random_source or random.Random()
        self.content, self.own, self.tls = content, own, tls
        self._scope, self._cancel = Scope(), cancel or Cancel()
        self.pool, self._owns_pool = pool or PeerPool(limits, tls), pool is None
        self._pieces_expected = trackers.pieces
        self._changed_part = 0.0
        """How much of the content its manifest shows to be new, once that has arrived."""
        lock = threading.RLock()
        self.changed = threading.Condition(lock)
        self.arrived = threading.Condition(lock)
        """A condition that is notified when the manifest or a piece arrives, and when the download
        ends."""
        self.store: IncomingFiles | None = None
        self.swarm = PieceScheduler(
            chance,
            sequential=options.sequential,
            tuning=DEFAULT_TUNING,
            crossing=CrossZonePolicy(ZONE_PART * limits.stall_timeout_s),
        )
        self._held = HeldPieces()
        self.down, self.waiting = self.pool.down, set[IdleConnection]()
        self._destination, self._options, self._limits = destination, options, limits
        self._without_delivery = without_delivery(destination)
        self._manifest_bytes, self._may_read = trackers.manifest_bytes, trackers.may_read
        self._service = service or PartialService(content)
        self._neighbours, self._progress, self._source = neighbours, progress, source
        selection, places = layered(selection or UcbSelection(chance)), limits.fetch_peers_max
        self._peers = PeerTable(own, self.swarm, selection, places, chance, self.pool, neighbours)
        is_alone = (isinstance(source, Demand) and not source.is_whole) or options.only_manifest
        is_tiny = trackers.pieces <= TINY_PIECES
        self._peers.order.selection = (
            NO_SELECTION if is_alone or is_tiny else selection_of(options.include)
        )
        self._connections = DownloadConnections(self, self._peers, limits, trackers.are_local)
        self._connections.outlasts_withdrawal = options.outlasts_withdrawal
        self._search = PeerSearch(
            self._scope,
            self,
            self._connections,
            trackers.find_peers,
            self._service,
            neighbours,
            limits,
        )
        self._counters = counters or FetchCounters()
        self._stalled_s = self._reported_at_s = self._rate_bytes_s = 0.0
        self._checking = self._is_starved = self._has_a_file = False
        self._active_at_s = -math.inf

    @property
    def stopped(self) -> bool:
        """Whether the download takes no more pieces, because it has all of them or has failed."""
        return self._scope.cancel.is_set()

    @property
    def silent_s(self) -> float:
        """The time since a peer sent a byte or was busy, or this machine worked on the files;
        infinite until then. Any thread may read it."""
        return 0.0 if self.stopped else time.monotonic() - self._active_at_s

    @property
    def rereads(self) -> bool:
        """Whether this host or another one reads the version at its origin again."""
        return self.last_resort is not None and self.last_resort.works

    def run(self) -> Fetched:
        """Download the content. Afterwards the destination is complete, or an error is raised and
        it is as before. If the options need no piece, nothing is written and the result has no
        bytes.

        Raises :class:`NoSource`, :class:`LocalError` (this machine), :class:`BadRequest` (invalid
        content), :class:`Cancelled`.
        """
        started_s = time.monotonic()
        try:
            with self._counters.fetching(self), self._cancel.waking(self.cancel):
                return self._run()
        except BaseException as error:
            self.error = error
            if (relay := self._options.relay) is not None:
                with self.changed:
                    relay.spent.add(time.monotonic() - started_s, dict(self._peers.bytes_by_peer))
            raise
        finally:
            if self._owns_pool:
                self.pool.close()
            with self.changed:
                self.ended = True
                self.arrived.notify_all()
                self.changed.notify_all()

    def _run(self) -> Fetched:
        owned, live = self._options.owned, self._options.live
        check_destination(self._destination, update=self._options.update, owned=owned, live=live)
        started_s = time.monotonic()
        seconds = None
        take_in, selection = self._connections.take_in, self._peers.order.selection
        self._service.begin(self._scope, self.pool, self._connections.learn, take_in, selection)
        if self._source is not None and (encoded := self._source.encoded):
            self.describe(bytearray(encoded))
        elif known := manifest_to_repair(self._options.local, self.content):
            self.describe(bytearray(known))
        elif self._options.owned is not None:  # the destination may lack only a part of it
            for one in (one for one in self._options.earlier if one.id == self.content):
                self.describe(Rebuilt(one, one, 0.0))
        try:
            try:
                with suppress(Closing):  # the download has failed, and _supervise raises why
                    self._search.start()
                self._supervise(RateMeter(started_s), RateMeter(started_s))
            finally:
                with self.changed:
                    self._scope.cancel.set()
                    self.wake()
                self._connections.stop()
                if self.deltas is not None:
                    self.deltas.close()
            if self._manifest_alone is not None:
                return Fetched(self._destination, ContentId(self.content), 0, 0.0, 0)
            store = self.store
            if store is None:
                raise AssertionError("a download is done before it is described")
            if self._source is not None:
                self._source.check(store)
            store.finish(self._verifying, self._options.confirm)
            seconds = time.monotonic() - started_s
            until_s = started_s + (1 + HAND_OVER_PART) * seconds
            self._service.hand_over(min(until_s, self._options.until_s or math.inf), self._cancel)
            if self._neighbours is not None:
                self._neighbours.linger()
        finally:
            if self._neighbours is not None:
                self._neighbours.close()
            self._scope.close()  # first, so that no announcement follows the last one
            self._service.end(self.store, failed=seconds is None or self._failure is not None)
            if self.store is not None:
                self.store.close()
        saved = 0 if self.deltas is None else self.deltas.bytes_saved
        with self.changed:  # dials may still be ending
            bytes_by_peer = self._peers.bytes_by_peer
            banned = tuple(f"{peer} {reason}" for peer, reason in self.swarm.banned.items())
        return Fetched(
            path=self._destination,
            content=ContentId(self.content),
            bytes=store.selected.size,
            seconds=seconds,
            peers=len(bytes_by_peer),
            banned=banned,
            bytes_by_peer=bytes_by_peer,
            bytes_resumed=store.bytes_at_start + saved,
            bytes_repeated=self._copies.bytes if self._copies else 0,
            bytes_saved=saved,
            holes=store.zeros.made_bytes,
        )

    def list(self) -> Manifest:
        """Run a download with ``only_manifest``, and return the manifest. Raises what :meth:`run`
        raises."""
        self.run()
        if self._manifest_alone is None:
            raise AssertionError("only a download with only_manifest can be listed")
        return self._manifest_alone

    def cancel(self) -> None:
        """Make :meth:`run` raise :class:`Cancelled` soon. Any thread may call it."""
        self.fail(Cancelled(f"cancelled; {self._outcome()}"))

    def prefer(self, first: int, count: int) -> None:
        """Fetch these pieces before all others. Any thread, at any time."""
        with self.changed:
            if self._copies is not None:
                self._copies.request(first, first + count)
            self.swarm.prefer(first, count)
            self.wake()

    def request(self, first: int, count: int) -> None:
        """Start fetching pieces that an on-demand download has held back so far. Any thread may
        call it."""
        with self.changed:
            self._peers.end_rests()
            self.learned(first, count)

    def counts(self) -> DownloadCounts:
        """Return the download's counters so far, for metrics. Any thread may call it."""
        with self.changed:
            return replace(
                self._connections.counts(),
                banned=len(self.swarm.banned),
                resumed_bytes=0 if self.store is None else self.store.bytes_at_start,
                stalled_s=self._stalled_s,
            )

    def snapshot(self) -> dict[str, Any]:
        """Return the download's present state: its bytes, the rate and state of each peer, the
        banned peers with reasons, and the missing pieces. Any thread may call it."""
        with self.changed:
            moment = self._moment()
            return {
                "content": self.content.hex(),
                "destination": str(self._destination),
                "bytes_done": moment.bytes_done,
                "bytes_total": moment.bytes_total,
                "rate_bytes_s": self._rate_bytes_s,
                "reads_origin": moment.reads_origin,
                "peers": self._peers.snapshot(time.monotonic()),
                "banned": dict(self.swarm.banned),
                "missing": list(self.swarm.missing()),
                "pieces_stolen": self.swarm.pieces_stolen,
                "pieces_doubled": self.swarm.pieces_doubled,
            }

    # -- what connections need (ConnectionOwner) ---------------------------------------------------

    def wake(self) -> None:
        self.changed.notify_all()
        self._connections.wake()
        self._search.wake()

    def pause(self, seconds: float) -> None:
        self._scope.cancel.wait(seconds)

    def wake_readers(self) -> None:
        with self.arrived:
            self.arrived.notify_all()

    def gained(self, first: int, count: int, *, holds: bool = False) -> None:
        if not holds:
            self._service.gained(first, count, self.swarm.crossing.imports)
        with self.changed:
            if holds:
                self._held.hold(Run(first, count), time.monotonic())
            self.arrived.notify_all()
            self._search.wake()
            if self._copies is not None:
                self._copies.arrived(first, first + count)

    def pass_on(self, ended: Run | None = None) -> None:
        with self.changed:
            runs = self._held.take(time.monotonic(), ended)
        for run in runs:
            self._service.gained(run.first, run.count, self.swarm.crossing.imports)

    @property
    def pieces_max(self) -> int:
        if self.store is not None:
            return self.store.manifest.pieces.count
        return messages.pieces_within(self._manifest_bytes)

    @property
    def is_worth_announcing(self) -> bool:
        # One that needs a single peer ends before anybody could learn of it.
        pieces = self._pieces_expected if self.store is None else self.pieces_max
        return self._source is not None or (pieces > 1 and self._connections.need.connections > 1)

    def manifest_size(self, announced: object) -> int:
        return messages.manifest_bytes(announced, self._manifest_bytes)

    @property
    def manifest_bytes_max(self) -> int:
        return min(self._manifest_bytes or messages.MANIFEST_BYTES_MAX, messages.MANIFEST_BYTES_MAX)

    @property
    def earlier(self) -> Sequence[Manifest]:
        if self.manifest_bytes_max < messages.BASE_BYTES_MIN:
            return ()
        likeliest = self._options.earlier[: messages.BASES_MAX]
        return [*{one.id: one for one in likeliest}.values()]

    def describe(self, encoded: bytearray | Rebuilt) -> None:
        rebuilt = encoded if isinstance(encoded, Rebuilt) else None
        found = encoded.manifest.id if isinstance(encoded, Rebuilt) else content_id(encoded)
        if found != self.content:
            raise BadRequest("sent a manifest that is not that of the content")
        with self.changed:
            if self._checking or self.store is not None or self._manifest_alone is not None:
                return  # a second peer was asked because the first one was slow
            self._checking = True
            self._changed_part = 1.0 if rebuilt is None else rebuilt.changed_part
            self.changed.notify_all()  # further peers are dialled while the files are opened
        store = None
        try:
            # The hash is right, so every peer would send the same: errors from here on are final.
            published = encoded.manifest if isinstance(encoded, Rebuilt) else decode(encoded)
            manifest = published
            if self._options.only_manifest:
                self._end_with(manifest)
                return
            if self._source is not None:
                manifest = self._source.opened(manifest)
            if self._options.on_manifest is not None:
                self._options.on_manifest(manifest)
            if self._options.needs_pieces is not None and not self._options.needs_pieces(manifest):
                self._end_with(manifest)
                return
            store = IncomingFiles(
                manifest,
                self.content,
                self._destination,
                encoded=published.encode(),
                include=self._options.include,
                update=self._options.update,
                durable=self._options.durable,
                local=self._options.local,
                free=self._options.free or free_bytes,
                open_files_max=self.swarm.tuning.open_files_max,
                stopped=self._scope.cancel.is_set,
                sparse=isinstance(self._source, Demand),
                verify=self._options.verify,
                owned=self._options.owned,
                relay=self._options.relay if self._source is None else None,
                inventory=self._options.inventory,
                live=self._options.live,
            )
        except P2PError as error:
            self.fail(error)
            return
        finally:
            if store is None:
                self._checking = False
        here, deltas = store.verified, self._deltas_for(store)
        copies = Copies(self, store, self._scope) if self._source is None else None
        if (base := rebuilt.base if rebuilt else next(iter(self.earlier), None)) is not None:
            self._service.succeeds(store, base)
        # Before any connection gains a piece, which this call would forget.
        self._service.add(store, store.served, self._knows)
        with self.changed:  # update store and swarm together: a second manifest may be arriving
            self.store, self.deltas, self._checking = store, deltas, False
            self.swarm.described(manifest.pieces, store.wanted)
            self.swarm.crossing.rested(time.monotonic())
            for start, end in () if self._source is None else self._source.unknown():
                self.swarm.withhold(start, end)
            for start, end in here:
                self.swarm.verified(start, end - start)
            self.arrived.notify_all()
            self.wake()
            with suppress(Closing, Busy):  # the download also works without these two tasks
                if copies is not None and copies.start(here):
                    self._copies = copies
                # An agent syncs what arrives in its store.
                syncs = store.will_sync or isinstance(self._options.local, RepairablePieces)
                if syncs and manifest.size > STEP_BYTES:
                    self._scope.spawn(
                        "peer-writeback", lambda: write_back(store, self._scope.cancel)
                    )

    def _end_with(self, manifest: Manifest) -> None:
        """End successfully without any piece, unless the download has failed already."""
        with self.changed:
            if self._failure is None:
                self._manifest_alone = manifest
            self._scope.cancel.set()
            self.wake()

    def _deltas_for(self, store: IncomingFiles) -> DeltaReceiver | None:
        previous = self._options.previous
        replaces = self._options.update and exists(self._destination)
        if self._source is not None or (previous is None and not replaces):
            return None
        sender = self._service.deltas
        return DeltaReceiver(store, previous, self._may_read, sender, self._scope.cancel)

    def learned(self, first: int, count: int) -> None:
        """Allow these pieces to be requested from peers, now that their hashes are known. Any
        thread may call it."""
        with self.changed:
            if self.store is not None:
                self.swarm.release(first, count)
                self.wake()

    def unavailable(self) -> Ranges:
        """Return the pieces that are missing here and at all connected peers, and have a known
        hash. There are none while another host of the zone may bring them. Any thread may call
        it."""
        with self.changed:
            return Ranges() if self._peers.waits_for_zone else self.swarm.unavailable()

    def waited_s(self) -> float | None:
        """Return how long this host has already waited for the peers that do not answer, as
        :meth:`PeerTable.waited_s` does. Any thread may call it."""
        with self.changed:
            return self._peers.waited_s(time.monotonic())

    def first_lacking(self, pieces: Run) -> int | None:
        """Return the first of ``pieces`` that is missing here and at the peers, as far as they have
        said what they have. Any thread may call it."""
        with self.changed:
            piece = self.swarm.first_lacking(pieces)
            return piece if piece is not None and self._peers.has_answers else None

    def bring(self, span: Span, data: memoryview, digest: bytes | None = None) -> None:
        """Verify and store a piece that did not come from a peer. Its hash must be known.

        ``digest`` is the SHA-256 of ``data``, if the caller has just computed it. Raises
        :class:`LocalError`. Any thread may call it.
        """
        assert self.store is not None  # whoever brings a piece knows the manifest
        if self.store.put([span], data, digest):
            with self.changed:
                self.swarm.verified(span.piece, 1)
                if self.swarm.done:
                    self.wake()
            self.gained(span.piece, 1)

    def _knows(self, peer: str) -> Ranges:
        """Return the pieces that ``peer`` has, which need not be announced to it."""
        with self.changed:
            return self.swarm.has_of(peer)

    # -- the caller's thread ----------------------------------------------------------------------

    def _supervise(self, gain: RateMeter, travel: RateMeter) -> None:
        """Start connections, report progress and check time limits until every needed piece is
        verified, or a live version must do without the rest. Raises the error that ended the
        download."""
        self._reported_at_s = time.monotonic()
        silence = Silence(self._reported_at_s, self._options.silent_s, self._limits.stall_timeout_s)
        payload_bytes, outlook = 0, Outlook.SOURCE
        while True:
            with self.changed:
                if self._manifest_alone is not None:
                    return
                if self._failure is not None:
                    raise self._failure
                if not self.swarm.done:
                    outlook = self._look_and_wait()
                done = self.swarm.done and self._failure is None
                moment, (gained, travelled) = self._moment(), self._new_bytes()
                now_payload_bytes = self._connections.payload_bytes
                hopeless = silence.is_hopeless(
                    time.monotonic(),
                    self._search.asked_at_s,
                    self.swarm.tuning.grace_s,
                    has_no_source=self._peers.hopeless and not self._works(),
                )
            self.pass_on()
            now_s = time.monotonic()
            silence.turn(now_s, are_peers_busy=outlook is Outlook.BUSY)
            if silence.stalled_s:
                self._stalled_s += silence.stalled_s
                if self._copies is not None and moment.peers and self.unavailable():
                    self._copies.request(0, self.pieces_max)  # peers may have only the duplicates
            if outlook is Outlook.BUSY:
                self._active_at_s = now_s
            if done or now_s - self._reported_at_s >= TICK_S:
                self._reported_at_s = now_s
                self._rate_bytes_s = travel.update(now_s, travelled)
                self._report(moment, self._rate_bytes_s, gain.update(now_s, gained))
            if done:
                return
            if self.last_resort is not None:
                self.last_resort.look(self, self._scope, silence.seconds)
            if now_payload_bytes != payload_bytes or self._works_here() or self.rereads:
                self._active_at_s = now_s
            if now_payload_bytes != payload_bytes or self._works():
                payload_bytes = now_payload_bytes
                silence.end()
            self._note_stranded(not self.expects_data and silence.seconds >= STRANDED_S)
            if silence.seconds > self._limits.progress_timeout_s:
                self._peers.uses_network = True  # the neighbour that uses it delivers nothing
            self._check_deadline(now_s)
            if silence.is_busy_too_long:
                missing = self._shortage().explained(silence.busy_s)
                raise Busy(f"the peers stay busy, so try later: {missing}")
            if (live := self._options.live) is not None and self._can_finish_in_part():
                if self._has_waited(live, silence.passed_s) or silence.is_too_long:
                    return
            elif hopeless or silence.is_too_long:
                error = NoSource(self._shortage().explained(silence.seconds))
                error.timed_out = not hopeless
                raise error

    def _note_stranded(self, is_stranded: bool) -> None:
        was_stranded, self.is_stranded = self.is_stranded, is_stranded
        if is_stranded and not was_stranded:
            step_aside()
            self.wake_readers()

    def _can_finish_in_part(self) -> bool:
        if self.store is not None and not self._has_a_file:
            self._has_a_file = self.store.can_finish_in_part()
        return self._has_a_file

    def _has_waited(self, live: LiveFetch, passed_s: float) -> bool:
        with self.changed:
            has_source, is_sure = self.expects_data or self._works(), self._peers.has_all_answers
            if not has_source and self._copies is not None:  # peers may have only the duplicates
                has_source = self._copies.request(0, self.pieces_max)
        return live.has_waited(passed_s, has_source=has_source, is_sure=is_sure)

    def _look_and_wait(self) -> Outlook:
        """Connect to the peers that are needed now, and wait for an event or the next pass."""
        now_s, budget = time.monotonic(), self.pool.budget
        pieces = self._pieces_needed() if self._search.has_asked else 0.0
        self._connections.need.update(pieces, now_s, budget.patience_s(now_s))
        self.swarm.delay_s = budget.delay_s(now_s)
        self._peers.is_idle = (
            isinstance(self._source, Demand) and self._search.has_asked and not pieces
        )
        if self._peers.is_idle or self._works_here():
            self.swarm.crossing.rested(now_s)
        if not self._peers.is_idle:
            self._connections.connect(now_s)
        self._service.invite(partial(self._peers.unreached, now_s))
        self._search.wake()  # a neighbour ends without a notification
        outlook = Outlook.BUSY if self._search.is_held_back else self._peers.outlook(now_s)
        is_hopeful = outlook is not Outlook.NOTHING or not self._search.has_asked
        self.expects_data = is_hopeful or self._works_here()
        self._is_starved = not is_hopeful and self._peers.has_answers
        self.changed.wait(tick_s := self._tick_s())
        woken_s = time.monotonic()
        budget.delayed(late_s := woken_s - now_s - tick_s, woken_s)
        self.swarm.lagged(late_s)
        if self.swarm.is_short_of_cpu and len(self._peers) >= MANY_KNOWN:
            rest_s = now_s + min(tick_s, self.swarm.delay_s) - woken_s
            self.changed.wait_for(lambda: self.stopped or self.swarm.done, rest_s)
        return outlook

    def _pieces_needed(self) -> float:
        """Return how much the download wants from peers now, in whole pieces."""
        is_demand, store = isinstance(self._source, Demand), self.store
        if store is None:
            is_partial = is_demand or self._options.only_manifest or self._options.include
            if self._options.update and self.earlier and not is_partial:
                # Most updates lack little, and need neither further peers nor an announcement.
                new = self._pieces_expected * self._changed_part
                return new if new > PIECES_PER_PEER else float(not self._checking)
            return 1.0 if is_partial else max(self._pieces_expected, 1.0)
        if self._source is not None and not is_demand:
            # Any peer may have read any piece at the origin, and must learn of this one's pieces.
            return (store.manifest.pieces.count + 1) * PIECES_PER_PEER
        left = (store.selected.size - self.swarm.bytes_verified) / store.manifest.piece_bytes
        return min(left, self.swarm.requestable)

    def _tick_s(self) -> float:
        """Return the pause until the supervising loop's next pass. Every pass looks at all known
        peers, which is wasted while few pieces arrive."""
        crowd_s = min(self.swarm.piece_s, SLOW_TICK_S) if self.swarm.in_crowd else 0.0
        return max(TICK_S, crowd_s, min(self.swarm.delay_s, TURN_S_MAX))

    def _check_deadline(self, now_s: float) -> None:
        if self._options.until_s is not None and now_s >= self._options.until_s:
            raise Unavailable(f"deadline exceeded; {self._outcome()}. {MORE_TIME}")

    def _verifying(self) -> None:
        """Report progress while the downloaded files are hashed again, and raise if the download
        must stop."""
        if (now_s := time.monotonic()) - self._reported_at_s < TICK_S:
            return
        self._reported_at_s = now_s
        with self.changed:
            moment = self._moment()
        self._report(replace(moment, phase="verifying"), 0.0, 0.0)
        if self._failure is not None:
            raise self._failure
        self._check_deadline(now_s)

    def _works(self) -> bool:
        """Return whether this machine is hashing or reserving space, or reads elsewhere, so silence
        is no fault of the peers."""
        return (
            (self._source is not None and self._source.works) or self.rereads or self._works_here()
        )

    def _works_here(self) -> bool:
        if self.deltas is not None and self.deltas.works:
            return True
        if self._copies is not None and self._copies.works:
            return True
        return self._checking or (self.store is not None and self.store.reserving)

    def _moment(self) -> Progress:
        return Progress(
            bytes_done=self.swarm.bytes_verified,
            bytes_total=self.store.selected.size if self.store else 0,
            peers=self._peers.connected,
            rate_bytes_s=0.0,
            phase="hashing" if self._checking else "fetching",
            silent_s=None if math.isinf(silent_s := self.silent_s) else silent_s,
            reads_origin=self.rereads or (self._source is not None and self._source.is_reading),
            lacking=self._lacking() if self._is_starved and not self._works() else "",
        )

    def _lacking(self) -> str:
        """Name what the download waits for."""
        if self.store is None:
            return "the list of files"
        awaited = self.swarm.awaited()
        return named(self.store.manifest, awaited) if awaited else ""

    def _new_bytes(self) -> tuple[int, int]:
        """Return the bytes that were verified since the start, and those of them that travelled."""
        if (store := self.store) is None:
            return 0, 0
        gained = self.swarm.bytes_verified - store.bytes_at_start - store.zeros.made_bytes
        copied = 0 if self._copies is None else self._copies.bytes
        return gained, gained - copied - (0 if self.deltas is None else self.deltas.bytes_saved)

    def _report(self, moment: Progress, travel_bytes_s: float, gain_bytes_s: float) -> None:
        if self._progress is None:
            return
        if isinstance(self._options.local, RepairablePieces):  # the store of an agent
            with self.changed:
                is_cut_off = not (moment.peers or gain_bytes_s or self.swarm.done or self._works())
                trouble = self._peers.first_trouble() if is_cut_off else ""
                taken = self._peers.bytes_by_peer
            told = {one.name: getattr(moment, one.name) for one in fields(moment)}
            told.update(rate_bytes_s=gain_bytes_s, travel_bytes_s=travel_bytes_s)
            self._progress(AgentProgress(**told, trouble=trouble, bytes_by_peer=taken))
        else:
            self._progress(replace(moment, rate_bytes_s=travel_bytes_s))

    def fail(self, error: P2PError) -> None:
        with self.changed:
            self._failure = self._failure or error
            self._scope.cancel.set()  # before the caller's thread runs: connections would ask again
            self.wake()

    # -- error messages ----------------------------------------------------------------------------

    def _outcome(self) -> str:
        kept = self.store.what_is_kept() if self.store else ""
        return self._options.outcome or f"{self._without_delivery}{kept}"

    def _shortage(self) -> Shortage:
        store, advises = self.store, self._options.local is None  # an agent's report stays short
        with self.changed:
            return Shortage(
                manifest=None if store is None else store.manifest,
                missing=Ranges() if store is None else self.swarm.missing(),
                files=self._lacking(),
                outcome=self._outcome(),
                keeps_pieces=store is not None and store.kept is not None,
                peer_troubles=self._peers.troubles(),
                origin_trouble="" if self.last_resort is None else self.last_resort.trouble,
                tracker_trouble=self._search.trouble,
                should_listen=bool(self._peers.unanswered) and not self._service.can_be_reached,
                is_cut_off=advises and self._peers.is_cut_off,
                is_starved=advises and self._is_starved,
            )

    def __repr__(self) -> str:
        return f"<Download {self.content.hex()[:8]} to {self._destination}, {self.swarm!r}>"

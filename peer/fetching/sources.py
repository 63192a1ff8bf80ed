"""Chooses where the bytes of a request come from: this machine's store, its agent, or peers."""

from __future__ import annotations

import os
from contextlib import suppress
from copy import replace
from functools import partial
from pathlib import Path

from msgspec import Struct

from peer.content.manifest import Manifest
from peer.fetching.interfaces import HostRecords, HostSource, Origins, Transfer
from peer.files.source.shared_files import SharedFiles
from peer.limits import PeerLimits
from peer.support.counters import FetchCounters
from peer.trackers import Trackers
from peer.transfer.announce.listen_address import local_address
from peer.transfer.announce.service import SharingService
from peer.transfer.announce.tracker_location import TrackerLocation
from peer.transfer.announce.trackers import PeerFinder, may_read
from peer.transfer.download.downloader import Download
from peer.transfer.download.interfaces import FindPeers, PieceSource, TrackerView
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.partial_service import PartialService
from peer.transfer.download.pool import PeerPool
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from peer.transfer.download.time_limits import carried_over
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.errors import BadRequest, P2PError, Unavailable
from tracker_raft.protocol.fields import LABEL_BYTES_MAX
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.settings import Settings
from tracker_raft.support.system.late_imports import LATE_IMPORT

WHOLE_BYTES_MAX = 8 * 1024
"""The difference from a smaller manifest would not pay for a question to the trackers."""
NO_LINK = (
    "only files in the store of an agent can be hard-linked; nothing was fetched. Omit --link, or "
    "start an agent with 'p2p-cluster agent --detach' and omit --no-agent, --include, --seed, "
    "--sequential, --up and --down"
)


class Sources(Struct, frozen=True):
    """Chooses between the store, the agent and other peers for one peer's fetches, and builds its
    downloads."""

    peer: str
    settings: Settings
    limits: PeerLimits
    trackers: Trackers
    location: TrackerLocation
    tls: PeerTls | None
    service: SharingService
    counters: FetchCounters
    pool: PeerPool
    host: HostRecords
    local: HostSource
    origins: Origins

    def choose(self, request: ResolvedRequest) -> Transfer:
        """Return the transfer for ``request``: a copy from the agent's store, or else a download
        from peers."""
        takes_turns = not request.options.include and request.options.local is None

        def direct(silent_s: float) -> Download:
            return self.download(self.after_agent(request, silent_s), takes_turns)

        if (copy := self.local.transfer(request, self.timeout_s(request), direct)) is not None:
            return copy
        if request.link and not request.offline:
            raise BadRequest(NO_LINK)
        return self.download(request, takes_turns)

    def with_earlier(self, request: ResolvedRequest) -> ResolvedRequest:
        """Add the versions that the destination has had to those that the new one may resemble."""
        if (inventory := request.options.inventory) is None:
            return request
        earlier, here = inventory.versions, inventory.scanned
        if not earlier and here and len(here.encode()) > WHOLE_BYTES_MAX and not request.offline:
            with suppress(P2PError):  # peers must not learn the id of unpublished files
                earlier = [here] if may_read(self.trackers, here.id) else []
        options = replace(request.options, earlier=[*request.options.earlier, *earlier])
        return replace(request, options=options)

    def must_unlink(self, request: ResolvedRequest) -> bool:
        """Return whether an update must copy a version that its destination has, because the files
        are hard links to a store. An earlier fetch with ``link`` has made those."""
        if (inventory := request.options.inventory) is None or not inventory.borrowed_times:
            return False
        can_fetch = not request.offline or self.host.has(request.content)
        return can_fetch and any(map(self.local.is_stored_time, inventory.borrowed_times))

    def list_files(self, request: ResolvedRequest) -> Manifest:
        """Return the manifest of the request's content, from the store or else from peers."""
        if (stored := self.local.manifest(request.content)) is not None:
            return stored
        with LATE_IMPORT:
            from peer.support.scratch import scratch_directory

        options = replace(request.options, only_manifest=True)
        with scratch_directory() as place:
            listing = replace(request, options=options, destination=Path(place, "content"))
            return self.download(listing).list()

    def manifest(self, request: ResolvedRequest) -> Manifest:
        """Do what :meth:`list_files` does, without the request's callbacks and side effects."""
        options = DownloadOptions(until_s=request.options.until_s, earlier=request.options.earlier)
        return self.list_files(replace(request, options=options, seed=False, on_start=None))

    @property
    def is_offline(self) -> bool:
        """Whether requests ask no tracker by default. An agent ignores that setting."""
        return self.settings.offline and not self.host.is_agent

    def asks_no_tracker(self, fresh: bool, offline: bool | None) -> bool:
        """Whether a call with these arguments does without the trackers."""
        return self.is_offline and not fresh if offline is None else offline

    def timeout_s(self, request: FetchRequest) -> float:
        """Return how long ``request`` may go without progress."""
        given_s = request.stall_timeout_s
        return self.limits.stall_timeout_s if given_s is None else given_s

    def after_agent(self, request: ResolvedRequest, silent_s: float) -> ResolvedRequest:
        """Return ``request`` with the ``silent_s`` that it has waited for the agent in vain counted
        towards its time-out."""
        silent_s = carried_over(self.timeout_s(request), silent_s)
        return replace(request, options=replace(request.options, silent_s=silent_s))

    def _is_guest(self, request: ResolvedRequest) -> bool:
        """Whether this peer's own seeder may be a source. The download then serves nothing and has
        another id, because a download never dials its own."""
        if self.service.is_inherited:
            return True
        served = self.service.contents.get(request.content)
        if self.host.is_agent or not isinstance(served, SharedFiles):
            return False
        # A subscriber that serves its destination has nothing there that its own fetch lacks.
        first = next((Path(source.path) for _, source in served.sources()), Path())
        return not (request.follows and first.is_relative_to(request.destination))

    def _with_own_seeder(self, finder: PeerFinder) -> list[PeerRecord]:
        """The peers of ``finder``, with this peer at the address that works on this machine."""
        address = str(self.service.local_address)
        return [replace(one, address=address) if one.peer == self.peer else one for one in finder()]

    def download(
        self, request: ResolvedRequest, takes_turns: bool = False, source: PieceSource | None = None
    ) -> Download:
        """Build a download from peers, and from ``source``. With ``takes_turns``, only one of
        several fetches of the content on this machine uses the network."""
        if request.offline:
            raise Unavailable(
                f"this machine does not have all of {request.name}, and no tracker can "
                f"be asked; nothing was fetched. Fetch it without --offline once a tracker answers"
            )

        content, record, limits = request.content, request.record, self.limits
        if (timeout_s := self.timeout_s(request)) != limits.stall_timeout_s:
            limits = replace(limits, stall_timeout_s=timeout_s)
        # Other fetches would wait for this one, so a fetch with a rate limit takes no turn.
        takes_turns = takes_turns and not is_limited(self.limits)
        is_guest = self._is_guest(request)
        running = (
            None if is_guest else self.service.for_download(seed=request.seed, local=takes_turns)
        )
        peer = _guest_of(self.peer) if is_guest else self.peer
        own, service, neighbours = PeerRecord(peer, "", False, self.service.zone), None, None
        if running is not None:
            service = PartialService(
                content,
                running.seeder,
                running.lease,
                seed=request.seed,
                will_move=request.will_move,
                serves=request.options.serves,
            )
            if request.options.serves:
                own = replace(own, address=str(running.address))
            if takes_turns:
                local = str(local_address(running.seeder.address))
                neighbours = Neighbours(content, replace(own, address=local))
        tickets = self.tls.tickets if self.tls else None
        finder = PeerFinder(self.trackers, content, tickets=tickets, own=own)
        find: FindPeers = partial(self._with_own_seeder, finder) if is_guest else finder
        resort = self.origins.last_resort(request, source, find)
        download = Download(
            content,
            request.destination,
            TrackerView(
                resort.find_peers if resort else find,
                record.manifest_bytes if record else None,
                self.location.any_local,
                partial(may_read, self.trackers),
                record.size / record.piece_bytes if record and record.piece_bytes else 1.0,
            ),
            own,
            request.options,
            service=service,
            neighbours=neighbours,
            limits=limits,
            tls=self.tls,
            progress=request.progress,
            cancel=request.cancel,
            counters=self.counters,
            source=source,
            pool=self.pool.of_this_process(),
        )
        download.last_resort = resort
        if request.on_start is not None:
            request.on_start(download)
        return download


def is_limited(limits: PeerLimits) -> bool:
    """Return whether a peer with these limits has a rate limit."""
    return limits.up_bytes_s is not None or limits.down_bytes_s is not None


def _guest_of(peer: str) -> str:
    """Return a second peer id, with which a peer can download from its own seeder. It keeps the end
    of ``peer``, which names the owner's key."""
    start = f"{os.getpid()}+"
    return start + peer.encode()[len(start) - LABEL_BYTES_MAX :].decode(errors="ignore")

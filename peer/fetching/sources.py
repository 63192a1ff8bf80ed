"""Chooses where the bytes of a request come from: this machine's store, its agent, or peers."""

from __future__ import annotations

import math
import os
from dataclasses import replace
from functools import partial

from peer.files.shared_files import SharedFiles
from peer.fleet.agent_socket.connection import LocalAgent, OptionalAgent
from peer.fleet.agent_socket.health import Sickness
from peer.fleet.agent_socket.location import find_socket
from peer.fleet.fetching.host import Host
from peer.fleet.fetching.through_agent import AgentFetch
from peer.limits import PeerLimits
from peer.origins.known import KnownOrigins
from peer.origins.last_resort import LastResort
from peer.support.counters import FetchCounters
from peer.trackers import Trackers
from peer.transfer.announce.place import local_address
from peer.transfer.announce.service import SharingService
from peer.transfer.announce.tracker_location import TrackerLocation
from peer.transfer.announce.trackers import PeerFinder, may_read
from peer.transfer.download.arriving import Demand
from peer.transfer.download.downloader import TICK_S, Download
from peer.transfer.download.interfaces import FindPeers, PieceSource, TrackerView
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.partial_service import PartialService
from peer.transfer.download.pool import PeerPool
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from peer.transfer.download.time_limits import carried_over, for_agent
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.errors import BadRequest, Unavailable
from tracker_raft.protocol.commands import PeerRecord
from tracker_raft.protocol.fields import LABEL_BYTES_MAX
from tracker_raft.settings import Settings
from tracker_raft.support.structs import dataclass

NO_LINK = (
    "only files in the store of an agent can be hard-linked; nothing was fetched. Omit --link, or "
    "start an agent with 'p2p-cluster agent --detach' and omit --no-agent, --include, --seed, "
    "--sequential, --up and --down"
)


@dataclass(frozen=True, slots=True)
class Sources:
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
    host: Host
    pool: PeerPool
    origins: KnownOrigins

    def choose(self, request: ResolvedRequest) -> AgentFetch | Download:
        """Return the transfer for ``request``: a copy from the agent's store, or a download from
        peers.

        A running agent fetches, unless this process wants to seed, select files, read in order or
        limit its rate. A content that the store has needs no agent. Without trackers, it comes from
        the store in those cases too.
        """
        options = request.options
        takes_turns = not options.include and options.local is None
        by_itself = request.seed or options.include or options.sequential or self._is_limited
        patience_s = for_agent(self.timeout_s(request))
        agent = None if by_itself or request.offline else self.agent(patience_s)
        store = (
            None if by_itself and not request.is_local else self.host.store_with(request.content)
        )
        answer_s = max(request.left_s or math.inf, TICK_S) / 2
        sickness = None if store is None or request.is_local else self.host.sickness(answer_s)
        if sickness is Sickness.HANGS:
            store = None  # its reads may hang too

        def direct(silent_s: float) -> Download:
            return self.download(self.after_agent(request, silent_s), takes_turns)

        if agent is not None or store is not None:
            return AgentFetch(agent, request, direct, patience_s, store, records_use=not sickness)
        if request.link and not request.offline:
            raise BadRequest(NO_LINK)
        return self.download(request, takes_turns)

    @property
    def is_offline(self) -> bool:
        """Whether requests ask no tracker by default. An agent ignores that setting."""
        return self.settings.offline and self.host.own is None

    def timeout_s(self, request: FetchRequest) -> float:
        """Return how long ``request`` may go without progress."""
        given_s = request.stall_timeout_s
        return self.limits.stall_timeout_s if given_s is None else given_s

    def after_agent(self, request: ResolvedRequest, silent_s: float) -> ResolvedRequest:
        """Return ``request`` with the ``silent_s`` that it has waited for the agent in vain counted
        towards its time-out."""
        silent_s = carried_over(self.timeout_s(request), silent_s)
        return replace(request, options=replace(request.options, silent_s=silent_s))

    def agent(self, answer_s: float = math.inf) -> LocalAgent | None:
        """Return a client of this machine's agent, or None if there is none. The result is also
        None under a rate limit, which applies only to this process."""
        place = None if self._is_limited else find_socket(self.settings.agent)
        return None if place is None else OptionalAgent(place, self.trackers.endpoints, answer_s)

    @property
    def _is_limited(self) -> bool:
        return self.limits.up_bytes_s is not None or self.limits.down_bytes_s is not None

    def _is_guest(self, content: bytes) -> bool:
        """Whether this peer's own seeder may be a source. The download then serves nothing and has
        another id, because a download never dials its own."""
        if self.service.is_inherited:
            return True
        return self.host.own is None and isinstance(self.service.contents.get(content), SharedFiles)

    def _with_own_seeder(self, finder: PeerFinder) -> list[PeerRecord]:
        """The peers of ``finder``, with this peer at the address that works on this machine."""
        address = str(self.service.local_address)
        return [replace(one, address=address) if one.peer == self.peer else one for one in finder()]

    def _last_resort(
        self, request: ResolvedRequest, source: PieceSource | None, find: FindPeers
    ) -> LastResort | None:
        hashed = (one for one in self.origins.records() if one.content == request.content)
        record = next(hashed, request.record)
        if not (record.origin if record else isinstance(source, Demand)):
            return None
        store = None if self.host.own is None else self.host.own.directory
        place = store if request.options.only_manifest else request.destination.parent
        is_unpublished = record is not None and not record.version  # so it has no swarm
        return LastResort(self.origins, record, tuple if is_unpublished else find, place)

    def download(
        self, request: ResolvedRequest, takes_turns: bool = False, source: PieceSource | None = None
    ) -> Download:
        """Build a download from peers, and from ``source``. With ``takes_turns``, only one of
        several fetches of the content on this machine uses the network."""
        if request.offline:
            raise Unavailable(
                f"the store of this host does not have all of {request.name}, and no tracker can "
                f"be asked; nothing was fetched. Fetch it without --offline once a tracker answers"
            )

        content, record, limits = request.content, request.record, self.limits
        if (timeout_s := self.timeout_s(request)) != limits.stall_timeout_s:
            limits = replace(limits, stall_timeout_s=timeout_s)
        # Other fetches would wait for this one, so a fetch with a rate limit takes no turn.
        takes_turns = takes_turns and not self._is_limited
        is_guest = self._is_guest(content)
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
        resort = self._last_resort(request, source, find)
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


def _guest_of(peer: str) -> str:
    """Return a second peer id, with which a peer can download from its own seeder. It keeps the end
    of ``peer``, which names the owner's key."""
    start = f"{os.getpid()}+"
    return start + peer.encode()[len(start) - LABEL_BYTES_MAX :].decode(errors="ignore")

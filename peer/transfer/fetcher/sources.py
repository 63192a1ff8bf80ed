"""Chooses where the bytes of a request come from: this machine's store, its agent, or peers."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from peer.agent.client.connection import LocalAgent
from peer.agent.client.fetching import AgentFetch
from peer.agent.client.location import find_socket
from peer.counters import FetchCounters
from peer.limits import PeerLimits
from peer.trackers import Trackers
from peer.transfer.announce.service import SharingService, local_address
from peer.transfer.announce.tracker_location import TrackerLocation
from peer.transfer.announce.trackers import PeerFinder, may_read
from peer.transfer.download.downloader import Download
from peer.transfer.download.interfaces import PieceSource, TrackerView
from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.partial_service import PartialService
from peer.transfer.download.request import ResolvedRequest
from peer.transfer.fetcher.host import Host
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.errors import BadRequest, Unavailable
from tracker_raft.protocol.commands import PeerRecord
from tracker_raft.settings import Settings
from tracker_raft.structs import dataclass

NO_LINK = (
    "only files in the store of an agent can be linked, and only a whole content; nothing was "
    "fetched. 'p2p-cluster agent' starts an agent"
)


@dataclass(frozen=True, slots=True)
class Sources:
    """What one peer can fetch from."""

    peer: str
    settings: Settings
    limits: PeerLimits
    trackers: Trackers
    location: TrackerLocation
    tls: PeerTls | None
    service: SharingService
    counters: FetchCounters
    host: Host

    def choose(self, request: ResolvedRequest) -> AgentFetch | Download:
        """The agent fetches, if there is one, unless this process wants to serve the content, to
        have a part of it, or to have it in order. What the store has needs no agent; without
        trackers, it comes from there in those cases too."""
        options = request.options
        takes_turns = not options.include and options.local is None
        by_itself = request.seed or options.include or options.sequential or self._is_limited
        agent = None if by_itself or request.offline else self.agent()
        store = (
            None if by_itself and not request.is_local else self.host.store_with(request.content)
        )
        if agent is not None or store is not None:
            return AgentFetch(agent, request, lambda: self.download(request, takes_turns), store)
        if request.link and not request.offline:
            raise BadRequest(NO_LINK)
        return self.download(request, takes_turns)

    def agent(self) -> LocalAgent | None:
        """The agent of this machine. None also with a rate limit, which is for this process."""
        place = None if self._is_limited else find_socket(self.settings.agent)
        return None if place is None else LocalAgent(place, self.trackers.endpoints)

    @property
    def _is_limited(self) -> bool:
        return self.limits.up_bytes_s is not None or self.limits.down_bytes_s is not None

    def download(
        self, request: ResolvedRequest, takes_turns: bool = False, source: PieceSource | None = None
    ) -> Download:
        """A download from peers, and from ``source``. ``takes_turns``: of several fetches on this
        machine one uses the network."""
        if request.offline:
            raise Unavailable(
                f"the store of this host does not have all of {request.name}, and no tracker can "
                f"be asked; nothing was fetched"
            )

        content, record, limits = request.content, request.record, self.limits
        if request.stall_timeout_s is not None:
            limits = replace(limits, stall_timeout_s=request.stall_timeout_s)
        # Other fetches would wait for this one, so a fetch with a rate limit takes no turn.
        takes_turns = takes_turns and not self._is_limited
        running = self.service.for_download(seed=request.seed, local=takes_turns)
        own, service, neighbours = PeerRecord(self.peer, "", False, self.settings.zone), None, None
        if running is not None:
            service = PartialService(content, running.seeder, running.lease, seed=request.seed)
            own = replace(own, address=str(running.address))
            if takes_turns:
                local = str(local_address(running.seeder.address))
                neighbours = Neighbours(content, replace(own, address=local))
        finder = PeerFinder(self.trackers, content, tickets=self.tls.tickets if self.tls else None)
        download = Download(
            content,
            request.destination,
            TrackerView(
                finder,
                record.manifest_bytes if record else None,
                self.location.any_local,
                partial(may_read, self.trackers),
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
        )
        if request.on_start is not None:
            request.on_start(download)
        return download

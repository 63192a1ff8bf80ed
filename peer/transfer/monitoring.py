"""Serves the metrics and the health of a long-running peer on its ``--http`` port.

``docs/metrics.md`` has the table of :data:`METRICS`, and ``docs/fleet/monitoring.md`` the rows for
mirrors. A test compares both.
"""

from __future__ import annotations

import ssl
from typing import Final

from msgspec import Struct

from peer.files.source.hash_cache import LOOKUPS
from peer.support.counters import DownloadCounts, FetchCounters
from peer.support.http_thread import HttpThread
from peer.tasks import Scope
from peer.transfer.announce.listen_address import parse_bind
from peer.transfer.announce.service import SharingService
from tracker_raft.admin.monitoring import health
from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import BadRequest
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.support.http import exposition
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.messages import Request, Response, is_own_host, said
from tracker_raft.support.http.metrics import Metric
from tracker_raft.support.http.port import DATA, Handler
from tracker_raft.support.net.own_addresses import listening_host
from tracker_raft.versions import SOFTWARE


class PeerReadings(Struct, frozen=True):
    """The state of a peer from which all metrics of one scrape are computed."""

    service: SharingService
    fetches: FetchCounters
    counts: DownloadCounts


METRICS: Final[tuple[Metric[PeerReadings], ...]] = (
    Metric("p2p_peer_build_info", "1, with the release", lambda now: {SOFTWARE: 1}, "version"),
    # -- fetching
    Metric(
        "p2p_peer_received_bytes_total",
        "from the `same` zone, or `other` zones",
        lambda now: {"same": now.counts.same_zone_bytes, "other": now.counts.other_bytes},
        "zone",
    ),
    Metric(
        "p2p_peer_fetches_started_total",
        "fetches started",
        lambda now: now.fetches.started,
    ),
    Metric(
        "p2p_peer_fetches_total",
        "`complete`, `already_there`, `no_source` (no peer served the rest), `cancelled`, `failed`",
        lambda now: now.fetches.outcomes,
        "outcome",
    ),
    Metric(
        "p2p_peer_stalled_seconds_total",
        "fetch time without data, after each stall's first second",
        lambda now: now.counts.stalled_s,
    ),
    Metric(
        "p2p_peer_resumed_bytes_total",
        "reused from interrupted fetches or older versions",
        lambda now: now.counts.resumed_bytes,
    ),
    Metric(
        "p2p_peer_wrong_pieces_total",
        "pieces discarded for a wrong hash",
        lambda now: now.counts.wrong_pieces,
    ),
    # -- serving
    Metric(
        "p2p_peer_sent_bytes_total",
        "to the `same` zone, or `other` zones",
        lambda now: now.service.bytes_sent_by_zone,
        "zone",
    ),
    Metric("p2p_peer_contents", "content ids served", lambda now: len(now.service.contents)),
    Metric(
        "p2p_peer_connections",
        "connections on which other peers fetch now",
        lambda now: now.service.connections,
    ),
    Metric(
        "p2p_peer_bans_total",
        "`fetch` bans peers (wrong bytes, protocol violations); `upload` bans addresses or keys",
        lambda now: {"fetch": now.counts.banned, "upload": now.service.bans},
        "by",
    ),
    Metric(
        "p2p_peer_hash_cache_files_total",
        "shared files: `hit`, or `miss` (hashed)",
        lambda now: dict(LOOKUPS),
        "result",
    ),
    # -- mirrors
    Metric(
        "p2p_peer_mirror_bytes_total",
        "from the `store`, `peers`, the `hub`, or a registry by its name",
        lambda now: {"store": 0, "peers": 0} | now.fetches.mirrored.read(),
        "source",
    ),
    Metric(
        "p2p_peer_mirror_refusals_total",
        "`unlisted`, `login`, `denied`, `not_found`, `quota`, `unavailable`, `wrong_bytes`, "
        "`bad_request`",
        lambda now: {"unlisted": 0, "quota": 0} | now.fetches.refusals.read(),
        "reason",
    ),
)


class PeerMonitoring:
    """The HTTP port on which a peer serves its metrics and its health.

    ``bind`` is ``host:port``, and port 0 picks a free one. Beyond loopback it needs ``identity``,
    and then demands certificates of the cluster. Raises :class:`BadRequest` or :class:`LocalError`.
    """

    def __init__(
        self,
        bind: str,
        service: SharingService,
        fetches: FetchCounters,
        identity: Credentials | None,
        scope: Scope,
    ) -> None:
        self._scope = scope
        self._more: Handler | None = None
        self._service = service
        self._fetches = fetches
        self._identity = identity
        address = parse_bind(bind)
        is_local = is_loopback(address.host)
        if not is_local and identity is None:
            raise BadRequest(
                f"HTTP address {address} is not a loopback address, and this peer has no "
                f"certificate to know others by; nothing was started"
            )
        self._host = address.host
        host, _ = listening_host(address.host, is_protected=not is_local)
        address = Address(host, address.port)
        self._thread = HttpThread(
            scope, address, self._respond, tls=self._tls, needs_tls=not is_local
        )
        self.address = self._thread.address
        """The address that the server listens on, with the port that it actually got."""

    def add_pages(self, handle: Handler) -> None:
        """Let ``handle`` answer requests for other pages, and raise the port's limits to suit file
        readers."""
        self._more = handle
        self._thread.set_limits(DATA)

    def _tls(self) -> ssl.SSLContext | None:
        own = self._identity
        return None if own is None else own.server(Trust.CLIENTS, Trust.TRACKERS)

    async def _respond(self, request: Request, connection: HttpConnection) -> Response:
        # A client with a certificate is no foreign web page, whatever name it uses.
        if connection.certificate is None and not is_own_host(request.host, (self._host,)):
            return said(421, f"this is not {request.host[:80]!a}; use the address of the peer")
        match request.path:
            case "/livez":
                lost = ", ".join(self._scope.lost())
                return health.respond({"thread": lost and f"ended: {lost}"})
            case "/readyz":
                return health.respond({"lease": self._service.lease_problem()})
            case "/metrics":
                now = PeerReadings(self._service, self._fetches, self._fetches.total())
                return Response(200, exposition.render(METRICS, now), exposition.CONTENT_TYPE)
        if self._more is not None:
            return await self._more(request, connection)
        return said(404, "nothing is here; try /metrics, /livez or /readyz")

    def close(self) -> None:
        self._thread.close()

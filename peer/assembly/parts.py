"""Builds the parts of a :class:`~peer.peer.Peer`, and closes them.

This module and :mod:`peer.peer` put the core together with the fleet and the origins. The core gets
those two as objects with the interfaces of :mod:`peer.fetching.interfaces` and
:mod:`peer.reading.interfaces`.
"""

from __future__ import annotations

import dataclasses
import os
import re
import secrets
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from peer.fetching.fetcher import Fetcher
from peer.fetching.resolver import Resolver
from peer.fetching.sources import Sources, is_limited
from peer.fleet.delta.host_store import HostStore
from peer.fleet.fetching.host import Host
from peer.fleet.fetching.source import AgentAndStore
from peer.fleet.following import fork_hooks  # noqa: F401 it registers them before the program's
from peer.limits import PeerLimits
from peer.origins.source import OriginSource
from peer.support.collector import close_outside_collector
from peer.support.counters import FetchCounters
from peer.tasks import Scope
from peer.trackers import Trackers
from peer.transfer.announce.service import SharingService
from peer.transfer.announce.tracker_location import TrackerLocation
from peer.transfer.announce.trackers import may_read
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import P2PError
from tracker_raft.protocol.fields import check_peer
from tracker_raft.settings import PieceEncryption, Settings
from tracker_raft.support.arguments import Duration, in_seconds
from tracker_raft.support.system.late_imports import LATE_IMPORT
from tracker_raft.support.system.this_machine import host_name

if TYPE_CHECKING:
    from peer.reading.opening import Opener
    from peer.transfer.monitoring import PeerMonitoring
    from tracker_raft.support.http.port import Handler

_PORT: Final = r"^(\[.*\]|[^:]*):\d+$"


class PeerParts:
    """The parts of one peer. None of them refers to the peer, so that a dropped one is collected.

    The arguments are those of :class:`~peer.peer.Peer`, after it has merged some into ``settings``.
    ``usual_agent`` is the setting ``agent`` from before that. Without a ``client``, the peer
    owns the one that ``make_client`` returns.
    """

    def __init__(
        self,
        peer_id: str,
        settings: Settings,
        *,
        usual_agent: str | None,
        client: Trackers | None,
        make_client: Callable[[Settings], Trackers],
        limits: PeerLimits | None,
        lease_s: Duration,
        watch_s: Duration,
        http: str | None,
        signed_by: str | Sequence[str],
    ) -> None:
        self._again = partial(
            PeerParts,
            usual_agent=usual_agent,
            client=client,
            limits=limits,
            lease_s=lease_s,
            watch_s=watch_s,
            http=None,
            signed_by=signed_by,
        )
        scope = self.scope = Scope()
        limits, counters = _with_rates(limits or PeerLimits(), settings), FetchCounters()
        self.settings, self.zone = settings, settings.zone
        self.owns_trackers, self.process = client is None, os.getpid()
        trackers = self.trackers = make_client(settings) if client is None else client
        location = TrackerLocation(trackers.configured, lambda: trackers.endpoints)
        if client is None:
            trackers._report_moves(location.move_to)
        try:
            tls = _identity_of(trackers, settings.pieces)
            self.id = _own_id(peer_id, tls)
            service = self.service = SharingService(
                trackers,
                self.id,
                settings,
                location,
                scope,
                limits=limits,
                lease_s=in_seconds(lease_s),
                watch_s=in_seconds(watch_s),
                other_bases=partial(HostStore, settings.agent, partial(may_read, trackers)),
                tls=tls,
            )
            self.monitoring = None if http is None else self._serve_http(http, counters)
        except P2PError:
            scope.close()
            self._close_trackers()
            raise
        self.host = Host(settings.agent, trackers, usual_agent)
        service.other_manifests = self.host.encoded_manifest
        self.local = AgentAndStore(self.host, settings.agent, trackers, is_limited(limits))
        self.origins = OriginSource(trackers, settings.origins, service, self.local, scope)
        sources = Sources(
            self.id,
            settings,
            limits,
            trackers,
            location,
            tls,
            service,
            counters,
            PeerPool(limits, tls),
            self.host,
            self.local,
            self.origins,
        )
        self.fetcher = Fetcher(
            Resolver(trackers, signed_by, self.host, scope), sources, self.origins
        )
        self.openers: dict[int, Opener] = {}
        """What opens files in each process, by its id. :mod:`peer.assembly.opening` makes them."""

    def _serve_http(self, bind: str, counters: FetchCounters) -> PeerMonitoring:
        # Imported here: it loads libraries that others do not need.
        with LATE_IMPORT:
            from peer.transfer.monitoring import PeerMonitoring
        return PeerMonitoring(bind, self.service, counters, self.trackers.identity, self.scope)

    def for_forked_child(self) -> PeerParts:
        """Build the parts again. The id and the ports belong to the parent."""
        bind, advertise = self.settings.bind, self.settings.advertise
        settings = self.settings.but(
            bind=bind and re.sub(_PORT, r"\1:0", bind),
            advertise=advertise and re.sub(_PORT, r"\1", advertise),
        )
        return self._again(new_peer_id(), settings, make_client=self._same_client)

    def _same_client(self, settings: Settings) -> Trackers:
        client = type(self.trackers)(settings=settings)
        client._selecting = self.trackers._selecting
        return client

    def default_zone(self, zone: str) -> None:
        """Put the peer in ``zone``, or in none for "", unless it was given a zone. Downloads that
        have begun keep theirs."""
        self.zone = self.settings.zone or zone
        self.service.set_zone(self.zone)

    def add_pages(self, handle: Handler) -> None:
        """Let ``handle`` answer the HTTP requests that are for neither metrics nor health."""
        if self.monitoring is not None:
            self.monitoring.add_pages(handle)

    def close(self) -> None:
        """End the running calls, and then close the parts, as :meth:`peer.peer.Peer.close` says."""
        if self.process == os.getpid():
            close_outside_collector(
                partial(self.fetcher.work.close, self.service.close, self._close)
            )

    def _close(self) -> None:
        if self.monitoring is not None:
            self.monitoring.close()
        self.origins.stop_serving()
        if (opener := self.openers.pop(self.process, None)) is not None:
            opener.release()
        self.service.close()
        self.scope.close()
        self.fetcher.sources.pool.close()
        self.origins.known.spools.clear()
        self._close_trackers()

    def _close_trackers(self) -> None:
        if self.owns_trackers:
            self.owns_trackers = False
            self.trackers.close()


def new_peer_id() -> str:
    return f"{host_name()}-{os.getpid()}-{secrets.token_hex(4)}"


def _with_rates(limits: PeerLimits, settings: Settings) -> PeerLimits:
    """Return ``limits`` with the upload and download rates that ``settings`` sets."""
    rates = {"up_bytes_s": settings.up_bytes_s, "down_bytes_s": settings.down_bytes_s}
    given: dict[str, Any] = {name: rate for name, rate in rates.items() if rate is not None}
    return dataclasses.replace(limits, **given)


def _identity_of(client: Trackers, pieces: PieceEncryption) -> PeerTls | None:
    """Return the TLS setup for connections to peers, from the client's certificate and tickets.
    None means that the client has no identity."""
    return (
        None
        if client.identity is None
        else PeerTls(client.identity, pieces, SwarmClient(client).tickets)
    )


def _own_id(peer: str, tls: PeerTls | None) -> str:
    """The id for ``peer`` that only the owner of this identity can use."""
    suffix = "" if tls is None else tls.tickets.holder.peer_suffix
    return check_peer(peer.removesuffix(suffix) + suffix)

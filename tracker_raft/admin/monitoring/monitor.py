"""Watches one tracker from the inside, for its HTTP port and for the other trackers.

The port needs libraries that take 50 ms to load. They are loaded in a thread once the tracker
serves, while the socket listens already.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable

from tracker_raft.admin.monitoring.fleet_view import FleetView
from tracker_raft.admin.monitoring.https import load_given
from tracker_raft.admin.monitoring.members import MemberReports
from tracker_raft.admin.monitoring.site import Site
from tracker_raft.admin.monitoring.source import TrackerParts
from tracker_raft.admin.monitoring.stats import Measured, Stats
from tracker_raft.config import Address, HttpConfig
from tracker_raft.errors import LocalError
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.wire import Message
from tracker_raft.support.http.documents import Document
from tracker_raft.support.net import sockets
from tracker_raft.support.net.own_addresses import loopback
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system import tasks

log = logging.getLogger(__name__)

LOOK_S, REST_S = 0.1, 0.5
"""The intervals between checks for a new leader or a broken link: while somebody watches, and
otherwise."""


async def listen(config: HttpConfig | None) -> list[socket.socket]:
    """Listen on the HTTP address; nothing if there is none.

    The default address may be in use, for example by another tracker: then any free port will do,
    and no port is no reason not to start. Raises :class:`LocalError` for an address that was set,
    and for a certificate that cannot be used.
    """
    if config is None:
        return []
    if config.certificate is not None:
        load_given(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), config.certificate, config.key)
    try:
        return await sockets.listeners(config.bind)
    except OSError as error:
        if not config.is_default:
            raise LocalError(
                f"cannot listen on HTTP address {config.bind}: {error.strerror or error}; nothing "
                f"was started"
            ) from error
    try:
        return await sockets.listeners(Address(loopback(), 0))
    except OSError as error:
        log.warning("no HTTP port: %s", error.strerror or error)
        return []


def address_of(listening: list[socket.socket], everywhere: str) -> str:
    """The address of these sockets; ``everywhere``: the host, if they listen on all addresses."""
    if not listening:
        return ""
    host, port, *_ = listening[0].getsockname()
    return str(Address(everywhere if host in ("0.0.0.0", "::") else host, port))


class Monitor:
    """Watches one tracker, exchanges reports with the others, and serves its HTTP port."""

    def __init__(self, source: TrackerParts, make_fleet: Callable[[Measured], FleetView]) -> None:
        """``make_fleet`` builds the view of hosts and rollouts, which shares the measurements."""
        self.source = source
        self.reports = MemberReports(source.report, time.monotonic, lambda: source.replica.commit)
        self.measured = Measured(self.reports)
        self._fleet = make_fleet(self.measured)
        self.stats = Document(Stats(source, self.measured, self._fleet).make)
        source.links.pings = self._report_to
        source.links.on_ping = self._received
        self._listening: list[socket.socket] = []
        self._boundary = source.replica.boundary
        self._task: asyncio.Task[None] | None = None
        self._site: Site | None = None

    async def listen(self) -> str:
        """Open the HTTP port; it answers after :meth:`start`. Returns its address, empty for none.
        Raises :class:`LocalError`."""
        config = self.source.config
        self._listening = await listen(config.http)
        self.source.http = address_of(self._listening, config.client_advertised.host)
        return self.source.http

    async def stats_for(self, actor: Actor | None) -> bytes:
        """The document of ``stats``, as far as ``actor`` may see it."""
        if actor is None or actor.is_operator:
            return await self.stats.get()
        return await self._fleet.stats_for(actor)

    def is_in_step(self) -> bool:
        """Whether this tracker has caught up, and is linked with all that the leader reaches."""
        source = self.source
        return source.has_caught_up(self.reports) and not source.missing_links(self.reports)

    def start(self) -> None:
        """Start the task that watches the tracker. It also serves HTTP."""
        loop = asyncio.get_running_loop()
        self._task = tasks.lasting(loop, self._boundary, "monitoring", self._watch)

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
        if self._site is not None:
            self._site.close()
        for one in self._listening:
            one.close()

    def _report_to(self, node: str) -> Message:
        """Return the report to add to a ping to ``node``. An error is only logged, so that it does
        not break the link."""
        try:
            return {**self.reports.ping(node), "links": self.source.links.connected}
        except Exception as error:  # noqa: BLE001 the boundary
            self._boundary.met("a report to a tracker", error)
            return {}

    def _received(self, node: str, message: Message) -> None:
        """Record the report in a ping from the tracker ``node``. An error is only logged."""
        try:
            self.reports.received(node, message)
        except Exception as error:  # noqa: BLE001 the boundary
            self._boundary.met("a report of a tracker", error)

    async def _watch(self) -> None:
        if self._listening and self._site is None:
            site = Site(self.source, self.measured, self.stats, self._fleet)
            await site.https.refresh()
            self._site = site
            site.port.serve(self._listening)
            log.info("serving HTTP on %s", self.source.http)
        loop = asyncio.get_running_loop()
        happened = False
        while True:
            self.source.note_actions()
            self._fleet.note_events()
            view = self.source.view()
            happened |= self.source.events.look(view, round(time.time() * 1000))
            self.reports.keep(set(view.members))
            is_watched = self.measured.is_watched()
            if not self.source.is_electing():
                if is_watched:
                    self.measured.unseeded.look(self.source.replica.machine.overview())
                    self._fleet.look()
                if self._site is not None:
                    await self._site.step(happened=happened)
                    happened = False
            due_s = loop.time() + (LOOK_S if is_watched else tasks.until_tick_s(REST_S))
            await asyncio.sleep(due_s - loop.time())
            self.measured.loop_delays.observe(max(loop.time() - due_s, 0.0))

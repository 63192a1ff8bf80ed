"""Builds and runs one tracker on an event loop.

:class:`Tracker` recovers the data directory, and creates the links to the other trackers, the Raft
replica, the server for clients and the monitoring. Each part is created here and passed to the
parts that use it. :mod:`.tracker_node` gives it a thread.
"""

from __future__ import annotations

import asyncio
import logging
import os
import secrets
from collections.abc import Callable
from contextlib import AsyncExitStack, closing
from copy import replace
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from tracker_raft.admin.monitoring.monitor import Monitor
from tracker_raft.admin.monitoring.source import DiskFacts, TrackerParts
from tracker_raft.config import NodeConfig
from tracker_raft.errors import LocalError, Removed
from tracker_raft.fleet.monitoring.monitor import FleetMonitor
from tracker_raft.fleet.server.requests import AgentRequests
from tracker_raft.identity.credentials import DIRECTORY, Credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.protection import Protection
from tracker_raft.node.acceptance import AcceptanceMonitor
from tracker_raft.node.displacement import Displacement
from tracker_raft.origins.mirror_counts import MirrorUse
from tracker_raft.origins.server import MirrorRequests
from tracker_raft.raft.log.directory import Directory, DiskWriter, ThreadWriter
from tracker_raft.raft.log.inline_sync import DiskTrust
from tracker_raft.raft.log.segments import Identity
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.startup.data_directory import REMOVED_NAME, why_removed
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.startup.stored_members import StoredMembers
from tracker_raft.raft.startup.unused import forget_other_name
from tracker_raft.raft.transport.link_tls import LinkTls
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.server.admin import Admin
from tracker_raft.server.own_identity import OwnIdentity
from tracker_raft.server.requests import Requests
from tracker_raft.server.server import Server
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.system import descriptors, real_time, tasks
from tracker_raft.support.system.native import files
from tracker_raft.support.system.own_files import open_own
from tracker_raft.versions import NEWEST

log = logging.getLogger(__name__)

LOOK_S = 2.0
"""The interval between checks that the data directory still exists."""
DRAIN_S = 1.0
"""The time that requests in progress get to finish when the tracker stops."""


def within_descriptors(config: NodeConfig, limit: int, *, is_shared: bool = False) -> NodeConfig:
    """Reduce the limits of client connections to what the ``limit`` of open files allows. A tracker
    that shares its process leaves half of the descriptors to the program."""
    available = limit // 2 if is_shared else limit
    limits = config.limits
    wanted, pending = limits.client_connections_max, limits.client_pending_max
    left, raft = descriptors.for_clients(available, wanted + pending)
    pending = min(pending, max(left // 4, 1))
    served = min(wanted, max(left - pending, 1))
    if served < wanted:
        log.log(
            logging.INFO if is_shared else logging.WARNING,
            "the limit of open files is %d (ulimit -n, LimitNOFILE): this tracker serves at most "
            "%d clients instead of %d",
            limit,
            served,
            wanted,
        )
    limits = replace(
        limits,
        client_connections_max=served,
        client_pending_max=pending,
        raft_pending_max=min(limits.raft_pending_max, raft),
    )
    return replace(config, limits=limits)


def require_there(directory: Path, held: int) -> None:
    """Raise :class:`OSError` if ``directory`` is no longer the one open as descriptor ``held``.

    Deleted files can still be written and synced without an error, but their data is lost.
    """
    try:
        there = os.path.samestat(directory.stat(), os.fstat(held))
    except FileNotFoundError:
        there = False
    if not there:
        raise OSError(
            f"data directory {directory} was removed or moved while it was in use: new data would "
            f"be lost"
        )


def credentials_of(config: NodeConfig) -> Credentials | None:
    """Load the credentials of this tracker, or return None if the cluster has no identity. Raises
    :class:`LocalError` if they are not this tracker's."""
    if config.identity is None:
        return None
    credentials = Credentials(config.identity)
    owner = credentials.principal
    if owner.role is not AccessRole.TRACKER or owner.name != config.node:
        raise LocalError(
            f"{config.identity} has the certificate of {owner}, expected that of tracker "
            f"{config.node}; nothing was started"
        )
    return credentials


class TrackerServices:
    """The :class:`~tracker_raft.server.services.Services` of the fleet and the origins."""

    def __init__(self) -> None:
        self.mirror_use = MirrorUse(asyncio.get_running_loop().time)

    def agents(self, requests: Requests) -> AgentRequests:
        return AgentRequests(requests)

    def mirrors(self, requests: Requests) -> MirrorRequests:
        return MirrorRequests(self.mirror_use, requests)


class Tracker:
    """One tracker. It creates its parts and connects them. Only :attr:`leads` may be read outside
    its event loop."""

    def __init__(self, config: NodeConfig, *, is_embedded: bool = False) -> None:
        """Prepare a tracker. An embedded one stops when it is shut out, so that its program learns
        of it."""
        self.config = self._given = config
        self.is_embedded = is_embedded
        self._may_rename = config.takes_name
        self._new_name: str | None = None
        self._standing: AcceptanceMonitor | None = None
        self.boot = secrets.token_hex(8)
        self.boundary = Boundary()
        self._stop = asyncio.Event()
        self._failure: str | None = None
        self._replica: Replica | None = None
        self._monitoring: Monitor | None = None
        self._disk = DiskFacts()

    async def serve(self, loaded: Callable[[], None], bound: Callable[[], None]) -> None:
        """Start, serve until :meth:`stop`, and free all parts. The caller holds the lock of the
        data directory. This calls ``loaded`` once the state is in memory, and ``bound`` once the
        ports are open.

        Raises :class:`LocalError` (a port is in use, the disk failed), :class:`Damaged` or
        :class:`Unsupported` (invalid data in the directory), or :class:`Removed`.
        """
        await self._serve(loaded, bound)
        if self._new_name is not None:
            log.info("starts again as a tracker of cluster %s", self._new_name)
            self.config = replace(
                self._given, cluster=self._new_name, takes_name=False, may_found=False
            )
            self._monitoring = None
            self._stop.clear()
            await self._serve(lambda: None, lambda: None)

    async def _serve(self, loaded: Callable[[], None], bound: Callable[[], None]) -> None:
        config = self.config
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unhandled)
        if reason := why_removed(config.data_dir):
            raise Removed(f"{reason}; nothing was started")
        async with AsyncExitStack() as parts:
            storage = parts.enter_context(closing(Directory(config.data_dir)))
            if config.by_secret:
                forget_other_name(storage, config.cluster)
            identity = Identity(config.cluster, config.node, storage_id=secrets.token_hex(8))
            recovered = recover(storage, identity)
            loaded()
            # A second handle: identities are written on the event loop, the journal by the writer.
            beside = parts.enter_context(closing(Directory(config.data_dir)))
            stored = StoredMembers(beside, recovered)
            config = self.config = stored.applied_to(config)
            storage_id = recovered.journal.identity.storage_id
            protection = Protection(credentials_of(config))
            held = files.open(config.data_dir, os.O_RDONLY | files.DIRECTORY)
            parts.callback(os.close, held)
            writer = ThreadWriter(loop.call_soon_threadsafe, DiskTrust(), loop.time)
            parts.callback(writer.close)
            tls = LinkTls(protection, self._is_revoked, self._has_certificate)
            links = TcpLinks(config, self.boot, storage_id, stored.known, self.boundary, tls)
            parts.push_async_callback(links.close)
            if cut_bytes := recovered.journal.bytes_cut:
                log.warning("journal: cut off %d bytes of a torn write", cut_bytes)
            replica = self._replica = Replica(
                config,
                recovered=replace(recovered, stored_history=stored.history),
                storage=storage,
                writer=writer,
                links=links,
                scheduler=loop,
                on_fatal=self._failed,
                boundary=self.boundary,
                wall_ms=lambda: real_time.time_ns() // 1_000_000,
            )
            parts.callback(replica.close)
            links.owner = replica
            standing = self._standing = AcceptanceMonitor(config, replica, links, self, loop.time)
            parts.callback(standing.close)
            services = TrackerServices()
            own, control, server = self._make_server(replica, links, protection, standing, services)
            parts.callback(control.close)
            parts.push_async_callback(server.close)
            parts.callback(replica.close)  # first, so that the server sends its refusals
            parts.callback(own.close)
            parts.enter_context(closing(self._hear_callers(replica, links, server)))
            source = TrackerParts(
                config, replica, links, server, own, lambda: self._disk, writer.syncs
            )
            fleet = partial(FleetMonitor, source, mirrors=services.mirror_use)
            monitoring = self._monitoring = parts.enter_context(closing(Monitor(source, fleet)))
            recovered.journal.sync()  # durable before others learn the identity of this directory
            control.why_withdrawn = lambda: server.why_withdrawn
            control.http = await monitoring.listen()
            await server.start()
            await links.start()
            own.start()
            monitoring.start()
            control.stats = monitoring.stats_for
            parts.callback(self._serves(writer, loop, held))
            bound()
            await self._stop.wait()
            await self._leave(control, server)
        if self._failure is not None:
            self._stopped(self._failure, removed=replica.removed)

    def stop(self) -> None:
        """Make :meth:`serve` transfer leadership, finish the requests in progress, and return."""
        self._may_rename, self._new_name = False, None
        self._stop.set()

    def shut_out(self, reason: str) -> None:
        if self.is_embedded:
            self._failed(reason)
        else:
            log.error("this tracker cannot take part: %s", reason)

    def rename(self, cluster: str) -> None:
        if self._may_rename:
            self._may_rename, self._new_name = False, cluster
            self._stop.set()

    @property
    def leads(self) -> bool:
        """Whether this tracker is the leader, as far as it knows."""
        return self._replica is not None and self._failure is None and self._replica.leads

    def why_not_ready(self) -> str:
        """Say what this tracker waits for before it is a full member, or return an empty text."""
        if self._monitoring is None or self._standing is None:
            return "it is still starting"
        source = self._monitoring.source
        replica, links = source.replica, source.links
        if source.server.why_withdrawn:
            return source.server.why_withdrawn
        members = [one.node for one in links.allowed.in_force.configuration.members]
        others = [node for node in members if node != self.config.node]
        refusals = "".join(f"; {why}" for why in dict.fromkeys(links.refused.values()))
        if not replica.membership.votes:
            return f"{self._standing.why_waiting()}{refusals}"
        if replica.leader is None:
            missing = ", ".join(node for node in others if not links.linked(node))
            return (
                f"it knows no leader{missing and f', and has no connection to {missing}'}{refusals}"
            )
        own = source.identity.protection.credentials
        is_known = own is None or replica.machine.key_left_ms(own.principal.key) > 0
        is_raised = replica.machine.version >= min([NEWEST, *map(links.newest_version, others)])
        if not (is_known and is_raised and self._monitoring.is_in_step()):
            return "it has not caught up with the leader, or lacks a connection that the leader has"
        return ""

    def _make_server(
        self,
        replica: Replica,
        links: TcpLinks,
        protection: Protection,
        standing: AcceptanceMonitor,
        services: TrackerServices,
    ) -> tuple[OwnIdentity, Admin, Server]:
        """Create the tracker's own identity, its handler of control operations, and the server for
        clients."""
        config = self.config
        place = config.identity or config.data_dir / DIRECTORY
        own = OwnIdentity(place, protection, replica, links, self.boundary)
        control = Admin(config, self.boot, replica, links, own)
        server = Server(
            config,
            replica=replica,
            trackers=lambda: links.trackers or standing.trackers,
            admin=control.request,
            services=services,
            boundary=self.boundary,
            protection=protection,
            is_revoked=self._is_revoked,
            revocations=lambda: (replica.machine, replica.machine.revocations),
        )
        return own, control, server

    def _hear_callers(self, replica: Replica, links: TcpLinks, server: Server) -> Displacement:
        """Let the hellos of other trackers show that this one belongs to an existing cluster."""
        displacement = Displacement(replica, server, self.shut_out)

        def called(hello: NodeHello) -> None:
            replica.called_by(hello)
            displacement.called_by(hello)

        links.on_called, links.hello = called, lambda: replica.introduced(links.me)
        return displacement

    def _has_certificate(self, node: str) -> bool:
        """Whether the tracker ``node`` has a certificate."""
        return self._replica is not None and self._replica.machine.has_certificate(node)

    def _is_revoked(self, key: str) -> bool:
        """Whether the key of a principal was revoked."""
        return self._replica is not None and self._replica.machine.is_revoked(key)

    async def _leave(self, control: Admin, server: Server) -> None:
        """Transfer leadership and finish requests in progress, unless this tracker failed."""
        log.info("stopping")
        if self._failure is None:
            await control.leave()
            await server.drain(DRAIN_S)

    def _serves(
        self, writer: DiskWriter, loop: asyncio.AbstractEventLoop, held: int
    ) -> Callable[[], None]:
        """Log that the tracker serves, and stop it when its data directory is gone. The writer's
        thread checks that, because a hanging disk must not block the event loop. Return the
        function that ends the checks."""
        config, ended = self.config, asyncio.Event()
        log.info("serving clients on %s, trackers on %s", config.client_bind, config.raft_bind)

        def look() -> None:
            if not ended.is_set():
                writer.run(partial(self._look_at_disk, held), looked)

        def looked(error: OSError | None) -> None:
            if error is None:
                loop.call_later(tasks.until_tick_s(LOOK_S), look)
            else:
                self._failed(str(error))

        look()
        return ended.set

    def _look_at_disk(self, held: int) -> None:
        """Refresh the facts about the disk. Raises :class:`OSError` if the data directory is no
        longer the one open as descriptor ``held``."""
        try:
            self._disk = DiskFacts.of(self.config.data_dir)
        finally:  # this names the cause if the directory has just gone
            require_there(self.config.data_dir, held)

    def _stopped(self, reason: str, *, removed: bool) -> NoReturn:
        if removed:
            flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
            place = open_own(self.config.data_dir / REMOVED_NAME, flags)
            with os.fdopen(place, "w", encoding="utf-8") as marked:
                marked.write(reason + "\n")
            raise Removed(reason)
        raise LocalError(f"node {self.config.node} stopped: {reason}")

    def _unhandled(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Handle an exception of a callback or a task that nothing else caught. Only that callback
        ends."""
        error = context.get("exception")
        if isinstance(error, Exception):
            self.boundary.met("loop", error)
        else:
            log.error("loop: %s", context.get("message"))

    def _failed(self, reason: str) -> None:
        self._failure = reason
        self._stop.set()

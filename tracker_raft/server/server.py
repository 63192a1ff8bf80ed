"""The client port of one tracker: its connections, from start to shutdown.

:mod:`tracker_raft.server.requests` runs their requests.
"""

from __future__ import annotations

import asyncio
import math
import ssl
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

import msgpack

from tracker_raft.config import PROTOCOL_VERSION, NodeConfig
from tracker_raft.errors import Busy, Forbidden, LocalError, P2PError, Unavailable
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import Principal
from tracker_raft.identity.protection import Protection
from tracker_raft.identity.tickets import TicketSigner
from tracker_raft.protocol import wire
from tracker_raft.protocol.envelope import WIDE_TAGS
from tracker_raft.protocol.founding import Founding
from tracker_raft.raft.proposals.pending import ReplyCallback
from tracker_raft.raft.replica import Replica
from tracker_raft.server.buffers import Buffers
from tracker_raft.server.connection import MEMBERS_FEATURE, ClientConnection
from tracker_raft.server.founding_check import FoundingCheck
from tracker_raft.server.requests import AdminCallback, Requests
from tracker_raft.server.services import ClientRequest, Services
from tracker_raft.server.time_slices import RoundBudget
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net.acceptor import CLEAR_REFUSAL, Acceptor
from tracker_raft.support.net.admission import Admission, AdmissionLimits, is_local
from tracker_raft.support.net.budgets import BudgetUse
from tracker_raft.support.net.local_users import for_other_user
from tracker_raft.support.output.rare_log import RareLog
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system import tasks
from tracker_raft.versions import SOFTWARE

RENEW_PERIOD_S = 1.0
FEATURES: tuple[str, ...] = (MEMBERS_FEATURE, WIDE_TAGS)
NOTIFIED_PER_ITERATION = 200
"""The number of connections that are notified of new members in one iteration of the event loop."""
CHECKED_PER_ITERATION = 1000
"""The number of connections whose certificate is checked in one iteration of the event loop."""
LOCAL_PLACES = 16
"""Connections reserved for clients on this machine, so that its operator can always connect."""


class Certified(Protocol):
    """The fields of a connection that describe its certificate."""

    principal: Principal | None
    certificate_ends_s: float
    tls_context: ssl.SSLContext | None


class Server:
    """Serves the clients of one tracker.

    ``admin`` answers administrative requests, and ``services`` those of the other parts.
    ``protection`` says who may connect; the rights of each connection with TLS are checked.
    ``is_revoked`` takes the key of a principal, and ``revocations`` returns another value whenever
    it may give another answer.
    """

    def __init__(
        self,
        config: NodeConfig,
        *,
        replica: Replica,
        trackers: Callable[[], list[str]],
        admin: AdminCallback,
        services: Services,
        boundary: Boundary,
        protection: Protection | None = None,
        is_revoked: Callable[[str], bool] = lambda key: False,
        revocations: Callable[[], object] = object,
    ) -> None:
        self._protection = protection or Protection()
        self._ticket_signer: TicketSigner | None = None
        self._tls()  # raises now what would keep clients from connecting
        self._is_revoked, self._revocations = is_revoked, revocations
        self.config = config
        self.boundary = boundary
        self.limits = config.limits
        self.loop = asyncio.get_running_loop()
        self.seldom = RareLog(self.loop.time)
        self.connections: set[ClientConnection] = set()
        self.rounds = RoundBudget(self.loop, boundary, replica.take_requested_step)
        self.buffers = Buffers(self.loop, config.limits)
        self.requests = Requests(
            self.loop,
            limits=config.limits,
            bind=config.client_bind,
            replica=replica,
            admin=admin,
            rounds=self.rounds,
            boundary=boundary,
            signer=self._signer,
            services=services,
        )
        self._founding = FoundingCheck(self.requests)
        self._busy: Busy | None = None
        self._busy_packed = b""
        self._replica = replica
        self._writes = replica.admission
        self.members_index = replica.members_index
        self._trackers = trackers
        limits = AdmissionLimits(
            self.limits.client_connections_max,
            self.limits.client_pending_max,
            kept=min(LOCAL_PLACES, self.limits.client_connections_max // 4),
            hello_s=self.limits.hello_timeout_s,
        )
        self._admission = Admission(limits, is_kept=is_local)
        self._acceptor = Acceptor(
            self._admission,
            partial(ClientConnection, self),
            what="client port",
            says=self._refused,
            tls=self._tls,
            clear=lambda: self._protection.accepts_clear,
            is_private=config.is_private,
        )
        self._checked: object = None
        """The :meth:`_grounds` on which all connections were last found valid."""
        self._valid_until_s = math.inf
        """The Unix time at which the first certificate of a connection ends."""
        self._contexts: dict[ssl.SSLContext, None] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._notified_members = 0
        """Log index of the configuration that all clients were notified of."""

    async def start(self) -> None:
        """Open the port. Raises :class:`LocalError`."""
        bind = self.config.client_bind
        try:
            await self._acceptor.listen(bind, backlog=1024)
        except OSError as error:
            raise LocalError(
                f"cannot listen on client address {bind}: {error.strerror or error}. Set --listen "
                f"to an address of this machine and a free port"
            ) from error
        self._tasks.append(self.loop.create_task(self._run_every_second()))

    def _tls(self) -> ssl.SSLContext | None:
        """Return the TLS context for accepting clients, if there is one. It admits a client without
        a certificate, which may then join."""
        return self._protection.accept(Trust.CLIENTS, Trust.TRACKERS, anonymous=True)

    def _signer(self) -> TicketSigner | None:
        """Return the signer of peers' tickets, or None if the cluster has no identity."""
        own = self._protection.credentials
        if self._ticket_signer is None and own is not None:
            self._ticket_signer = TicketSigner(own)
        return self._ticket_signer

    async def drain(self, patience_s: float) -> None:
        """Refuse new requests, and wait up to ``patience_s`` for those in progress."""
        self._acceptor.close()
        self.requests.stop()
        until_s = self.loop.time() + patience_s
        # Polling is simpler than an event for "no connection has a request in progress".
        while self.loop.time() < until_s and any(one.in_flight for one in self.connections):  # noqa: ASYNC110
            await asyncio.sleep(0.002)

    async def close(self) -> None:
        """Close the port and all connections, after sending pending replies."""
        self._acceptor.close()
        for task in self._tasks:
            task.cancel()
        self.requests.stop()
        await self._notify_members()
        self.buffers.close()
        for connection in list(self.connections):
            connection.close()
        await asyncio.sleep(0)

    def hello(self) -> dict[str, Any]:
        said = {
            "protocol": PROTOCOL_VERSION,
            "release": SOFTWARE,
            "features": list(FEATURES),
            "node": self.config.node,
            "cluster": self.config.cluster,
            "trackers": self.trackers(),
            "members": self.members_index(),
            "election_timeout_set_ms": round(self.config.timing.election_timeout_s * 1000),
        }
        if self._protection.credentials is not None:
            said["authorities"] = self._protection.credentials.trusted
        if self.config.is_private:
            said["private"] = True
        return said

    def founding(self, known: int) -> Founding | None:
        return self._founding.stated(known)

    @property
    def why_withdrawn(self) -> str:
        """Why this tracker serves no clients, or empty if it does."""
        return self._founding.why_withdrawn

    def withdraw(self, why: str) -> None:
        """Answer only questions about this tracker from now on. An empty ``why`` ends that."""
        self._founding.why_withdrawn = why
        for connection in list(self.connections):  # they have the founding, or wait for it
            connection.close()

    def budgets(self) -> list[BudgetUse]:
        """The use of the limits that clients share."""
        buffers = self.buffers
        return [
            *self._admission.uses("clients"),
            *self._replica.budgets(),
            self.requests.watches.use("watches"),
            buffers.incoming.use("incoming_bytes"),
            buffers.unsent.use("unread_bytes"),
        ]

    def trackers(self) -> list[str]:
        return [] if self.why_withdrawn else self._trackers()

    def refusal(self) -> bytes | None:
        """Return the ``busy`` reply that all writes now get, packed without the map header and the
        id. None means that writes are accepted."""
        if self._writes.under_way < self._writes.limit:
            return None
        busy = None if self.requests.stopping else self._replica.admission_refusal()
        if busy is None:
            return None
        if busy is not self._busy:
            self._busy = busy
            packed: bytes = msgpack.packb(busy.to_wire())
            self._busy_packed = packed[1:]
        return self._busy_packed

    def _refused(self, error: P2PError) -> bytes:
        return wire.encode({"id": 0, **error.to_wire()}, self.limits.client_frame_bytes_max)

    def greet(self, connection: ClientConnection) -> None:
        """Admit a connection that has sent its hello. Raises :class:`Busy` at the connection limit,
        and the errors of :meth:`require_valid`.

        A connection without a certificate stays pending: it may only join, within the time for a
        hello, and takes no place from others.
        """
        self.require_valid(connection)
        if connection.place is not None and connection.place.other_user:
            raise Forbidden(for_other_user("tracker", connection.place.other_user))
        self._valid_until_s = min(self._valid_until_s, connection.certificate_ends_s)
        if connection.tls_context is not None:
            self._contexts[connection.tls_context] = None
        if connection.place is not None and not self.is_stranger(connection):
            self._acceptor.greet(connection.place)

    def is_stranger(self, connection: ClientConnection) -> bool:
        """Return whether a connection uses TLS without a certificate."""
        return connection.tls_context is not None and connection.principal is None

    def require_valid(self, connection: Certified) -> None:
        """Raise :class:`Forbidden` for a revoked certificate, or none where one is required. Raise
        :class:`Unavailable` for one that has ended, or whose authority was replaced: a client that
        renewed it connects again."""
        own, context = self._protection.credentials, connection.tls_context
        if context is None:
            if not self._protection.accepts_clear:
                raise Forbidden(CLEAR_REFUSAL)
            return
        if connection.certificate_ends_s <= time.time():
            raise Unavailable("the certificate of this connection has ended; connect again")
        if own is not None and not own.is_current(context):
            raise Unavailable("the cluster has replaced its authorities; connect again")
        principal = connection.principal
        if principal is not None and self._is_revoked(principal.key):
            raise Forbidden(
                f"the certificate of {principal} was revoked. An operator can give you a join "
                f"token for 'p2p-cluster join --replace TOKEN'"
            )

    def explained(self, reply: dict[str, Any]) -> dict[str, Any]:
        """Return a ``no_leader`` reply with the cause added, if this tracker's disk is full or it
        has no file descriptors left."""
        if not self._replica.journal.full:
            return reply
        why = f"the disk of {self.config.node} is full"
        if self._replica.journal.lacks_descriptors:
            why = f"{self.config.node} has no file descriptors left"
        return {**reply, "message": f"{reply['message']}; {why}"}

    def lost(self, connection: ClientConnection) -> None:
        """Drop the pending requests of a closed connection."""
        if connection.place is not None:
            self._acceptor.leave(connection.place)
        self.connections.discard(connection)
        self.buffers.gone(connection)
        self.requests.forget(connection)

    def request(
        self,
        message: wire.Message,
        read_s: float,
        answer: ReplyCallback,
        connection: ClientConnection,
    ) -> None:
        """Run one request and call ``answer`` once, now or later. Refusals may be raised instead.

        ``read_s`` is the loop time at which the request was received. Its deadline counts from
        then.
        """
        if self._protection.credentials is not None:
            self.require_valid(connection)
        request = ClientRequest(message, read_s, answer, connection)
        if connection.has_founding:
            self.requests.run(request)
        else:
            self._founding.run(request)

    async def _notify_members(self) -> None:
        """Notify idle clients and watches of new members."""
        index = self.members_index()
        if index == self._notified_members:
            return
        self._notified_members = index
        for number, connection in enumerate(list(self.connections), 1):
            self.boundary.guard("members", connection.notify_members)
            if number % NOTIFIED_PER_ITERATION == 0:
                await asyncio.sleep(0)

    def _grounds(self) -> object:
        """Return what decides, besides the date, whether the open connections are valid."""
        own = self._protection.credentials
        current = [own is not None and own.is_current(one) for one in self._contexts]
        return self._revocations(), self._protection.accepts_clear, current

    async def _close_invalid(self) -> None:
        """Close connections whose certificate does not count any more, once their requests are
        answered. The refusal would tell the client that none of them was run.

        All connections are checked only after a change that can make one invalid.
        """
        if self._protection.credentials is None:
            return
        if self._grounds() == self._checked and time.time() < self._valid_until_s:
            return
        self._contexts = {one.tls_context: None for one in self.connections if one.tls_context}
        self._checked, self._valid_until_s = self._grounds(), math.inf
        for number, connection in enumerate(list(self.connections), 1):
            try:
                self.require_valid(connection)
                self._valid_until_s = min(self._valid_until_s, connection.certificate_ends_s)
            except P2PError as error:
                self._checked = None  # until it is closed
                if isinstance(error, Forbidden):  # else a watch would go on for minutes
                    self.requests.end_watches(connection, error)
                if connection.idle_since_s() is not None:
                    connection.give_up(error)
            if number % CHECKED_PER_ITERATION == 0:
                await asyncio.sleep(0)

    async def _run_every_second(self) -> None:
        while True:
            await asyncio.sleep(tasks.until_tick_s(RENEW_PERIOD_S))
            await self._notify_members()
            await self._close_invalid()
            self.boundary.guard("renewals", self.requests.each_second)

"""The paths of a tracker's HTTP port, and who may see each.

=====================  ===================================================  ================
path                   shows                                                to
=====================  ===================================================  ================
``/livez``             whether the event loop runs                          everybody
``/readyz[/CHECK]``    whether it can serve clients                         everybody
``/metrics``           numbers for Prometheus                               every principal
``/stats, /events``    names of files, addresses of peers                   certificates
``/``                  the live page, which shows ``/events``               certificates
``/link``              a new secret link to these, for a browser            certificates
=====================  ===================================================  ================

Readers and publishers get only the rollouts and hosts that they may see (:mod:`fleet_view`).
Without a certificate, a connection from this machine counts as an operator's if it belongs to the
user who runs the tracker, or to root. In a cluster without identity, everybody counts as one.
"""

from __future__ import annotations

import asyncio
import json
import socket
import time
from dataclasses import replace
from enum import IntEnum
from importlib import resources
from typing import Final
from weakref import WeakKeyDictionary, WeakValueDictionary

from tracker_raft.admin.monitoring import health, metrics, page_links
from tracker_raft.admin.monitoring.fleet_view import FleetView
from tracker_raft.admin.monitoring.https import Https
from tracker_raft.admin.monitoring.page_links import Caller, PageLinks
from tracker_raft.admin.monitoring.source import TrackerParts
from tracker_raft.admin.monitoring.stats import Measured
from tracker_raft.config import is_loopback
from tracker_raft.errors import Forbidden, P2PError
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.operation import Level
from tracker_raft.support.http import exposition
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.documents import Document
from tracker_raft.support.http.messages import (
    EVENTS,
    HTML,
    JSON,
    Request,
    Response,
    is_own_host,
    said,
)
from tracker_raft.support.http.port import HttpPort
from tracker_raft.support.http.streams import EventStream, event
from tracker_raft.support.net.local_users import is_own_user

PUSH_S: Final = 1.0
"""Time between two documents on ``/events``, unless something happens."""
VIEWERS_MAX: Final = 24
"""The most live pages that may be open on one tracker. Each holds a connection, and the other
connections are for health checks and metrics."""
USER_VIEWERS_MAX: Final = 16
"""The most open live pages of readers and publishers. The rest is left to operators."""
READ_S: Final = 1.0
"""The time limit of the read by which ``/readyz`` checks that clients can be served."""
PAGE: Final = {
    ".html": HTML,
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
}
"""The content types of the live page's files, by suffix."""
ENDED: Final = "this link has ended; get another one from 'p2p-cluster page'"


class Audience(IntEnum):
    """The classes of HTTP callers, ordered by how much they may see."""

    STRANGER = 0
    LOCAL = 1
    """Another user of this machine, without a certificate."""
    USER = 2
    """A reader or a publisher."""
    OPERATOR = 3


class Site:
    """Routes the HTTP requests of one tracker, and checks who may see each path."""

    def __init__(
        self, source: TrackerParts, measured: Measured, stats: Document[bytes], fleet: FleetView
    ) -> None:
        self._source = source
        self._loop = asyncio.get_running_loop()
        config = source.config
        assert config.http is not None
        self._is_open = config.http.is_open
        self._is_local = is_loopback(config.http.bind.host)
        advertised = (config.client_advertised.host, config.http.bind.host, socket.gethostname())
        self._hosts = frozenset(host.lower() for host in (*advertised, config.node))
        self._measured = measured
        self._stats = stats
        self._metrics = Document(self._make_metrics)
        self._ready = Document(self._check)
        self._stream = EventStream()
        self._fleet = fleet
        self._user_streams = WeakValueDictionary[Actor, EventStream]()
        """The event stream of each reader and publisher, because each gets a document of its own. A
        stream lives as long as its connections hold it."""
        self._pushed_s = 0.0
        self._page = _page()
        self.https = Https(config.http, source.identity.protection, self._hosts)
        self._links = PageLinks()
        self._linked = WeakKeyDictionary[HttpConnection, str]()
        """The secret of the link in the last request of a connection."""
        self.port = HttpPort(
            self._respond,
            source.replica.boundary,
            tls=self.https.context,
            clear=self._accepts_clear,
            is_busy=source.is_electing,
        )

    def close(self) -> None:
        self.port.close()

    def _accepts_clear(self) -> bool:
        return self._is_open or self._is_local or self._source.identity.protection.accepts_clear

    async def step(self, *, happened: bool) -> None:
        """Refresh the certificate, and send ``/stats`` to the open pages if that is due. It is
        called several times a second. ``happened`` says that there is a new leader or another
        event, which is sent at once."""
        await self.https.refresh()
        now_s = self._loop.time()
        is_followed = self._stream.listeners or self._user_streams
        if not is_followed or not (happened or now_s >= self._pushed_s + PUSH_S):
            return
        self._pushed_s = now_s
        if self._stream.listeners:
            document = await (self._stats.make() if happened else self._stats.get())
            self._push(self._stream, document, Audience.OPERATOR)
        for actor, stream in [*self._user_streams.items()]:
            if stream.listeners:
                self._push(stream, await self._fleet.stats_for(actor), Audience.USER)

    def _push(self, stream: EventStream, document: bytes, least: Audience) -> None:
        """Send ``document`` to the listeners of ``stream``. First disconnect those whose rights
        have fallen below ``least``: a key was revoked, a certificate has ended, or the cluster now
        requires one."""
        for connection in [one for one in self.port.connections if one in stream.listeners]:
            try:
                audience = self._audience(connection)
            except P2PError:
                audience = Audience.STRANGER
            if audience < least:
                stream.leave(connection)
                connection.abort()
        stream.push(event(document))

    # -- requests ----------------------------------------------------------------------------------

    async def _respond(self, request: Request, connection: HttpConnection) -> Response:
        # With TLS a browser checks the name itself, so DNS rebinding fails.
        if connection.tls_context is None and not is_own_host(request.host, self._hosts):
            return said(421, f"this is not {request.host[:80]!a}; use the address of the tracker")
        request = self._without_link(request, connection)
        try:
            audience = self._audience(connection)
        except P2PError as error:
            return said(403, error.message, Connection="close")
        top, _, rest = request.path.removeprefix("/").partition("/")
        if top == "livez" and not rest:
            return health.respond({"loop": ""})
        if top == "readyz":
            return await self._readyz(request, rest, reasons=audience > Audience.STRANGER)
        if request.path == "/metrics" and audience > Audience.STRANGER:
            return Response(200, await self._metrics.get(), exposition.CONTENT_TYPE)
        if audience < Audience.USER:
            return said(403, self._refusal(connection))
        if request.path == f"/{page_links.TOP}":
            return self._new_link(connection)
        others = self._others()
        allowed = (("Access-Control-Allow-Origin", request.origin), ("Vary", "Origin"))
        headers = allowed if request.origin in others else ()
        user = self._user(connection) if audience is Audience.USER else None
        if request.path in ("/stats", "/events"):
            document = await (self._stats.get() if user is None else self._fleet.stats_for(user))
            if request.path == "/stats":
                return Response(200, document, JSON, headers)
            if refusal := self._lacks_room(user):
                return said(503, refusal)
            stream = self._stream
            if user is not None:
                stream = self._user_streams.setdefault(user, EventStream())
            return Response(200, event(document), EVENTS, headers, stream=stream)
        if (page := self._page.get(request.path)) is not None:
            return replace(page, connects=others)
        return said(404, "nothing is here; try /, /metrics, /stats, /events, /livez or /readyz")

    def _user(self, connection: HttpConnection) -> Actor:
        """The reader or publisher who asks, or who has made the link."""
        principal = self._caller(connection).principal
        assert principal is not None  # it is no stranger
        return Actor(str(principal.role), principal.name, principal.key, host="")

    def _lacks_room(self, user: Actor | None) -> str:
        """Return why no further live page may connect to this tracker, or empty text if one may."""
        users = sum(len(stream.listeners) for stream in self._user_streams.values())
        if users + len(self._stream.listeners) >= VIEWERS_MAX:
            return f"{VIEWERS_MAX} pages follow this tracker already; close one"
        if user is not None and users >= USER_VIEWERS_MAX:
            return f"{users} pages of readers and publishers follow this tracker already; close one"
        return ""

    def _without_link(self, request: Request, connection: HttpConnection) -> Request:
        """Strip ``/link/SECRET`` from the request's path, and note the secret for
        :meth:`_audience`."""
        self._linked.pop(connection, None)
        match request.path.split("/", 3):
            case ["", page_links.TOP, secret, rest] if connection.tls_context is not None:
                self._linked[connection] = secret
                return replace(request, path=f"/{rest}")
        return request

    def _new_link(self, connection: HttpConnection) -> Response:
        if connection.certificate is None or connection in self._linked:
            return said(403, "a link needs a certificate of the cluster; run 'p2p-cluster page'")
        path = self._links.make(self._caller(connection), self._loop.time())
        found = {"path": path, "valid_s": page_links.VALID_S, "fingerprint": self.https.fingerprint}
        return Response(200, json.dumps(found).encode(), JSON)

    def _caller(self, connection: HttpConnection) -> Caller:
        """Return who sends on a TLS connection: the maker of its secret link, or else the owner of
        its certificate. Raises :class:`Forbidden` for a link that has ended."""
        if (secret := self._linked.get(connection)) is not None:
            if (maker := self._links.maker_of(secret, self._loop.time())) is None:
                raise Forbidden(ENDED)
            return maker
        assert connection.tls_context is not None
        base = self.https.base_of(connection.tls_context)
        owner = Principal.of(connection.certificate) if connection.certificate else None
        return Caller(owner, connection.certificate_ends_s, base)

    def _others(self) -> tuple[str, ...]:
        """The HTTP ports of the other trackers, also of those that do not run: a page goes on with
        one of them when the tracker that it came from fails."""
        reports = map(self._measured.reports.of, self._source.view().members)
        return tuple(f"http://{one.http}" for one in reports if one is not None and one.http)

    async def _readyz(self, request: Request, name: str, *, reasons: bool) -> Response:
        checks = await self._ready.get()
        if name:
            return health.respond_one(checks, name, reasons=reasons)
        excluded = request.query.get("exclude", [])
        return health.respond(checks, excluded=excluded, reasons=reasons)

    def _audience(self, connection: HttpConnection) -> Audience:
        """Return the class of the caller, which decides what it may see. Raises :class:`P2PError`
        for a certificate that is no longer valid."""
        if self._is_open:
            return Audience.OPERATOR
        protection = self._source.identity.protection
        if connection.tls_context is None or protection.credentials is None:
            is_free = protection.accepts_clear and not self._source.config.is_private
            is_own = is_own_user(connection.place.source)
            return Audience.OPERATOR if is_free or is_own else Audience.LOCAL
        caller = self._caller(connection)
        self._source.server.require_valid(caller)
        if caller.principal is None:
            return Audience.STRANGER
        is_operator = caller.principal.role in (AccessRole.OPERATOR, AccessRole.TRACKER)
        return Audience.OPERATOR if is_operator else Audience.USER

    def _refusal(self, connection: HttpConnection) -> str:
        if connection.tls_context is not None:
            return (
                "this needs a certificate of the cluster; for a browser, get a link from "
                "'p2p-cluster page'"
            )
        return (
            "this shows names of files, so it needs the user who runs the tracker, or root; "
            "with a certificate, 'p2p-cluster page' and 'top' work from anywhere"
        )

    async def _make_metrics(self) -> bytes:
        measured = self._measured
        measured.read_s = time.monotonic()
        of_fleet = await self._fleet.metrics()
        state = metrics.read(
            self._source, measured.reports, measured.unseeded, measured.loop_delays
        )
        return exposition.render(metrics.table(of_fleet), state)

    # -- health ------------------------------------------------------------------------------------

    async def _check(self) -> health.Checks:
        """Run all checks of whether this tracker can serve clients."""
        replica, server = self._source.replica, self._source.server
        status = replica.status()
        hangs = "its disk hangs" if status.disk_hangs_s else ""
        disk = "its disk is full" if status.disk_full else hangs
        return {
            "serving": "it stops" if server.requests.stopping else server.why_withdrawn,
            "member": "" if replica.membership.votes else "it is not a voter yet",
            "disk": "it has no file descriptors left" if status.lacks_descriptors else disk,
            "read": await self._read(),
            "links": self._source.missing_links(self._measured.reports),
        }

    async def _read(self) -> str:
        """Try a linearizable read. Return why it failed, or empty text if it worked."""
        done: asyncio.Future[P2PError | None] = self._loop.create_future()

        def answered(error: P2PError | None) -> None:
            if not done.done():
                done.set_result(error)

        deadline_s = self._loop.time() + READ_S
        try:
            self._source.replica.read(Level.LINEARIZABLE, 0, deadline_s, answered)
            error = await done
        except P2PError as refusal:
            error = refusal
        return "" if error is None else error.message


def _page() -> dict[str, Response]:
    """The files of the live page, by path."""
    found = {}
    for file in resources.files(__package__).joinpath("page").iterdir():
        kind = PAGE.get(file.name[file.name.rfind(".") :])
        if kind is not None:
            found[f"/{file.name}"] = Response(200, file.read_bytes(), kind)
    found["/"] = found["/index.html"]
    return found

"""One client connection: decodes frames into requests, and encodes replies.

:mod:`tracker_raft.server.requests` runs the requests. Under overload, refusing must be cheap
and must not delay other clients:

* A round spends 2 to 10 ms on requests. Further ones wait in fair order
  (:mod:`tracker_raft.server.time_slices`), and a connection with more than a few is not read
  in the meantime.
* While the limit of writes in progress is reached (:mod:`tracker_raft.raft.proposals.admission`),
  writes are refused by their name, before their fields are decoded.
* A deadline counts from the time the request was received, not from the time it is handled.
"""

from __future__ import annotations

import asyncio
import logging
import math
import os
import socket
import ssl
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Protocol

from tracker_raft.config import PROTOCOL_VERSION, Address, WireLimits
from tracker_raft.errors import BY_CODE, Forbidden, NoLeader, P2PError, TooLarge
from tracker_raft.identity.principal import Principal
from tracker_raft.protocol import founding, operation_list, wire
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.envelope import check_hello, number_of, request_of
from tracker_raft.protocol.fields import INTEGER_MAX, check_int
from tracker_raft.raft.proposals.pending import NOWHERE, Position, Reply, ReplyCallback, opened
from tracker_raft.server.buffers import LINGER_S, UNREAD_BYTES, Buffers
from tracker_raft.server.time_slices import MANY_WAITING, RoundBudget, Share
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.checks import brief
from tracker_raft.support.net.admission import ConnectionSlot
from tracker_raft.support.net.own_addresses import says_loopback
from tracker_raft.support.output.rare_log import RareLog

log = logging.getLogger(__name__)
wire_log = logging.getLogger(__name__)

MEMBERS_FEATURE = "members"
"""The feature by which a client's hello says that it accepts notifications of new members."""
HELLO_BYTES_MAX = 4096
"""The size limit of a client's first frame, its hello."""
LONG_BYTES = 64 * 1024
"""A reply of this size is sent at once. If the client does not read it, its next requests wait.
Requests of this size are received over several rounds."""
WHOLE_MAX, WHOLE_BYTES_MAX = 8, 1024
"""The number and the size of the requests that may wait while their connection is still read."""
PING_EVERY_S = 0.1
OPENING_MAX = 16
"""The most request sessions that a connection may be opening at once. Further requests wait."""
HOSTS_SHOWN = 16
"""The most client addresses that one reply lists."""
LOGGED = frozenset(code for code, cls in BY_CODE.items() if cls.is_traced or cls is Forbidden)
"""Codes of errors that are logged."""
LINES_PER_ERROR = 8
"""The most log lines about one client in 10 s, for each error code."""
WRITE_NAMES = (
    {cls.op for cls in operation_list.WRITES} - operation_list.HEARTBEATS - operation_list.STEERING
)
"""The writes that an overloaded tracker refuses unread. An agent's report still renews a lease."""
WIRE_DEBUG = bool(os.environ.get("P2P_WIRE_DEBUG"))


class ServerInterface(Protocol):
    """The server, as its connections use it."""

    loop: asyncio.AbstractEventLoop
    limits: WireLimits
    rounds: RoundBudget
    buffers: Buffers
    connections: set[ClientConnection]
    boundary: Boundary
    seldom: RareLog
    """Rate limit for log lines that clients can cause."""

    def hello(self) -> dict[str, Any]: ...

    def founding(self, known: int) -> founding.Founding | None:
        """Return the founding to tell a client that knows ``known``, if there is one."""

    def is_stranger(self, connection: ClientConnection) -> bool:
        """Return whether a connection uses TLS without a certificate. Such a client is told nothing
        about the trackers."""

    def members_index(self) -> int:
        """Return the log index of the current list of members, or 0 if only the settings have the
        list."""

    def trackers(self) -> list[str]:
        """Client addresses of the voters."""

    def refusal(self) -> bytes | None:
        """Return the ``busy`` reply that all writes now get, packed without the map header and the
        id. None means that writes are accepted."""

    def explained(self, reply: dict[str, Any]) -> dict[str, Any]:
        """Return a ``no_leader`` reply with the cause added, if that is a local one such as a full
        disk."""

    def request(
        self,
        message: wire.Message,
        read_s: float,
        answer: ReplyCallback,
        connection: ClientConnection,
    ) -> None:
        """Run one request and call ``answer`` once, now or later. Refusals may be raised
        instead."""

    def greet(self, connection: ClientConnection) -> None:
        """Admit a connection that has sent its hello. Raises :class:`Busy` at the connection limit,
        and :class:`Forbidden` for a revoked certificate."""

    def lost(self, connection: ClientConnection) -> None:
        """Drop the pending requests of a closed connection."""


_REFUSED = b"\x84" + wire.pack("id")
"""The packed start of a ``busy`` reply: the header of a four-item map, and the key ``id``.
:meth:`Server.refusal` returns the rest."""
_DONE, _OK, _AT = b"\x83" + wire.pack("id"), wire.pack("ok"), wire.pack("at")
"""The packed constant parts of a successful reply: the header of a three-item map, and its keys."""


class ClientConnection(asyncio.BufferedProtocol):
    """One client connection. Replies may be sent in another order than the requests."""

    # With more than 30 attributes and no slots, each object has a hash table of its own. That is in
    # no cache when hundreds of clients alternate.
    __slots__ = (
        "_at_hand",
        "_awaits_founding",
        "_blocked",
        "_decoder",
        "_greeted_s",
        "_incoming",
        "_is_stranger",
        "_jobs",
        "_logged_refusal",
        "_logs_requests",
        "_most",
        "_out",
        "_paused",
        "_pinged_s",
        "_rounds",
        "_sent_members",
        "_transport",
        "_wants_members",
        "_whole",
        "actor",
        "certificate_ends_s",
        "greeted",
        "has_founding",
        "host",
        "in_flight",
        "is_near",
        "joined",
        "known_founding",
        "opening",
        "owner",
        "place",
        "principal",
        "proven",
        "queued",
        "read_s",
        "remote",
        "resting",
        "server",
        "sessions",
        "share",
        "tls_context",
        "used_s",
    )

    def __init__(self, server: ServerInterface, place: ConnectionSlot | None = None) -> None:
        """Set up a connection. ``place`` is its slot in the port's admission control, or None if
        there is none."""
        self.server = server
        self.place = place
        self._rounds = server.rounds
        self.principal: Principal | None = None
        """The owner of the client's certificate, or None if it has none."""
        self.certificate_ends_s = math.inf
        """The Unix time at which the client's certificate ends, by this machine's clock."""
        self.tls_context: ssl.SSLContext | None = None
        """The TLS context that accepted this connection, or None if it does not use TLS."""
        self.actor: Actor | None = None
        """The client's identity and address, as the replicated log records them."""
        self.owner = ""
        """The client's key id, or else its address. The connection's resources are charged to this
        owner."""
        self.share: Share
        self.used_s, self.queued = 0.0, False
        """The time that the connection has used, and whether it waits for a slice.
        :mod:`tracker_raft.server.time_slices` keeps both."""
        self._most = server.limits.requests_in_flight_max
        self.greeted, self._greeted_s = False, 0.0
        self._sent_members = 0  # log index of the configuration last sent to the client
        self._wants_members = False
        self._awaits_founding = False
        self.known_founding = 0
        """The id of the founding that the client knows, or 0."""
        self.has_founding = False
        """Whether this tracker's founding is known to suit the client."""
        self._is_stranger = False
        self._logged_refusal = b""
        self.proven: dict[int, None] = {}  # request sessions that it may use (owners.py)
        self.in_flight = 0
        self.resting = 0
        """The number of requests in flight that are long polls. A connection with only these counts
        as idle."""
        self.sessions = self.opening = 0
        """The number of request sessions opened on this connection, and of those that have no reply
        yet."""
        self.joined = False
        """Whether a peer joined a swarm through this connection."""
        self.read_s = server.loop.time()  # when the current requests were received
        self._decoder = wire.FrameDecoder(HELLO_BYTES_MAX, wire.VALUES_MAX)
        self._at_hand: Iterator[wire.Message] | None = None
        """Requests received and not handled yet. Reading is paused until they are."""
        self._whole: deque[tuple[wire.Message, float]] = deque()
        """Short requests that wait before those, each with its time of arrival. Reading goes on,
        because a pause costs as much as a request, and would leave a ping unanswered."""
        self._pinged_s = -math.inf
        self._jobs: deque[Callable[[], None]] = deque()
        """The jobs to run in the connection's next time slice, before further requests."""
        self._out: list[bytes] = []
        self._paused = self._blocked = False  # blocked: the client does not read its replies
        self._incoming = 0  # bytes charged to it
        self._transport: asyncio.Transport | None = None
        self.remote = self.host = "?"
        """The client's address and port for display, and its numeric address alone."""
        self.is_near = True
        """Whether the client connects from this machine, or through a tunnel that ends here."""
        self._logs_requests = log.isEnabledFor(logging.DEBUG)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        connection: socket.socket = transport.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        peername = transport.get_extra_info("peername")
        if peername:
            self.remote, self.host = str(Address(*peername[:2])), str(peername[0])
            own = transport.get_extra_info("sockname") or ("",)
            self.is_near = self.host == own[0] or says_loopback(self.host)
        transport.set_write_buffer_limits(high=UNREAD_BYTES, low=0)
        if (tls := transport.get_extra_info("ssl_object")) is not None:
            self.tls_context = tls.context
        if certificate := transport.get_extra_info("peercert"):
            self.principal = Principal.of(certificate)
            self.owner = self.principal.key
            self.certificate_ends_s = ssl.cert_time_to_seconds(certificate["notAfter"])
            role, name, key = self.principal.role, self.principal.name, self.principal.key
            self.actor = Actor(str(role), name, key, self.host)
        elif self.place is not None:
            self.owner = self.place.source
        self.share = self._rounds.share_of(self.owner)
        self.used_s = self.share.now_s
        self.server.connections.add(self)
        if self.place is not None:
            if self.place.left:  # it was given to another connection in the meantime
                transport.abort()
            self.place.holder = self

    @property
    def is_closed(self) -> bool:
        return self._transport is None

    def idle_since_s(self) -> float | None:
        """Return when data was last received, or None while a request is in progress."""
        under_way = self.in_flight > self.resting or self._at_hand is not None or self._whole
        return None if under_way else self.read_s

    def has_asked(self) -> bool:
        """Return whether the client has sent a request after its hello."""
        return self.read_s > self._greeted_s

    def give_up(self, error: P2PError) -> None:
        """Close the connection with ``error``: its place or its buffers go to another one."""
        self._break_off(error)
        self._decoder.clear()
        self._at_hand = None
        self._whole.clear()

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._rounds.view  # shared: data is copied before the next read

    def buffer_updated(self, nbytes: int) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        self.read_s = self.server.loop.time()
        data = self._rounds.view[:nbytes]
        try:
            message = self._decoder.whole(data)
            if message is None and self._takes_apart(nbytes):
                self._take_apart(data)
                return
            if message is None:
                self._at_hand = self._decoder.feed(data)
            elif self._is_in_turn(message):
                self._take(message, self.read_s)
                self._rounds.used(self, self.server.loop.time() - self.read_s)
                return
            elif nbytes <= WHOLE_BYTES_MAX and len(self._whole) < WHOLE_MAX:
                self._whole.append((message, self.read_s))
                return
            else:
                self._at_hand = iter((message,))
        except Exception as error:  # noqa: BLE001 the boundary
            self._failed("frame", error)
            return
        self.handle()

    def _takes_apart(self, nbytes: int) -> bool:
        """Whether to treat a few short requests that came together like single ones. That matters
        only while so many clients wait that a paused connection would seem dead."""
        is_short = nbytes + self._decoder.waiting <= WHOLE_BYTES_MAX
        is_crowded = self._rounds.backlog >= MANY_WAITING
        return is_crowded and is_short and len(self._whole) < WHOLE_MAX

    def _take_apart(self, data: memoryview) -> None:
        begun_s, messages = self.read_s, [*self._decoder.feed(data)]
        for message in messages:
            if self._is_in_turn(message):
                self._take(message, self.read_s)
                begun_s = self._count(begun_s)
            else:
                self._whole.append((message, self.read_s))
        if self._incoming or self._decoder.waiting:
            self._charge_incoming(bool(messages))

    def _is_in_turn(self, message: wire.Message) -> bool:
        """Return whether to handle a request now. Otherwise :meth:`handle` will be called.

        A few pings a second go before all that waits, while the client has a request here. If it
        took a busy tracker for dead, it would add a handshake to its work.
        """
        if not (self.in_flight or self._whole or self._blocked or self.opening):  # the usual case
            return not self.greeted or self._rounds.may_handle(self)
        is_due = message.get("op") == "ping" and self.read_s >= self._pinged_s + PING_EVERY_S
        if is_due and not self._blocked and (self._whole or self.in_flight):
            self._pinged_s = self.read_s
            return True
        if self._whole or not self._may_go():
            return False
        return not self.greeted or self._rounds.may_handle(self)

    def handle(self) -> None:
        """Handle received requests, as far as the round and the limit of requests allow."""
        begun_s = self.server.loop.time()
        while self._jobs and not self._blocked and self._rounds.may_handle(self):
            self._jobs.popleft()()
            begun_s = self._count(begun_s)
        if self._transport is None or self._transport.is_closing():
            return
        taken = False
        try:
            while self._whole and self._may_go() and self._rounds.may_handle(self):
                self._take(*self._whole.popleft())
                begun_s = self._count(begun_s)
            if self._at_hand is None or self._transport is None or self._transport.is_closing():
                return
            while not self._whole and self._may_go() and self._rounds.may_handle(self):
                message = next(self._at_hand, None)
                if message is None:
                    self._at_hand = None
                    break
                taken = True
                self._take(message, self.read_s)
                begun_s = self._count(begun_s)
                if self._transport is None or self._transport.is_closing():
                    return
            self._read(self._at_hand is None)
            if self._incoming or self._decoder.waiting:
                self._charge_incoming(taken)
        except Exception as error:  # noqa: BLE001 the boundary
            self._failed("frame", error)

    def _may_go(self) -> bool:
        return self.in_flight < self._most and not self._blocked and self.opening < OPENING_MAX

    def _charge_incoming(self, taken: bool) -> None:
        """Charge the buffered input to this connection's budget. ``taken`` says that a request was
        handled, so the waiting bytes belong to a new frame."""
        self._incoming = self._decoder.waiting
        half = self._at_hand is None and self._incoming > 0
        self.server.buffers.received(self, self._incoming, half=half, begun=taken)
        if half and self._incoming >= LONG_BYTES:
            self._read(False)
            self._rounds.receive_later(self)

    def receive(self) -> None:
        """Receive more of a long request."""
        self._read(self._at_hand is None)

    def pause_writing(self) -> None:
        self._blocked = True

    def resume_writing(self) -> None:
        self._blocked = False
        self.server.buffers.sent(self, 0)
        if self._at_hand is not None or self._jobs or self._whole:
            self._rounds.handle_later(self)

    def unsent_bytes(self) -> int:
        return 0 if self._transport is None else self._transport.get_write_buffer_size()

    def _count(self, begun_s: float) -> float:
        now_s = self.server.loop.time()
        self._rounds.used(self, now_s - begun_s)
        return now_s

    def do(self, job: Callable[[], None]) -> None:
        """Run ``job`` now, or in the next time slice of this connection."""
        if self._jobs or not self._rounds.may_handle(self):
            self._jobs.append(job)
            self._rounds.handle_later(self)
        else:
            begun_s = self.server.loop.time()
            job()
            self._count(begun_s)

    def clear_hosts(self) -> Sequence[str]:
        """Return up to :data:`HOSTS_SHOWN` addresses of other clients that connect without TLS."""
        others = (one for one in self.server.connections if one is not self)
        return [*{one.host for one in others if one.tls_context is None}][:HOSTS_SHOWN]

    def _take(self, message: wire.Message, read_s: float) -> None:
        """Handle a message that arrived at ``read_s``. Raises errors that end the connection."""
        if WIRE_DEBUG:
            wire_log.debug("%s > %s", self.remote, wire.elide(message))
        if not self.greeted:
            self._greet(number_of(message), message)
            return
        op = message.get("op")
        if type(op) is str and op in WRITE_NAMES:
            refusal = self.server.refusal()
            if refusal is not None:
                self._refuse(number_of(message), refusal)
                if refusal is not self._logged_refusal:  # the same object for a while
                    self._logged_refusal = refusal
                    self._log_error("busy", "too many writes are under way", request_of(message))
                return
        number = number_of(message)
        self.in_flight += 1
        if self._logs_requests:
            self._log_request(message)
        try:
            self.server.request(message, read_s, partial(self._answer, number), self)
        except Exception as error:  # noqa: BLE001 the boundary
            if not isinstance(error, P2PError):
                where = op if type(op) is str and op in operation_list.BY_NAME else "request"
                error = self.server.boundary.met(where, error)
            self._answer(number, {**error.to_wire(), "request": request_of(message)}, NOWHERE)

    def _read(self, wanted: bool) -> None:
        """Resume or pause reading from the socket."""
        if self._transport is not None and self._paused is wanted:
            self._paused = not wanted
            if wanted:
                self._transport.resume_reading()
            else:
                self._transport.pause_reading()

    def _refuse(self, number: int, refusal: bytes) -> None:
        """Refuse a write. This is most of the work of an overloaded tracker, so it must be
        cheap."""
        self._send(_REFUSED + wire.pack(number) + refusal)
        if WIRE_DEBUG:
            wire_log.debug("%s < %s busy", self.remote, number)

    def _log_request(self, message: wire.Message) -> None:
        """Log a request with the ids that identify it on all trackers."""
        ids = {"client": self.remote, **_ids_of(message)}
        log.debug("client %s: request %s: %s", *[*ids.values()][:3], extra=ids)

    def _greet(self, number: int, message: wire.Message) -> None:
        check_hello(message)
        self.known_founding = check_int("founding", message.get("founding", 0), 0, INTEGER_MAX)
        self.server.greet(self)
        self.greeted, self._greeted_s = True, self.read_s
        self._is_stranger = self.server.is_stranger(self)
        self._wants_members = not self._is_stranger and wire.has_feature(message, MEMBERS_FEATURE)
        self._decoder.frame_bytes_max = self.server.limits.client_frame_bytes_max
        ok = {"protocol": PROTOCOL_VERSION} if self._is_stranger else self.server.hello()
        self._sent_members = self.server.members_index() if ok.get("trackers", True) else -1
        self._awaits_founding = wire.has_feature(message, founding.FEATURE)
        self._say({"id": number, "ok": ok | self._news_of_founding()})

    def _news_of_founding(self) -> dict[str, Any]:
        """Return the statement of the founding, once, to a client that waits for it."""
        stated = self.server.founding(self.known_founding) if self._awaits_founding else None
        if stated is None:
            return {}
        self._awaits_founding = False
        return {founding.FEATURE: tuple(stated)}

    def _notify_founding(self) -> None:
        """State a new founding. That must come before any reply or list of members from it."""
        if news := self._news_of_founding():
            self._say(news)

    def notify_members(self) -> None:
        """Send the addresses of the trackers, if they are new and the client accepts
        notifications."""
        index = self.server.members_index()
        if self.greeted and self._wants_members and index and self._sent_members != index:
            self._sent_members = index
            self._notify_founding()
            self._say({"trackers": (index, self.server.trackers())})

    def _answer(self, number: int, reply: Reply, at: Position) -> None:
        try:
            self.in_flight -= 1
            if self._awaits_founding:
                self._notify_founding()
            if (self._paused or self._whole) and self.in_flight == self._most // 2:
                self._rounds.handle_later(self)
            index = self.server.members_index()
            if type(reply) is bytes and index == self._sent_members and not WIRE_DEBUG:
                self._send(b"".join((_DONE, wire.pack(number), _OK, reply, _AT, wire.pack(at))))
            else:
                self._give(number, opened(reply), at, index)
        except Exception as error:  # noqa: BLE001 the boundary: the replica may be the caller
            self._failed("answer", error)

    def _give(self, number: int, reply: dict[str, Any], at: Position, index: int) -> None:
        """Send a reply that is not packed yet. ``index`` is that of the current members."""
        if "error" in reply:
            reply = self._note_error(number, reply, at)
        answer = {"id": number, **reply}
        if at != NOWHERE:
            answer["at"] = at
        is_new = self._sent_members != index and not self._is_stranger
        if is_new and (trackers := self.server.trackers()):  # one that waits to join may know none
            self._sent_members = index
            answer["trackers"] = index, trackers
        self._say(answer)

    def _note_error(self, number: int, reply: dict[str, Any], at: Position) -> dict[str, Any]:
        """Log an error that the client's user may ask about; returns what the client gets."""
        code, request = reply["error"], reply.pop("request", str(number))
        if at == NOWHERE and code in LOGGED:  # else the state machine answered
            self._log_error(code, reply["message"], request)
        is_told = code == NoLeader.code and not self._is_stranger
        return self.server.explained(reply) if is_told else reply

    def _log_error(self, code: str, text: str, request: str) -> None:
        """Log a request's error at a limited rate. In one period, several requests of a client can
        get a line, but each gets only one."""
        kind = f"{code} {hash(request) % LINES_PER_ERROR}"
        ids = {"client": self.remote, "request": request, "error": code}
        self._log(kind, f"request {request}: {code}: {text}", ids)

    def _say(self, message: dict[str, Any]) -> None:
        if WIRE_DEBUG:
            wire_log.debug("%s < %s", self.remote, wire.elide(message))
        self._send(wire.pack(message))

    def _send(self, body: bytes) -> None:
        """Queue one frame."""
        if self._transport is None or self._transport.is_closing():
            return
        limit = self.server.limits.client_frame_bytes_max
        try:
            frame = wire.frame(body, limit)
        except TooLarge as error:
            number = wire.decode_body(body)["id"]
            frame = wire.encode({"id": number, **error.to_wire()}, limit)
        if not self._out:
            self._rounds.flush_later(self)
        self._out.append(frame)
        if len(frame) >= LONG_BYTES:
            self.flush()

    def flush(self) -> None:
        """Write all replies of this round at once; close a client that does not read them."""
        try:
            self._flush()
        except Exception as error:  # noqa: BLE001 the boundary
            self._failed("flush", error)

    def _flush(self) -> None:
        if self._transport is not None and self._out:
            self._transport.write(b"".join(self._out))
            self._out.clear()
            if self._blocked:
                waiting = self._transport.get_write_buffer_size()
                if waiting > self.server.limits.send_buffer_bytes_max:
                    self._log("closed", f"closed: {waiting} bytes of unread replies")
                    self._transport.abort()
                else:
                    self.server.buffers.sent(self, waiting)

    def _failed(self, where: str, error: Exception) -> None:
        """Close the connection after an error that it cannot recover from."""
        if isinstance(error, P2PError):
            self._break_off(error)
            return
        self.server.boundary.met(where, error)
        if self._transport is not None:
            self._transport.abort()

    def _break_off(self, error: P2PError) -> None:
        if self._transport is None or self._transport.is_closing():
            return
        self._log("closed", f"closed: {error}")
        self._say({"id": 0, **error.to_wire()})
        self.close()

    def _log(self, kind: str, text: str, ids: dict[str, Any] | None = None) -> None:
        """Log a line about this client, at a limited rate per kind and address, so that a client
        cannot fill the disk."""
        if (more := self.server.seldom.due(f"{kind} {self.owner}")) is not None:
            log.info("client %s: %s%s", self.remote, text, more, extra=ids)

    def close(self) -> None:
        """Send pending replies and close."""
        self.flush()
        if self._transport is not None:
            if self._blocked:
                self.server.loop.call_later(LINGER_S, self._transport.abort)
            self._transport.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._at_hand = None
        self._decoder.clear()  # this object may stay until the next garbage collection
        self._jobs.clear()
        self._whole.clear()
        self._out.clear()
        self._rounds.left(self.share)
        self.server.boundary.guard("lost", self.server.lost, self)
        self.place = None  # they refer to each other: no cycle is left to the collector

    def __repr__(self) -> str:
        return f"<ClientConnection {self.remote} in_flight={self.in_flight}>"


def _ids_of(message: wire.Message) -> dict[str, Any]:
    """The fields that identify a request in a log; safe for malformed requests."""
    ids: dict[str, Any] = {"request": request_of(message)}
    op = message.get("op")
    ids["op"] = op if type(op) is str and op in operation_list.BY_NAME else brief(op)
    for key in ("session", "seq"):
        value = message.get(key)
        ids[key] = value if value is None or type(value) is int else brief(value)
    return ids

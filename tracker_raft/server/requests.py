"""Runs the requests of all clients of one tracker, each kind of operation in its own way.

Every tracker answers every request. Writes and linearizable reads go through the replica, which
forwards them to the leader. ``docs/internals/protocol.md`` specifies the protocol.

Limits under overload: :mod:`tracker_raft.server.connection` (requests per round),
:mod:`tracker_raft.raft.proposals.admission` (writes in progress).
"""

from __future__ import annotations

from asyncio import AbstractEventLoop
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from copy import replace
from functools import partial
from typing import Any

from tracker_raft.config import Address, MachineLimits, WireLimits
from tracker_raft.errors import (
    BadRequest,
    Busy,
    Conflict,
    Forbidden,
    LimitReached,
    NotFound,
    P2PError,
    ShuttingDown,
    Unavailable,
)
from tracker_raft.identity import rights
from tracker_raft.identity.tickets import TicketSigner
from tracker_raft.protocol import operation_list
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.entries import pack_operation, pack_publish
from tracker_raft.protocol.envelope import level_of, numbered, request_of
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.files import (
    UNDO_FIELDS,
    List,
    Publish,
    WatchChanges,
    conditions_unsupported,
    publish_row,
)
from tracker_raft.protocol.meta import META_FIELDS
from tracker_raft.protocol.operation import Level, Operation, names_written
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.protocol.signatures import (
    TIMED_FIELDS,
    check_signature,
    check_time,
)
from tracker_raft.protocol.swarm import Invitations, Invite, Join, JoinMany, Peers, Renew
from tracker_raft.protocol.trackers import Ping
from tracker_raft.protocol.write_queue import QueueJob, QueueWrite
from tracker_raft.raft.proposals.admission import RETRY_MAX_S
from tracker_raft.raft.proposals.pending import (
    NOWHERE,
    Position,
    Reply,
    ReplyCallback,
    error_reply,
    opened,
)
from tracker_raft.raft.replica import Replica
from tracker_raft.server.connection import OPENING_MAX, ClientConnection
from tracker_raft.server.invitations import InvitationBoard
from tracker_raft.server.leases import Leases
from tracker_raft.server.loopback_peers import reachable
from tracker_raft.server.own_signatures import check_signer
from tracker_raft.server.peer_polls import PollCallback
from tracker_raft.server.services import ClientRequest, Handler, Services
from tracker_raft.server.session_owners import User, admit, check_secret
from tracker_raft.server.time_slices import RoundBudget
from tracker_raft.server.watches import Watches
from tracker_raft.server.write_queues import JOB_HOLD_S, WriteQueues
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.net import own_addresses
from tracker_raft.support.net.budgets import Budget, RequestRates, SessionShares, SwarmShares
from tracker_raft.support.system import real_time as time
from tracker_raft.versions import (
    SERVED,
    Features,
)

_BEYOND_ROW = (*META_FIELDS, *UNDO_FIELDS)
"""The fields of a publish that its short form in the log lacks."""

_CHECKED_HERE = frozenset(
    {"renew", "join", "join_many", "queue_write", "queue_job", "set_identity", "obtain_identity"}
)
"""The operations that a tracker may refuse by its own state, which may lag behind the log."""

DEADLINE_DEFAULT_S = 10.0
DEADLINE_DEFAULT_MS = round(DEADLINE_DEFAULT_S * 1000)
BEHIND = 100
"""The number of waiting clients, or of writes under way, above which a release waits."""
OVERLOAD = 512
"""The number of those from which a tracker is overloaded. Writes count only in as large a fleet."""
LATE_S = 1.0
"""A request that has waited for less is run, however short its deadline."""
SHORT_PAGE = 200
"""The most names in a page of a listing while clients wait for a time slice. A page of 1,000 takes
longer than a round."""

AdminCallback = Callable[[Operation, float, ReplyCallback, ClientConnection], None]
"""Runs an administrative operation by a deadline."""


def _too_early(operation: Operation, version: int) -> P2PError | None:
    """Return the refusal of a write whose fields a cluster at ``version`` might ignore."""
    if version < SERVED:  # a leader of 0.10.0 waits for an absent member, or an older one
        return Unavailable(
            f"the cluster is at version {version}, and writes need {SERVED}; not run. Upgrade its "
            f"leader"
        )
    if version < Features.conditions.since and getattr(operation, "expected_content", None):
        return conditions_unsupported()
    return None


def _check_times(fields: Mapping[str, Any]) -> None:
    """Raise :class:`BadRequest` for a signature from the future."""
    for key in TIMED_FIELDS:
        if key in fields:
            check_time(fields[key], time.time_ns() // 1_000_000)


class Requests:
    """Checks each client request, and passes it to its handler. ``admin`` answers the
    administrative ones. ``signer`` returns the signer of peers' tickets, or None in a cluster
    without identity. The handlers of the other parts' ``services`` use the public members."""

    def __init__(
        self,
        loop: AbstractEventLoop,
        *,
        limits: WireLimits,
        bind: Address,
        replica: Replica,
        admin: AdminCallback,
        rounds: RoundBudget,
        boundary: Boundary,
        signer: Callable[[], TicketSigner | None],
        services: Services,
    ) -> None:
        self._signer = signer
        self.loop = loop
        self.limits = limits
        self.bind = bind
        self.replica = replica
        self._admin = admin
        self._rounds = rounds
        self.boundary = boundary
        self._stopping: ShuttingDown | None = None
        self._sessions = SessionShares(MachineLimits().sessions_max)
        self._swarms = SwarmShares()
        self._rates = RequestRates()
        self._is_on_network = not own_addresses.says_loopback(bind.host)
        self._agents = services.agents(self)
        self.leases = Leases(replica, self._agents, loop.time)
        self._watches = Watches(loop, replica, limits, boundary, ClientConnection.do)
        self._invitations = InvitationBoard(loop, self._has_lease, limits.watches_max, boundary)
        self._write_queues = WriteQueues(loop, limits.watches_max, boundary)
        self._job_queues = WriteQueues(loop, limits.watches_max, boundary, JOB_HOLD_S)
        self.handlers: dict[str, Handler] = {
            **dict.fromkeys(operation_list.BY_NAME, self._run_admin),
            **{cls.op: self.write for cls in operation_list.WRITES},
            **{cls.op: self._read for cls in operation_list.READS},
            Publish.op: self._publish,
            WatchChanges.op: self._watch,
            Renew.op: self._renew_lease,
            QueueWrite.op: self._queue_write,
            QueueJob.op: self._queue_job,
            Invite.op: self._invite,
            Invitations.op: self._await_invitations,
            **self._agents.handlers,
            **services.mirrors(self).handlers,
        }

    @property
    def watches(self) -> Budget:
        """The budget that counts and limits the waiting watches."""
        return self._watches.places

    @property
    def stopping(self) -> bool:
        return self._stopping is not None

    def run(self, request: ClientRequest) -> None:
        """Check the client's rights, and pass ``request`` to its handler, which answers once, now
        or later. Refusals may be raised instead."""
        if self._stopping is not None:
            raise self._stopping
        op = request.message.get("op")
        if type(op) is not str or (handler := self.handlers.get(op)) is None:
            raise operation_list.unknown(op)
        if request.connection.tls_context is not None:
            principal = request.connection.principal
            rights.check(principal, op)
            self._check_rate(request.connection.actor, op)
            if principal is not None:
                check_signer(principal.key, request.message)
            if principal is not None and op in rights.AS_PEER:
                rights.check_peer(principal, request.message.get("peer"))
        if self._rounds.backlog >= OVERLOAD and op not in operation_list.HEARTBEATS:
            self._require_time_left(request)
        if op in _CHECKED_HERE:
            self._run_or_confirm(handler, request)
        else:
            handler(request)

    def _require_time_left(self, request: ClientRequest) -> None:
        """Raise :class:`Busy` for a request that has waited for its turn beyond its deadline."""
        now_s = self.loop.time()
        if now_s > max(self.deadline_s(request), request.read_s + LATE_S):
            raise Busy(
                f"the request waited for {now_s - request.read_s:.1f} s among those of "
                f"{self._rounds.backlog} clients; not run",
                retry_after_s=RETRY_MAX_S,
            )

    def _run_or_confirm(self, handler: Handler, request: ClientRequest) -> None:
        """Run ``handler``. If it refuses for good, catch up with the log and run it again. A
        tracker that has just started knows nothing of recent leases and roles."""
        try:
            handler(request)
        except NotFound, Forbidden, Conflict:
            self.when_current(request, partial(handler, request))

    def when_current(self, request: ClientRequest, work: Callable[[], None]) -> None:
        """Catch up with the log, and then let ``work`` answer ``request`` or raise a refusal."""
        connection, deadline_s = request.connection, self.deadline_s(request)
        go_on = partial(self._query_in_slice, partial(self._caught_up, request, work), connection)
        level, owner = Level.LINEARIZABLE, connection.owner
        self.replica.read(level, 0, deadline_s, go_on, owner=owner, holder=connection)

    def _caught_up(
        self, request: ClientRequest, work: Callable[[], None], error: P2PError | None
    ) -> None:
        if request.connection.is_closed:
            return
        try:
            if error is not None:
                raise error
            work()
        except P2PError as refusal:
            request.answer({**refusal.to_wire(), "request": request_of(request.message)}, NOWHERE)
        except Exception as failure:  # noqa: BLE001 the boundary: the replica's step calls this
            request.answer(self.boundary.met(request.message["op"], failure).to_wire(), NOWHERE)

    def _check_rate(self, actor: Actor | None, op: str) -> None:
        """Raise :class:`Busy` if ``actor`` exceeds its quota of requests per second. Pings are
        exempt, because they tell clients that a tracker is alive."""
        if actor is None or op == Ping.op:
            return
        per_s = self.replica.machine.quota(actor, "requests_s")
        if per_s:
            self._rates.take(actor.key, per_s, self.loop.time())

    def stop(self) -> None:
        """Refuse new requests and end the long polls. Idempotent."""
        self._stopping = ShuttingDown("this tracker is stopping; not run")
        self._watches.close()
        self._invitations.polls.close()
        self._agents.close()
        self._write_queues.close()
        self._job_queues.close()

    def end_watches(self, connection: Hashable, error: P2PError) -> None:
        """Answer the watches of a connection that is not allowed any more."""
        self._watches.refuse(connection, error)

    def forget(self, connection: Hashable) -> None:
        """Drop the long polls of a closed connection."""
        self._watches.forget(connection)
        self._invitations.polls.forget(connection)
        self._agents.forget(connection)
        self._write_queues.forget(connection)
        self._job_queues.forget(connection)

    def each_second(self) -> None:
        self.leases.log_batch(is_overloaded=self._is_overloaded())
        self._agents.each_second()

    def deadline_s(self, request: ClientRequest) -> float:
        """Return the loop time by which to answer. Raises :class:`BadRequest`."""
        left_ms: object = request.message.get("deadline_ms", DEADLINE_DEFAULT_MS)
        if type(left_ms) is not int or not 0 <= left_ms <= INTEGER_MAX:
            left_ms = check_int("deadline_ms", left_ms, 0, INTEGER_MAX)  # raises the error
        return request.read_s + min(left_ms / 1000, self.limits.request_deadline_max_s)

    # -- writes ----------------------------------------------------------------------------------

    def _publish(self, request: ClientRequest) -> None:
        """Submit a publish by a faster path than :meth:`write`, because most operations are
        publishes. It builds no object, and logs an array."""
        message = request.message
        if self.replica.machine.version < SERVED or not message.keys().isdisjoint(_BEYOND_ROW):
            self.write(request)
            return
        row, signature = publish_row(message), message.get("signature", b"")
        if signature != b"":
            check_signature("signature", signature)
            _check_times(message)
        deadline_s = self.deadline_s(request)
        numbers = numbered(message)
        packed = pack_publish(*numbers, row, signature)
        self._submit(request, numbers[0], packed, deadline_s, row[:1])

    def write(self, request: ClientRequest) -> None:
        """Parse a write, and submit it to the log.

        A tracker that lags may not know yet that the cluster version has risen. So it catches up
        before it refuses a write for that version.
        """
        operation = operation_list.parse(request.message)
        if _too_early(operation, self.replica.machine.version) is None:
            self._write_parsed(request, operation)
        else:
            self.when_current(request, partial(self._write_if_allowed, request, operation))

    def _write_if_allowed(self, request: ClientRequest, operation: Operation) -> None:
        if refusal := _too_early(operation, self.replica.machine.version):
            raise refusal
        self._write_parsed(request, operation)

    def _write_parsed(self, request: ClientRequest, operation: Operation) -> None:
        deadline_s = self.deadline_s(request)
        if isinstance(operation, OpenSession):
            self._open_session(request, operation, deadline_s)
            return
        numbers = numbered(request.message)
        if isinstance(operation, CloseSession) and operation.target != numbers[0]:
            raise BadRequest(
                f"target is {operation.target}, expected {numbers[0]}: a session can only close "
                f"itself; nothing was closed"
            )
        if isinstance(operation, Join | JoinMany):
            operation = self._admitted_joins(operation, request.connection)
            request = request._replace(answer=partial(self._joined, request.answer))
        operation = self._agents.as_logged(operation, request.connection)
        _check_times(fields := operation.to_wire())
        packed = pack_operation(*numbers, fields)
        names = names_written(operation)
        self._submit(request, numbers[0], packed, deadline_s, names)

    def _submit(
        self,
        request: ClientRequest,
        session: int,
        packed: bytes,
        deadline_s: float,
        names: Sequence[str],
    ) -> None:
        """Submit a write if the connection may write these names, and use its session.

        The state machine has the last word, and this check only saves a log entry that it would
        refuse. A role may be newer than the applied entries, so a linearizable read comes before a
        refusal.
        """
        actor = request.connection.actor
        if actor is None or self.replica.machine.refusal(actor, names) is None:
            self._submit_allowed(request, session, packed, deadline_s)
            return
        # Not a nested function: its variables would take time in the usual case as well.
        go_on = partial(self._submit_if_allowed, request, session, packed, deadline_s, names)
        self.when_current(request, go_on)

    def _submit_if_allowed(
        self,
        request: ClientRequest,
        session: int,
        packed: bytes,
        deadline_s: float,
        names: Sequence[str],
    ) -> None:
        if refusal := self.replica.machine.refusal(request.connection.actor, names):
            raise refusal
        self._submit_allowed(request, session, packed, deadline_s)

    def _submit_allowed(
        self, request: ClientRequest, session: int, packed: bytes, deadline_s: float
    ) -> None:
        """Submit a write if the connection may use its session."""
        message, read_s, answer, connection = request
        op = message["op"]
        if session in connection.proven and "secret" not in message:  # the usual case
            self.replica.submit(packed, deadline_s, answer, op=op, since_s=read_s)
            return
        secret, actor = check_secret(message), connection.actor
        user = User(connection.proven, secret, "" if actor is None else actor.key)
        go_on = partial(self._session_confirmed, packed, deadline_s, answer, op)
        admit(self.replica, session, user, deadline_s, go_on)

    def _session_confirmed(
        self,
        packed: bytes,
        deadline_s: float,
        answer: ReplyCallback,
        op: str,
        error: P2PError | None,
    ) -> None:
        try:
            if error is not None:
                raise error
            self.replica.submit(packed, deadline_s, answer, op=op)
        except P2PError as refused:
            answer(error_reply(refused, packed), NOWHERE)

    def _open_session(
        self, request: ClientRequest, operation: OpenSession, deadline_s: float
    ) -> None:
        """Submit the opening of a request session, within the client's share of sessions. Raises
        :class:`LimitReached`."""
        connection = request.connection
        now_ms = round(self.loop.time() * 1000)
        in_use = self.replica.machine.counts()["sessions"]
        self._sessions.check(connection.owner, connection.sessions, in_use, now_ms)
        self._sessions.opened(connection.owner, now_ms)
        connection.sessions += 1

        def opened(reply: Reply, at: Position) -> None:
            request.answer(reply, at)
            connection.opening -= 1
            if connection.opening == OPENING_MAX - 1:  # its requests may have been waiting
                self._rounds.handle_later(connection)

        logged = operation.to_wire()
        if connection.actor is not None:
            logged["by"] = connection.actor
        packed = pack_operation(0, 0, 0, logged)
        self.replica.submit(packed, deadline_s, opened, op=operation.op)
        connection.opening += 1

    def _admitted_joins(
        self, wanted: Join | JoinMany, connection: ClientConnection
    ) -> Join | JoinMany:
        """Return the part of ``wanted`` that fits the client's share. Raises :class:`LimitReached`
        if none does, and :class:`NotFound` if the peer must join all its swarms again."""
        if isinstance(wanted, Join):
            self._count_join(wanted, connection)
            return wanted
        if wanted.continues:
            self.leases.require_counted(wanted.peer, connection)
        for count, one in enumerate(wanted.joins()):
            try:
                self._count_join(one, connection)
            except LimitReached:
                if not count:
                    raise
                return replace(wanted, contents=wanted.contents[:count])
        return wanted

    def _count_join(self, wanted: Join, connection: ClientConnection) -> None:
        """Count a new swarm membership against the client's share. Raises :class:`LimitReached`."""
        room = self.replica.machine.capacity_for(wanted)
        if room is not None:
            now_ms = round(self.loop.time() * 1000)
            self._swarms.join(connection.owner, room, now_ms, first=not connection.joined)
            connection.joined = True

    def _joined(self, answer: ReplyCallback, reply: Reply, at: Position) -> None:
        if self._signer() is not None and "ok" in (found := opened(reply)):
            reply = {"ok": found["ok"] | self.for_tickets()}
        answer(reply, at)

    # -- tickets ---------------------------------------------------------------------------------

    def for_tickets(self) -> dict[str, Any]:
        """Return the reply fields that peers need to check each other's tickets: the trackers' keys
        and the logical time."""
        if self._signer() is None:
            return {}
        machine = self.replica.machine
        return {"signers": machine.tracker_keys(), "time_ms": machine.time_ms}

    def _ticket(self, wanted: Peers, actor: Actor | None) -> dict[str, Any]:
        """Return the reply fields for checking tickets, and a ticket for the content if ``actor``
        wants one and may have it."""
        found, machine, signer = self.for_tickets(), self.replica.machine, self._signer()
        if signer is None or actor is None or not wanted.ticket:
            return found
        # In its first moments a tracker is not in the log, and peers would refuse its tickets.
        if signer.key in found["signers"] and machine.may_fetch(actor, wanted.content):
            found["ticket"] = signer.sign(wanted.content, actor.key, machine.time_ms)
        return found

    # -- reads -----------------------------------------------------------------------------------

    def _read(self, request: ClientRequest) -> None:
        message, _, answer, connection = request
        operation = operation_list.parse(message)
        deadline_s = self.deadline_s(request)
        level = level_of(message)
        seen = check_int("seen", message.get("seen", 0), 0, INTEGER_MAX)
        if isinstance(operation, Peers) and self._is_on_network:
            answer = partial(self._answer_peers, answer, connection.is_near)
        elif type(operation) in self._agents.extended_reads:
            answer = partial(self._answer_extended, answer, operation)
        query = partial(self._query, operation, connection.actor if connection else None, answer)
        answered = query
        if level is not Level.LOCAL:
            answered = partial(self._query_in_slice, query, connection)
        owner = connection.owner if connection is not None else ""
        self.replica.read(level, seen, deadline_s, answered, owner=owner, holder=connection)

    def _answer_peers(
        self, answer: ReplyCallback, is_near: bool, reply: Reply, at: Position
    ) -> None:
        if "ok" in (found := opened(reply)):
            reply = {"ok": reachable(found["ok"], self.replica.machine, is_near)}
        answer(reply, at)

    def _answer_extended(
        self, answer: ReplyCallback, read: Operation, reply: Reply, at: Position
    ) -> None:
        if "ok" in (found := opened(reply)):
            reply = {"ok": self._agents.with_extras(read, found["ok"])}
        answer(reply, at)

    def _query_in_slice(
        self,
        query: Callable[[P2PError | None], None],
        connection: ClientConnection,
        error: P2PError | None,
    ) -> None:
        """Answer a read in a time slice of its connection. Many reads may become ready at once, and
        answering them together would delay consensus."""
        connection.do(partial(query, error))

    def _query(
        self,
        operation: Operation,
        actor: Actor | None,
        answer: ReplyCallback,
        error: P2PError | None,
    ) -> None:
        """Answer a read that is ready, or refuse it with ``error``."""
        if error is not None:
            answer(error.to_wire(), NOWHERE)
            return
        machine = self.replica.machine
        at = (machine.applied, 0)
        try:
            if isinstance(operation, List) and self._rounds.crowded:
                operation = replace(operation, limit=min(operation.limit, SHORT_PAGE))
            found = machine.query(operation, actor, self.replica.time_ms())
            is_long_search = isinstance(operation, List) and "after" in found
            if is_long_search or len(found.get("files", ())) >= SHORT_PAGE:
                self._rounds.note_long()
            if isinstance(operation, Peers):
                found |= self._ticket(operation, actor)
            answer({"ok": found}, at)
        except P2PError as refusal:
            answer(refusal.to_wire(), at)
        except Exception as failure:  # noqa: BLE001 the boundary: the replica's step calls this
            answer(self.boundary.met(operation.op, failure).to_wire(), NOWHERE)

    # -- others ----------------------------------------------------------------------------------

    def _run_admin(self, request: ClientRequest) -> None:
        operation = operation_list.parse(request.message)
        self._admin(operation, self.deadline_s(request), request.answer, request.connection)

    def _watch(self, request: ClientRequest) -> None:
        wanted = WatchChanges.from_wire(request.message)
        connection = request.connection
        deadline_s, answer = self.deadline_s(request), request.answer
        owner, actor = connection.owner, connection.actor
        self._watches.watch(wanted, deadline_s, connection, answer, owner, actor)

    def _renew_lease(self, request: ClientRequest) -> None:
        peer = Renew.from_wire(request.message).peer
        self.deadline_s(request)  # raises if it is invalid
        left_ms = self.leases.renew(peer, request.connection)
        request.answer({"ok": {"lease_ms": left_ms, **self.for_tickets()}}, NOWHERE)

    def is_behind(self) -> bool:
        """Return whether more than :data:`BEHIND` clients or writes wait."""
        return self._rounds.backlog > BEHIND or self.replica.admission.under_way > BEHIND

    def _is_overloaded(self) -> bool:
        """Return whether hundreds of a large fleet's hosts wait, for their turn or for the log."""
        if self._rounds.backlog >= OVERLOAD:
            return True
        is_large = self.replica.machine.agents >= OVERLOAD
        return is_large and self.replica.admission.under_way >= OVERLOAD

    def _has_lease(self, peer: str) -> bool:
        return self.replica.machine.lease_left_ms(peer) is not None

    def _queue_write(self, request: ClientRequest) -> None:
        self._queue(request, QueueWrite.from_wire(request.message), self._write_queues)

    def _queue_job(self, request: ClientRequest) -> None:
        self._queue(request, QueueJob.from_wire(request.message), self._job_queues)

    def _queue(self, request: ClientRequest, wanted: QueueWrite, queues: WriteQueues) -> None:
        """Add a writer to a name's queue at the leader, or remove it. A follower declines,
        so the client moves on until all writers meet at the leader."""
        deadline_s, connection = self.deadline_s(request), request.connection
        if connection.actor is not None and (
            refusal := self.replica.machine.refusal(connection.actor, (wanted.name,))
        ):
            raise refusal
        if wanted.done:
            queues.leave(wanted.name, wanted.writer)
            request.answer({"ok": {}}, NOWHERE)
            return
        if not self.replica.leads:
            raise Unavailable("only the leader has the queues of writers; try another tracker")
        with self.resting(request) as answer:
            queues.wait(wanted, deadline_s, connection, answer, connection.owner)

    def _invite(self, request: ClientRequest) -> None:
        invite = Invite.from_wire(request.message)
        self.deadline_s(request)  # raises if it is invalid
        reply = self._invitations.invite(invite, request.connection.host)
        request.answer({"ok": reply}, NOWHERE)

    def _await_invitations(self, request: ClientRequest) -> None:
        wanted = Invitations.from_wire(request.message)
        deadline_s, connection = self.deadline_s(request), request.connection
        with self.resting(request) as answer:
            self._invitations.wait(wanted, deadline_s, connection, answer, connection.owner)

    @contextmanager
    def resting(self, request: ClientRequest) -> Iterator[PollCallback]:
        """Yield the reply callback for a long poll. The poll does not keep its connection from
        counting as idle. If the block raises, the poll has not begun."""
        connection = request.connection

        def answered(reply: Reply) -> None:
            connection.resting -= 1
            request.answer(reply, NOWHERE)

        connection.resting += 1
        try:
            yield answered
        except BaseException:
            connection.resting -= 1
            raise

"""Sends one operation to a live tracker, with failover, and runs it at most once.

Steps of a call
---------------
1. The call has one deadline. A write takes ``(session, seq)`` from the request session, which is
   opened for the first write. All attempts of the call use the same two numbers.
2. A round tries each available tracker (``rotation.py``), the next one immediately after a failure.
   Rounds are separated by exponential back-off with full jitter. That of background calls grows
   with the outage (``pacing.py``).
3. The first conclusive reply ends the call. These are not conclusive:

   =====================================  ===================================================
   no connection, or lost before sending  not run; next tracker; counts for the breaker
   silence (even to a ping, or for        may have run; next tracker; counts for the breaker
   the time in ``timeouts.py``), or
   lost after sending
   the hello came too late                not run; next tracker
   a used connection found closed         retried at once on a new one; does not count
   a lease's connection is clogged        may have run; retried at once on the side connection
   a long poll's client has moved on      retried at once at the client's tracker
   busy, no_leader, shutting_down         not run by this attempt; the tracker is paused for
                                          ``retry_after`` plus up to 50 %; next tracker
   outcome_unknown                        may have run; next tracker, which may have the reply
   session_expired                        not run by this attempt. Retried once in a new session
                                          if no attempt before may have run, else OutcomeUnknown
   unsupported, in reply to the hello     not run; next tracker; raised if all reply so
   the tracker is of another founding     not run; next tracker; counts for the breaker
   a certificate is refused               not run; next tracker; raised if all refuse. It is
                                          renewed if it has ended, or its authority was replaced
   =====================================  ===================================================

4. At the deadline the call raises :class:`OutcomeUnknown` if an attempt of a write may have run.
   Otherwise it raises the trackers' last error (``NoLeader``, ``Busy``...), or ``NoTracker`` if
   none replied. The text has the result at each tracker, and the id of the request.

A refusal that may not be recorded (``bad_request``, ``forbidden``) does not rule out that an
earlier attempt of the same write ran, or is still on its way to the log. So after an attempt that
may have run, it is reported as OutcomeUnknown too.

A caller can interrupt each wait of its call (``interruption.py``).

What to re-check when you change it: the table above against ``docs/internals/protocol.md``, and
``tests/integration/tracker_raft/client/test_client_exactly_once.py``.
"""

from __future__ import annotations

import copy
import logging
import math
import os
import random as random_module
import secrets
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from hashlib import sha256

from tracker_raft.client.transport import clocks, interruption
from tracker_raft.client.transport.call import Call, ProtocolRefused, Reply
from tracker_raft.client.transport.connection import Clogged, Recalled, TrackerConnection
from tracker_raft.client.transport.connections import ConnectionKey, Connections
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import ConnectionLost, TlsClient
from tracker_raft.client.transport.old_trackers import refuse_old_trackers
from tracker_raft.client.transport.outages import are_reported
from tracker_raft.client.transport.pacing import Pacing
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.client.transport.rotation import Choice, Rotation
from tracker_raft.client.transport.timeouts import TimeoutPolicy, Timeouts, starved_pause_s
from tracker_raft.client.transport.traffic import Traffic
from tracker_raft.config import Address, ClientConfig, MachineLimits
from tracker_raft.errors import (
    BadRequest,
    Busy,
    Forbidden,
    LocalError,
    NoTracker,
    OtherFounding,
    OutcomeUnknown,
    P2PError,
    SessionExpired,
    Unavailable,
    UnknownOperation,
    Unsupported,
    from_wire,
)
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.protocol import wire
from tracker_raft.protocol.changes import NOWHERE, place_of
from tracker_raft.protocol.operation import Kind, Level, Operation, kind_of
from tracker_raft.protocol.plain_words import in_words
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.net.admission import NO_HELLO
from tracker_raft.support.system.cancel import Cancel, interrupted_by, interrupting

CLOSE_SESSION_S = 0.5
"""Time for closing the request session when the client is closed."""
SECRET_BYTES = 32
"""Length of a request session's secret. Trackers store its hash."""
LAST_ATTEMPT_S = 0.05
"""No attempt of a write starts with less time than this, unless an earlier one may have run. A
write sent too late for a reply would turn "it did not happen" into "unknown"."""
RENEWALS_MAX = 3
"""The most renewals of the certificate in one call. One may not be enough, because the authorities
may change again meanwhile."""
NOTICE_S = 2.0
"""How long a call may find no tracker that can serve it before a warning is logged."""
CALLS_MAX = 64
"""The most calls of one client that run at once. Long polls do not count."""
REST_JITTER = 0.5
"""The largest random share by which a client extends a pause that a tracker requested."""
CONNECT_AGAIN = "connect again"
"""The last words of a refusal that concerns the connection's certificate."""
TRACING_LIBRARY = "opentelemetry.trace"
"""A program that uses OpenTelemetry has loaded this module. So nothing imports it here, and other
programs pay for a look into a dictionary."""
SPAN_REQUEST = "p2p.request"
"""The attribute of a span that has the id of the request, as the trackers log it."""
_NO_SPAN = nullcontext()

log = logging.getLogger(__name__)


@contextmanager
def _span(call: Call) -> Iterator[None]:
    """Report ``call`` to OpenTelemetry. The span belongs to the caller's trace by the context of
    the thread."""
    library = sys.modules[TRACING_LIBRARY]
    tracer, name = library.get_tracer("tracker_raft"), f"p2p {call.operation.op}"
    with tracer.start_as_current_span(name, kind=library.SpanKind.CLIENT) as span:
        try:
            yield
        finally:
            span.set_attribute(SPAN_REQUEST, call.request)


class Requester:
    """Sends the requests of a :class:`~tracker_raft.TrackerClient`. Thread-safe."""

    _session: RequestSession | None
    _opening: threading.Lock
    """The lock that a thread holds while it opens a request session."""

    def __init__(
        self,
        trackers: Sequence[Address],
        config: ClientConfig,
        random: random_module.Random,
        clock: Clock,
        tls: TlsClient | None = None,
    ) -> None:
        """Prepare to call ``trackers``, without connecting yet. If ``tls`` is None, connections do
        not use TLS."""
        self._config = config
        self._tls = tls
        self._random = random
        self._clock = clock
        self._closed = Cancel()
        self._owner: Requester | None = None
        """The requester whose connections this one uses, if it is a sibling."""
        self.renew: Callable[[Deadline], bool] = lambda deadline: False
        """The callback that renews a certificate which trackers refuse. It returns whether there is
        a new one now, and raises :class:`Unavailable` if no tracker answers."""
        self.founding = KnownFounding(None if tls is None else tls.own)
        """The founding that trackers must have."""
        self.newly_saved: Callable[[], Sequence[Address]] = tuple
        """The callback that is asked after each failed dial. It returns the addresses that replace
        the given ones, or none."""
        self.on_moved: Callable[[Sequence[Address]], None] = lambda addresses: None
        """The callback that gets those addresses."""
        self.rotation = Rotation(trackers, config, random)
        self._start_afresh()
        self.seen = 0
        """The highest log index in a reply to this client."""
        self.has_reached = False
        """Whether a tracker has ever accepted a connection, so that the addresses are probably
        right."""
        self._is_new_enough = False
        self._unanswered_at_s = -math.inf
        self._policy = TimeoutPolicy(config)

    @property
    def unanswered_s(self) -> float:
        """The time since a call last ended because no tracker had served it by its deadline."""
        return self._clock() - self._unanswered_at_s

    @property
    def silence_s(self) -> float:
        """The silence before a ping to pass to :meth:`ask`, for a caller that would rather try the
        next tracker than wait."""
        config = self._config
        return config.attempt_timeout_s if self._knows_one else config.silence_s

    @property
    def _knows_one(self) -> bool:
        return len(self.rotation.addresses) == 1

    def call(self, operation: Operation, deadline: Deadline, level: Level | None = None) -> Reply:
        """Run ``operation`` on any live tracker, with retries until ``deadline``, and return its
        reply. The docstring of the module lists the errors."""
        self._check_usable()
        if self._owner is not None:
            with interrupted_by(self._cancel()):
                return self._owner.call(operation, deadline, level)
        if (kind := kind_of(operation)) is Kind.READ:
            try:
                reply = self._carry(Call(operation, deadline, level or Level.LINEARIZABLE))
            except UnknownOperation:
                self._check_release(deadline)
                raise
            self._check_release(deadline)
            return reply
        if kind is not Kind.WRITE or isinstance(operation, OpenSession):
            return self._carry(Call(operation, deadline))
        session = self._session_for(operation, deadline, expired=None)
        self._check_release(deadline)
        try:
            return self._write(operation, deadline, session)
        except SessionExpired:  # raised only if no attempt may have run
            session = self._session_for(operation, deadline, expired=session)
            return self._write(operation, deadline, session)

    def _check_release(self, deadline: Deadline) -> None:
        """Raise :class:`ProtocolRefused` if the trackers that have answered are too old."""
        if self.rotation.may_be_too_old and not self._is_new_enough:
            refuse_old_trackers(lambda read, level: self._carry(Call(read, deadline, level)))
            self._is_new_enough = True

    def note_fleet(self, hosts: int) -> None:
        """Record the size of the fleet, which decides how often an outage is probed."""
        self._pacing.note_fleet(hosts)

    def wait(
        self, operation: Operation, deadline: Deadline, *, attempt_s: float, silence_s: float
    ) -> Reply:
        """Run an operation that may take a live tracker long, such as a long poll. Do not use it
        for reads and writes.

        ``attempt_s`` is the time for one tracker to reply, and ``silence_s`` the silence after
        which it is pinged. Raises the errors of :meth:`call`.
        """
        self._check_usable()
        call = Call(operation, deadline, attempt_s=attempt_s, silence_s=silence_s)
        call.is_background |= are_reported()
        return self._until_replied(call)

    def ask(
        self,
        address: Address,
        operation: Operation,
        deadline: Deadline,
        *,
        attempt_s: float | None = None,
        silence_s: float | None = None,
    ) -> Reply:
        """Send ``operation`` to this tracker only, once, even if its breaker is open. It is sent
        again only after a refused certificate was renewed.

        Raises :class:`NoTracker` without a reply within ``attempt_s`` (None:
        ``attempt_timeout_s``). No other tracker answers in its place, so a silent one gets all of
        that time, unless there is a ``silence_s`` as in :meth:`wait`.
        """
        self._check_usable()
        silence_s = silence_s or attempt_s or self._config.attempt_timeout_s
        call = Call(operation, deadline, attempt_s=attempt_s, silence_s=silence_s)
        while True:
            try:
                return self._ask_once(address, call)
            except P2PError as error:
                if not self._mends_certificate(call, error):
                    error.request = call.request
                    raise

    def pause(self, seconds: float) -> None:
        """Sleep for ``seconds``. Raises :class:`LocalError` when closed or interrupted."""
        interruption.sleep(seconds, self._closed)
        self._check_usable()

    def sibling(self) -> Requester:
        """Return a requester that shares this one's tracker and connections. Closing it ends only
        its own calls. Closing this one closes it too."""
        self._check_usable()
        sibling = copy.copy(self)
        sibling._owner, sibling._closed = self._owner or self, Cancel(self._closed)
        return sibling

    @property
    def is_closed(self) -> bool:
        return self._closed.is_set()

    def close(self) -> None:
        """Close the request session, within 0.5 s, and all connections. Idempotent."""
        if self._closed.is_set():
            return
        self._closed.set()
        if self._owner is not None:
            return
        if self._pid != os.getpid():  # a forked child: the session is the parent's
            self._connections.abandon()
            return
        in_use, session = self.rotation.in_use, self._session
        if session is not None and in_use is not None:
            deadline = Deadline(CLOSE_SESSION_S, self._clock)
            call = Call(CloseSession(session.session), deadline, session=session)
            try:
                with interrupted_by(None):
                    call.seq = session.take(Deadline(0.001, self._clock))
                    self._ask_once(in_use, call)
            except P2PError:
                pass  # an unused session expires by itself
        self._connections.close()

    # -- one call ---------------------------------------------------------------------------------

    def _write(self, operation: Operation, deadline: Deadline, session: RequestSession) -> Reply:
        call = Call(operation, deadline, session=session, seq=session.take(deadline))
        try:
            return self._carry(call)
        finally:
            session.answered(call.seq)

    def _carry(self, call: Call) -> Reply:
        """Run ``call`` as one of the :data:`CALLS_MAX` that may be under way."""
        call.is_background |= are_reported()
        slots = self._slots
        if not interruption.acquire(slots, call.deadline):
            interruption.require_uninterrupted()
            raise Busy(
                f"{in_words(call.operation.op)} was not sent within {call.deadline.seconds:g} s, "
                f"because {CALLS_MAX} other calls of this client were waiting for the trackers"
            )
        try:
            return self._until_replied(call)
        finally:
            slots.release()

    def _until_replied(self, call: Call) -> Reply:
        """Make rounds of attempts, with pauses between them, until one ends the call."""
        with _span(call) if sys.modules.get(TRACING_LIBRARY) else _NO_SPAN:
            retries, failing_since_s = 0, math.inf
            try:
                while (reply := self._round(call)) is None:
                    failing_since_s = min(failing_since_s, self._clock())
                    self._back_off(call, retries, failing_since_s)
                    retries += 1
            except P2PError as error:
                error.request = call.request
                raise
        self._has_warned = False
        return reply

    def _round(self, call: Call) -> Reply | None:
        """Try each available tracker once. Return the first conclusive reply, or None."""
        rotation = self.rotation
        tried: list[Address] = []
        call.rest_s = 0.0
        while not (call.rest_s or call.is_over(LAST_ATTEMPT_S) or self._ended()):
            if (choice := rotation.choose(tried, self._clock())) is None:
                break
            tried.append(address := choice.address)
            if call.is_background and (held := self._held(address)):
                if address not in call.declined:  # else this call has met the cause itself
                    call.note_lost(address, held, sent=False)
                rotation.abandoned(choice)
                continue
            try:
                answer = self._exchange(address, call, may_fail_over=True)
            except Recalled as recalled:
                rotation.abandoned(choice)
                call.note_lost(address, str(recalled), sent=recalled.sent)
                tried.clear()
                continue
            except ConnectionLost as lost:
                self._note_loss(choice, call, lost)
                continue
            except BaseException:  # release the breaker's probe in any case
                rotation.abandoned(choice)
                raise
            try:
                if (reply := self._judge(choice, call, answer)) is not None:
                    return reply
            finally:
                self._connections.settle()
        if (refused := call.refused_by_all(rotation.addresses)) and not call.may_have_run:
            raise refused
        return None

    def _ask_once(self, address: Address, call: Call) -> Reply:
        try:
            answer = self._exchange(address, call, may_fail_over=False)
        except ConnectionLost as lost:
            call.note_lost(address, str(lost), sent=lost.sent)
            if lost.remedies:
                call.note_other_founding(address, str(lost), lost.remedies)
            raise call.failure((address,), self._ended()) from lost
        finally:
            if address not in self.rotation.addresses:
                self._connections.forget(address)
            self._connections.settle()
        self.rotation.learn_from_reply(answer)
        if "ok" in answer:
            return self._reply(address, call, answer)
        raise from_wire(answer)

    def _mends_certificate(self, call: Call, error: P2PError) -> bool:
        """Return whether ``error`` of :meth:`ask` refuses only this connection or its certificate,
        and renew that. The request has not run then."""
        if call.attempts > RENEWALS_MAX or self._ended():
            return False
        if isinstance(lost := error.__cause__, ConnectionLost):
            return lost.outdated and bool(self._renew_for(call)) and call.renewals > 0
        return error.message.endswith(CONNECT_AGAIN)

    # -- one attempt: the request ------------------------------------------------------------------

    def _exchange(self, address: Address, call: Call, *, may_fail_over: bool) -> wire.Message:
        """Send the call to ``address`` and return the answer. Use the open connection if there is
        one, else a new one."""
        call.attempts += 1
        knows_one = self._knows_one
        is_only = knows_one and may_fail_over
        timeouts = self._policy.timeouts(call, address, self._clock(), is_only=is_only)
        if knows_one and not may_fail_over:
            timeouts = timeouts._replace(accept_s=math.inf)
        key = ConnectionKey(address)
        main = self._open(key, call, timeouts)
        avoids_main = main is not None and call.traffic.is_small and main.is_clogged()
        if not avoids_main:
            try:
                connection = main or self._dial(key, call, timeouts)
                return self._request(connection, call, timeouts, call.traffic)
            except ConnectionLost as lost:
                avoids_main = isinstance(lost, Clogged)
                if not (lost.stale or avoids_main) or self._ended():
                    raise
                call.note_lost(address, str(lost), sent=lost.sent)
        traffic = Traffic.SMALL if call.traffic is Traffic.LEASE else call.traffic
        if avoids_main and (side := self._side(address, call, timeouts)) is not None:
            return self._request(side, call, timeouts, traffic)
        return self._request(self._dial(key, call, timeouts), call, timeouts, traffic)

    def _request(
        self, connection: TrackerConnection, call: Call, timeouts: Timeouts, traffic: Traffic
    ) -> wire.Message:
        waiting = call.deadline.within(timeouts.reply_s)
        silence_s = self._policy.silence_s(call, timeouts, connection.election_timeout_s)
        begun_s = self._clock()
        if traffic.is_poll:
            self.rotation.waits_at(connection.address)
        try:
            message = call.envelope(self.seen, waiting.within(timeouts.attempt_s))
            session = call.session
            shows = session is not None and connection.shown is not session
            if session is not None and shows and session.secret:
                message["secret"] = session.secret
            answer = connection.request(
                message,
                waiting,
                silence_s,
                call.deadline,
                traffic=traffic,
                is_patient=call.is_background or traffic.is_poll,
                cancel=self._cancel(),
            )
            if lag_s := connection.lag_s:
                connection.lag_s = 0.0
                self._policy.note_lag(lag_s, self._clock())
            at, now_s, ok = connection.address, self._clock(), "error" not in answer
            self._policy.note_reply(call, at, timeouts, now_s - begun_s, now_s, ok=ok)
            if shows and ("ok" in answer or "at" in answer):  # the tracker has checked the secret
                connection.shown = session
            if "error" in answer and str(answer.get("message")).endswith(CONNECT_AGAIN):
                connection.retire()  # the tracker would close it only once it is idle
            return answer
        except ConnectionLost as lost:
            call.silences += lost.silent
            if waiting.over:
                call.overruns[connection.address] += 1
            if lost.silent or waiting.over:
                at, is_silent = connection.address, connection.is_doubted
                self._policy.note_unanswered(call, at, self._clock(), is_silent=is_silent)
            raise
        finally:
            now_s = self._clock()
            self._policy.note_request(call, now_s - begun_s, now_s)

    # -- one attempt: the connection ---------------------------------------------------------------

    def _side(self, address: Address, call: Call, timeouts: Timeouts) -> TrackerConnection | None:
        """Return the side connection, or None if the tracker gives none."""
        key = ConnectionKey(address, is_side=True)
        try:
            return self._open(key, call, timeouts) or self._dial(key, call, timeouts)
        except ConnectionLost:
            if self._ended():
                raise
            return None

    def _open(self, key: ConnectionKey, call: Call, timeouts: Timeouts) -> TrackerConnection | None:
        """Return the open connection unless it is doubted. At an overloaded tracker, wait for the
        end of the doubt as long as for a dial."""
        waiting = None
        while (connection := self._connections.find(key)) is not None and connection.is_doubted:
            if not self._policy.is_overloaded(key.address, self._clock()):
                return None
            waiting = waiting or call.deadline.within(min(timeouts.dial_s, timeouts.handshake_s))
            if waiting.over or self._ended():
                call.silences += 1
                raise ConnectionLost("was silent, and still owes a reply", silent=True)
            interruption.sleep(min(timeouts.silence_s / 4, waiting.left_s()), self._closed)
        return connection

    def _dial(self, key: ConnectionKey, call: Call, timeouts: Timeouts) -> TrackerConnection:
        dialling = call.deadline.within(timeouts.dial_s)
        try:
            with interrupted_by(self._cancel()):
                connection = self._connections.connect(
                    key, dialling, timeouts.handshake_s, timeouts.accept_s
                )
        except ConnectionLost as lost:
            if not (lost.forbidden or self._ended()):
                at, now_s = key.address, self._clock()
                self._pacing.dial_failed(at, str(lost), now_s, unreached=lost.unreached)
                if lost.silent:
                    self._policy.note_missed_handshake(key.address, self._clock())
            if moved := self.newly_saved():
                log.info("the trackers have new addresses: %s", ", ".join(map(str, moved)))
                self.rotation.replace_given(moved)
                self.on_moved(moved)
            self.has_reached |= lost.silent
            call.silences += lost.silent
            call.slow_dials += lost.silent and dialling.left_s() <= 0
            raise
        self.has_reached = True
        return connection

    # -- one attempt: the answer -------------------------------------------------------------------

    def _judge(self, choice: Choice, call: Call, answer: wire.Message) -> Reply | None:
        """Turn a tracker's ``answer`` into the call's reply or raise its error. Return None if
        another tracker should be tried."""
        self.rotation.learn_from_reply(answer)
        if "ok" in answer:
            self._served(choice)
            return self._reply(choice.address, call, answer)
        error = from_wire(answer)
        if answer.get("id") == 0 and error.message.startswith(NO_HELLO):
            error = Busy(error.message)
        if isinstance(error, OtherFounding):
            self._note_stranger(choice, call, f"answered: {error.message}")
            return None
        if isinstance(error, OutcomeUnknown):
            call.overruns[choice.address] += 1
        if isinstance(error, Unavailable | OutcomeUnknown):
            call.note_declined(choice.address, error)
            if answer.get("id") == 0:
                what = call.happened[choice.address]
                self._pacing.dial_failed(choice.address, what, self._clock())
            rest_s = min(error.retry_after_s or 0.0, self._config.breaker_open_max_s)
            # Add jitter, because many clients may have been given the same pause.
            rest_s *= 1 + self._random.random() * REST_JITTER
            if answer.get("id") != 0 and self._policy.waits_out(call, error, rest_s):
                self.rotation.answered(choice)
            else:
                self.rotation.declined(choice, self._clock() + rest_s)
            return None
        if isinstance(error, Unsupported) and answer.get("id") == 0:
            call.note_declined(choice.address, ProtocolRefused(error.message))
            self.rotation.failed(choice, self._clock())
            return None
        self._served(choice)
        self._note_position(answer)
        if call.may_have_run and isinstance(error, SessionExpired | BadRequest | Forbidden):
            raise OutcomeUnknown(
                f"{in_words(call.operation.op)} may or may not have happened: one attempt got no "
                f"answer, and the next one was answered {error.code} ({error.message})"
            ) from error
        raise error

    def _served(self, choice: Choice) -> None:
        self.rotation.answered(choice)
        self._pacing.served()
        self._policy.note_served()

    def _reply(self, address: Address, call: Call, answer: wire.Message) -> Reply:
        body = answer["ok"]
        index, position = self._note_position(answer)
        return Reply(
            body if isinstance(body, dict) else {}, index, position, address, call.attempts
        )

    def _note_position(self, answer: wire.Message) -> tuple[int, int]:
        try:
            index, position = place_of(answer.get("at", NOWHERE))
        except BadRequest:
            return NOWHERE
        with self._seen_lock:
            self.seen = max(self.seen, index)
        return index, position

    # -- without an answer -------------------------------------------------------------------------

    def _note_loss(self, choice: Choice, call: Call, lost: ConnectionLost) -> None:
        """Record an attempt that got no reply, and renew the certificate if that may help."""
        if self._ended():
            call.note_lost(choice.address, "had not answered yet", sent=lost.sent)
            self.rotation.abandoned(choice)
            return
        refusal = lost
        if lost.dates:
            lost = self._with_clock(choice.address, call, lost)
        if lost.outdated and call.renewals < RENEWALS_MAX and (why := self._renew_for(call)):
            call.note_lost(choice.address, why if lost.forbidden else str(lost), sent=False)
            self.rotation.abandoned(choice)
            return
        if refusal.outdated and call.was_not_renewed:
            lost = refusal  # the key is refused, whatever this tracker's clock or state
        if lost.forbidden:
            call.note_forbidden(choice.address, str(lost))
        else:
            call.note_lost(choice.address, str(lost), sent=lost.sent)
        if lost.remedies:
            self._note_stranger(choice, call, str(lost))
        else:
            self.rotation.failed(choice, self._clock())

    def _note_stranger(self, choice: Choice, call: Call, what: str) -> None:
        """Treat a tracker of another founding as one that is down."""
        call.note_other_founding(choice.address, what, self.founding.remedies)
        self._pacing.dial_failed(choice.address, what, self._clock())
        self.rotation.failed(choice, self._clock())

    def _with_clock(self, address: Address, call: Call, lost: ConnectionLost) -> ConnectionLost:
        """Ask for the clock of the tracker, and return what the refused dates in ``lost`` mean."""
        try:
            with interrupted_by(self._cancel()):
                clock = clocks.read_clock(address, call.deadline)
        except ConnectionLost as silent:
            # The deadline may have cut the question short, after an earlier one was answered.
            said = call.happened.get(address, "")
            what = said if said.startswith(lost.dates) else f"{lost.dates}, and it {silent}"
            return ConnectionLost(what, outdated=lost.outdated)
        if clock is None:
            return lost
        found = clocks.explained(lost, clock)
        if clock.differs:
            self._pacing.dial_failed(address, str(found), self._clock())
            if self._tls is not None and self._tls.is_valid_at(clock.now_s):
                found.outdated = False  # this tracker would issue no better one
        return found

    def _renew_for(self, call: Call) -> str:
        """Renew a refused certificate. Return what the tracker did if the call should try again,
        and otherwise empty text. Without trackers, an expiry is only part of the outage."""
        try:
            is_renewed = self.renew(call.deadline)
        except Unavailable, OutcomeUnknown:
            return "did not answer a request to renew this client's certificate"
        call.renewals += 1
        call.was_not_renewed = not is_renewed
        return "refused the old certificate" if is_renewed else ""

    def _back_off(self, call: Call, retries: int, failing_since_s: float) -> None:
        """Pause after a round without a conclusive reply. Raise the error of ``call`` if no further
        round may begin."""
        deadline = call.deadline
        if not self._ended():
            self._pacing.round_failed(self._clock())
            is_long = self._clock() >= failing_since_s + NOTICE_S
            if is_long and not (self._has_warned or are_reported()):
                self._has_warned = True
                left_s, story = deadline.left_s(), call.story(self.rotation.addresses)
                log.warning("waiting up to %.0f s more for the trackers: %s", left_s, story)
        wait_s = max(self.rotation.pause_s(retries, self._clock()), call.rest_s)
        if call.is_background:
            wait_s = max(wait_s, self._pacing.pause_s(self._clock()))
        due_s = self._clock() + wait_s
        interruption.sleep(min(wait_s, deadline.left_s()), self._closed)
        if more_s := starved_pause_s(self._clock() - due_s):
            interruption.sleep(min(more_s, deadline.left_s() / 2), self._closed)
        ended = self._ended()
        if ended or call.is_over(LAST_ATTEMPT_S):
            if not ended:
                self._unanswered_at_s = self._clock()
            raise call.failure(self.rotation.addresses, ended)

    def _held(self, address: Address) -> str:
        """Return what the last dial met if a background call may not dial yet, and otherwise empty
        text."""
        what = self._pacing.held(address, self._clock())
        return what if what and self._connections.find(ConnectionKey(address)) is None else ""

    # -- shared by all calls -----------------------------------------------------------------------

    def _session_for(
        self, operation: Operation, deadline: Deadline, expired: RequestSession | None
    ) -> RequestSession:
        """Return the request session. Open a new one if there is none, or only ``expired``."""
        session = self._session
        if session is not None and session is not expired:
            return session
        if not interruption.acquire(self._opening, deadline):
            interruption.require_uninterrupted()
            raise NoTracker(
                f"{in_words(operation.op)} did not happen: another thread was still opening the "
                f"request session after {deadline.seconds} s"
            )
        try:
            if self._session is None or self._session is expired:
                secret = secrets.token_bytes(SECRET_BYTES)
                opening = OpenSession(sha256(secret).digest())
                reply = self._carry(Call(opening, deadline, first_for=operation))
                number = reply.body.get("session")
                if type(number) is not int or not 1 <= number <= INTEGER_MAX:
                    raise Unsupported(f"{reply.endpoint} opened a session without a number")
                if reply.body.get("guarded") is not True:  # cluster version below 3
                    secret = b""
                self._session = RequestSession(number, MachineLimits().session_window_max, secret)
            return self._session
        finally:
            self._opening.release()

    def _ended(self) -> str:
        """Return why the call must stop if the client was closed or the call cancelled, else an
        empty string."""
        if self._closed.is_set():
            return "the client was closed"
        return "the call was cancelled" if interruption.is_interrupted() else ""

    def _cancel(self) -> Cancel | None:
        """Return the token that ends the wait for a reply. The close of a sibling must be part of
        it, because its connections stay open."""
        cancel = interrupting()
        if self._owner is None:
            return cancel
        return self._closed if cancel is None else Cancel(self._closed, cancel)

    def _check_usable(self) -> None:
        if self._closed.is_set():
            raise LocalError("this client is closed; nothing was sent")
        interruption.require_uninterrupted()
        if self._pid == os.getpid():
            return
        if (owner := self._owner) is not None:
            owner._check_usable()
            vars(self).update(vars(owner), _owner=owner, _closed=self._closed)
        else:
            # A forked child must not use the connections and the request session of its parent: its
            # writes would get the replies to the parent's writes.
            self._connections.abandon()
            self.rotation = self.rotation.after_fork()
            self.founding.after_fork()
            self._start_afresh()

    def _start_afresh(self) -> None:
        self._pid = os.getpid()
        self._connections = Connections(
            self._config, self.rotation, self._clock, self._tls, self.founding
        )
        self._pacing = Pacing(self._random)
        self._session = None
        self._has_warned = False  # whether the present outage of the trackers was logged
        self._slots = threading.Semaphore(CALLS_MAX)
        self._opening = threading.Lock()
        self._seen_lock = threading.Lock()

    def __repr__(self) -> str:
        return f"<Requester {self.rotation!r} {self._connections!r} seen={self.seen}>"

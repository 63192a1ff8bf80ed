"""One connection to a tracker, which carries the requests of many threads at once.

Rules
-----
* A new connection sends its hello and its first request together, which saves a round trip.
* No step waits beyond the caller's deadline.
* There is no reader thread. One of the waiting callers reads, and hands each reply to the caller
  with that id. When it leaves, another one takes over.
* A signal handler stops the main thread, and may call the trackers or wait for threads that do. So
  while the main thread is the reader, other calls also look for their replies themselves.
* A caller that gives up leaves the connection to the others. Its id stays taken until the tracker
  has replied, so a late reply is never mistaken for that of another request.
* A silent tracker is sent a ``ping``, to which a live one replies at once even under load
  (:mod:`.liveness`). Without a reply the connection is *doubted* until its next byte. The caller
  moves on, long before its deadline, and takes the patient callers with it.
* Nothing that a tracker of another founding sends is used: its statement ends the connection.
* :class:`ConnectionLost` says whether the whole request was sent. If not, the tracker cannot have
  run it.

``P2P_WIRE_DEBUG=1`` logs all messages with the logger of this module, long bytes elided.
"""

from __future__ import annotations

import logging
import math
import os
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import ConnectionLost, broken
from tracker_raft.client.transport.liveness import PingTimer
from tracker_raft.client.transport.stream import RECEIVE_BYTES, Stream
from tracker_raft.client.transport.traffic import BULKY_BYTES, CLOGGED_S, Traffic
from tracker_raft.config import ELECTION_TIMEOUT_MIN_S, PROTOCOL_VERSION, Address
from tracker_raft.errors import BadRequest, TooLarge
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.protocol import founding, wire
from tracker_raft.protocol.envelope import WIDE_TAGS
from tracker_raft.protocol.founding import Founding
from tracker_raft.support.lateness import PATIENCE_S
from tracker_raft.support.output import log_format
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel
from tracker_raft.versions import SOFTWARE

ROUND_TRIPS = 4.0
"""A tracker is pinged no earlier than after this many round trips."""
LEFT_POLLS_MAX: Final = 24
"""A connection is replaced when its callers have left this many long polls at the tracker. They
count against the tracker's 64 watches for each connection, of which a client uses 32."""
INSTANT_S: Final = 1e-9
AGAIN_S: Final = 0.001
"""How long a verdict is put off while another thread may be receiving the answer."""
STAND_IN_S: Final = 0.01
"""How long a call waits for a reader in the main thread before it reads by itself."""
HELLO: wire.Message = {
    "id": 0,
    "op": "hello",
    "protocol": PROTOCOL_VERSION,
    "release": SOFTWARE,
    "features": ["members", WIDE_TAGS, founding.FEATURE],
}
_FRAME_ERRORS: Final = BadRequest.code, TooLarge.code


def wire_log() -> logging.Logger | None:
    """The logger for messages if ``P2P_WIRE_DEBUG=1`` is set, else None."""
    if os.environ.get("P2P_WIRE_DEBUG") != "1":
        return None
    log = logging.getLogger(__name__)
    log.setLevel(logging.DEBUG)
    if not log.hasHandlers():  # the switch must work without a logging configuration
        log_format.to_stderr(log)
    return log


class Clogged(ConnectionLost):
    """A request that renews a lease has left its connection, which is busy with bulky traffic."""


class Recalled(ConnectionLost):
    """A long poll has left its tracker, because the client has moved to another one."""


def _other_founding(remedies: str, _stale: bool) -> ConnectionLost:
    return ConnectionLost("is of another founding than this client knows", remedies=remedies)


class _Request:
    """A request that has no reply yet."""

    __slots__ = (
        "end",
        "gate",
        "is_in_main",
        "is_patient",
        "is_reuse",
        "number",
        "outcome",
        "timer",
        "traffic",
    )

    def __init__(
        self, traffic: Traffic, timer: PingTimer, is_patient: bool, is_reuse: bool
    ) -> None:
        self.traffic, self.timer = traffic, timer
        self.is_patient, self.is_reuse = is_patient, is_reuse
        self.is_in_main = threading.get_ident() == threading.main_thread().ident
        self.number = 0
        self.end: float = math.inf
        """The position in the stream at which the request ends."""
        self.outcome: wire.Message | ConnectionLost | None = None
        self.gate = threading.Lock()
        """The lock on which the caller sleeps while another one reads. Releasing it wakes it."""
        self.gate.acquire()


class TrackerConnection:
    """One connection to a tracker. Thread-safe."""

    def __init__(
        self,
        address: Address,
        sock: socket.socket,
        frame_bytes_max: int,
        on_hello: Callable[[wire.Message], None],
        round_trip_s: float = 0.0,
        clock: Clock = time.monotonic,
        known: KnownFounding | None = None,
    ) -> None:
        """Take over the connected ``sock``. ``round_trip_s`` is the time that it took to connect.
        Raises :class:`OSError`."""
        self.address = address
        self.usable = True
        """Whether the connection takes further requests. If not, it closes after the last one."""
        self.is_closed = False
        self.is_doubted = False
        """Whether the tracker has left a request in silence, and sent nothing since. A slow tracker
        will, and a new handshake would slow it further."""
        self.used_s = clock()
        """When the last caller left."""
        self.replies = 0
        """Number of replies to requests."""
        self.lag_s = 0.0
        """The longest that the tracker took to answer a ping, since someone set this to 0."""
        self.election_timeout_s = math.inf
        """The election time-out that the tracker is configured with. It is infinite until a hello
        names it."""
        self.shown: object = None
        """The session whose secret was sent on this connection."""
        self.tend: Callable[[], float] = lambda: math.inf
        """A chore for a long poll that reads. It returns the seconds until it is due again."""
        self._stream = Stream(sock)
        self._clock = clock
        self._round_trip_s = round_trip_s
        self._frame_bytes_max = frame_bytes_max
        self._decoder = wire.FrameDecoder(frame_bytes_max)
        self._on_hello = on_hello
        self._known = known or KnownFounding()
        self._expected = self._known.id
        """The founding in the hello. A tracker of another one runs no request."""
        self._log = wire_log()
        self._lock = threading.RLock()  # a signal handler may cancel a call, or close the client
        self._waiting: dict[int, _Request] = {}
        self._left: dict[int, _Request] = {}
        """The unanswered requests whose callers have gone."""
        self._users = 0
        self._reader: _Request | None = None
        self._next_id = 1
        self._is_lost = self._is_greeted = False
        self._heard_s: float | None = None
        self._pinged_s: float | None = None
        """When the ping was sent after which the tracker has been silent."""
        self._arriving_s = math.inf
        """Since when a part of a frame has been waiting for its rest."""

    def request(
        self,
        message: wire.Message,
        deadline: Deadline,
        silence_s: float = math.inf,
        whole: Deadline | None = None,
        *,
        traffic: Traffic = Traffic.SMALL,
        is_patient: bool = False,
        cancel: Cancel | None = None,
    ) -> wire.Message:
        """Send ``message``, with a new id unless it has a free one, and return the reply map.

        A tracker that is silent for ``silence_s`` is pinged, and the request fails if it does not
        reply to that within the same time. With ``is_patient`` it also fails when another request
        does so. A reply whose bytes keep coming has until ``whole``, the deadline of the call. A
        reply with id 0 refuses the connection or the frame; nothing ran. Raises
        :class:`ConnectionLost`, also when ``cancel`` is set. Raises
        :class:`~tracker_raft.errors.TooLarge` before sending anything.
        """
        silence_s = max(silence_s, ROUND_TRIPS * self._round_trip_s)
        timer = PingTimer(self._clock(), silence_s, is_steady=traffic is Traffic.STEADY)
        request = _Request(traffic, timer, is_patient, self.replies > 0)
        try:
            self._enter(request, message)
            self._flush()
            if self._stream.is_backed_up:
                self._stream.ring()  # the reader must wait for room too
            if cancel is None:
                self._await(request, deadline, whole)
            else:
                stop = partial(self._settle, request, ConnectionLost("had not answered yet"))
                with cancel.waking(stop):
                    self._await(request, deadline, whole)
        finally:
            is_sent = self._leave(request)
        if isinstance(outcome := request.outcome, ConnectionLost):
            outcome.sent = is_sent and not (outcome.remedies and self._expected)
            raise outcome
        assert outcome is not None
        return outcome

    def refresh(self) -> None:
        """Process what has arrived while nobody was reading.

        The most frequent failure is a restarted tracker. Detecting it before sending avoids an
        unknown outcome.
        """
        with self._lock:
            if self._waiting or self._is_lost:
                return
            self._users += 1
        try:
            while self._receive():
                pass
        finally:
            with self._lock:
                self._users -= 1
                self._close_if_done()

    @property
    def is_idle(self) -> bool:
        return not self._users

    def is_clogged(self) -> bool:
        """Return whether a small request would wait behind bulky traffic."""
        before_s = self._clock() - CLOGGED_S
        if self._arriving_s <= before_s:
            return True
        with self._lock:
            for one in self._waiting.values():  # the oldest come first
                if one.timer.sent_s > before_s:
                    break
                if one.traffic is Traffic.BULKY:
                    return True
            return bool(self._left) and any(
                one.traffic is Traffic.BULKY and one.timer.sent_s <= before_s
                for one in self._left.values()
            )

    def nudge(self) -> None:
        """Let the reader look at :attr:`tend` again."""
        if (reader := self._reader) is not None and reader.traffic.is_poll:
            self._stream.ring()

    def recall(self) -> None:
        """End the long polls with :class:`Recalled`, unless a reply is on its way."""
        if not self._decoder.begun:
            self._end_polls(lambda: Recalled("was left for another tracker"))

    def retire(self) -> None:
        """Take no further request, send the long polls to the next connection, and close once the
        other callers have left."""
        with self._lock:
            self.usable = False
            self._end_polls(lambda: ConnectionLost("had its connection replaced", stale=True))
            self._close_if_done()

    def close(self) -> None:
        """Close the connection. Waiting callers get :class:`ConnectionLost`."""
        self._lose(lambda _: ConnectionLost("had not answered yet"))

    def abandon(self) -> None:
        """Close a forked child's copies of the descriptors, without a lock or a shutdown."""
        self.usable, self.is_closed = False, True
        self._stream.close()

    def __repr__(self) -> str:
        return f"<TrackerConnection {self.address} waiting={len(self._waiting)}>"

    # -- one request ------------------------------------------------------------------------------

    def _enter(self, request: _Request, message: wire.Message) -> None:
        with self._lock:
            self._users += 1
            if not self.usable:
                raise ConnectionLost("closed the connection", stale=True)
            request.number = number = self._free_id(message.get("id"))
            message = {**message, "id": number}
            data = wire.encode(message, self._frame_bytes_max)
            if len(data) >= BULKY_BYTES and request.traffic is Traffic.SMALL:
                request.traffic = Traffic.BULKY
            if not self._stream.queued:
                hello = HELLO | {founding.FEATURE: self._expected} if self._expected else HELLO
                data = wire.encode(hello, self._frame_bytes_max) + data
                self._show("<-", hello)
            self._show("<-", message)
            self._waiting[number] = request
            request.end = self._stream.queue(data)

    def _free_id(self, wanted: int | None = None) -> int:
        while not wanted or wanted in self._waiting or wanted in self._left:
            wanted, self._next_id = self._next_id, self._next_id + 1
        return wanted

    def _await(self, request: _Request, deadline: Deadline, whole: Deadline | None) -> None:
        """Wait until ``request`` has an outcome, and read for all if nobody else does."""
        asked_s = deadline.left_s()
        while request.outcome is None:
            with self._lock:
                reader = self._reader = self._reader or request
            wait_s, act = self._next_step(request, deadline, whole, asked_s)
            if wait_s > INSTANT_S:
                if reader is not request:
                    self._wait_for_reader(request, reader, wait_s)
                elif request.outcome is None:
                    self._read(min(wait_s, self.tend()) if request.traffic.is_poll else wait_s)
            elif self._stream.is_in_use and not (whole or deadline).over:
                request.gate.acquire(timeout=AGAIN_S)
            else:
                # This process may have been too busy to read an answer that has long arrived.
                self._receive()
                wait_s, act = self._next_step(request, deadline, whole, asked_s)
                if wait_s <= INSTANT_S and request.outcome is None:
                    act()

    def _wait_for_reader(self, request: _Request, reader: _Request, wait_s: float) -> None:
        if not reader.is_in_main or (request.traffic.is_poll and not request.is_in_main):
            request.gate.acquire(timeout=min(wait_s, threading.TIMEOUT_MAX))
        elif not request.gate.acquire(timeout=min(wait_s, STAND_IN_S)):
            until_s = self._clock() + STAND_IN_S
            while request.outcome is None and self._receive() and self._clock() < until_s:
                pass

    def _next_step(
        self, request: _Request, deadline: Deadline, whole: Deadline | None, asked_s: float
    ) -> tuple[float, Callable[[], None]]:
        """Return how long ``request`` may wait, and what it does if nothing has happened then."""
        now_s, timer, heard_s, reader = self._clock(), request.timer, self._heard_s, self._reader
        step: tuple[float, Callable[[], None]]
        if self._decoder.begun and heard_s is not None and whole is not None and not whole.over:
            # The answer to a ping would wait behind the frame that is on its way.
            gap_s = heard_s + max(PATIENCE_S, 2 * timer.silence_s) - now_s
            act = partial(self._give_up, request, "fell silent during its reply")
            step = (gap_s, act) if gap_s < whole.left_s() else (whole.left_s(), lambda: None)
        else:
            step = deadline.left_s(), partial(self._overrun, request, asked_s)
            if (pinged_s := self._pinged_s) is None:
                due_s, act = timer.ping_at_s(heard_s), partial(self._ping, request)
            else:
                due_s, act = timer.dead_at_s(heard_s, pinged_s), partial(self._give_up, request)
            is_looked_after = (
                reader is not None
                and reader is not request
                and reader.traffic is request.traffic is Traffic.STEADY
            )
            if due_s - now_s < step[0] - INSTANT_S and not is_looked_after:
                step = due_s - now_s, act
        if request.traffic is Traffic.LEASE and step[0] > INSTANT_S:
            look_s = timer.sent_s + CLOGGED_S - now_s
            if look_s <= 0 and self.is_clogged():
                self._settle(request, Clogged("was busy with other replies to this client"))
            elif (look_s := look_s if look_s > INSTANT_S else CLOGGED_S) < step[0]:
                step = look_s, step[1]
        return step

    def _ping(self, request: _Request) -> None:
        with self._lock:
            if self._pinged_s is not None:
                return
            self._pinged_s = self._clock()
            request.timer.pinged(self._pinged_s)
            ping = {"id": self._free_id(), "op": "ping"}
            self._stream.queue(wire.encode(ping, RECEIVE_BYTES))
        self._flush()

    def _overrun(self, request: _Request, asked_s: float) -> None:
        if self._heard_s is None or self._heard_s <= request.timer.sent_s:
            self.is_doubted = True
        is_sent = self._stream.offered >= request.end
        what = f"was silent for {asked_s:.3g} s" if is_sent else "took no request in time"
        self._settle(request, ConnectionLost(what))

    def _give_up(self, request: _Request, what: str = "") -> None:
        """End ``request`` and the patient ones, because the tracker is silent."""
        for_s = self._clock() - request.timer.sent_s
        what = what or f"was silent for {for_s:.3g} s and answered no ping"
        with self._lock:
            self.is_doubted = True
            for one in [*self._waiting.values()]:
                if one is request or one.is_patient:
                    self._settle(one, ConnectionLost(what, silent=True))

    def _settle(self, request: _Request, outcome: wire.Message | ConnectionLost) -> None:
        with self._lock:
            if request.outcome is None:
                request.outcome = outcome
                self._wake(request)

    def _wake(self, request: _Request) -> None:
        if request is self._reader:
            self._stream.ring()
        if request.gate.locked():
            request.gate.release()

    def _leave(self, request: _Request) -> bool:
        """Return whether all of ``request`` has been sent, or still may be."""
        with self._lock:
            # Look once: the figure falls when the socket takes only a part of what it was offered.
            is_sent = self._stream.offered >= request.end
            self._users -= 1
            self.used_s = self._clock()
            if self._reader is request:
                self._reader = None
            if self._waiting.get(request.number) is request:
                del self._waiting[request.number]
                self._left[request.number] = request
                if not is_sent:
                    self._break_off()  # or the rest would be sent after the caller has gone
                elif sum(one.traffic.is_poll for one in self._left.values()) >= LEFT_POLLS_MAX:
                    self.retire()
            if self._reader is None and self._waiting:
                self._wake(next(reversed(self._waiting.values())))
            self._close_if_done()
            return is_sent or self._stream.offered >= request.end

    # -- the stream -------------------------------------------------------------------------------

    def _read(self, wait_s: float) -> bool:
        """Wait up to ``wait_s`` for data, and process it. Return whether there was any."""
        try:
            has_data = self._stream.wait(wait_s)
        except OSError as error:
            self._fail(error)
            return False
        if has_data:
            return self._receive(is_reader=True)
        self._flush()
        return False

    def _receive(self, *, is_reader: bool = False) -> bool:
        if self._is_lost:
            return False
        try:
            has_data = self._stream.receive(partial(self._take, is_reader))
        except OSError as error:
            self._fail(error)
            return False
        except BaseException:  # such as KeyboardInterrupt: bytes may be missing now
            self._break_off()
            raise
        self._flush()
        if not is_reader and self._stream.is_backed_up:
            self._stream.ring()
        return has_data

    def _flush(self) -> None:
        try:
            self._stream.flush()
        except OSError as error:
            self._fail(error if self.replies else self._stream.explain(error))
        except BaseException:
            self._break_off()
            raise

    def _take(self, is_reader: bool, data: bytes) -> None:
        if not data:
            when = "during its reply" if self._decoder.begun else "without a reply"
            self._lose(lambda stale: ConnectionLost(f"closed the connection {when}", stale=stale))
            return
        self._heard_s = now_s = self._clock()
        if self._pinged_s is not None and self._waiting:
            self.lag_s = max(self.lag_s, now_s - self._pinged_s)
        self._pinged_s, self.is_doubted = None, False
        try:
            for message in self._decoder.feed(data):
                if not message.get("id") and self._is_of_other_founding(message):
                    self._lose(partial(_other_founding, self._known.remedies))
                    break
                self._dispatch(message, self._reader if is_reader else None)
        except BadRequest as error:
            what = f"sent an invalid reply ({error})"
            self._lose(lambda _: ConnectionLost(what))
        self._arriving_s = min(self._arriving_s, now_s) if self._decoder.begun else math.inf

    def _is_of_other_founding(self, message: wire.Message) -> bool:
        """Check the founding, if this hello or notification states one."""
        said = message.get("ok", message)
        stated = Founding.from_wire(said.get(founding.FEATURE)) if isinstance(said, dict) else None
        return stated is not None and not self._known.accepts(stated)

    def _dispatch(self, message: wire.Message, awake: _Request | None) -> None:
        """Process a reply, the hello, or a notification of new members."""
        self._show("->", message)
        number = message.get("id", 0)
        if number == 0 and "error" in message:
            self._refused(message)
        elif number == 0:
            self._is_greeted = True
            match message.get("ok"):
                case {"election_timeout_set_ms": int(set_ms)}:
                    self.election_timeout_s = max(set_ms / 1000, ELECTION_TIMEOUT_MIN_S)
            self._on_hello(message)
        elif type(number) is int:
            with self._lock:
                self._is_greeted = True
                if (request := self._waiting.pop(number, None)) is None:
                    self._left.pop(number, None)
                    return
                self.replies += 1
                request.outcome = message
                if request is not awake:
                    self._wake(request)

    def _refused(self, message: wire.Message) -> None:
        """Pass on the error with which the tracker ends the connection.

        After the hello, it says "not run" only of a request that was alone. Among several, some may
        have run, and only one may have had a bad frame. So those are sent again.
        """
        with self._lock:
            unanswered = [*self._waiting.values(), *self._left.values()]
            is_alone = sum(not one.traffic.is_poll for one in unanswered) == 1
            is_for_polls = len(unanswered) == 1 or message["error"] not in _FRAME_ERRORS
            for one in [*self._waiting.values()]:
                if not self._is_greeted or (is_for_polls if one.traffic.is_poll else is_alone):
                    self._settle(one, message)
            what = f"closed the connection ({message.get('message')})"
            self._lose(lambda _: ConnectionLost(what, stale=True))

    def _show(self, arrow: str, message: wire.Message) -> None:
        if self._log:
            self._log.debug("%s %s %s", self.address, arrow, wire.elide(message))

    # -- the end ----------------------------------------------------------------------------------

    def _end_polls(self, why: Callable[[], ConnectionLost]) -> None:
        with self._lock:
            for one in [*self._waiting.values()]:
                if one.traffic.is_poll:
                    self._settle(one, why())

    def _fail(self, error: OSError) -> None:
        self._lose(lambda stale: broken(error, stale=stale))

    def _break_off(self) -> None:
        """End the connection for a reason of this side, so that the others try again at once."""
        self._lose(lambda _: ConnectionLost("had its connection replaced", stale=True))

    def _lose(self, why: Callable[[bool], ConnectionLost]) -> None:
        """End all requests. ``why`` is told whether a new connection is worth a try."""
        with self._lock:
            self.usable, self._is_lost = False, True
            self._stream.shut_down()
            for one in [*self._waiting.values()]:
                self._settle(one, why(one.is_reuse and not self._decoder.begun))
            self._close_if_done()

    def _close_if_done(self) -> None:
        if not (self.usable or self._users or self.is_closed):
            self.is_closed = self._is_lost = True
            with suppress(OSError):
                self._stream.shut_down()
            self._stream.close()

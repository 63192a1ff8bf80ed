"""Blocking connections to trackers: one request at a time each, pooled per endpoint.

Rules
-----
* A new connection sends its hello and its first request together, which saves a round trip.
* No step waits beyond the caller's deadline.
* A connection with an error or an outstanding reply is never reused: a late reply could be mistaken
  for that of the next request.
* A silent tracker is sent a ``ping``, to which a live one replies at once even under load. Without
  a reply the client moves on, long before the deadline. After each reply the next ping waits twice
  as long.
* :class:`ConnectionLost` says whether the whole request was sent. If not, the tracker cannot have
  run it.

``P2P_WIRE_DEBUG=1`` logs all messages with the logger of this module, long bytes elided.
"""

from __future__ import annotations

import errno
import logging
import math
import os
import socket
import ssl
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost, TlsClient, broken, dial
from tracker_raft.config import ELECTION_TIMEOUT_MIN_S, PROTOCOL_VERSION, Address, ClientConfig
from tracker_raft.errors import BadRequest
from tracker_raft.protocol import wire
from tracker_raft.support.lateness import PATIENCE_S
from tracker_raft.support.net import blocking_tls, own_addresses
from tracker_raft.support.net.waking import shut_down_by
from tracker_raft.support.output import log_format
from tracker_raft.support.system.cancel import interrupting

RECEIVE_BYTES = 64 * 1024
ROUND_TRIPS = 4.0
"""A tracker is pinged no earlier than after this many round trips."""
OWN_ADDRESS_S = 2.0
"""How often a waiting request checks that its connection's local address still exists."""
HELLO: wire.Message = {
    "id": 0,
    "op": "hello",
    "protocol": PROTOCOL_VERSION,
    "features": ["members", "wide_tags"],
}


def wire_log() -> logging.Logger | None:
    """The logger for messages if ``P2P_WIRE_DEBUG=1`` is set, else None."""
    if os.environ.get("P2P_WIRE_DEBUG") != "1":
        return None
    log = logging.getLogger(__name__)
    log.setLevel(logging.DEBUG)
    if not log.hasHandlers():  # the switch must work without a logging configuration
        log_format.to_stderr(log)
    return log


class TrackerConnection:
    """One connection to a tracker. Belongs to one thread at a time; only :meth:`shutdown` may be
    called from another."""

    def __init__(
        self,
        address: Address,
        sock: socket.socket,
        frame_bytes_max: int,
        on_hello: Callable[[wire.Message], None],
        round_trip_s: float = 0.0,
    ) -> None:
        """Wrap the connected ``sock``. ``round_trip_s`` is the time that it took to connect."""
        self.address = address
        self.usable = True
        """Whether the connection may be reused. If not, it must be closed."""
        self.idle_since_s = 0.0
        """When the connection was last returned to its pool."""
        self.replies = 0
        """Number of replies received."""
        self.lag_s = 0.0
        """The longest that the tracker took to answer a ping during the last request."""
        self.election_timeout_s = math.inf
        """The election time-out that the tracker is configured with. It is infinite until a hello
        names it, which older releases do not."""
        self.shown: object = None
        """The session whose secret was sent on this connection."""
        self._sock = sock
        self._round_trip_s = round_trip_s
        self._frame_bytes_max = frame_bytes_max
        self._decoder = wire.FrameDecoder(frame_bytes_max)
        self._inbox: deque[wire.Message] = deque()
        self._on_hello = on_hello
        self._greeted = False
        self._next_id = 1
        self._owed: set[int] = set()
        """The ids of the pings and abandoned requests whose replies have not come yet."""
        self.is_doubted = False
        """Whether the connection may be used only once the tracker has sent what it owes. A slow
        tracker will, and a new handshake would slow it further."""
        self.doubted_s = 0.0
        self._log = wire_log()

    def request(
        self,
        message: wire.Message,
        deadline: Deadline,
        silence_s: float = math.inf,
        whole: Deadline | None = None,
    ) -> wire.Message:
        """Send ``message``, with a new id unless it has one, and return the reply map.

        A tracker that is silent for ``silence_s`` is pinged, and the request fails if it does not
        reply to that within the same time. A reply whose bytes keep coming has until ``whole``, the
        deadline of the call. A reply with id 0 refuses the connection or the frame;
        nothing ran. Raises :class:`ConnectionLost`; the connection is then unusable or doubted.
        Raises :class:`~tracker_raft.errors.TooLarge` before sending anything; the connection stays
        usable.
        """
        number = message.get("id") or self._take_id()
        outgoing = [{"id": number, **message}]
        if not self._greeted:
            outgoing.insert(0, HELLO)
        data = b"".join(wire.encode(each, self._frame_bytes_max) for each in outgoing)
        if self._log:
            for each in outgoing:
                self._log.debug("%s <- %s", self.address, wire.elide(each))
        self.usable = False
        if (cancel := interrupting()) is None:
            self._send(data, deadline)
            reply = self._receive(number, deadline, silence_s, whole)
        else:
            with shut_down_by(cancel, self._sock):
                self._send(data, deadline)
                reply = self._receive(number, deadline, silence_s, whole)
        self.replies += 1
        self.usable = reply["id"] == number and not (cancel is not None and cancel.is_set())
        return reply

    def _take_id(self) -> int:
        number, self._next_id = self._next_id, self._next_id + 1
        return number

    def is_stale(self) -> bool:
        """Whether the tracker closed an idle connection, or sent unexpected data. Processes pending
        notifications.

        The most frequent failure is a restarted tracker. Detecting it before sending avoids an
        unknown outcome.
        """
        self._sock.settimeout(0)
        while True:
            for message in self._inbox:
                is_hello = message.get("id") == 0 and "ok" in message and self.is_doubted
                if "id" in message and not is_hello and not self._is_owed(message):
                    return True  # a reply without a request
                self._note(message)
            self._inbox.clear()
            try:
                data = self._sock.recv(RECEIVE_BYTES)
                self._inbox.extend(self._decoder.feed(data))
            except (BlockingIOError, ssl.SSLWantReadError):
                self.is_doubted = self.is_doubted and bool(self._owed)
                return False
            except (OSError, BadRequest):
                return True
            if not data:
                return True

    def doubt(self) -> None:
        """Ping the tracker on an idle connection, which rests until the answer has come."""
        if not self.is_doubted:
            self.is_doubted, self.doubted_s = True, time.monotonic()
            try:
                self._ping(Deadline(0.001))
            except ConnectionLost:
                self.usable = False

    def _is_owed(self, message: wire.Message) -> bool:
        return type(number := message.get("id")) is int and number in self._owed

    def _abandon(self, number: int) -> None:
        self._owed.add(number)
        self.usable, self.is_doubted, self.doubted_s = True, True, time.monotonic()

    def shutdown(self) -> None:
        """Wake a thread that waits in :meth:`request`; it gets :class:`ConnectionLost`."""
        blocking_tls.wake(self._sock)

    def close(self) -> None:
        self.usable = False
        self._sock.close()

    def __repr__(self) -> str:
        return f"<TrackerConnection {self.address} usable={self.usable} replies={self.replies}>"

    def _send(self, data: bytes, deadline: Deadline) -> None:
        view = memoryview(data)
        try:
            while view:  # `sendall` with TLS would apply the time limit to each part
                # 1 ms at least: a time-out of 0 means "do not block" to a socket, not "in time".
                self._sock.settimeout(max(deadline.left_s(), 0.001))
                view = view[self._sock.send(view) :]
        except TimeoutError as error:
            raise ConnectionLost("took no request in time") from error
        except OSError as error:
            if isinstance(self._sock, ssl.SSLSocket) and not self.replies:
                error = blocking_tls.alert_behind(self._sock, error)
            raise broken(error, stale=self.replies > 0) from error
        self._greeted = True

    def _receive(
        self, number: int, deadline: Deadline, silence_s: float, whole: Deadline | None
    ) -> wire.Message:
        asked_s = deadline.left_s()
        silence_s = max(silence_s, ROUND_TRIPS * self._round_trip_s)
        heard = pinged = False
        quiet_s, self.lag_s = silence_s, 0.0
        while True:
            reply = self._reply_among(number)
            if reply is not None:
                return reply
            # The answer to a ping would wait behind a frame that is on its way.
            if heard and self._decoder.begun and whole is not None and not whole.over:
                gap_s = min(max(PATIENCE_S, 2 * silence_s), whole.left_s())
                if self._read(max(gap_s, 0.001), heard):
                    continue
                self._abandon(number)
                raise ConnectionLost("fell silent during its reply", sent=True, silent=True)
            left_s = deadline.left_s()
            if left_s <= 0:
                self._abandon(number)
                raise ConnectionLost(f"was silent for {asked_s:.3g} s", sent=True)
            patience_s = silence_s if pinged else quiet_s
            if self._read(min(left_s, patience_s), heard):
                heard = True
                if pinged:
                    self.lag_s = max(self.lag_s, left_s - deadline.left_s())
                    pinged, quiet_s = False, quiet_s * 2
            elif left_s <= patience_s:
                continue  # the time is over, or all but
            elif pinged:
                self._abandon(number)
                for_s = asked_s - deadline.left_s()
                raise ConnectionLost(
                    f"was silent for {for_s:.3g} s and answered no ping", sent=True, silent=True
                )
            else:
                pinged = True
                self._ping(deadline)

    def _reply_among(self, number: int) -> wire.Message | None:
        """The reply to request ``number`` among the received messages; processes the others."""
        while self._inbox:
            message = self._inbox.popleft()
            if self._log:
                self._log.debug("%s -> %s", self.address, wire.elide(message))
            if message.get("id") == number or (message.get("id") == 0 and "error" in message):
                return message
            self._note(message)
        return None

    def _note(self, message: wire.Message) -> None:
        """Process the hello, notifications of new members, and replies that nobody awaits."""
        if self._is_owed(message):
            self._owed.remove(message["id"])
        elif message.get("id") == 0 or "id" not in message:
            match message.get("ok"):
                case {"election_timeout_set_ms": int(set_ms)}:
                    self.election_timeout_s = max(set_ms / 1000, ELECTION_TIMEOUT_MIN_S)
            self._on_hello(message)

    def _ping(self, deadline: Deadline) -> None:
        self._owed.add(number := self._take_id())
        try:
            self._send(wire.encode({"id": number, "op": "ping"}, RECEIVE_BYTES), deadline)
        except ConnectionLost as lost:  # the request itself was sent before
            raise ConnectionLost(str(lost), sent=True) from lost

    def _read(self, wait_s: float, heard: bool) -> bool:
        """Wait up to ``wait_s`` for data; returns whether there was any."""
        try:
            data = self._recv(wait_s)
        except TimeoutError:
            return False
        except OSError as error:
            raise broken(error, sent=True, stale=self.replies > 0 and not heard) from error
        if not data:
            stale = self.replies > 0 and not heard
            text = "closed the connection " + ("during its reply" if heard else "without a reply")
            raise ConnectionLost(text, sent=True, stale=stale)
        try:
            self._inbox.extend(self._decoder.feed(data))
        except BadRequest as error:
            raise ConnectionLost(f"sent an invalid reply ({error})", sent=True) from error
        return True

    def _recv(self, wait_s: float) -> bytes:
        """Receive data within ``wait_s``, and fail if the machine loses the connection's local
        address. The operating system does not end such connections by itself."""
        while wait_s > OWN_ADDRESS_S:
            self._sock.settimeout(OWN_ADDRESS_S)
            with suppress(TimeoutError):
                return self._sock.recv(RECEIVE_BYTES)
            if not own_addresses.is_own(own := self._sock.getsockname()[0]):
                raise OSError(errno.EADDRNOTAVAIL, f"this machine has lost the address {own}")
            wait_s -= OWN_ADDRESS_S
        self._sock.settimeout(wait_s)
        return self._sock.recv(RECEIVE_BYTES)


DOUBTED_S = 60.0
"""How long an idle connection is kept on which the tracker owes a reply."""
UNUSED_S: Final = 600.0
"""The connections to an endpoint close after this long without a use. The tracker may have left."""
SURPLUS_S: Final = 5.0
"""A busy client keeps idle connections beyond its limit for this long."""


class ConnectionPool:
    """Idle connections per endpoint, the last used first, and those in use. Thread-safe.

    It connects and closes outside of its lock.
    """

    def __init__(
        self,
        config: ClientConfig,
        on_hello: Callable[[wire.Message], None],
        tls: TlsClient | None = None,
    ) -> None:
        """Create an empty pool. If ``tls`` is None, its connections do not use TLS."""
        self._config = config
        self._tls = tls
        self._on_hello = on_hello
        self._lock = threading.Lock()
        self._idle: dict[Address, list[TrackerConnection]] = {}
        self._in_use: set[TrackerConnection] = set()
        self._closed = False

    def take(self, address: Address) -> TrackerConnection | None:
        """Take an open idle connection to ``address``, or return None. Hand it back with
        :meth:`give_back`."""
        doubted = list[TrackerConnection]()
        while (connection := self._pop(address)) is not None:
            if connection.is_stale():
                connection.usable = False
                self.give_back(connection)
            elif connection.is_doubted:
                doubted.append(connection)
            else:
                break
        for one in reversed(doubted):
            self.give_back(one)
        return connection

    def _pop(self, address: Address) -> TrackerConnection | None:
        with self._lock:
            if not (idle := self._idle.get(address)):
                return None
            self._in_use.add(connection := idle.pop())
            return connection

    def awaits_reply(self, address: Address) -> bool:
        """Return whether a connection to ``address`` rests until a late reply has come."""
        with self._lock:
            return any(one.is_doubted for one in self._idle.get(address, ()))

    def doubt(self, address: Address) -> None:
        """Let the idle connections to an endpoint that failed rest until it answers on them."""
        for connection in [*iter(partial(self._pop, address), None)]:
            connection.doubt()
            self.give_back(connection)

    def connect(
        self,
        address: Address,
        deadline: Deadline,
        silence_s: float = math.inf,
        accept_s: float = math.inf,
    ) -> TrackerConnection:
        """Open a new connection, which must be handed back with :meth:`give_back`. :func:`dial`
        explains ``silence_s`` and ``accept_s``. Raises :class:`ConnectionLost`."""
        sock, round_trip_s = dial(address, deadline, self._tls, silence_s, accept_s)
        connection = TrackerConnection(
            address, sock, self._config.frame_bytes_max, self._on_hello, round_trip_s
        )
        with self._lock:
            closed = self._closed
            if not closed:
                self._in_use.add(connection)
        if closed:
            connection.close()
            raise ConnectionLost("was not tried: this client was closed")
        return connection

    def give_back(self, connection: TrackerConnection) -> None:
        """Keep a usable connection for reuse, and close the oldest beyond the limit.

        While other calls run, those stay for :data:`SURPLUS_S`. Otherwise a program with many
        threads would open and close connections all the time.
        """
        now_s, ended = time.monotonic(), list[TrackerConnection]()
        with self._lock:
            self._in_use.discard(connection)
            idle = self._idle.setdefault(connection.address, [])
            connection.idle_since_s = now_s
            if connection.is_doubted and now_s - connection.doubted_s > DOUBTED_S:
                connection.usable = False
            (idle if connection.usable and not self._closed else ended).append(connection)
            while len(idle) > self._config.idle_connections_max:
                if self._in_use and now_s - idle[0].idle_since_s < SURPLUS_S:
                    break
                ended.append(idle.pop(0))
            for address, some in [*self._idle.items()]:
                if not some or now_s - some[-1].idle_since_s > UNUSED_S:
                    ended += self._idle.pop(address)
        for one in ended:
            one.close()

    def forget(self, address: Address) -> None:
        """Close the idle connections to an endpoint."""
        with self._lock:
            idle = self._idle.pop(address, [])
        for connection in idle:
            connection.close()

    def close(self) -> None:
        """Close all connections. Threads that wait on one get :class:`ConnectionLost`."""
        with self._lock:
            self._closed = True
            idle = [connection for some in self._idle.values() for connection in some]
            self._idle.clear()
            in_use = list(self._in_use)
        for connection in idle:
            connection.close()
        for connection in in_use:  # its own thread closes it
            connection.shutdown()

    def abandon(self) -> None:
        """Close a forked child's copies of the sockets.

        Takes no lock, because the thread that holds it may not exist here. Does not shut the
        connections down, because the parent uses them.
        """
        for some in self._idle.values():
            for connection in some:
                connection.close()
        for connection in self._in_use:
            connection.close()

    def __repr__(self) -> str:
        with self._lock:
            idle = {str(address): len(some) for address, some in self._idle.items() if some}
            return f"<ConnectionPool idle={idle} in_use={len(self._in_use)}>"

"""One TLS connection of a played host, which all its requests share. It follows the rules of
:mod:`tracker_raft.client.transport.connection`, and never blocks."""

from __future__ import annotations

import math
import select
import socket
import ssl
from collections.abc import Callable
from typing import NamedTuple

import msgpack

from bench.played import tally
from bench.played.loop import Alarm, Wait
from bench.played.tally import World
from tracker_raft.client.transport.connection import HELLO, Clogged, Recalled
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.client.transport.liveness import PingTimer
from tracker_raft.client.transport.stream import RECEIVE_BYTES
from tracker_raft.client.transport.traffic import CLOGGED_S, Traffic
from tracker_raft.config import Address
from tracker_raft.protocol import wire

Outcome = wire.Message | ConnectionLost
RECORD_BYTES = 16 * 1024


class _Asked(NamedTuple):
    wait: Wait[Outcome]
    timer: PingTimer
    until_s: float
    traffic: Traffic
    is_patient: bool


class Link:
    """Dials ``address`` from ``source``, and gives up at ``until_s``. ``on_change`` is called after
    the handshake, after the first reply, and when the connection ends."""

    def __init__(
        self,
        world: World,
        address: Address,
        source: str,
        context: ssl.SSLContext,
        until_s: float,
        on_change: Callable[[], None],
    ) -> None:
        self.is_open = self.is_closed = self.has_answered = False
        self.is_doubted = self._is_retired = False
        self.used_s = world.loop.now_s()
        self.shown: object = None
        """The session whose secret was sent on this connection."""
        self.lag_s = 0.0
        """How long the tracker took to answer the last ping. The caller resets it after use."""
        self._world, self._loop, self._on_change = world, world.loop, on_change
        self._until_s = until_s
        self._openings: list[Wait[ConnectionLost | None]] = []
        self._asked: dict[int, _Asked] = {}
        self._bulky: dict[int, float] = {}
        """When each unanswered bulky request was sent, even if its caller has left."""
        self._last_id, self._pinged_s = 0, 0.0
        self._heard_s: float | None = None
        self._unread, self._unsent, self._hello = b"", b"", _frame(HELLO)
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._context = context
        self._alarm = Alarm(self._loop, self._check)
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.bind((source, 0))
        self._socket.connect_ex((address.host, address.port))
        self._loop.watch(self._socket.fileno(), self._connected, select.EPOLLOUT)
        self._alarm.set(until_s)
        world.counts[tally.DIALS] += 1

    @property
    def is_idle(self) -> bool:
        return not self._asked

    def opened(self, until_s: float) -> Wait[ConnectionLost | None]:
        """Wait for the end of the handshake. The result says why it has failed."""
        wait: Wait[ConnectionLost | None] = Wait(self._loop)
        self._openings.append(wait)
        if until_s < self._until_s:
            late = ConnectionLost("was still being connected to", silent=True)
            self._loop.at(until_s, lambda: wait.end(late))
        return wait

    def ask(
        self,
        message: wire.Message,
        reply_s: float,
        silence_s: float,
        traffic: Traffic,
        is_patient: bool,
    ) -> Wait[Outcome]:
        """Send a request. With ``is_patient`` it also fails when another finds the tracker dead."""
        wait: Wait[Outcome] = Wait(self._loop)
        if self.is_closed:
            wait.end(ConnectionLost("closed the connection", stale=True))
            return wait
        now_s = self.used_s = self._loop.now_s()
        timer = PingTimer(now_s, silence_s, is_steady=traffic is Traffic.STEADY)
        asked = _Asked(wait, timer, now_s + reply_s, traffic, is_patient)
        self._asked[number := self._send(message)] = asked
        if traffic is Traffic.BULKY:
            self._bulky[number] = now_s
        self._alarm.set(self._due_s(asked, now_s))
        self._flush()
        return wait

    def is_clogged(self) -> bool:
        before_s = self._loop.now_s() - CLOGGED_S
        return bool(self._bulky) and min(self._bulky.values()) <= before_s

    def recall(self) -> None:
        """End the long polls, because the host has moved to another tracker."""
        self._fail(self._polls(), Recalled("was left for another tracker", sent=True))

    def retire(self) -> None:
        """Send the long polls to the next connection, and close after the other requests."""
        self._is_retired = True
        self._fail(self._polls(), ConnectionLost("was replaced", sent=True, stale=True))

    def _polls(self) -> list[int]:
        return [number for number, one in self._asked.items() if one.traffic.is_poll]

    def close(self, why: str = "closed the connection", *, silent: bool = False) -> None:
        if self.is_closed:
            return
        self.is_open, self.is_closed = False, True
        self._loop.forget(self._socket.fileno())
        self._socket.close()
        for name in "_tls", "_incoming", "_outgoing":  # a timer may keep this object for long
            vars(self).pop(name, None)
        self._end_openings(ConnectionLost(why, silent=silent))
        self._fail([*self._asked], ConnectionLost(why, sent=True, stale=self.has_answered))
        self._on_change()

    def _end_openings(self, failure: ConnectionLost | None) -> None:
        while self._openings:
            self._openings.pop(0).end(failure)

    def _fail(self, numbers: list[int], failure: ConnectionLost) -> None:
        for number in numbers:
            self._asked.pop(number).wait.end(failure)
        if self._is_retired and not self._asked:
            self.close()

    def _send(self, message: wire.Message) -> int:
        self._last_id += 1
        message["id"] = self._last_id
        self._world.counts[message["op"]] += 1
        self._tls.write(self._hello + _frame(message))
        self._hello = b""
        return self._last_id

    def _flush(self) -> None:
        if self.is_closed or not (data := self._unsent + self._outgoing.read()):
            return
        try:
            sent = self._socket.send(data)
        except BlockingIOError:
            sent = 0
        except OSError:
            self.close("broke the connection")
            return
        self._world.counts[tally.BYTES_SENT] += sent
        self._unsent = data[sent:]
        if self._unsent:  # the tracker has not read for a long time
            self._loop.at(self._loop.now_s() + self._world.config.silence_s, self._flush)

    def _connected(self) -> None:
        if self.is_closed:
            return
        if self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.close("refused the connection")
        elif self._is_turned_away():
            self.close()
        else:
            self._loop.watch(self._socket.fileno(), self._readable, select.EPOLLIN)
            self._tls = self._context.wrap_bio(self._incoming, self._outgoing)
            self._shake()

    def _is_turned_away(self) -> bool:
        """Return whether the tracker has closed the connection already. That saves the keys for a
        handshake, which cost a millisecond."""
        try:
            return not self._socket.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return not isinstance(error, BlockingIOError)

    def _shake(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
        except ssl.SSLError:
            self.close("refused the handshake")
        else:
            self.is_open = True
            self._world.counts[tally.HANDSHAKES] += 1
            self._flush()
            self._end_openings(None)
            self._on_change()

    def _readable(self) -> None:
        if self.is_closed:
            return
        try:
            data = self._socket.recv(RECEIVE_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        self._world.counts[tally.BYTES_RECEIVED] += len(data)
        self._incoming.write(data)
        if not data:
            self.close()
        elif self.is_open:
            self._decrypt()
        else:
            self._shake()

    def _decrypt(self) -> None:
        self._heard_s, self.is_doubted = self._loop.now_s(), False
        if self._pinged_s:
            self.lag_s, self._pinged_s = self._heard_s - self._pinged_s, 0.0
        data, start, has_ended = self._unread, 0, False
        try:
            while self._incoming.pending and (part := self._tls.read(RECORD_BYTES)):
                data += part
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:
            has_ended = True
        while (body := start + wire.HEADER_BYTES) <= len(data):
            if (end := body + int.from_bytes(data[start:body])) > len(data):
                break
            self._take(msgpack.unpackb(data[body:end], use_list=False))
            start = end
        self._unread = data[start:]
        if has_ended or (self._is_retired and not self._asked):
            self.close()

    def _take(self, message: wire.Message) -> None:
        number = message.get("id", -1)
        self._bulky.pop(number, None)
        if (asked := self._asked.pop(number, None)) is not None:
            asked.wait.end(message)
        elif number == 0 and "error" in message:  # it refuses the connection
            while self._asked:
                self._asked.popitem()[1].wait.end(message)
            self.close()
        elif number == 0:
            self.has_answered = True
            self._on_change()

    def _check(self) -> None:
        """End the requests whose time is over, and ping a silent tracker."""
        if self.is_open and self._loop.is_late:  # a real host would have read its reply by now
            self._readable()
        if self.is_closed:
            return
        now_s = self._loop.now_s()
        if not self.is_open:
            self.close("did not answer the TLS handshake in time", silent=True)
            return
        for number, asked in [*self._asked.items()]:
            if number in self._asked:
                self._look_after(number, asked, now_s)
        due_s = (self._due_s(one, now_s) for one in self._asked.values())
        self._alarm.set(min(due_s, default=math.inf))
        self._flush()

    def _look_after(self, number: int, asked: _Asked, now_s: float) -> None:
        if asked.until_s <= now_s:
            self.is_doubted |= self._heard_s is None or self._heard_s <= asked.timer.sent_s
            self._fail([number], ConnectionLost("was silent", sent=True))
        elif asked.traffic is Traffic.LEASE and self.is_clogged():
            self._fail([number], Clogged("was busy with other replies", sent=True))
        elif self._silent_until_s(asked) > now_s:
            return
        elif self._pinged_s:
            self.is_doubted = True
            ended = [n for n, one in self._asked.items() if one.is_patient or n == number]
            self._fail(ended, ConnectionLost("answered no ping", sent=True, silent=True))
        else:
            self._pinged_s = now_s
            asked.timer.pinged(now_s)
            self._send({"op": "ping"})

    def _silent_until_s(self, asked: _Asked) -> float:
        if self._pinged_s:
            return asked.timer.dead_at_s(self._heard_s, self._pinged_s)
        return asked.timer.ping_at_s(self._heard_s)

    def _due_s(self, asked: _Asked, now_s: float) -> float:
        due_s = min(asked.until_s, self._silent_until_s(asked))
        return min(due_s, now_s + CLOGGED_S) if asked.traffic is Traffic.LEASE else due_s


def _frame(message: wire.Message) -> bytes:
    body = wire.pack(message)
    return wire.HEADER.pack(len(body)) + body

"""Serves one connection: it reads requests, answers them in order, and announces new pieces.

One thread reads and answers. Another thread may send announcements between two answers: whoever
sends holds the lock ``_sending`` for a whole frame or answer. Announcements never block; what the
peer does not accept at once is sent later.

The seeder appears here as a :class:`~peer.transfer.upload.interfaces.UploadHost`.
"""

from __future__ import annotations

import contextlib
import logging
import threading
from collections import deque
from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from peer.content.pieces import Run, Span, joined
from peer.files.source.shared_files import Content, LosingFiles, Movable, Unstored
from peer.limits import DEFAULT_TUNING, DELTA_BYTES_MAX, PEER_PROTOCOL_VERSION, RUN_BYTES_MAX
from peer.support.boundary import BOUNDARY
from peer.support.file_buffer import file_buffer
from peer.transfer.delta.base import Base
from peer.transfer.delta.parts import decode_parts
from peer.transfer.protocol import messages
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.messages import (
    FEATURES,
    Cancel,
    GetDelta,
    GetManifest,
    GetOutline,
    GetPieces,
    Have,
    Hello,
    Invited,
    Keep,
    Pass,
    Release,
    ShowTicket,
)
from peer.transfer.protocol.tls import TLS_BUSY, PeerTls
from peer.transfer.swarm.held import PASS_S
from peer.transfer.swarm.reach import not_to_be_dialled
from peer.transfer.upload.access import Access
from peer.transfer.upload.announcements import not_served
from peer.transfer.upload.sender import ConnectedSender
from tracker_raft.config import Address
from tracker_raft.errors import (
    BadRequest,
    Busy,
    Forbidden,
    LimitReached,
    LocalError,
    NotFound,
    P2PError,
    Unsupported,
)
from tracker_raft.identity.principal import Principal
from tracker_raft.protocol import wire
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.net.tcp import TLS_FIRST_BYTE, TLS_REFUSAL
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native.files import MAY_KEEP_OPEN

if TYPE_CHECKING:
    from peer.transfer.upload.interfaces import UploadHost

FRAME_TIMEOUT_S = 30.0
"""The longest time that a frame may take to arrive, from its first byte to its last."""
BEGUN_HELLOS = 3
"""A handshake that has begun gets this many more time-outs. Either side may lack CPU time, and
beginning again would take more of it."""
GATHER_BYTES, GATHER_BYTES_MAX = 256 * 1024, 1024 * 1024
"""The usual and the largest size of the buffer in which small pieces are gathered for one send."""
SMALL_BYTES = 64 * 1024
"""The largest piece that is copied into the send buffer. Up to this size, another system call would
cost more than the copy."""
HEADER_BYTES_MAX = 64
"""The largest size of the header of a reply that carries pieces."""
LINGER_S, LINGER_BYTES = 0.5, 1024 * 1024
"""The most time and bytes spent on reading from a refused peer, so that it receives the reason."""
READ_BYTES = HELLO_BYTES_MAX = 4096
"""The size of one read from the socket, which is also the largest frame allowed before the
hello."""
PAYLOAD_TURN_BYTES = 64 * 1024
"""The size above which a manifest or a bitmap waits in the send queue, as pieces do."""
BRIEF_BYTES = 512 * 1024
"""The largest content that is not held up by the transfers of larger ones."""
CLEAR_REFUSAL = "this peer serves only peers with a certificate of its cluster"
SENT_LAST = 8
"""The number of sent runs that a connection remembers for the file monitor. A peer sends no more
requests ahead, so a run that it refused is among them."""

_log = logging.getLogger(__name__)


class UploadConnection:
    """The serving side of one connection to a peer. Any thread may call :meth:`abort` and
    :meth:`announce`."""

    def __init__(
        self,
        host: UploadHost[UploadConnection],
        channel: Channel,
        remote: str,
    ) -> None:
        self._host = host
        self._limits = host.limits
        self._tuning = DEFAULT_TUNING
        self._channel = channel
        self._remote = remote
        self._buffer = self._piece = memoryview(bytearray(0))
        self._queue: deque[tuple[int, Operation]] = deque()
        self._cancelled: set[int] = set()
        self._decoder = wire.FrameDecoder(HELLO_BYTES_MAX, wire.VALUES_MAX)
        self._sending = threading.Lock()
        self._unsent = b""
        """The part of an announcement that the socket has not accepted yet. ``_sending`` guards
        it."""
        self._following: set[bytes] = set()
        self._base: tuple[bytes, Base] | None = None
        """The content id and the files of the delta base that was looked up last."""
        self._access: Access | None = None
        """The contents that the peer may get. None means all, because the seeder has no
        identity."""
        self.peer = ""
        """The name of the other peer, which is empty before its hello."""
        self.zone = ""
        """The zone of the other peer. It reports one only if it serves others."""
        self.in_crowd = False
        """Whether the peer's last request for pieces asked to be notified of its turn, instead of
        waiting."""
        self.content = b""
        """The content that the peer has asked for last."""
        self.yields = False
        """Whether the peer is in another zone, and so waits for the seeder's own zone."""
        self.is_brief = False
        """Whether the peer's last request for pieces was for a whole, small content."""
        self.bytes_sent = 0
        """The payload bytes sent. They are counted before each send, so the peer has never received
        more."""
        self.may_go = threading.Event()
        """The event that is set when the send queue lets this connection send."""
        self._hello_by_s = time.monotonic() + self._tuning.hello_timeout_s
        self._begun_s: float | None = None  # when the incomplete frame began to arrive
        self._idle_since_s: float | None = None
        self._wait_s, self._asked = -1.0, False
        self._handed_over = False
        self._told_in_queue_s, self._is_queued = 0.0, False
        self.released_s: float | None = None
        """The time since which no download of the other peer uses the connection."""
        self._dismissal: Busy | None = None
        self._holds = contextlib.ExitStack()
        """What the keeper holds for this use of the connection."""
        self.sent_last: deque[tuple[bytes, Run]] = deque(maxlen=SENT_LAST)
        """The last runs that were sent, for the file monitor."""

    def run(self) -> None:
        """Serve until the peer disconnects or breaks the protocol."""
        try:
            identified = self._identify()
            while identified and not self._handed_over and self._read():
                while self._queue:
                    self._idle_since_s = None
                    self._answer(*self._queue.popleft())
                    if self._dismissal is not None:
                        raise self._dismissal
                    self._read_ahead()
                self._idle_since_s = time.monotonic()
        except BadRequest as error:
            self._host.breach(self.owner, error.message)
            self._refuse(error)
        except (Busy, Forbidden) as error:  # the seeder is full, or the peer is banned
            self._refuse(error)
        except (OSError, P2PError) as error:
            # Disconnected, silent for too long, or a file that failed after its header.
            _log.debug("connection from %s ended: %s", self._remote, error)
        except Exception as error:  # noqa: BLE001  # a defect ends only this connection
            # The answer may be incomplete, so nothing can follow it.
            BOUNDARY.met("serving a peer", error)
        finally:
            with self._holds, self._sending:
                self._channel.close()

    @property
    def principal(self) -> Principal | None:
        """The identity of the other peer, or None if it has shown no certificate."""
        return self._channel.principal

    @property
    def owner(self) -> str:
        """The party that is responsible for the connection: the other peer's key, or else its
        address."""
        return self._remote if self.principal is None else self.principal.key

    def _identify(self) -> bool:
        """Authenticate the other side, if this peer has an identity. Return False if it was
        refused.

        Raises :class:`OSError`, and :class:`P2PError` for a certificate that is not accepted.
        """
        tls = self._host.tls
        if tls is None:
            return True
        if self.principal is None and not self._shake_hands(tls):
            return False
        self._access = Access(tls.tickets, self.owner)
        return True

    def _shake_hands(self, tls: PeerTls) -> bool:
        self._set_patience()
        first = self._channel.peek()
        if first and first != TLS_FIRST_BYTE:
            self._refuse(Forbidden(CLEAR_REFUSAL))
            return False
        self._hello_by_s += BEGUN_HELLOS * self._tuning.hello_timeout_s
        with self._sending:  # nothing may be sent in between
            wait_s = self._hello_by_s - time.monotonic()
            self._channel = tls.open(self._channel, wait_s, accepted=True)
        self._wait_s = -1.0  # the new channel has no time limits yet
        return True

    def abort(self) -> None:
        """Make the serving thread end. Any thread may call it."""
        self._channel.abort()

    def turn_away(self, error: P2PError) -> None:
        """Refuse a connection that will not be served: send ``error`` without blocking, and close
        it."""
        with contextlib.suppress(OSError):
            if self._host.tls is None or self.principal:
                self._channel.send_now(messages.encode_error(0, error))
            elif isinstance(error, Busy):
                self._channel.send_now(TLS_BUSY)
        self._channel.close()

    def idle_since_s(self) -> float | None:
        return self._idle_since_s

    def has_asked(self) -> bool:
        return self._asked

    def give_up(self, error: P2PError) -> None:
        """End the connection, and first send ``error`` unless an answer is being sent. Any thread
        may call it."""
        if (self._host.tls is None or self.principal) and self._sending.acquire(blocking=False):
            try:
                with contextlib.suppress(OSError):
                    self._channel.send_now(self._unsent + messages.encode_error(0, error))
            finally:
                self._sending.release()
        self.abort()

    def dismiss(self, error: Busy) -> None:
        """End the connection with ``error``, after the answer that it is sending. Any thread may
        call it."""
        self._dismissal = error
        if self._idle_since_s is not None:
            self.give_up(error)

    def announce(self) -> bool:
        """Announce new pieces without blocking. Return False if some are still unsent. A peer
        in the queue cannot ask for them. It gets them with its turn, and now and then before, so
        that it does not count them as lost."""
        if self._is_queued and not self._unsent:
            if time.monotonic() < self._told_in_queue_s + PASS_S:
                return False
            self._told_in_queue_s = time.monotonic()
        if not self._sending.acquire(blocking=False):
            return False
        try:
            if not self._unsent:
                for content in tuple(self._following):
                    if runs := self._unsent_runs(content):
                        self._unsent += messages.encode_new_pieces(content, runs)
            if self._unsent:
                sent = self._channel.send_now(self._unsent)
                self._host.up.count(sent)
                self._unsent = self._unsent[sent:]
            return not self._unsent
        except BlockingIOError:
            return False
        except OSError:
            return True  # the connection is closed, and its own thread will notice
        finally:
            self._sending.release()

    def _refuse(self, error: P2PError) -> None:
        with contextlib.suppress(OSError), self._sending:
            frame = self._unsent + messages.encode_error(0, error)
            self._unsent = b""
            self._channel.say_last(frame, LINGER_S, LINGER_BYTES)

    # -- requests ---------------------------------------------------------------------------------

    def _read(self, *, wait: bool = True) -> bool:
        """Receive requests, and queue them. Return False if the peer has closed the connection."""
        if wait:
            self._set_patience()
        data = self._channel.receive(READ_BYTES, wait=wait)
        if not self.peer and not self._decoder.begun and data.startswith(TLS_FIRST_BYTE):
            self._channel.send(TLS_REFUSAL)
            return False
        for message in self._decoder.feed(data):
            self._begun_s = None
            number, operation = messages.parse(message)
            if _log.isEnabledFor(logging.DEBUG):
                _log.debug("%s asks %s", self._remote, wire.elide(message))
            if not self.peer and not isinstance(operation, Hello):
                raise BadRequest(f"the first frame is {operation.op!r}, expected 'hello'")
            if isinstance(operation, Hello):
                self._greeted(operation)
            if isinstance(operation, Release):
                self._release()
                continue
            if self.released_s is not None:
                self._resume()
            if isinstance(operation, ShowTicket):
                if self._access is not None:
                    self._access.show(operation.content, operation.ticket)
                continue
            if isinstance(operation, Cancel):
                waiting = {queued for queued, _ in self._queue}
                self._cancelled.update(waiting.intersection(operation.requests))
                continue
            self._asked = self._asked or not isinstance(operation, Hello)
            self._queue.append((number, operation))
            queued_max = self._tuning.requests_queued_max
            if len(self._queue) > queued_max:
                raise BadRequest(f"over {queued_max} requests sent ahead of the answers")
        if not self._decoder.begun:
            self._begun_s = None
        elif self._begun_s is None:
            self._begun_s = time.monotonic()
        return bool(data)

    def _set_patience(self) -> None:
        """Set the time limit of the next read, so that no slow sender holds a connection."""
        limits, now_s = self._limits, time.monotonic()
        wait_s = limits.idle_timeout_s
        if not self.peer:
            wait_s = self._hello_by_s - now_s
        elif self._begun_s is not None:
            wait_s = self._begun_s + FRAME_TIMEOUT_S - now_s
        if wait_s <= 0:
            raise TimeoutError("a frame took too long")
        if wait_s != self._wait_s:
            self._wait_s = wait_s
            # Zero would mean no limit to the kernel.
            self._channel.set_timeouts(max(wait_s, 0.001), limits.send_timeout_s)

    def _read_ahead(self) -> None:
        """Read the requests that have already arrived, because they may cancel queued ones."""
        with contextlib.suppress(BlockingIOError):
            while self._queue and self._read(wait=False):
                pass

    def _greeted(self, hello: Hello) -> None:
        if not self.peer:
            self._host.on_hello(hello.peer)
            self._host.greeted(self)
        self.peer = hello.peer
        self._decoder.frame_bytes_max = self._tuning.frame_bytes_max

    def _release(self) -> None:
        """Drop all that belongs to the download that has used the connection."""
        with self._sending:
            self._following.clear()
            self._channel.rest()
        if self._access is not None:
            self._access.release()
        self._buffer = self._piece = memoryview(bytearray(0))
        self._base = None
        self._holds.close()
        self.sent_last.clear()  # a peer that got a wrong piece disconnects instead
        self._host.released(self)
        self.in_crowd = self.is_brief = self.yields = False
        self.released_s = time.monotonic()

    def _resume(self) -> None:
        """Begin another use of the connection, unless a new one would need another handshake."""
        self.released_s, tls = None, self._host.tls
        if tls is not None and not tls.is_current(self._channel):
            raise ConnectionAbortedError("the authorities have changed")
        self._host.greeted(self)

    def _answer(self, number: int, operation: Operation) -> None:
        """Answer one request. Raises :class:`BadRequest` for a protocol violation."""
        is_cancelled = number in self._cancelled
        self._cancelled.discard(number)  # whatever it is, and however it is answered
        try:
            if isinstance(operation, GetPieces | GetOutline | GetManifest | Have):
                self._require_access(operation.content)
            if not isinstance(operation, GetPieces):
                self._answer_question(number, operation)
            elif is_cancelled:
                self._reply(number, {"bytes": 0})
            else:
                self._serve_run(number, operation)
        except BadRequest:
            raise
        except P2PError as error:
            self._send_all(messages.encode_error(number, error))

    def _require_access(self, content: bytes) -> None:
        """Raise the same error as for an unknown content, unless the peer may have ``content``."""
        if self._access is not None and not self._access.allows(content):
            raise not_served(content)

    def _unsent_runs(self, content: bytes) -> list[Run]:
        """Return the pieces of ``content`` to announce to the peer now."""
        if self._access is not None and not self._access.allows(content):
            return []
        return self._host.announcements.unsent_runs(content, self)

    def _answer_question(self, number: int, operation: Operation) -> None:
        if isinstance(operation, Hello):
            hello = {"protocol": PEER_PROTOCOL_VERSION, "peer": self._host.peer}
            self._reply(number, {**hello, "features": self._features()})
        elif isinstance(operation, GetManifest):
            self._answer_manifest(number, operation)
        elif isinstance(operation, Have):
            self._answer_have(number, operation)
        elif isinstance(operation, GetOutline):
            self._answer_outline(number, operation)
        elif isinstance(operation, Invited):
            self._hand_over(number, operation)
        elif isinstance(operation, Keep):
            self._answer_keep(number, operation)
        elif isinstance(operation, Pass):
            self._host.end_turn(self)

    def _features(self) -> list[str]:
        """Return the protocol features to offer in the hello. Long runs are left out under a lower
        limit for runs."""
        serves_long_runs = self._tuning.run_bytes_max >= RUN_BYTES_MAX
        return [*FEATURES, "long"] if serves_long_runs else list(FEATURES)

    def _answer_manifest(self, number: int, request: GetManifest) -> None:
        content = self._borrowed(request.content)
        key = "" if self.principal is None else self.principal.key
        if request.bases and (found := self._host.history.answer(content, request.bases, key)):
            self._reply(number, {"bytes": len(found[1]), "base": found[0]}, found[1])
        else:
            self._reply(number, {"bytes": len(content.encoded)}, content.encoded)

    def _answer_have(self, number: int, have: Have) -> None:
        announcements, content = self._host.announcements, have.content
        self.zone = have.zone if have.address else self.zone
        here = announcements.here(content, self if have.follow else None)
        result: dict[str, object] = {}
        if have.address:
            result["others"] = messages.encode_exchange(self._meet(have))
        if here is None:
            start = announcements.start(announcements.find(content), is_far=self._host.is_far(self))
            result.update(complete=True, start=start)
            self._reply(number, result)
            return
        bitmap = b""
        if here or announcements.is_shared(content):  # even zeros say that it has the manifest
            pieces = announcements.find(content).manifest.pieces.count
            if have.runs and (runs := messages.encode_has(here, pieces)):
                result["has"] = runs
            else:
                bitmap = here.to_bitmap(pieces)
        result.update(complete=False, bytes=len(bitmap))
        if selection := announcements.selection(content):
            result["selection"] = selection
        self._reply(number, result, bitmap)
        if have.follow:
            self._following.add(content)
            announcements.follows()

    def _meet(self, have: Have) -> Sequence[PeerRecord]:
        """Register the requesting peer, and return the others that fetch the same content.

        Nothing is exchanged if its address can only be used on another machine, or if its name
        belongs to another key.
        """
        if self.principal is not None and not self.peer.endswith(self.principal.peer_suffix):
            return ()
        here = self._channel.stays_here
        if not_to_be_dialled(Address.parse(have.address).host, named_locally=here):
            return ()
        record = PeerRecord(self.peer, have.address, False, have.zone)
        return self._host.announcements.exchange(have.content, self, record, here=here)

    def _answer_keep(self, number: int, request: Keep) -> None:
        is_own = self.principal is None or self.peer.endswith(self.principal.peer_suffix)
        if (keeper := self._host.keeper) is None or not is_own:
            raise Forbidden(f"this peer keeps no files for the store {request.store!r}")
        self._wait_s = FRAME_TIMEOUT_S
        self._channel.set_timeouts(self._wait_s, self._limits.send_timeout_s)
        reply = partial(self._reply, number)
        sender = ConnectedSender(self.peer, self._holds, self._channel, reply)
        try:
            reply(keeper(sender, request))
        except P2PError as error:
            if not sender.owed_bytes:
                raise
            self._refuse(error)  # the rest of the bytes is on its way
            raise ConnectionAbortedError(str(error)) from error

    def _hand_over(self, number: int, invited: Invited) -> None:
        """Give the connection to the download that invited the peer; it sends the requests from now
        on."""
        take = self._host.invited(self.peer, invited.token)
        if self._queue or self._decoder.begun:
            raise BadRequest("sent data after 'invited'")
        self._reply(number, {})
        with self._sending:  # no other thread sends there any more
            channel = self._channel.moved()
        self._handed_over = True
        take(self.peer, channel)

    def _reply(self, number: int, result: Mapping[str, object], payload: bytes = b"") -> None:
        header = messages.encode_ok(number, result)
        if len(payload) > PAYLOAD_TURN_BYTES:
            with self._host.turn(self, len(payload)):
                self._send_all(header, payload)
        else:
            self._send_all(header, payload)

    def _send_all(self, data: bytes, payload: bytes = b"") -> None:
        """Send a frame and its payload. All bytes count towards the rate limit."""
        with self._sending:
            self._send_unsent()
            self._throttled(data, more=bool(payload))
            self._throttled(payload)

    def _throttled(self, data: bytes | memoryview, *, more: bool = False) -> None:
        up, view = self._host.up, memoryview(data)
        for start in range(0, len(view), up.slice_bytes):
            part = view[start : start + up.slice_bytes]
            up.wait(len(part), self._host.pause)
            self._channel.send(part, more=more)

    def _send_unsent(self) -> None:
        if self._unsent:
            self._throttled(self._unsent)
            self._unsent = b""

    def _send_announcements(self) -> None:
        """Announce new pieces between two answers. On a busy connection, :meth:`announce` would
        come too late."""
        for content in self._following:
            if runs := self._unsent_runs(content):
                self._throttled(messages.encode_new_pieces(content, runs), more=True)

    # -- pieces -----------------------------------------------------------------------------------

    def _borrowed(self, content: bytes) -> Content:
        found, self.content = self._host.announcements.find(content), content
        self._host.borrowers.asked(self, content, time.monotonic())
        return found

    def _serve_run(self, number: int, request: GetPieces) -> None:
        content = self._borrowed(request.content)
        spans = self._spans(content, request)
        total = sum(span.length for span in spans)
        bytes_max = self._tuning.run_bytes_max
        if total > bytes_max and request.count > 1:
            raise LimitReached(f"run of {total} bytes, limit {bytes_max}")
        gathers = self._gathers(content, spans, HEADER_BYTES_MAX + total)
        reads_first = gathers and not isinstance(request, GetDelta)
        if isinstance(content, LosingFiles):
            content.require(spans, reads_first=reads_first)
        elif not reads_first:
            for file in dict.fromkeys(span.file for span in spans):
                content.check(file)
        # A slot lasts seconds, and a small content needs only this one answer.
        self.is_brief = total <= BRIEF_BYTES and request.count == content.manifest.pieces.count
        try:
            self._host.slot(self)
        except Busy:
            self._host.end_turn(self)
            raise
        self.in_crowd, is_far = request.queue, self._host.is_far(self)
        self.yields = is_far and self._host.announcements.feeds_zone(content)
        if request.queue and not self._host.may_send(self, total):
            for waiting in (number, *self._requests_behind(content.id)):
                self._reply(waiting, {"bytes": 0, "queued": True})
            self._told_in_queue_s, self._is_queued = time.monotonic(), True
            try:
                self._host.wait_turn(self)
            finally:
                self._is_queued = False
            if (start := self._host.announcements.next_start(content.id, is_far=is_far)) is None:
                start = self._host.announcements.start(content, is_far=is_far)
            with self._sending:
                self._send_unsent()
                self._send_announcements()
                self._throttled(messages.encode_turn(content.id, start))
            return
        run = Run(request.first, request.count)
        self._host.announcements.sent(content.id, run, is_far=is_far)
        self.sent_last.append((request.content, run))
        payload: Sequence[Span | bytes] = spans
        # Smaller pieces are gathered in a buffer, and those that may change are checked one by one.
        # Where no file may stay open, each piece passes through a buffer of its size.
        is_joined = MAY_KEEP_OPEN and content.manifest.piece_bytes > SMALL_BYTES
        if is_joined and not isinstance(content, LosingFiles):
            payload = [span for span, _ in joined(spans)]
        result: dict[str, object] = {"bytes": total}
        with self._host.turn(self, total):
            if isinstance(request, GetDelta):
                result, payload = self._deltas(content, spans, request)
            propose = self._host.announcements.next_start
            if request.queue and (start := propose(content.id, is_far=is_far)) is not None:
                result["start"] = start
            before = self.bytes_sent
            self._send(content, messages.encode_ok(number, result), payload)
            # A socket takes megabytes at once, which are seconds of a slow link. The turn would end
            # before its run has left, and no request would ever wait.
            if self._host.is_contended(self):
                self._channel.wait_until_sent(self._limits.send_timeout_s)
                self._host.run_sent(self, self.bytes_sent - before)

    def _answer_outline(self, number: int, request: GetOutline) -> None:
        content = self._borrowed(request.content)
        spans = self._spans(content, request)
        if isinstance(content, LosingFiles):
            content.require(spans)
        self._host.slot(self)
        for span, _ in self._ahead(content, request):
            self._host.deltas.prepare_outline(content, span)
        outlines = b"".join(self._host.deltas.outline(content, span) for span in spans)
        result = {"bytes": len(outlines), "metered": self._host.up.limited}
        self.bytes_sent += len(outlines)
        self._send_all(messages.encode_ok(number, result), outlines)

    def _deltas(
        self, content: Content, spans: Sequence[Span], request: GetDelta
    ) -> tuple[dict[str, object], list[Span | bytes]]:
        """Return the result and the payload of the reply to a delta request. A base that the peer
        may not read is treated as one that is not here."""
        if not request.xor:
            raise Unsupported("the asking peer runs a release before 0.10.0; upgrade it")
        deltas, named = self._host.deltas, request.base
        if named and self._access is not None and not self._access.allows(named):
            named = b""
        base, payload, sizes = self._base_of(named), list[Span | bytes](), []
        if base is not None:
            for span, encoded in self._ahead(content, request):
                with contextlib.suppress(BadRequest):  # raised again when it is answered
                    parts = decode_parts(encoded, span.length)
                    deltas.prepare_payload(content, span, parts, named, base)
        for span, encoded in zip(spans, request.parts, strict=True):
            parts = decode_parts(encoded, span.length)
            found = deltas.payload(content, span, parts, named, base)
            sizes.append(sum(one.length if isinstance(one, Span) else len(one) for one in found))
            payload += found
        return {"bytes": sum(sizes), "sizes": sizes}, payload

    def _ahead(self, content: Content, request: GetOutline | GetDelta) -> list[tuple[Span, bytes]]:
        """Return the upcoming pieces to prepare in the background, each with its encoded parts.
        They come from the rest of ``request``, and from queued requests of the same kind."""
        found: list[tuple[Span, bytes]] = []
        workers = self._host.deltas.workers
        for one in (request, *(waiting for _, waiting in self._queue)):
            if not isinstance(one, GetOutline | GetDelta) or one.content != request.content:
                continue
            with contextlib.suppress(NotFound, LimitReached):  # raised again when it is answered
                if isinstance(one, GetOutline) and isinstance(request, GetOutline):
                    found += ((span, b"") for span in self._spans(content, one))
                elif isinstance(one, GetDelta) and isinstance(request, GetDelta):
                    spans = self._spans(content, one)
                    found += zip(spans, one.parts, strict=True) if one.base == request.base else ()
            if len(found) > workers:
                break
        return found[1 : workers + 1]

    def _base_of(self, named: bytes) -> Base | None:
        if named and (self._base is None or self._base[0] != named):
            found = self._host.deltas.base(named)
            self._base = None if found is None else (named, found)
        return self._base[1] if named and self._base is not None else None

    def _requests_behind(self, content: bytes) -> list[int]:
        """Remove the requests for ``content`` that follow one that has to wait, and return their
        numbers. The peer chooses its pieces anew when its turn comes, which is for this content
        alone."""
        numbers = []
        while self._queue:
            number, after = self._queue[0]
            if not isinstance(after, GetPieces) or not after.queue or after.content != content:
                break
            numbers.append(number)
            self._queue.popleft()
        self._cancelled.difference_update(numbers)
        return numbers

    def _spans(self, content: Content, request: GetPieces | GetOutline) -> list[Span]:
        pieces = content.manifest.pieces
        if request.first + request.count > pieces.count:
            raise NotFound(
                f"pieces {Run(request.first, request.count)} of a content of {pieces.count} pieces"
            )
        if not (isinstance(content, LosingFiles) or content.has(request.first, request.count)):
            raise NotFound(f"pieces {Run(request.first, request.count)} are not all here yet")
        is_delta = isinstance(request, GetOutline | GetDelta)
        if is_delta and (size := pieces.bytes_of(request.first, request.count)) > DELTA_BYTES_MAX:
            raise LimitReached(f"{request.op} of {size} bytes, limit {DELTA_BYTES_MAX}")
        return list(pieces.spans(request.first, request.count))

    def _gathers(self, content: Content, spans: Sequence[Span], size: int) -> bool:
        """Return whether an answer of ``size`` bytes consists of whole small files. These are all
        read before anything is sent, so that errors show in time. Allocates the buffer."""
        files = content.manifest.files
        whole = (
            size <= GATHER_BYTES_MAX
            and not self._host.up.limited  # with a rate limit the bytes should flow evenly
            and all(
                span.length <= SMALL_BYTES and files[span.file].size == span.length
                for span in spans
            )
        )
        wanted = GATHER_BYTES_MAX if whole and size > GATHER_BYTES else GATHER_BYTES
        if len(self._buffer) < wanted:
            self._buffer = memoryview(bytearray(wanted))
        return whole

    def _send(self, content: Content, header: bytes, spans: Sequence[Span | bytes]) -> None:
        """Send an answer. Raises :class:`P2PError` if nothing was sent yet. Later errors close the
        connection: only that tells the peer that the bytes will not come."""
        buffer, up = self._buffer, self._host.up
        filled, begun = len(header), False
        buffer[:filled] = header
        with self._sending:
            up.wait(len(header), self._host.pause)
            self._send_unsent()
            self._send_announcements()
            try:
                for span in content.loaded(spans) if isinstance(content, Unstored) else spans:
                    if isinstance(span, bytes):  # a patch, or a loaded piece
                        begun = True
                        self._channel.send(buffer[:filled], more=True)
                        self.bytes_sent += len(span)
                        self._throttled(span)
                        filled = 0
                        continue
                    large = span.length > SMALL_BYTES
                    if filled and (large or filled + span.length > len(buffer)):
                        begun = True
                        self._channel.send(buffer[:filled], more=True)
                        filled = 0
                    if large:
                        self._send_large(content, span)
                        continue
                    if up.limited:
                        up.wait(span.length, self._host.pause)
                    content.read(span, buffer[filled : filled + span.length])
                    filled += span.length
                    self.bytes_sent += span.length
            except P2PError as error:
                if begun:
                    raise ConnectionAbortedError(str(error)) from error
                raise
            if filled:
                self._channel.send(buffer[:filled])

    def _send_large(self, content: Content, span: Span) -> None:
        if isinstance(content, Movable) and content.must_be_read(span.file):
            content.read(span, piece := memoryview(bytearray(span.length)))
            self.bytes_sent += span.length
            self._throttled(piece)
        elif isinstance(content, LosingFiles) or not MAY_KEEP_OPEN:
            if len(self._piece) < span.length:
                self._piece = file_buffer(content.manifest.piece_bytes)
            content.read(span, piece := self._piece[: span.length])
            self.bytes_sent += span.length
            self._throttled(piece)
        else:
            with content.open(span.file) as fd:
                self._send_file(fd, span)

    def _send_file(self, fd: int, span: Span) -> None:
        offset, end = span.offset, span.offset + span.length
        up = self._host.up
        while offset < end:
            size = min(end - offset, up.slice_bytes)
            up.wait(size, self._host.pause)
            self.bytes_sent += size
            slice_end = offset + size
            while offset < slice_end:
                sent = self._channel.send_file(fd, offset, slice_end - offset)
                if sent == 0:
                    raise LocalError(f"a shared file ends at {offset} bytes, expected {end}")
                offset += sent

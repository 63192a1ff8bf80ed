"""One connection between two trackers: frames, the hello that begins it, and refusals.

Its :class:`LinkHost` decides who is allowed, and receives the messages.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Callable, Collection
from contextlib import suppress
from copy import replace
from typing import Protocol

from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol import wire
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.identity import NOT_SAID, NodeHello, OtherCluster, client_refused
from tracker_raft.raft.membership.refusals import Cause, Refusal
from tracker_raft.raft.transport.link_tls import RevokedTracker, is_secure
from tracker_raft.raft.transport.probes import ProbeHost
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net import tcp
from tracker_raft.support.net.admission import ConnectionSlot
from tracker_raft.support.net.local_users import for_other_user
from tracker_raft.support.net.raft_port import CLIENT_PORT_KEY
from tracker_raft.support.output.rare_log import RareLog

log = logging.getLogger(__name__)

HELLO_BYTES_MAX = 4096
"""The largest first frame of an accepted connection. A node that was dialled gets 64 KiB."""
ROUTINE = frozenset({"append_entries", "next_node_idx", "ping"})
"""The types of messages that need no immediate TCP acknowledgement, because they are answered at
once or are not urgent."""
SHORT_BYTES = 1024
REASON_CHARS_MAX = 300
"""The most characters that are logged of the reason why a link was closed. The reason may quote
what was sent."""


class LinkOwner(Protocol):
    """The callbacks through which the replica learns of links and their messages."""

    def link_up(self, node: str, *, other_run: bool) -> None: ...
    def link_down(self, node: str) -> None: ...
    def link_message(self, node: str, message: Message) -> None: ...

    def link_read(self, node: str) -> None:
        """Act on the messages of ``node``, now that all of one socket read have been delivered."""

    def list_shown(self, message: Message, *, asked: bool = False) -> bool:
        """Take a sealed member list (:mod:`tracker_raft.raft.membership.attested`) from a node that
        may be no member. Return whether it is new and voters vouch for it.

        ``asked`` says that it came from an address in the settings of this node, which waits to
        join. Raises :class:`BadRequest` for a malformed one.
        """


class LinkHost(ProbeHost, Protocol):
    """What a single link needs from the object that manages all links of a tracker."""

    owner: LinkOwner
    loop: asyncio.AbstractEventLoop
    refused: dict[str, str]
    boundary: Boundary
    rare_log: RareLog
    buffer: memoryview
    """The receive buffer. All links share it, and copy their data out before the next read."""

    @property
    def others(self) -> Collection[str]: ...

    on_authorities: Callable[[Message], None]
    """The callback that takes the keys of new certificate authorities from a linked tracker."""

    hello: Callable[[], NodeHello]
    """The callback that returns the hello for a new link."""

    on_ping: Callable[[str, Message], None]
    """The callback that takes the pings of linked trackers."""

    def called_by(self, hello: NodeHello) -> None: ...
    def is_known(self, hello: NodeHello) -> bool: ...
    def judge(self, hello: NodeHello, *, dialled: bool = False) -> Refusal | None: ...
    def linked(self, node: str) -> bool: ...
    def gives_way(self, hello: NodeHello, *, dialled: bool) -> bool: ...
    def adopt(self, link: TrackerLink) -> None: ...
    def gone(self, link: TrackerLink) -> None: ...
    def probed_by(self, hello: NodeHello) -> None: ...
    def accepted(self, link: TrackerLink) -> None: ...
    def note_refusal(self, node: str, reason: str, *, joins: bool = False) -> None: ...
    def note_tls_error(self, node: str, reason: str, error: ssl.SSLError) -> None: ...


class TrackerLink(asyncio.BufferedProtocol):
    """One connection to another tracker. ``expected`` names the member that was dialled, and is
    None for an accepted connection."""

    def __init__(
        self, links: LinkHost, expected: str | None, place: ConnectionSlot | None = None
    ) -> None:
        """Prepare for the hello. ``place`` is the slot that an accepted connection holds at the
        Raft port."""
        self.links = links
        self.place = place
        self.expected = expected
        self.hello: NodeHello | None = None
        self.done = links.loop.create_future()
        """A future that is resolved when the connection has closed."""
        self.received_s = links.loop.time()
        # A node that this one dialled may answer with a refusal that contains its configuration.
        first_max = HELLO_BYTES_MAX if expected is None else attested.BYTES_MAX
        self._decoder = wire.FrameDecoder(first_max, wire.VALUES_MAX)
        self._asked_for_list: NodeHello | None = None
        """The hello of a refused node that was asked to show its configuration."""
        self._list_sent = False
        self._ignoring = False
        """Whether the link was refused, so that further messages are ignored."""
        self._ignored_bytes = 0
        self._out: list[bytes] = []
        self._is_backed_up = False
        """Whether the kernel has not taken all that was sent."""
        self._frame_bytes_max = links.config.limits.link_frame_bytes_max
        self._timer: asyncio.TimerHandle | None = None
        self._transport: asyncio.Transport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        transport.set_write_buffer_limits(high=0)
        if self.place is None:
            hello_s = self.links.config.limits.hello_timeout_s
            self._timer = self.links.loop.call_later(hello_s, self.close, "no hello")
        elif self.place.left:  # another connection got its place
            self.close("no hello yet")
            return
        else:
            self.place.holder = self
        if self.expected is None:
            self.links.accepted(self)
            return
        if self.links.linked(self.expected):  # a hello would replace a link that works
            self.close("the member has dialled meanwhile")
            return
        try:
            self.links.tls.require(transport, self.expected)
        except BadRequest as error:
            self.links.note_refusal(self.expected, error.message)
            self.close(error.message)
        else:
            self._send_hello()

    def _send_hello(self) -> None:
        me, to = self.links.hello(), self.hello
        if to is not None and to.probe and not to.joining:
            me = replace(me, storage_id=NOT_SAID)  # a probe may come from any node
        self.send(me.to_wire(self.links.config.cluster))
        self.flush()

    def idle_since_s(self) -> float | None:
        """Return None, because a link between members is never closed as idle."""
        return None

    def has_asked(self) -> bool:
        return True

    def give_up(self, error: P2PError) -> None:
        """Close this connection, because another one takes its slot at the port."""
        self.close(str(error))

    def get_buffer(self, sizehint: int) -> memoryview:
        return self.links.buffer

    def buffer_updated(self, nbytes: int) -> None:
        data = self.links.buffer[:nbytes]
        self.received_s = self.links.loop.time()
        if self._ignoring:
            self._ignored_bytes += len(data)
            if self._ignored_bytes > attested.BYTES_MAX:
                self.close("it goes on")
            return
        routine = True
        try:
            whole = self._decoder.whole(data)
            for message in self._decoder.feed(data) if whole is None else (whole,):
                kind = message.get("type")
                routine = routine and type(kind) is str and kind in ROUTINE
                if self.hello is None or self.hello.probe or kind == "refused":
                    self._received(message)
                else:
                    self._member_message(self.hello.node, kind, message)
                if self._transport is None or self._ignoring:
                    return
        except P2PError as error:
            self.close(str(error))
        except Exception as error:  # noqa: BLE001 no frame ends more than its link
            self.links.boundary.met("a frame of a connection", error)
            self.close("a frame that could not be served")
        finally:
            if self.hello is not None and not self.hello.probe:
                self.links.owner.link_read(self.hello.node)
        if not routine and len(data) <= SHORT_BYTES:
            self.links.loop.call_soon(self._acknowledge_now)  # after the message was handled

    def _received(self, message: Message) -> None:
        """Handle a refusal, or a message of a node that is not linked."""
        if message.get("type") == "refused":
            self._refused(message)
        elif self.hello is None:
            if self._asked_for_list is not None:
                self._list_received(self._asked_for_list, message)
                return
            if "op" in message and self.expected is None:
                port = self.links.config.client_advertised.port
                self.send({**client_refused(self.links.me), CLIENT_PORT_KEY: port})
                self.flush()
            try:
                hello = NodeHello.from_wire(message, self.links.config.cluster)
            except OtherCluster as error:
                self.tell_refused(Refusal(error.message, cause=Cause.OTHER_NAME))
                self._note_caller(message)
                self._ignore_more(error.message)
            else:
                self._hello_received(hello)
        else:
            raise BadRequest("another message behind a probe")

    def _note_caller(self, message: Message) -> None:
        """Report a hello that names another cluster, if its certificate is of this one. A restore
        changes the name."""
        if self._transport is not None and self.is_secure:
            with suppress(BadRequest):
                hello = NodeHello.from_wire(message, str(message.get("cluster")))
                self.links.tls.require(self._transport, hello.node)
                self.links.called_by(hello)

    def _acknowledge_now(self) -> None:
        if self._transport is not None:
            tcp.acknowledge_now(self._transport.get_extra_info("socket"))

    def _member_message(self, node: str, kind: object, message: Message) -> None:
        if self.links.refused:  # only now it is known that the other side linked as well
            self.links.refused.pop(node, None)
        if kind == "authorities":
            self.links.on_authorities(message)
        elif kind == "ping":
            self.links.on_ping(node, message)
        else:
            self.links.owner.link_message(node, message)

    def _hello_received(self, hello: NodeHello) -> None:
        if self.expected is not None and hello.node != self.expected:
            raise BadRequest(f"node {hello.node!r} answered, expected {self.expected!r}")
        if hello.node == self.links.config.node:
            raise BadRequest("this very node says hello")
        try:
            if self._transport is not None:
                self.links.tls.require(self._transport, hello.node)
        except RevokedTracker as error:
            self.tell_refused(Refusal(error.message, cause=Cause.REVOKED))
            self._ignore_more(error.message)
            return
        if self.place is not None and self.place.other_user and not self.links.is_known(hello):
            reason = for_other_user("tracker", self.place.other_user)
            self.tell_refused(Refusal(reason, cause=Cause.OTHER_USER))
            self._ignore_more(reason)
            return
        if self.is_secure:
            self.links.called_by(hello)
        if (refusal := self.links.judge(hello, dialled=self.expected is not None)) is not None:
            self._refuse(hello, refusal)
            return
        if not hello.probe and self.links.gives_way(hello, dialled=self.expected is not None):
            self.close(f"the connection with {hello.node} has precedence")
            return
        self.hello = hello
        if self.expected is None:
            self._send_hello()
        if hello.probe:  # its deadline stays: the other side hangs up
            self.links.probed_by(hello)
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._decoder.frame_bytes_max = self._frame_bytes_max
        self._decoder.values_max = None  # an append of a member may have many entries
        self.links.adopt(self)

    @property
    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
        return self._transport is not None and is_secure(self._transport)

    def is_current(self) -> bool:
        """Return whether the link's TLS state is up to date, so that it need not be replaced
        (:meth:`LinkTls.is_current`)."""
        if self._transport is None or self.hello is None:
            return True
        return self.links.tls.is_current(self._transport, self.hello.node)

    @property
    def key(self) -> str:
        """The id of the key that the other side has proved to own; empty without TLS."""
        return "" if self._transport is None else self.links.tls.key_of(self._transport)

    def is_certified(self) -> bool:
        """Whether the certificate of the other side still allows the link. If not, closes it."""
        if self._transport is None or self.hello is None:
            return False
        try:
            self.links.tls.require(self._transport, self.hello.node)
        except BadRequest as error:
            self.links.note_refusal(self.hello.node, error.message)
            self.close(error.message)
            return False
        return True

    def _refuse(self, hello: NodeHello, refusal: Refusal) -> None:
        """Send the reason of a refusal. A node that knows a newer configuration is asked once to
        show it: it may be a member there."""
        ask = (
            self._asked_for_list is None
            and not refusal.removed
            and hello.index > self.links.me.index
        )
        is_notice = hello.storage_id == NOT_SAID  # it does not ask for a link
        self.tell_refused(replace(refusal, cause=None) if is_notice else refusal, ask=ask)
        if hello.node in self.links.others and not is_notice:
            self.links.note_refusal(hello.node, refusal.reason, joins=hello.joining)
        if not ask:
            self._ignore_more(refusal.reason)
            return
        self._asked_for_list = hello
        self._decoder.frame_bytes_max = attested.BYTES_MAX

    def tell_refused(self, refusal: Refusal, *, ask: bool = False) -> None:
        """Send the reason why there is no link. A removed node is shown the configuration."""
        me = replace(self.links.me, storage_id=NOT_SAID).to_wire(self.links.config.cluster)
        said: Message = {**me, "type": "refused", "reason": refusal.reason}
        if refusal.cause is not None:
            said["cause"] = refusal.cause.value
        if refusal.removed and (shown := self.links.shown_list()) is not None:
            said["shown"] = shown
        self.send({**said, "show": True} if ask else said)
        self.flush()

    def _list_received(self, hello: NodeHello, message: Message) -> None:
        if message.get("type") == "members" and self.links.owner.list_shown(message):
            self._hello_received(hello)
        else:
            self._ignore_more("it shows no newer list of members that those known here vouch for")

    def _ignore_more(self, reason: str) -> None:
        """Ignore further messages until the other side hangs up. Closing the connection now could
        keep it from reading the reason."""
        if self.expected is not None:
            raise BadRequest(reason)
        self._log_once("is refused", reason)
        self._ignoring = True

    def _refused(self, message: Message) -> None:
        node = self.hello.node if self.hello is not None else self.expected
        if node is not None:
            self.links.refused_by(node, message)
            shown = self.links.shown_list()
            if self.hello is None and message.get("show") is True and shown and not self._list_sent:
                self._list_sent = True
                self.send(shown)
                self.flush()
                return
        raise BadRequest("refused")

    def send(self, message: Message) -> bool:
        """Queue a frame; :meth:`flush` writes it. Returns whether it is the first one. Raises
        :class:`TooLarge`, and then queues nothing."""
        self._out.append(wire.encode(message, self._frame_bytes_max))
        return len(self._out) == 1

    def flush(self) -> None:
        if self._out and self._transport is not None:
            self._transport.write(b"".join(self._out))
            self._out.clear()
            if self._is_backed_up and self.backlog > self.links.config.limits.link_buffer_bytes_max:
                self.close(f"{self.backlog} bytes wait to be sent")

    def pause_writing(self) -> None:
        self._is_backed_up = True

    def resume_writing(self) -> None:
        self._is_backed_up = False

    @property
    def backlog(self) -> int:
        """Bytes given to the connection that the kernel has not taken yet."""
        if not self._is_backed_up or self._transport is None:
            return 0
        return self._transport.get_write_buffer_size()

    def close(self, reason: str) -> None:
        """Close the connection now and log ``reason``."""
        if self._transport is not None:
            if not self._ignoring:
                self._log_once("closed", reason)
            self._transport.abort()
            self._transport = None

    def _log_once(self, what: str, reason: str) -> None:
        who = self.hello.node if self.hello else "?"
        if (more := self.links.rare_log.due(f"closed {who}")) is not None:
            log.info("connection with %s %s: %s%s", who, what, reason[:REASON_CHARS_MAX], more)

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        if self.expected is not None and self.hello is None and isinstance(exc, ssl.SSLError):
            self.links.note_tls_error(self.expected, "no TLS connection", exc)
        if self._timer is not None:
            self._timer.cancel()
        self.links.gone(self)
        self.place = None  # they refer to each other: no cycle is left to the collector
        if not self.done.done():
            self.done.set_result(None)

    def __repr__(self) -> str:
        return f"<TrackerLink {self.hello.node if self.hello else '?'} backlog={self.backlog}>"

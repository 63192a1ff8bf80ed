"""Waits until enough other peers have a complete copy, and are alive together."""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Mapping, Sequence
from concurrent import futures
from contextlib import closing
from functools import partial
from typing import Final, NamedTuple

from peer.tasks import Cancel, Pool, Scope
from peer.trackers import Trackers
from peer.transfer.announce.holders import Holders
from peer.transfer.protocol import messages
from peer.transfer.protocol.connection import Lost, PeerConnection
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.swarm.reach import not_to_be_dialled
from tracker_raft.client.decoding import read_key
from tracker_raft.client.transport.outages import NO_ANSWER
from tracker_raft.config import Address
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.swarm import Peers
from tracker_raft.support.awaiting import Polls
from tracker_raft.support.system import real_time as time

COPIES_POLL_S: Final = 0.5
COPIES_DEADLINE_S: Final = 5.0
ANSWER_S: Final = 5.0
"""The time that a holder has for each step of a dial."""
DIALS_MAX: Final = 32
DOUBT_S: Final = 5.0
"""A wait says why it goes on if enough holders were listed for this long."""
NOT_COUNTED: Final = (
    "the copy of %s does not count yet, because that peer may have been killed: it %s. If it runs, "
    "it counts once it has renewed its lease"
)
PEERS_ASKED: Final = 200
"""The number of peers to ask a tracker for: the most that one reply holds, complete peers first."""
_log = logging.getLogger(__name__)


class Dialler(NamedTuple):
    """The peer that waits. Its dials run in ``scope``, which the wait closes."""

    peer: str
    tls: PeerTls | None
    has_local_tracker: Callable[[], bool]
    scope: Scope

    def connect(self, other: str, address: str, answer_s: float, cancel: Cancel) -> PeerConnection:
        """Return a greeted connection to the peer ``other``, on which each answer may take
        ``answer_s``. Raises :class:`P2PError` unless that very peer answers."""
        if cancel.is_set():
            raise Lost("was not dialled")
        link = PeerConnection.connect(
            Address.parse(address),
            connect_timeout_s=answer_s,
            progress_timeout_s=answer_s,
            progress_bytes_min=1,
            allowed=lambda host, _: not_to_be_dialled(host, named_locally=self.has_local_tracker()),
            cancel=cancel,
        )
        try:
            with cancel.waking(link.abort):
                suffix = "" if self.tls is None else link.identify(self.tls).peer_suffix
                link.greet(self.peer)
            if link.peer != other or not other.endswith(suffix):
                raise Lost(f"is no longer at {address}")
        except BaseException:
            link.close()
            raise
        return link

    def has_all(self, holder: str, address: str, content: bytes) -> bool:
        """Ask ``holder`` whether it has the whole content. Raises :class:`P2PError` unless that
        very peer answers: a later run may have got its port."""
        cancel = self.scope.cancel
        link = self.connect(holder, address, ANSWER_S, cancel)
        with closing(link), cancel.waking(link.abort):
            if self.tls is not None:
                if not (ticket := self.tls.tickets.of(content)):
                    return True  # it would answer no question about the content
                link.send(messages.encode_request(0, messages.ShowTicket(content, ticket)))
            link.send(messages.encode_request(1, messages.Have(content)))
            try:
                return messages.parse_reply(1, link.receive_frame()).get("complete") is True
            except messages.Answered as answer:
                if not isinstance(answer.error, NotFound):
                    raise
                if self.tls is not None:  # its signer may be revoked
                    self.tls.tickets.refused(content, ticket)
                return False


class _Census:
    """Asks the trackers and the holders of ``content``. One thread at a time uses it."""

    def __init__(self, trackers: Trackers, dialler: Dialler, content: bytes, copies: int) -> None:
        self._trackers, self._dialler = trackers, dialler
        self._content, self._copies = content, copies
        self._holders, self._pool = Holders(), Pool(dialler.scope, "peer-copies", limit=DIALS_MAX)
        self._dials: dict[futures.Future[bool], tuple[str, float]] = {}
        self._doubted_s = math.inf
        self._told: set[str] = set()

    @property
    def is_in_doubt(self) -> bool:
        """Whether enough holders are listed."""
        return len(self._holders) >= self._copies

    def has_enough(self, dial_s: float) -> bool:
        """Ask once, and wait up to ``dial_s`` for the holders' answers."""
        try:
            page = self._trackers.peers(
                self._content, limit=PEERS_ASKED, deadline_s=COPIES_DEADLINE_S
            )
            others = {
                x.peer: x.address for x in page.peers if x.complete and x.peer != self._dialler.peer
            }
            self._holders.listed(others, now_s := time.monotonic())
            self._doubted_s = min(self._doubted_s, now_s) if self.is_in_doubt else math.inf
            if not self.is_in_doubt:
                return False
            self._dial(others, now_s + dial_s)
            if not self._is_proved():
                asked_s = time.monotonic()
                self._holders.renewed(self._leases(), asked_s)
        except NO_ANSWER as error:
            _log.info("cannot ask the trackers for copies: %s", error)
            self._holders.missed(time.monotonic())
            return False
        return self._is_proved()

    def _is_proved(self) -> bool:
        return self._holders.together() >= self._copies

    def _dial(self, addresses: Mapping[str, str], until_s: float) -> None:
        """Begin the dials that are due, and take in answers. A slow dial outlasts this call."""
        begun = set[futures.Future[bool]]()
        for peer in self._holders.take_due(now_s := time.monotonic()):
            ask = partial(self._dialler.has_all, peer, addresses[peer], self._content)
            begun.add(dial := self._pool.submit(ask))
            self._dials[dial] = peer, now_s
        while True:
            for dial in [one for one in self._dials if one.done()]:
                begun.discard(dial)
                self._take(dial)
            if not begun or self._is_proved() or (left_s := until_s - time.monotonic()) <= 0:
                return
            futures.wait(begun, left_s, futures.FIRST_COMPLETED)

    def _take(self, dial: futures.Future[bool]) -> None:
        (peer, begun_s), now_s, has_all = self._dials.pop(dial), time.monotonic(), None
        try:
            has_all = dial.result()
        except P2PError as error:
            if now_s - self._doubted_s >= DOUBT_S and peer not in self._told:
                self._told.add(peer)
                _log.warning(NOT_COUNTED, peer, error)
        self._holders.dialled(peer, has_all, begun_s, now_s)

    def _leases(self) -> dict[str, tuple[int, int]] | None:
        """Return the last renewal and the length of each lease, if the trackers show them."""
        asked = Peers(self._content, PEERS_ASKED, leases=True)
        reply = self._trackers.call(asked, level=Level.LOCAL, deadline_s=COPIES_DEADLINE_S)
        return read_key(asked, reply, "leases", _decoded) if "leases" in reply.body else None


def _decoded(leases: Mapping[str, Sequence[int]]) -> dict[str, tuple[int, int]]:
    return {peer: (int(renewed), int(length)) for peer, (renewed, length) in leases.items()}


def await_copies(
    trackers: Trackers,
    dialler: Dialler,
    content: bytes,
    copies: int,
    *,
    poll_s: float,
    deadline_s: float | None,
    wait: Callable[[float], bool] | None,
) -> Polls[bool]:
    """Wait until ``copies`` other peers have the whole content, and return whether they do.

    This implements :meth:`peer.peer.Peer.wait_for_copies`, by the rules of :mod:`.holders`.
    Unavailable trackers are asked again, but refusals are raised.
    """
    until_s = math.inf if deadline_s is None else time.monotonic() + deadline_s
    with dialler.scope:
        census = _Census(trackers, dialler, content, copies)
        while not census.has_enough(COPIES_POLL_S):
            pause_s = min(poll_s, until_s - time.monotonic())
            if census.is_in_doubt:
                pause_s = min(pause_s, COPIES_POLL_S)
            if time.monotonic() >= until_s or (wait is not None and wait(pause_s)):
                return False
            yield pause_s if wait is None else 0.0
    return True

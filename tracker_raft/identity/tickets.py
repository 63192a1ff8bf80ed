"""Tickets: they prove to a peer that another one may have the pieces of a content.

A tracker signs one for whoever may read a name of the content, with the key of its own certificate.
Peers check it without asking anybody, so pieces go on moving while no tracker answers.

::

    until_ms u64 | public key of the tracker, 32 bytes | Ed25519 signature, 64 bytes

The signature covers the content and the key of the holder too. Both sides know these, so a ticket
of somebody else, or for another content, is simply invalid.

Rules
-----
* Time is that of the cluster, as trackers report it with each renewal of a lease. No clock of any
  machine matters. A ticket counts from the state that its tracker had applied. So also a tracker
  that is cut off, and learns of no change, cannot prolong access.
* Good signers are the trackers whose keys are in the replicated table and not revoked. So there is
  no further secret: a failover, a renewed certificate or a new tracker changes nothing. Revoking
  the key of a stolen tracker ends its tickets. A key belongs to one cluster, so do its tickets.
"""

from __future__ import annotations

import struct
import threading
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.principal import Principal
from tracker_raft.identity.signing import SigningKey, is_signed
from tracker_raft.protocol.signatures import key_id
from tracker_raft.support.system import real_time as time

TICKET_MS: Final = 14 * 60_000
LEEWAY_MS: Final = 60_000
"""A ticket is accepted for this long after its end: peers know the cluster's time only roughly."""
LIFE_S: Final = (TICKET_MS + LEEWAY_MS) / 1000
RENEW_S: Final = 240.0
"""A peer asks for a new ticket after this time, so each is good for ten more minutes without any
tracker."""
_HEAD: Final = struct.Struct(">Q32s")
_SIGNATURE_BYTES: Final = 64
TICKET_BYTES: Final = _HEAD.size + _SIGNATURE_BYTES
_DOMAIN: Final = b"p2p-cluster ticket 1\0"


def _signed(head: bytes, content: bytes, holder: str) -> bytes:
    return _DOMAIN + head + content + bytes.fromhex(holder)


class TicketSigner:
    """Signs the tickets of one tracker."""

    def __init__(self, own: Credentials) -> None:
        """Load the signing key from the tracker's credentials ``own``. Raises
        :class:`~tracker_raft.errors.Damaged`."""
        self._private = SigningKey(own)
        self.key = key_id(self._private.public)
        """The id of the tracker's signing key."""

    def sign(self, content: bytes, holder: str, now_ms: int) -> bytes:
        """Return a ticket that lets the key ``holder`` fetch ``content``. ``now_ms`` is the
        cluster's time in the applied state."""
        head = _HEAD.pack(now_ms + TICKET_MS, self._private.public)
        return head + self._private.sign(_signed(head, content, holder))


class _Own(NamedTuple):
    """A ticket of this peer, with times by its own clock."""

    ticket: bytes
    due_s: float
    """The time at which the peer asks for a new ticket."""
    ends_s: float

    def __repr__(self) -> str:
        return f"<_Own ticket until {self.ends_s}>"


class Tickets:
    """Keeps the access tickets of one peer, and checks those that other peers show. ``holder`` is
    this peer's identity. Any thread may use it."""

    def __init__(self, holder: Principal, clock: Callable[[], float] = time.monotonic) -> None:
        self.holder = holder
        self._clock = clock
        self._lock = threading.Lock()
        self._own: dict[bytes, _Own] = {}
        """This peer's tickets by content id, the oldest first."""
        self._signers: frozenset[str] = frozenset()
        self._time: tuple[int, float] | None = None
        """The cluster's last reported time in milliseconds, and the local time at which it was
        received."""
        self.on_unknown_signer: Callable[[], object] = lambda: None
        """The callback for a ticket whose signer this peer does not know. The signer may be a new
        tracker, so the callback should ask the trackers."""

    # -- as a holder ------------------------------------------------------------------------------

    def of(self, content: bytes) -> bytes:
        """Return this peer's ticket for ``content``, or empty bytes if it has none that is still
        valid."""
        found = self._own.get(content)
        return b"" if found is None or self._clock() > found.ends_s else found.ticket

    def is_due(self, content: bytes) -> bool:
        """Return whether it is time to ask the trackers for a new ticket for ``content``."""
        found = self._own.get(content)
        return found is None or self._clock() >= found.due_s

    def keep(self, content: bytes, ticket: bytes) -> None:
        """Store the ticket that a tracker gave."""
        now_s = self._clock()
        with self._lock:
            self._own.pop(content, None)
            self._own[content] = _Own(ticket, now_s + RENEW_S, now_s + LIFE_S)
            while self._own[first := next(iter(self._own))].ends_s < now_s:
                del self._own[first]

    def refused(self, content: bytes, ticket: bytes) -> None:
        """Mark ``ticket`` as due for renewal, because a peer did not accept it."""
        with self._lock:
            found = self._own.get(content)
            if found is not None and found.ticket == ticket:
                self._own[content] = found._replace(due_s=self._clock())

    # -- as a seeder ------------------------------------------------------------------------------

    def learn(self, signers: Iterable[str], time_ms: int, *, is_new: bool) -> None:
        """Record the valid ticket signers and the cluster's time, from a tracker's reply.
        ``is_new`` says that the tracker is up to date. Any other reply is used only if none came
        before."""
        with self._lock:
            if is_new or self._time is None:
                self._signers, self._time = frozenset(signers), (time_ms, self._clock())

    def has_ended(self, until_ms: int) -> bool:
        """Return whether a ticket that ends at the cluster time ``until_ms`` is no longer
        accepted."""
        if self._time is None:
            return True
        time_ms, learned_s = self._time
        return time_ms + (self._clock() - learned_s) * 1000 > until_ms + LEEWAY_MS

    def has_good_signer(self, ticket: bytes) -> bool:
        """Return whether the tracker that signed a checked ticket is still not revoked."""
        return key_id(_HEAD.unpack_from(ticket)[1]) in self._signers

    def check(self, ticket: bytes, content: bytes, holder: str) -> int | None:
        """Verify that ``ticket`` lets ``holder`` fetch ``content``. Return its expiry in the
        cluster's time, or None if it is invalid."""
        if len(ticket) != TICKET_BYTES:
            return None
        head, signature = ticket[: _HEAD.size], ticket[_HEAD.size :]
        until_ms, public = _HEAD.unpack(head)
        if key_id(public) not in self._signers:
            self.on_unknown_signer()
            return None
        if self.has_ended(until_ms):
            return None
        is_valid = is_signed(public, signature, _signed(head, content, holder))
        return int(until_ms) if is_valid else None

    def __repr__(self) -> str:
        return f"<Tickets {len(self._own)} own, {len(self._signers)} signers>"

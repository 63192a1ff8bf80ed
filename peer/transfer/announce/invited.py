"""Connects to peers that asked for it through the trackers, because they could not connect here.

Most peers that cannot be reached can connect to others: they are behind a router or a firewall. So
each peer that serves other machines also listens for invitations. See
``docs/internals/peer-protocol.md``, "Peers behind a router".

Rules
-----
* The trackers supply the host that an invitation came from, so none leads to a third machine. The
  first frame sent there is a hello; the token, which somebody else chose, follows only after a
  valid reply.
* At most :data:`CONNECTING_MAX` connections are being established at a time,
  :data:`CONNECTING_HOST_MAX` of them to one host, and no more often than
  :mod:`~peer.transfer.swarm.budget` allows downloads to dial.
* An established connection is served like an incoming one, within the same limits.
"""

from __future__ import annotations

import contextlib
import logging
import threading
from collections import Counter
from collections.abc import Callable
from functools import partial

from peer.limits import HELLO_TIMEOUT_S
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.transfer.protocol import messages
from peer.transfer.protocol.connection import PeerConnection
from peer.transfer.protocol.messages import Invited
from peer.transfer.swarm.budget import DIALS_BURST, DIALS_PER_S, TokenBucket
from peer.transfer.swarm.reach import Dials, not_to_be_dialled
from peer.transfer.upload.seeder import Seeder
from tracker_raft.client.invitations import Invitation, InvitationStream
from tracker_raft.errors import P2PError
from tracker_raft.support.backoff import backoff_s

CONNECTING_MAX, CONNECTING_HOST_MAX = 32, 4
SETTLE_S = 0.25
"""The delay before a peer listens for invitations, so that a small, quick fetch never does."""
RETRY_MIN_S, RETRY_MAX_S = 0.5, 30.0
"""The first and the longest pause after a request to the trackers failed. The pause doubles."""

_log = logging.getLogger(__name__)


class InvitationListener:
    """Receives invitations from the trackers, and connects to the inviting peers, until
    :meth:`close`.

    ``trackers_local`` returns whether the trackers are on this machine, which may take a while.
    """

    def __init__(
        self,
        seeder: Seeder,
        open_feed: Callable[[], InvitationStream],
        trackers_local: Callable[[], bool],
        scope: Scope,
    ) -> None:
        self._seeder = seeder
        self._open_feed = open_feed
        self._trackers_local = trackers_local
        self._dials, self._rate = Dials(), TokenBucket(DIALS_BURST, DIALS_PER_S)
        self._lock = threading.Lock()
        self._hosts: Counter[str] = Counter()
        """Connections that are being established, by host."""
        self._feed: InvitationStream | None = None
        self._retries = 0
        self._scope = scope.child()
        self._scope.every("peer-invited", self._step, first_s=SETTLE_S)

    def close(self) -> None:
        """Stop. The seeder gets no further connections; those being established are dropped."""
        with self._lock:
            self._scope.cancel.set()
        self._scope.close()
        if self._feed is not None:
            self._feed.close()

    def _step(self, _now_s: float) -> float:
        try:
            feed = self._feed = self._feed or self._open_feed()
            with self._scope.cancel.waking(feed.close):  # nothing else wakes a foreign client
                invitations = feed.wait()
            for invitation in invitations:
                self._follow(invitation)
        except P2PError as error:
            _log.debug("cannot ask for invitations: %s", error)
        except Exception as error:  # noqa: BLE001  # the next one is still followed
            BOUNDARY.met("following an invitation", error)
        else:
            self._retries = 0
            return 0.0
        self._retries += 1
        return backoff_s(self._retries - 1, RETRY_MIN_S, RETRY_MAX_S)

    def _follow(self, invitation: Invitation) -> None:
        """Connect to the inviting peer in a new task, unless that exceeds the limits on
        connecting."""
        address, host = str(invitation.address), invitation.address.host
        now_s = self._scope.now_s()
        with self._lock:
            if self._hosts.total() >= CONNECTING_MAX or self._hosts[host] >= CONNECTING_HOST_MAX:
                return
            if not self._dials.may(address, address, now_s) or not self._rate.take(now_s):
                return
            self._dials.began(address, address)
            self._hosts[host] += 1
        try:
            self._scope.spawn("peer-invited-connect", partial(self._go, invitation), abandon=True)
        except P2PError:  # it is closing, or the system has no more threads
            self._ended(invitation, failed=True)

    def _go(self, invitation: Invitation) -> None:
        failed = True
        try:
            self._connect(invitation)
            failed = False
        except P2PError as error:
            _log.debug("cannot follow the invitation to %s: %s", invitation.address, error)
        finally:
            self._ended(invitation, failed=failed)

    def _ended(self, invitation: Invitation, *, failed: bool) -> None:
        with self._lock:
            host = invitation.address.host
            self._hosts[host] -= 1
            if not self._hosts[host]:
                del self._hosts[host]
            address = str(invitation.address)
            self._dials.ended(address, self._scope.now_s(), failed=failed, fruitless=False)

    def _connect(self, invitation: Invitation) -> None:
        limits = self._seeder.limits
        link = PeerConnection.connect(
            invitation.address,
            connect_timeout_s=limits.connect_timeout_s,
            progress_timeout_s=HELLO_TIMEOUT_S,
            progress_bytes_min=limits.progress_bytes_min,
            allowed=lambda host, _: not_to_be_dialled(host, named_locally=self._trackers_local()),
        )
        with contextlib.ExitStack() as undo:
            undo.callback(link.close)
            if self._seeder.tls is not None:
                link.identify(self._seeder.tls)
            link.greet(self._seeder.peer)
            link.send(messages.encode_request(1, Invited(invitation.token)))
            messages.parse_reply(1, link.receive_frame())
            with self._lock:  # not after `close`, for the seeder is closed then
                if not self._scope.cancel.is_set():
                    self._seeder.serve(link.release())
                    undo.pop_all()

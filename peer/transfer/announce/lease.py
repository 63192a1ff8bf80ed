"""Keeps this peer listed by the trackers: one lease, renewed by one thread.

Unavailable trackers are retried until they answer. A lease that they have dropped meanwhile is
opened again with every content that this peer serves.
"""

from __future__ import annotations

import contextlib
import logging
import threading
import time
from collections.abc import Sequence
from typing import Final

from peer.boundary import BOUNDARY
from peer.transfer.announce.trackers import InvitationRelay, PeerLeases
from tracker_raft.errors import NotFound, P2PError, UnknownOperation

LEASE_S: Final = 60.0
GRANTED_S_MIN: Final = 1.0
GRANTED_S_MAX: Final = 86_400.0
RENEWALS_PER_LEASE: Final = 3
"""Two of them may fail before the lease expires."""
RENEWAL_S_MAX: Final = 60.0
"""Also a long lease is renewed this often: the reply says which tickets are good."""
RETRY_S: Final = 1.0
CALL_DEADLINE_S: Final = 5.0
LEAVE_DEADLINE_S: Final = 1.0

_log = logging.getLogger(__name__)


class PeerLease:
    """The lease of ``peer``, opened by the first :meth:`join`, renewed until :meth:`close`."""

    def __init__(
        self,
        trackers: PeerLeases,
        peer: str,
        address: str,
        *,
        zone: str = "",
        lease_s: float = LEASE_S,
    ) -> None:
        self._trackers = trackers
        self._peer = peer
        self._address = address
        self._zone = zone
        self._lease_s = lease_s
        self._granted_s = lease_s
        self._renewed_s = time.monotonic()
        self._lock = threading.Lock()
        self._contents: dict[bytes, bool] = {}
        self._closing = threading.Event()
        self._wanted = threading.Event()
        """Renew without waiting for the next turn, or close."""
        self._thread: threading.Thread | None = None

    def join(self, content: bytes, *, complete: bool) -> None:
        """Announce that this peer serves ``content``, and keep announcing it.

        Does nothing if the trackers know. Raises :class:`P2PError` if they cannot be reached; the
        content is then not announced later either.
        """
        with self._lock:
            if self._contents.get(content) is complete:
                return
        self._join(content, complete)
        with self._lock:
            self._contents[content] = complete
            if self._thread is None:
                self._thread = threading.Thread(target=self._keep, name="peer-lease", daemon=True)
                self._thread.start()

    def leave(self, content: bytes) -> None:
        """Stop announcing ``content``, within a second. Unavailable trackers forget it when the
        lease expires."""
        with self._lock:
            self._contents.pop(content, None)
        with contextlib.suppress(P2PError):
            self._trackers.leave(self._peer, content, deadline_s=LEAVE_DEADLINE_S)

    def renew_soon(self) -> None:
        """Renew within :data:`RETRY_S`, for what a renewal tells about tickets. Any thread."""
        self._wanted.set()

    def invite(self, peers: Sequence[str], token: bytes) -> None:
        """Ask peers that cannot be reached to connect to this one and to present ``token``.

        Raises :class:`UnknownOperation` if the trackers do not support invitations.
        """
        if not isinstance(self._trackers, InvitationRelay):
            raise UnknownOperation("these trackers know of no invitations")
        self._trackers.invite(peers, self._address, token)

    def close(self) -> None:
        """Leave all swarms, if a tracker answers within a second."""
        self._closing.set()
        self._wanted.set()
        with self._lock:  # a concurrent `join` may be starting it
            thread = self._thread
        if thread is None:
            return
        try:
            self._trackers.leave(self._peer, deadline_s=LEAVE_DEADLINE_S)
        except P2PError as error:
            _log.info("the trackers were not notified that this peer leaves: %s", error)
        # At most one call is under way; it holds nothing.
        thread.join(LEAVE_DEADLINE_S)

    def _join(self, content: bytes, complete: bool) -> None:
        self._granted(
            self._trackers.join(
                self._peer,
                self._address,
                content,
                complete=complete,
                zone=self._zone,
                lease_s=self._lease_s,
            )
        )

    def _granted(self, lease_s: float) -> None:
        """Bound the granted time, so that no tracker makes this peer renew without pause, or never
        again."""
        least_s = min(GRANTED_S_MIN, self._lease_s)
        self._granted_s = min(max(lease_s, least_s), GRANTED_S_MAX)
        self._renewed_s = time.monotonic()

    def problem(self) -> str:
        """Why the trackers may not list this peer any more; empty: they do. Any thread."""
        silent_s = time.monotonic() - self._renewed_s
        if self._thread is None or silent_s < self._granted_s:
            return ""
        return f"no tracker has renewed the lease for {silent_s:.0f} s"

    @property
    def _pause_s(self) -> float:
        return min(self._granted_s / RENEWALS_PER_LEASE, RENEWAL_S_MAX)

    def _keep(self) -> None:
        rest_s = self._pause_s
        while True:
            self._wanted.wait(rest_s)
            self._wanted.clear()
            if self._closing.is_set():
                return
            try:
                self._renew()
                wait_s = self._pause_s
            except P2PError as error:
                _log.warning("the lease of %s was not renewed: %s", self._peer, error)
                wait_s = min(RETRY_S, self._pause_s)
            except Exception as error:  # noqa: BLE001  # the lease is kept, whatever it was
                BOUNDARY.met("renewing the lease", error)
                wait_s = min(RETRY_S, self._pause_s)
            apart_s = min(RETRY_S, wait_s)  # anybody can show invalid tickets
            if self._closing.wait(apart_s):
                return
            rest_s = wait_s - apart_s

    def _renew(self) -> None:
        try:
            self._granted(self._trackers.renew(self._peer, deadline_s=CALL_DEADLINE_S))
        except NotFound:
            with self._lock:
                contents = dict(self._contents)
            for content, complete in contents.items():
                if self._closing.is_set():
                    return
                self._join(content, complete)

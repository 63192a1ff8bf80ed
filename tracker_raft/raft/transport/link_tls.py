"""Checks the certificates on links. Only the cluster's trackers may link, each under its own id.

While identity is only offered, links are with or without TLS. Each is replaced by one with TLS as
soon as the log has the certificates of both sides.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable
from weakref import WeakKeyDictionary

from tracker_raft.errors import BadRequest
from tracker_raft.identity.authority import certified_key
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.identity.protection import Protection
from tracker_raft.support.net.blocking_tls import date_refusal, is_outdated
from tracker_raft.support.net.raft_port import RAFT_PROTOCOL


class RevokedTracker(BadRequest):
    """The other side has a tracker's certificate whose key is revoked."""


class LinkTls:
    """Mutual TLS between trackers. Without credentials, links are in the clear and nothing is
    checked."""

    def __init__(
        self,
        own: Protection | None = None,
        is_revoked: Callable[[str], bool] = lambda key: False,
        has_certificate: Callable[[str], bool] = lambda node: False,
    ) -> None:
        """Use this tracker's credentials in ``own``. ``is_revoked`` takes the key of a principal,
        and ``has_certificate`` the id of a tracker."""
        self._own = own or Protection()
        self._is_revoked = is_revoked
        self._has_certificate = has_certificate
        self._principals: WeakKeyDictionary[asyncio.BaseTransport, Principal] = WeakKeyDictionary()
        """The owner of each connection's certificate, which is checked every second."""

    def accept(self) -> ssl.SSLContext | None:
        """Return the TLS context for accepting links and probes, or None without credentials."""
        own = self._own.credentials
        return None if own is None else own.server(Trust.TRACKERS, offers=(RAFT_PROTOCOL,))

    def accepts_clear(self) -> bool:
        """Whether links and probes without TLS are accepted."""
        return self._own.accepts_clear

    def dial(self, node: str, attempt: int = 0) -> ssl.SSLContext | None:
        """Return the TLS context for connecting to ``node``, or None to connect without TLS. If
        either may be right, ``attempt`` alternates between them, and 0 selects the more probable
        one."""
        own = self._own.credentials
        if own is None:
            return None
        if self._own.offered and self._has_certificate(node) == bool(attempt % 2):
            return None
        return own.client(Trust.TRACKERS)

    def require(self, transport: asyncio.BaseTransport, node: str) -> None:
        """Raise :class:`BadRequest` unless the other side has the certificate of ``node``, or needs
        none."""
        if self._own.accepts_clear and not is_secure(transport):
            return
        if (other := self._principals.get(transport)) is None:
            other = self._principals[transport] = Principal.of(transport.get_extra_info("peercert"))
        if other.role is not AccessRole.TRACKER or other.name != node:
            raise BadRequest(f"expected the certificate of tracker {node}, found that of {other}")
        if self._is_revoked(other.key):
            raise RevokedTracker(f"the certificate of {other} was revoked")

    def is_current(self, transport: asyncio.BaseTransport, node: str) -> bool:
        """Return whether the link with ``node`` can stay. It can if all authorities that were
        trusted when it was made still are, and it uses TLS if both sides can."""
        own = self._own.credentials
        if own is None:
            return True
        if not is_secure(transport):
            return not (self._has_certificate(node) and self._has_certificate(own.principal.name))
        return own.is_current(transport.get_extra_info("ssl_object").context)

    def key_of(self, transport: asyncio.BaseTransport) -> str:
        """The id of the key that the other side has proved to own; empty without TLS."""
        if not is_secure(transport):
            return ""
        return certified_key(transport.get_extra_info("ssl_object").getpeercert(True))


def is_of_another_authority(error: ssl.SSLError) -> bool:
    """Whether a handshake has failed because one side does not accept the other's authority."""
    is_refused = isinstance(error, ssl.SSLCertVerificationError) or is_outdated(error)
    return is_refused and not date_refusal(error)


def is_secure(transport: asyncio.BaseTransport) -> bool:
    """Whether the connection uses TLS."""
    return transport.get_extra_info("ssl_object") is not None

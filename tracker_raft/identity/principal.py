"""Principals and roles, and how a certificate states them. Pure.

The subject alternative name of a certificate has one URI, ``p2p://ROLE/NAME/KEY``. ``KEY`` is the
SHA-256 of the public key (its SubjectPublicKeyInfo), so it stays the same when the certificate is
renewed. The authority that signed the certificate computed it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Self

from msgspec import Struct

from tracker_raft.config import NODE_ID
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.access import AccessRole as AccessRole

SCHEME = "p2p://"
SERVER_NAME = "tracker.p2p-cluster"
"""The DNS name in the certificate of every tracker, for programs that insist on a server name."""
PEER_NAME = "peer.p2p-cluster"
"""The DNS name in the certificate of every principal that is not a tracker."""
PEER_KEY_CHARS = 16
KEY = re.compile(r"[0-9a-f]{64}")


class Principal(Struct, frozen=True):
    """The owner of a certificate. Raises :class:`BadRequest` for an invalid name or key."""

    role: AccessRole
    name: str
    """The id of a tracker, or the name that a client joined with. It is for display, and is not
    unique."""
    key: str
    """The SHA-256 of the principal's public key in hex, which identifies the principal."""

    def __post_init__(self) -> None:
        if not NODE_ID.fullmatch(self.name):
            raise BadRequest(f"name {self.name[:80]!a}: expected {NODE_ID.pattern}")
        if not KEY.fullmatch(self.key):
            raise BadRequest(f"key id {self.key[:80]!a}: expected 64 hexadecimal digits")

    @property
    def peer_suffix(self) -> str:
        """The suffix of the id of each peer that this principal runs. Other principals cannot use
        such ids."""
        return f".{self.key[:PEER_KEY_CHARS]}"

    @property
    def uri(self) -> str:
        return f"{SCHEME}{self.role}/{self.name}/{self.key}"

    @classmethod
    def parse(cls, uri: str) -> Self:
        """Parse :attr:`uri`. Raises :class:`BadRequest`."""
        parts = uri.removeprefix(SCHEME).split("/")
        if not uri.startswith(SCHEME) or len(parts) != 3 or parts[0] not in set(AccessRole):
            raise BadRequest(f"{uri[:200]!a} names no principal: expected {SCHEME}ROLE/NAME/KEY")
        return cls(AccessRole(parts[0]), parts[1], parts[2])

    @classmethod
    def of(cls, certificate: Mapping[str, Any] | None) -> Self:
        """The owner of a verified certificate, as :meth:`ssl.SSLSocket.getpeercert` returns it.

        Raises :class:`BadRequest` if there is none, or if it names no principal.
        """
        if not certificate:
            raise BadRequest("the other side showed no certificate")
        uris = [text for kind, text in certificate.get("subjectAltName", ()) if kind == "URI"]
        if len(uris) != 1:
            raise BadRequest(f"the certificate has {len(uris)} URIs, expected 1")
        return cls.parse(uris[0])

    def __str__(self) -> str:
        return f"{self.role} {self.name} ({self.key[:8]})"

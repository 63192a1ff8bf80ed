"""Both authorities of a cluster together: creates them, and issues certificates by role.

Every tracker has both keys in its credentials, so any tracker can admit others.
"""

from __future__ import annotations

import datetime
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Self

from msgspec import Struct

from tracker_raft.errors import Damaged
from tracker_raft.identity import authority, credentials
from tracker_raft.identity.authority import Authority
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole
from tracker_raft.support.system import real_time


class Issuer(Struct, frozen=True):
    """The authorities for trackers and for clients, with their private keys."""

    trackers: Authority
    clients: Authority
    accepted: Mapping[Trust, bytes]
    """The certificates (PEM) of both authorities, and of earlier ones that are still accepted."""

    @classmethod
    def of(cls, trackers: Authority, clients: Authority) -> Self:
        """Return an issuer that has these two authorities, and accepts no earlier ones."""
        accepted = {Trust.TRACKERS: trackers.certificate, Trust.CLIENTS: clients.certificate}
        return cls(trackers, clients, accepted)

    @classmethod
    def create(cls) -> Self:
        """Create the two certificate authorities of a new cluster."""
        now = datetime.datetime.fromtimestamp(real_time.time(), datetime.UTC)
        return cls.of(
            Authority.create("trackers of a p2p-cluster", now),
            Authority.create("clients of a p2p-cluster", now),
        )

    def successor(self) -> Self:
        """Create two new certificate authorities to replace the current ones."""
        now = datetime.datetime.fromtimestamp(real_time.time(), datetime.UTC)
        return self.of(self.trackers.successor(now), self.clients.successor(now))

    @classmethod
    def load(cls, directory: Path) -> Self:
        """Load both authorities from a tracker's directory of credentials. Raises :class:`Damaged`
        if a file is missing."""
        names = [*Trust, *(trust.key_name for trust in Trust)]
        try:
            return cls.parse({name: credentials.read(directory / name) for name in names})
        except FileNotFoundError as error:
            raise Damaged(
                f"{error.filename} is missing: this identity does not belong to a tracker"
            ) from None

    @classmethod
    def parse(cls, files: Mapping[str, bytes]) -> Self:
        """Build the issuer from its certificate and key files, as :meth:`files` returns them.
        Raises :class:`Damaged`."""
        accepted = {trust: files[trust] for trust in Trust}
        trackers, clients = (
            Authority.load(accepted[trust], files[trust.key_name]) for trust in Trust
        )
        return cls(trackers, clients, accepted)

    def files(self) -> dict[str, bytes]:
        """Return the certificate and key files of both authorities by file name, as :meth:`load`
        reads them."""
        both = ((Trust.TRACKERS, self.trackers), (Trust.CLIENTS, self.clients))
        certificates = {trust.value: self.accepted[trust] for trust, _ in both}
        return {**certificates, **{trust.key_name: one.key_file for trust, one in both}}

    @property
    def ids(self) -> tuple[bytes, bytes]:
        """SHA-256 of the certificates of both authorities."""
        return self.trackers.id, self.clients.id

    def issue(self, request: bytes, role: AccessRole, name: str) -> bytes:
        """Issue a certificate that is valid from now, using the authority that is responsible for
        ``role`` (:meth:`Authority.issue`)."""
        now = datetime.datetime.fromtimestamp(real_time.time(), datetime.UTC)
        issuing = self.trackers if role is AccessRole.TRACKER else self.clients
        return issuing.issue(request, role, name, now)

    def for_https(self, hosts: Collection[str]) -> tuple[bytes, bytes]:
        """Return two new keys with certificates for an HTTPS server. The trackers' authority issues
        the first (:meth:`Authority.issue_for_hosts`), and the second is self-signed
        (:func:`authority.self_signed`)."""
        now = datetime.datetime.fromtimestamp(real_time.time(), datetime.UTC)
        return self.trackers.issue_for_hosts(hosts, now), authority.self_signed(hosts, now)

    def admit(
        self,
        directory: Path,
        name: str,
        role: AccessRole = AccessRole.TRACKER,
        *,
        key: bytes | None = None,
        more: Mapping[str, bytes] | None = None,
    ) -> None:
        """Create the credentials of ``name`` in ``directory``. A tracker also gets the authorities'
        keys. ``key`` is the private key to certify, and defaults to a new one. ``more`` has further
        files to write. Raises :class:`LocalError`."""
        key = key or authority.new_key()
        own = {
            credentials.KEY: key,
            credentials.CERTIFICATE: self.issue(authority.request_for(key), role, name),
        }
        keys = () if role is AccessRole.TRACKER else {trust.key_name for trust in Trust}
        known = {file: content for file, content in self.files().items() if file not in keys}
        credentials.install(directory, {**(more or {}), **known, **own})


def found_identity(directory: Path, node: str) -> None:
    """Make the identity of a new cluster in ``directory``: its authorities, and the certificate of
    its first tracker. Raises :class:`LocalError`."""
    Issuer.create().admit(directory, node)

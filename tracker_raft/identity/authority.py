"""The certificate authorities of a cluster, and the certificates that they issue.

Every tracker has both authorities' keys, so any tracker can admit others. Keys are Ed25519. Times
are checked against the clock of each machine, so certificates are valid from five minutes before
they are issued. Renewal mends one that a wrong clock has dated. An authority cannot be renewed,
because its hash names the cluster, so its dates must be usable whatever the clock says.

An authority can have a successor. A *link* is the successor's certificate signed by the earlier
authority. It follows each certificate that the successor issues, so those who know only the earlier
authority accept that certificate too.
"""

from __future__ import annotations

import datetime
import hashlib
import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from tracker_raft.errors import BadRequest, Damaged
from tracker_raft.identity.principal import PEER_NAME, AccessRole, Principal
from tracker_raft.identity.principal import SERVER_NAME as SERVER_NAME
from tracker_raft.identity.validity import AUTHORITY_DATES, SKEW_MAX_S, date_of
from tracker_raft.protocol.access import REQUEST_BYTES_MAX

AUTHORITY_DAYS = 3650
LINK_DAYS = 90
"""The lifetime of the certificate with which an authority vouches for its successor. It outlasts
the certificate of anybody who knows only the earlier authority."""
BACKDATED = datetime.timedelta(seconds=SKEW_MAX_S)
AUTHORITY_START = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
"""The start of every authority. A later one would protect nothing, as its key did not exist."""
EARLIEST = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
"""A clock that shows an earlier date is wrong, so a new authority's lifetime counts from here."""
_SERVER = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, SERVER_NAME)])
_KEY_END = b"-----END PRIVATE KEY-----\n"


def new_key() -> bytes:
    """Generate a private key, and return it as PEM."""
    return _pem(Ed25519PrivateKey.generate())


def request_for(key: bytes) -> bytes:
    """Return a certificate request (PKCS #10, PEM), which proves possession of the private ``key``.
    The authority decides on everything else."""
    private = private_key(key)
    name = x509.Name([])
    return (
        x509.CertificateSigningRequestBuilder()
        .subject_name(name)
        .sign(private, None)
        .public_bytes(serialization.Encoding.PEM)
    )


def key_id(request: bytes) -> str:
    """The id of the key in a certificate request (:attr:`Principal.key`). Raises
    :class:`BadRequest` for an invalid request."""
    return _id_of(_public(request))


def certified_key(certificate: bytes) -> str:
    """Compute the id of the key in a certificate (DER) from the key itself. The id that the
    certificate states is only what its authority wrote there."""
    return _id_of(_public_of(x509.load_der_x509_certificate(certificate)))


def date_problem(certificates: bytes, now: datetime.datetime) -> str:
    """Say why the first authority in ``certificates`` (PEM) is not valid at ``now``, and what to
    do. The text is empty if it is valid. Raises ``ValueError``."""
    found = x509.load_pem_x509_certificate(certificates)
    starts, ends = found.not_valid_before_utc, found.not_valid_after_utc
    if starts <= now < ends:
        return ""
    return (
        f"{AUTHORITY_DATES} {date_of(starts.timestamp())} to "
        f"{date_of(ends.timestamp())}, and the tracker's clock shows {date_of(now.timestamp())}. "
        f"If that is right, set the trackers' clocks into that period, run 'p2p-cluster rotate-ca' "
        f"on one of their machines, and correct the clocks. Other machines then need a new join "
        f"token and 'p2p-cluster join --replace TOKEN'"
    )


@dataclass(frozen=True, slots=True)
class Authority:
    """A certificate authority with its private key. A cluster has one for trackers and one for
    clients."""

    certificate: bytes
    key: bytes = field(repr=False)
    links: bytes = b""
    """The certificates with which earlier authorities vouch for this one. They are PEM, like the
    other two fields."""

    @classmethod
    def load(cls, certificates: bytes, key_file: bytes) -> Self:
        """Load an authority from the bytes of its :attr:`key_file`. Its certificate is one of
        ``certificates``, which may have those of other authorities too. Raises :class:`Damaged`."""
        key, end, links = key_file.partition(_KEY_END)
        public = private_key(key + end).public_key()
        try:
            found = x509.load_pem_x509_certificates(certificates)
        except ValueError as error:
            raise Damaged(f"the authority's certificate cannot be read: {error}") from None
        for one in found:
            if one.public_key() == public:
                return cls(one.public_bytes(serialization.Encoding.PEM), key + end, links)
        raise Damaged("the authority's private key belongs to none of its certificates")

    @property
    def key_file(self) -> bytes:
        """The bytes of the authority's key file: its private key, followed by the certificates in
        :attr:`links`."""
        return self.key + self.links

    @classmethod
    def create(cls, name: str, now: datetime.datetime) -> Self:
        """Create an authority with a new key. ``name`` is only for people who look at
        certificates."""
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        private = Ed25519PrivateKey.generate()
        return cls(_sign_own(subject, private, now), _pem(private))

    def successor(self, now: datetime.datetime) -> Self:
        """Create an authority to replace this one. This one cross-signs it, so that existing
        clients accept its certificates."""
        # The same name: otherwise the link would be one authority too many in the chain.
        subject = x509.load_pem_x509_certificate(self.certificate).subject
        private = Ed25519PrivateKey.generate()
        made = _sign_own(subject, private, now)
        link = _sign_authority(subject, private.public_key(), private_key(self.key), now, LINK_DAYS)
        return type(self)(made, _pem(private), link + self._valid_links(now))

    def _valid_links(self, now: datetime.datetime) -> bytes:
        found = x509.load_pem_x509_certificates(self.links) if self.links else []
        valid = [one for one in found if one.not_valid_after_utc > now]
        return b"".join(one.public_bytes(serialization.Encoding.PEM) for one in valid)

    @property
    def id(self) -> bytes:
        """SHA-256 of the certificate (DER)."""
        return x509.load_pem_x509_certificate(self.certificate).fingerprint(hashes.SHA256())

    @property
    def expires(self) -> datetime.datetime:
        return x509.load_pem_x509_certificate(self.certificate).not_valid_after_utc

    def issue(self, request: bytes, role: AccessRole, name: str, now: datetime.datetime) -> bytes:
        """Issue a certificate for the key in ``request``. Return it as PEM, after two lines of text
        with the principal and the expiry (:class:`~tracker_raft.identity.credentials.Credentials`).

        Raises :class:`BadRequest`.
        """
        public = _public(request)
        principal = Principal(role, name, _id_of(public))
        issuer = x509.load_pem_x509_certificate(self.certificate)
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        used = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        host = SERVER_NAME if role is AccessRole.TRACKER else PEER_NAME
        names = [x509.UniformResourceIdentifier(principal.uri), x509.DNSName(host)]
        made = self._sign(_builder(subject, issuer.subject, public, now, role.days), used, names)
        until = made.not_valid_after_utc.isoformat()
        head = f"{principal.uri}\n{until}\n".encode()
        return head + made.public_bytes(serialization.Encoding.PEM) + self._valid_links(now)

    def issue_for_hosts(self, hosts: Iterable[str], now: datetime.datetime) -> bytes:
        """A new key and its certificate (PEM) for an HTTPS server with these names and addresses.
        It names no principal, and lasts as long as that of a tracker."""
        private = Ed25519PrivateKey.generate()
        issuer = x509.load_pem_x509_certificate(self.certificate).subject
        begun = _builder(_SERVER, issuer, private.public_key(), now, AccessRole.TRACKER.days)
        made = self._sign(begun, [ExtendedKeyUsageOID.SERVER_AUTH], _host_names(hosts))
        chain = made.public_bytes(serialization.Encoding.PEM) + self._valid_links(now)
        return _pem(private) + chain

    def _sign(
        self,
        begun: x509.CertificateBuilder,
        used: Iterable[x509.ObjectIdentifier],
        names: Iterable[x509.GeneralName],
    ) -> x509.Certificate:
        """Add the extensions of a leaf certificate to ``begun``, and sign it."""
        issuer = x509.load_pem_x509_certificate(self.certificate)
        authority_key = x509.AuthorityKeyIdentifier.from_issuer_public_key(_public_of(issuer))
        return (
            begun.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_usage(signs_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(used), critical=False)
            .add_extension(authority_key, critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .sign(private_key(self.key), None)
        )


def self_signed(hosts: Iterable[str], now: datetime.datetime) -> bytes:
    """Return a new ECDSA key and a self-signed certificate (PEM) for an HTTPS server with these
    ``hosts``. Chromium does not let its user accept the Ed25519 key or signature of
    :meth:`Authority.issue_for_hosts`."""
    private = ec.generate_private_key(ec.SECP256R1())
    made = (
        _builder(_SERVER, _SERVER, private.public_key(), now, AccessRole.TRACKER.days)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName(_host_names(hosts)), critical=False)
        .sign(private, hashes.SHA256())
    )
    return _pem(private) + made.public_bytes(serialization.Encoding.PEM)


def _host_names(hosts: Iterable[str]) -> list[x509.GeneralName]:
    return [name for host in sorted({SERVER_NAME, *hosts}) if (name := _host_name(host))]


def _host_name(host: str) -> x509.GeneralName | None:
    """Return ``host`` as a DNS name or IP address for a certificate, or None if no client can
    connect to it."""
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        name = host.removesuffix(".")
        return x509.DNSName(name) if re.fullmatch(r"[\w-]+(\.[\w-]+)*", name, re.ASCII) else None
    return None if address.is_unspecified else x509.IPAddress(address)


def _sign_own(name: x509.Name, private: Ed25519PrivateKey, now: datetime.datetime) -> bytes:
    """Return the self-signed certificate (PEM) of a new authority."""
    return _sign_authority(name, private.public_key(), private, max(now, EARLIEST), AUTHORITY_DAYS)


def _sign_authority(
    name: x509.Name,
    public: Ed25519PublicKey,
    signer: Ed25519PrivateKey,
    now: datetime.datetime,
    days: int,
) -> bytes:
    """Return the certificate (PEM) of an authority with the key ``public``. ``signer`` is the
    private key of that authority, or of its predecessor, which has the same name."""
    signed_by = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    return (
        _builder(name, name, public, now, days, AUTHORITY_START)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
        .add_extension(signed_by, critical=False)
        .sign(signer, None)
        .public_bytes(serialization.Encoding.PEM)
    )


def _builder(
    subject: x509.Name,
    issuer: x509.Name,
    public: Ed25519PublicKey | ec.EllipticCurvePublicKey,
    now: datetime.datetime,
    days: int,
    start: datetime.datetime | None = None,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(public)
        .serial_number(x509.random_serial_number())
        .not_valid_before(_of_present_class(start or now - BACKDATED))
        .not_valid_after(_of_present_class(now + datetime.timedelta(days=days)))
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
    )


def _of_present_class(moment: datetime.datetime) -> datetime.datetime:
    """freezegun replaces the class, and ``cryptography`` insists on the one that it sees first."""
    return datetime.datetime.fromtimestamp(moment.timestamp(), datetime.UTC)


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _pem(private: Ed25519PrivateKey | ec.EllipticCurvePrivateKey) -> bytes:
    return private.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    )


def private_key(key: bytes) -> Ed25519PrivateKey:
    """Read a private key in PEM. Raises :class:`Damaged`."""
    try:
        private = serialization.load_pem_private_key(key, None)
    except (ValueError, TypeError) as error:
        raise Damaged(f"the private key cannot be read: {error}") from None
    if not isinstance(private, Ed25519PrivateKey):
        raise Damaged(f"the private key is {type(private).__name__}, expected Ed25519")
    return private


def _public(request: bytes) -> Ed25519PublicKey:
    if len(request) > REQUEST_BYTES_MAX:
        raise BadRequest(
            f"certificate request of {len(request)} bytes, limit {REQUEST_BYTES_MAX}; nothing was "
            f"issued"
        )
    try:
        asked = x509.load_pem_x509_csr(request)
        public = asked.public_key()
        # Only then look at the signature: one by an RSA key of a stranger can cost 10 ms.
        valid = isinstance(public, Ed25519PublicKey) and asked.is_signature_valid
    except Exception as error:  # noqa: BLE001 the parser raises many kinds for foreign input
        raise BadRequest(f"no certificate request: {error!s:.120}; nothing was issued") from None
    if not isinstance(public, Ed25519PublicKey):
        raise BadRequest(
            f"the certificate request is for a key of type {type(public).__name__}, expected "
            f"Ed25519; nothing was issued"
        )
    if not valid:
        raise BadRequest("the certificate request is not signed by its own key; nothing was issued")
    return public


def _public_of(certificate: x509.Certificate) -> Ed25519PublicKey:
    public = certificate.public_key()
    if not isinstance(public, Ed25519PublicKey):
        raise Damaged(f"the authority's key is {type(public).__name__}, expected Ed25519")
    return public


def _id_of(public: Ed25519PublicKey) -> str:
    spki = public.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return hashlib.sha256(spki).hexdigest()

"""Operations on who may connect: join tokens, keys and certificates. Pure.

A *join token* is the hash of a secret that lets its holder join. Whoever joins sends a certificate
request, and gets a certificate for its key. ``key`` is always the id of a key: SHA-256 of the
public key, in hexadecimal digits.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple

from tracker_raft.config import ADDRESS_CHARS_MAX, NODE_ID, MachineLimits
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    brief,
    check_content,
    check_int,
    check_text,
    parse_content_hex,
)
from tracker_raft.protocol.operation import (
    ID_CHARS,
    AuditRows,
    Operation,
    Reply,
    control,
    internal,
    read,
    write,
)
from tracker_raft.protocol.roles import CLIENT_DAYS as CLIENT_DAYS
from tracker_raft.protocol.roles import OPERATOR, READER
from tracker_raft.protocol.roles import TRACKER_DAYS as TRACKER_DAYS
from tracker_raft.protocol.roles import AccessRole as AccessRole

TOKEN_TTL_MIN_MS: Final = 1_000
TOKEN_TTL_MAX_MS: Final = 30 * 86_400_000
SECRET_BYTES_MAX: Final = 64
REQUEST_BYTES_MAX: Final = 4096
LINE_CHARS_MAX: Final = 4096
"""The greatest length of a join line."""
KEY_CHARS_MIN: Final = 8
"""The fewest leading digits of a key id that can select a user."""
_USES_MAX: Final = MachineLimits().token_uses_max


class IdentityMode(StrEnum):
    """Whether those who connect to a tracker need a certificate."""

    OFF = "off"
    """The cluster uses no certificates."""
    OFFERED = "offered"
    """Connections are accepted with and without a certificate."""
    REQUIRED = "required"


def check_key(value: object) -> str:
    if type(value) is not str or parse_content_hex(value) is None:
        raise BadRequest(f"key is {brief(value)}, expected the 64 hexadecimal digits of a key id")
    return value


def check_role(value: object) -> str:
    if type(value) is not str or value not in set(AccessRole):
        raise BadRequest(f"role is {brief(value)}, expected one of {', '.join(AccessRole)}")
    return value


def check_principal(value: object) -> str:
    """Return ``value`` if it is a valid name for the holder of a certificate, or raise
    :class:`BadRequest`."""
    if type(value) is not str or not NODE_ID.fullmatch(value):
        raise BadRequest(f"name is {brief(value)}, expected {NODE_ID.pattern}")
    return value


class Actor(NamedTuple):
    """The author of a write, as the certificate of the connection names it. Trackers log it;
    clients cannot set it."""

    role: str
    name: str
    key: str
    host: str
    """The address that the author connected from."""

    @property
    def is_operator(self) -> bool:
        """Whether the author may do everything, as operators and trackers may."""
        return self.role in (AccessRole.OPERATOR, AccessRole.TRACKER)


def check_actor(value: object) -> Actor:
    if not isinstance(value, tuple) or len(value) != len(Actor._fields):
        raise BadRequest(f"by is {brief(value)}, expected role, name, key and host")
    role, name, key, host = value
    check_text("host", host, ADDRESS_CHARS_MAX)
    return Actor(check_role(role), check_principal(name), check_key(key), host)


@write("add_token", since=3, role=OPERATOR, names=None, phrase="made a join token: {detail}")
class AddToken(Operation, frozen=True):
    """Let up to ``uses`` keys join with ``role``, for ``ttl_ms``. Reply: ``{"ttl_ms": int}``.

    Adding the same token again replaces it.
    """

    token: bytes
    """The hash of the secret (:func:`tracker_raft.identity.join_token.token_of`)."""
    role: str
    name: str = ""
    """The name in the certificates that the token yields. If it is empty, whoever joins chooses the
    name."""
    uses: int = 1
    ttl_ms: int = 900_000

    def __post_init__(self) -> None:
        check_content("token", self.token)
        check_role(self.role)
        if self.name != "":
            check_principal(self.name)
        check_int("uses", self.uses, 1, _USES_MAX)
        check_int("ttl_ms", self.ttl_ms, TOKEN_TTL_MIN_MS, TOKEN_TTL_MAX_MS)

    def audit(self, ok: Reply) -> AuditRows:
        token = self.token.hex()[:ID_CHARS]
        yield 0, "", f"{token} for {self.uses} x {self.role} {self.name}".rstrip()


@write(
    "remove_token", since=3, role=OPERATOR, names=None, phrase="withdrew the join token {detail}"
)
class RemoveToken(Operation, frozen=True):
    """End a join token early. Reply: ``{}``; ``not_found`` when there is none."""

    token: bytes

    def __post_init__(self) -> None:
        check_content("token", self.token)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, "", self.token.hex()[:ID_CHARS]


@write("revoke", since=3, role=OPERATOR, names=None, phrase="revoked {detail}")
class Revoke(Operation, frozen=True):
    """Refuse ``key`` from now on, and end the join tokens that it used or made.

    Reply: ``{"role": str, "name": str}``, both empty for a key that the cluster does not know.
    """

    steers = True

    key: str

    def __post_init__(self) -> None:
        check_key(self.key)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, "", f"{self.key[:ID_CHARS]} {ok['role']} {ok['name']}".rstrip()


@read("tokens", role=OPERATOR)
class Tokens(Operation, frozen=True):
    """The join tokens that can still be used.

    Reply: ``{"tokens": [{"token", "role", "name", "uses", "ttl_ms", "maker"}...]}``, with the uses
    and the time that are left, and the key that made it. The secrets are not known to the cluster.
    """


@read("keys", role=OPERATOR)
class Keys(Operation, frozen=True):
    """The keys with a certificate, and the revoked ones, in the order of their ids.

    Reply: ``{"keys": [{"key", "role", "name", "ttl_ms", "revoked", "age_ms", "inviter", "token",
    "names", "size"}...], "more": bool}``. ``ttl_ms`` is the time until the certificate ends, and
    ``age_ms`` since it was issued. ``token`` is the join token that it used last, which may be
    empty, and ``inviter`` the key that made it. ``names`` and ``size``
    are what the key has published (:mod:`tracker_raft.protocol.quotas`).
    """

    after: str = ""
    limit: int = 100

    def __post_init__(self) -> None:
        if self.after != "":
            check_key(self.after)
        check_int("limit", self.limit, 1, 1_000)


@control("authority", role=READER, phrase=None, anonymous=True)
class ReadAuthority(Operation, frozen=True):
    """Read the certificates of the authorities for trackers and for clients. Anybody may ask.

    Reply: ``{"trackers": bytes, "clients": bytes}``, as PEM. Compare the hash of the first with
    that in the join line before you believe it.
    """


@control("enroll", role=READER, phrase=None, anonymous=True)
class Enroll(Operation, frozen=True):
    """Join with the ``secret`` of a join line. A repeated request of the same key uses the token
    once.

    Reply: ``{"certificate", "trackers", "clients": bytes, "addresses": [str...]}``, for a tracker
    also ``{"trackers_key", "clients_key"}``. ``forbidden`` when the secret is not valid (any more),
    or is for the other kind; then the token is not used.
    """

    secret_fields = ("secret",)

    secret: bytes
    request: bytes
    """A certificate request for the key: PKCS #10 as PEM."""
    name: str
    tracker: bool = False
    """Whether a tracker joins, and not a client."""

    def __post_init__(self) -> None:
        _check_bytes("secret", self.secret, SECRET_BYTES_MAX)
        _check_bytes("request", self.request, REQUEST_BYTES_MAX)
        check_principal(self.name)
        if type(self.tracker) is not bool:
            raise BadRequest(f"tracker is {brief(self.tracker)}, expected true or false")


@control("renew_certificate", role=READER, phrase=None, anonymous=True)
class RenewCertificate(Operation, frozen=True):
    """Issue a new certificate for the key of this connection, with the same role and name.

    Reply: ``{"certificate", "trackers", "clients": bytes, "addresses": [str...]}``. ``forbidden``
    when the key is revoked.
    """

    request: bytes

    def __post_init__(self) -> None:
        _check_bytes("request", self.request, REQUEST_BYTES_MAX)


def _check_bytes(what: str, value: object, most: int) -> None:
    if type(value) is not bytes or not 1 <= len(value) <= most:
        found = f"{len(value)} bytes" if type(value) is bytes else type(value).__name__
        raise BadRequest(f"{what} is {found}, expected 1 to {most} bytes")


@control(
    "set_identity",
    role=OPERATOR,
    phrase="changed whether a certificate is needed: {detail}",
    logged_since=3,
)
class SetIdentity(Operation, frozen=True):
    """Give a running cluster an identity: ``offered`` first, then ``required``. Reply: ``{}``.

    ``conflict`` for ``offered`` if it has had one from the start, and for ``required`` while a
    tracker has no certificate or no TLS link with this one.
    """

    mode: str

    def __post_init__(self) -> None:
        if type(self.mode) is not str or self.mode not in set(IdentityMode):
            raise BadRequest(
                f"mode is {brief(self.mode)}, expected one of {', '.join(IdentityMode)}"
            )


@control("obtain_identity", role=OPERATOR, phrase=None)
class ObtainIdentity(Operation, frozen=True):
    """Let this tracker get its certificate while it runs, after ``set_identity``.

    Reply: ``{}`` once it accepts TLS. ``line`` is a join line for this tracker; empty: it makes the
    authorities of the cluster. The first tracker does that, the others join.
    """

    secret_fields = ("line",)

    line: str = ""

    def __post_init__(self) -> None:
        check_text("line", self.line, LINE_CHARS_MAX)


# -- logged by trackers only ----------------------------------------------------------------------


@internal("use_token", since=3, phrase="joined with the join token {detail}")
class UseToken(Operation, frozen=True):
    """Record that ``key`` joins with ``token`` and asks for ``name``. This needs no request
    session, because the key makes it idempotent. Reply: ``{"role": str, "name": str}``, for the
    certificate."""

    token: bytes
    key: str
    name: str
    host: str = ""
    """The address that the key's holder joins from."""

    def __post_init__(self) -> None:
        check_content("token", self.token)
        check_key(self.key)
        check_principal(self.name)
        check_text("host", self.host, ADDRESS_CHARS_MAX)


@internal("renew_key", since=3, phrase=None)
class RenewKey(Operation, frozen=True):
    """``key``, whose certificate has ``role`` and ``name``, gets another certificate. Reply: that
    of :class:`UseToken`."""

    key: str
    role: str
    name: str

    def __post_init__(self) -> None:
        check_key(self.key)
        check_role(self.role)
        check_principal(self.name)

"""The results of the client's methods. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field

from tracker_raft.client.decoding import check_bytes, sent_as
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.namespaces import NamespaceRole
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.role_requests import RequestState
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.support.as_json import AsJson


@dataclass(frozen=True, slots=True)
class Published(AsJson):
    """The result of a publish.

    Attributes:
        file: The record of the version.
        created: Whether the call made a new version. It is False if the name already had this
            content.
        at: The log index of the operation, and its position in that entry.
    """

    file: FileRecord
    created: bool
    at: tuple[int, int]


@dataclass(frozen=True, slots=True)
class Tagged(AsJson):
    """The result of setting a tag.

    Attributes:
        file: The record of the version that the tag refers to now.
        before: The version that the tag referred to before, or 0 if the tag is new.
        changed: Whether the call has set or moved the tag. It is False if the tag already referred
            to this version.
    """

    file: FileRecord
    before: int
    changed: bool


@dataclass(frozen=True, slots=True)
class RetentionPolicy(AsJson):
    """Which versions the cluster keeps, and for how long.

    Attributes:
        versions_kept: How many versions of each name are kept, besides tagged ones. 0 means the
            maximum.
        unseeded_after_s: The trackers mark a version as unseeded once no peer has served it for
            this many seconds. 0 means never.
        remove_unseeded_after_s: The trackers remove an untagged version once no peer has served it
            for this many seconds. 0 means never.
        dropped: The first versions that this change of the policy has dropped, as ``NAME@vN``.
        drops_more: Whether the trackers go on through further names, and may drop more versions.
    """

    versions_kept: int
    unseeded_after_s: float = field(
        default=0.0, metadata=sent_as("unsourced_after_ms", required=True)
    )
    remove_unseeded_after_s: float = field(
        default=0.0, metadata=sent_as("remove_unsourced_after_ms", required=True)
    )
    dropped: tuple[str, ...] = field(default=(), compare=False)
    drops_more: bool = field(default=False, compare=False, metadata=sent_as("more", read=bool))


def _token_digits(value: object) -> str:
    return check_bytes("token", value).hex()


@dataclass(frozen=True, slots=True)
class KeyState(AsJson):
    """A key that has or had a certificate, or was revoked.

    Attributes:
        key: The key's id: the SHA-256 of the public key, in hexadecimal digits.
        role: The role in the key's certificate. Like :attr:`name`, it is empty for a key that was
            revoked without having joined.
        name: The user's name in the key's certificate.
        left_s: The seconds until the key's certificate expires.
        revoked: Whether an operator has revoked the key.
        age_s: The seconds since the key's certificate was issued, at a join or a renewal. It is 0
            for a revoked key.
        inviter: The id of the key that made this key's join token, or empty text if that is
            unknown.
        names: The number of names whose newest version this key published.
        size: The total bytes of all versions that this key published.
        line: The id of the join token that this key used, in hexadecimal digits. It is empty if
            there was none, or it is unknown.
    """

    key: str = field(metadata=sent_as(read=check_key))
    role: str
    name: str
    left_s: float = field(metadata=sent_as("ttl_ms"))
    revoked: bool
    age_s: float = 0.0
    inviter: str = ""
    names: int = 0
    size: int = 0
    line: str = field(default="", metadata=sent_as("token", read=_token_digits))


@dataclass(frozen=True, slots=True)
class AuthorityState(AsJson):
    """The certificate authorities of a cluster, and the progress of their replacement.

    Attributes:
        id: SHA-256 of the certificate of the trackers' authority: the newest one, if it is
            replaced.
        ends: When the authority in use ends: ISO 8601, UTC.
        lacking: The trackers that do not have the newest authorities yet. Until they do, nobody
            uses those authorities.
        earlier_s: For how many more seconds certificates from earlier authorities are accepted.
            None means that they are not, or that the newest authorities are not in use yet.
        clients: The number of clients that still have a certificate from an earlier authority.
        in_use: The id of the authority that issues certificates at the tracker that answered, in
            the form of ``id``.
    """

    id: str
    ends: str
    lacking: tuple[str, ...] = ()
    earlier_s: float | None = None
    clients: int = 0
    in_use: str = ""


@dataclass(frozen=True, slots=True)
class AuditedChange(AsJson):
    """One change of the cluster, and who made it.

    Attributes:
        at: The log index of the change, and its position in that entry.
        ago_s: How many seconds ago the change was made, by the cluster's clock, which stands still
            while there is no leader.
        user: The name in the certificate of the user who made the change.
        role: The role in that certificate, such as ``publisher``.
        key: The id of the user's key.
        host: The network address from which the change came.
        action: The operation, such as ``publish``.
        name: The file name that was changed. It is empty if something else was changed.
        detail: More about the change, such as the version ``v3``. Its form depends on the action,
            and it may be empty.
    """

    at: tuple[int, int]
    ago_s: float
    user: str
    role: str
    key: str
    host: str
    action: str
    name: str
    detail: str


@dataclass(frozen=True, slots=True)
class NamespaceState(AsJson):
    """A namespace that somebody created.

    Attributes:
        name: The namespace, such as ``models`` for the name ``models/a``.
        role: The role of this client in the namespace, or empty text.
        closed: Whether only users with a role in the namespace see its names.
    """

    name: str = field(metadata=sent_as("namespace"))
    role: str
    closed: bool


@dataclass(frozen=True, slots=True)
class NamespaceMember(AsJson):
    """A key with a role in a namespace.

    Attributes:
        key: The id of the key, as in :attr:`KeyState.key`.
        name: The name in the key's certificate. It is empty if the cluster forgot it.
        role: The role of the key in the namespace.
    """

    key: str = field(metadata=sent_as(read=check_key))
    name: str
    role: NamespaceRole


@dataclass(frozen=True, slots=True)
class Quota(AsJson):
    """The limits on how much of the cluster a key may use. 0 means no limit.

    Attributes:
        names: The most names whose newest version the key may have published.
        size: The most bytes that all versions published by the key may have together.
        sessions: The most request sessions that the key may have open. Each client that writes has
            one.
        requests_s: The most requests that the key may send to each tracker per second.
    """

    names: int
    size: int
    sessions: int
    requests_s: int


@dataclass(frozen=True, slots=True)
class QuotaUse(AsJson):
    """A key's use of the cluster, and its quota.

    Attributes:
        names: The number of names whose newest version the key has published.
        size: The bytes of all versions that the key has published.
        sessions: The number of request sessions that the key has open.
        quota: The limits that apply to the key.
        common: The quota of all keys that have none of their own.
    """

    names: int
    size: int
    sessions: int
    quota: Quota
    common: Quota


@dataclass(frozen=True, slots=True)
class UserState(AsJson):
    """One user: all keys whose certificates have the same name.

    Attributes:
        name: The name in the user's certificates.
        keys: The keys of the user.
        namespaces: The namespaces in which one of the keys has a role, with that role.
    """

    name: str
    keys: tuple[KeyState, ...]
    namespaces: tuple[NamespaceState, ...]


@dataclass(frozen=True, slots=True)
class RequestedRole(AsJson):
    """A request for a role in a namespace.

    Attributes:
        namespace: The namespace in which the user asks for a role.
        key: The key id of the user who asks for the role.
        name: The name of that user.
        role: The role that the user asks for.
        message: The user's message to the owners of the namespace. It may be empty.
        state: The state of the request. It is ``open`` also if the namespace does not exist, or is
            closed to the requester.
        left_s: The seconds until the request expires.
    """

    namespace: str
    key: str = field(metadata=sent_as(read=check_key))
    name: str
    role: NamespaceRole
    message: str
    state: RequestState
    left_s: float = field(metadata=sent_as("ttl_ms"))


@dataclass(frozen=True, slots=True)
class OpenJoinLine(AsJson):
    """A join token that can still be used.

    Attributes:
        id: The hash of the join token's secret.
        role: The role of those who join with the token.
        name: The name of those who join with the token. If it is empty, they choose one.
        uses: How many more keys may join with the token.
        left_s: The seconds until the token expires.
        maker: The id of the key that made the join token.
    """

    id: bytes = field(metadata=sent_as("token"))
    role: AccessRole
    name: str
    uses: int
    left_s: float = field(metadata=sent_as("ttl_ms"))
    maker: str = ""

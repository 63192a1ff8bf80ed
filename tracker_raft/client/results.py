"""The results of the client's methods. Pure."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING

from tracker_raft.client.decoding import check_bytes, sent_as
from tracker_raft.client.page_results import Page as Page
from tracker_raft.client.page_results import PeerPage as PeerPage
from tracker_raft.protocol.commands import (
    AccessRole,
    FileRecord,
    NamespaceRole,
    RequestState,
    check_key,
)
from tracker_raft.support import deprecated
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.former_modules import moved_names
from tracker_raft.support.structs import dataclass


@dataclass(frozen=True, slots=True)
class Published(AsJson):
    """The result of a publish. ``created`` is False if the name already had this content."""

    file: FileRecord
    created: bool
    at: tuple[int, int]
    """Log index and position of the operation."""


@dataclass(frozen=True, slots=True)
class Tagged(AsJson):
    """The result of setting a tag. ``file`` is the version that the tag now refers to."""

    file: FileRecord
    before: int
    """The version that the tag referred to before, or 0 if the tag is new."""
    changed: bool


@deprecated.keywords(
    unsourced_after_s="unseeded_after_s", remove_unsourced_after_s="remove_unseeded_after_s"
)
@dataclass(frozen=True, slots=True)
class RetentionPolicy(AsJson):
    """Which versions the cluster keeps, and for how long."""

    versions_kept: int
    """How many versions of each name are kept, besides tagged ones. 0 means the maximum."""
    unseeded_after_s: float = field(
        default=0.0, metadata=sent_as("unsourced_after_ms", required=True)
    )
    """How long no peer may serve a version before its record marks it as unseeded. 0 means
    never."""
    remove_unseeded_after_s: float = field(
        default=0.0, metadata=sent_as("remove_unsourced_after_ms", required=True)
    )
    """How long no peer may serve an untagged version before it is removed. 0 means never."""
    dropped: tuple[str, ...] = field(default=(), compare=False)
    """The first versions that this change of the policy has dropped, as ``NAME@vN``."""
    drops_more: bool = field(default=False, compare=False, metadata=sent_as("more", read=bool))
    """Whether the trackers go on through further names, and may drop more versions."""

    unsourced_after_s = deprecated.attribute("unsourced_after_s", "unseeded_after_s")
    remove_unsourced_after_s = deprecated.attribute(
        "remove_unsourced_after_s", "remove_unseeded_after_s"
    )


def _token_digits(value: object) -> str:
    return check_bytes("token", value).hex()


@dataclass(frozen=True, slots=True)
class KeyState(AsJson):
    """A key that has or had a certificate, or was revoked."""

    key: str = field(metadata=sent_as(read=check_key))
    """The key's id: the SHA-256 of the public key, in hexadecimal digits."""
    role: str
    """The role in the key's certificate. Like :attr:`name`, it is empty for a key that was revoked
    without having joined."""
    name: str
    left_s: float = field(metadata=sent_as("ttl_ms"))
    """The time until the key's certificate expires."""
    revoked: bool
    age_s: float = 0.0
    """The time since the key's certificate was issued, at a join or a renewal. It is 0 for a
    revoked key."""
    inviter: str = ""
    """The id of the key that made this key's join token, or empty text if that is unknown."""
    names: int = 0
    """The number of names whose newest version this key published."""
    size: int = 0
    """The total bytes of all versions that this key published."""
    line: str = field(default="", metadata=sent_as("token", read=_token_digits))
    """The id of the join token that this key used, in hexadecimal digits. It is empty if there was
    none, or it is unknown."""


@dataclass(frozen=True, slots=True)
class AuthorityState(AsJson):
    """The certificate authorities of a cluster, and the progress of their replacement."""

    id: str
    """SHA-256 of the certificate of the trackers' authority: the newest one, if it is replaced."""
    ends: str
    """When the authority in use ends: ISO 8601, UTC."""
    lacking: tuple[str, ...] = ()
    """The trackers that do not have the newest authorities yet. Until they do, nobody uses those
    authorities."""
    earlier_s: float | None = None
    """How much longer certificates from earlier authorities are accepted. None means that they are
    not, or that the newest authorities are not in use yet."""
    clients: int = 0
    """The number of clients that still have a certificate from an earlier authority."""
    in_use: str = ""
    """The id of the authority that issues certificates at the tracker that answered, in the form of
    ``id``."""


@dataclass(frozen=True, slots=True)
class AuditedChange(AsJson):
    """One change of the cluster, and who made it."""

    at: tuple[int, int]
    """The log index of the change, and its position in that entry."""
    ago_s: float
    """How long ago the change was made, by the cluster's clock, which stands still while there is
    no leader."""
    user: str
    """The name in the certificate of the user who made the change."""
    role: str
    key: str
    """The id of the user's key."""
    host: str
    """The network address from which the change came."""
    action: str
    """The operation, such as ``publish``."""
    name: str
    """The file name that was changed. It is empty if something else was changed."""
    detail: str


@dataclass(frozen=True, slots=True)
class NamespaceState(AsJson):
    """A namespace that somebody created."""

    name: str = field(metadata=sent_as("namespace"))
    role: str
    """The role of this client in the namespace, or empty text."""
    closed: bool
    """Whether only users with a role in the namespace see its names."""


@dataclass(frozen=True, slots=True)
class NamespaceMember(AsJson):
    """A key with a role in a namespace."""

    key: str = field(metadata=sent_as(read=check_key))
    name: str
    """The name in the key's certificate. It is empty if the cluster forgot it."""
    role: NamespaceRole


@dataclass(frozen=True, slots=True)
class Quota(AsJson):
    """The limits on how much of the cluster a key may use. 0 means no limit."""

    names: int
    size: int
    """The most bytes that all versions published by the key may have together."""
    sessions: int
    """The most request sessions that the key may have open. Each client that writes has one."""
    requests_s: int
    """The most requests that the key may send to each tracker per second."""


@dataclass(frozen=True, slots=True)
class QuotaUse(AsJson):
    """A key's use of the cluster, and its quota."""

    names: int
    size: int
    sessions: int
    quota: Quota
    common: Quota
    """The quota of all keys that have none of their own."""


@dataclass(frozen=True, slots=True)
class UserState(AsJson):
    """One user: all keys whose certificates have the same name."""

    name: str
    keys: tuple[KeyState, ...]
    namespaces: tuple[NamespaceState, ...]
    """The namespaces in which one of the keys has a role, with that role."""


@dataclass(frozen=True, slots=True)
class RequestedRole(AsJson):
    """A request for a role in a namespace."""

    namespace: str
    key: str = field(metadata=sent_as(read=check_key))
    """The key id of the user who asks for the role. :attr:`name` is that user's name."""
    name: str
    role: NamespaceRole
    message: str
    state: RequestState
    """The state of the request. It is ``open`` also if the namespace does not exist, or is closed
    to the requester."""
    left_s: float = field(metadata=sent_as("ttl_ms"))
    """Time until the request ends."""


@dataclass(frozen=True, slots=True)
class OpenJoinLine(AsJson):
    """A join token that can still be used."""

    id: bytes = field(metadata=sent_as("token"))
    """The hash of the join token's secret."""
    role: AccessRole
    name: str
    """The name of those who join with the token. If it is empty, they choose one."""
    uses: int
    """How many more keys may join with the token."""
    left_s: float = field(metadata=sent_as("ttl_ms"))
    maker: str = ""
    """The id of the key that made the join token."""


if not TYPE_CHECKING:
    __getattr__ = moved_names(__name__)

"""Operations on namespaces: who may write and see the names that begin alike. Pure.

The *namespace* of a name is its first segment: ``models`` for ``models/a``. One that nobody created
is open to all.
"""

from __future__ import annotations

from enum import StrEnum

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    LABEL_BYTES_MAX,
    brief,
    check_bool,
    check_int,
    check_name,
    check_text,
)
from tracker_raft.protocol.operation import (
    ID_CHARS,
    AuditRows,
    Operation,
    Reply,
    read,
    write,
)
from tracker_raft.protocol.roles import PUBLISHER, READER


class NamespaceRole(StrEnum):
    """The role of a key in a namespace. It grants no more than the key's certificate allows in the
    cluster. Each role has the rights of those before it.

    Attributes:
        READER: A reader may see the names even while the namespace is closed.
        PUBLISHER: A publisher may also publish, tag and remove names.
        OWNER: An owner may also give roles to others, and dissolve the namespace.
    """

    READER = "reader"
    PUBLISHER = "publisher"
    OWNER = "owner"


def namespace_of(name: str) -> str:
    """The namespace of a name, or of a reference such as ``models/a@v3``."""
    return name.partition("/")[0].partition("@")[0]


def check_namespace(value: object) -> str:
    name = check_name(value)
    if "/" in name:
        raise BadRequest(f"namespace is {brief(name)}, expected a name without '/'")
    return name


def check_user(value: object) -> str:
    """Return ``value`` if it can name a user: by name, by key id, or by the first digits of that
    id."""
    return check_text("user", value, LABEL_BYTES_MAX, empty=False)


def role_given(role: str, ok: Reply) -> str:
    """The detail of an audit row: ``role`` and the user that the reply names."""
    return f"{role} {ok['key'][:ID_CHARS]} {ok['name']}".rstrip()


@write(
    "create_namespace",
    since=3,
    role=PUBLISHER,
    names=None,
    phrase="created the namespace {name}: {detail}",
)
class CreateNamespace(Operation, frozen=True):
    """Create a namespace that belongs to ``owner``, or to the caller if ``owner`` is empty.

    Reply: that of :class:`Grant`. ``conflict`` when it exists, and ``forbidden`` when it has names
    already or ``owner`` is somebody else, unless an operator asks.
    """

    namespace: str
    owner: str = ""

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        if self.owner != "":
            check_user(self.owner)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, role_given("owner", ok)


@write("grant", since=3, role=PUBLISHER, names=None, phrase="changed a role in {name}: {detail}")
class Grant(Operation, frozen=True):
    """Give ``user`` a role in a namespace, in place of the one it had; empty: no role.

    Reply: ``{"key": str, "name": str}``, of that user. ``conflict`` when several keys have this
    name, or when the namespace would have no owner.
    """

    namespace: str
    user: str
    role: str

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        check_user(self.user)
        if type(self.role) is not str or self.role not in ("", *NamespaceRole):
            expected = ", ".join(NamespaceRole)
            raise BadRequest(f"role is {brief(self.role)}, expected {expected} or empty text")

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, role_given(self.role or "no role", ok)


@write("give_namespace", since=3, role=PUBLISHER, names=None, phrase="transferred {name}: {detail}")
class GiveNamespace(Operation, frozen=True):
    """Make ``user`` an owner in place of the caller, who becomes a publisher. An operator without a
    role there only adds the owner.

    Reply: that of :class:`Grant`.
    """

    namespace: str
    user: str

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        check_user(self.user)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, role_given("owner", ok)


@write("leave_namespace", since=3, role=READER, names=None, phrase="left the namespace {name}")
class LeaveNamespace(Operation, frozen=True):
    """End the role of the caller in a namespace.

    Reply: ``{}``. ``not_found`` without a role there, whether or not the namespace exists, and
    ``conflict`` for the last owner.
    """

    namespace: str

    def __post_init__(self) -> None:
        check_namespace(self.namespace)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, ""


@write("close_namespace", since=3, role=PUBLISHER, names=None, phrase="made {name} {detail}")
class CloseNamespace(Operation, frozen=True):
    """Show the names of a namespace only to those with a role there; or, with ``closed`` false, to
    all again. Reply: ``{}``."""

    namespace: str
    closed: bool = True

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        check_bool("closed", self.closed)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, "closed" if self.closed else "open"


@write(
    "dissolve_namespace",
    since=3,
    role=PUBLISHER,
    names=None,
    phrase="dissolved the namespace {name}",
)
class DissolveNamespace(Operation, frozen=True):
    """End a namespace: all may see its names again, and publishers write them. Reply: ``{}``."""

    namespace: str

    def __post_init__(self) -> None:
        check_namespace(self.namespace)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, ""


@read("namespaces", role=READER)
class Namespaces(Operation, frozen=True):
    """The namespaces that somebody created, in order, with the role of the caller. Closed ones are
    shown to those with a role there.

    Reply: ``{"namespaces": [{"namespace", "role", "closed"}...], "more": bool}``.
    """

    after: str = ""
    limit: int = 100

    def __post_init__(self) -> None:
        check_text("after", self.after, LABEL_BYTES_MAX)
        check_int("limit", self.limit, 1, 1_000)


@read("namespace", role=READER)
class NamespaceMembers(Operation, frozen=True):
    """List the keys that have a role in a namespace.

    Reply: ``{"members": [{"key", "name", "role"}...]}``, in the order of the keys. ``name`` is
    empty for a key that the cluster forgot.
    """

    namespace: str

    def __post_init__(self) -> None:
        check_namespace(self.namespace)

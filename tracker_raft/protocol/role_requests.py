"""Operations on role requests: whoever needs a role in a namespace asks its owners. Pure.

A request can name any namespace, and its requester sees the same whether or not a closed one
exists.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import (
    CONTENT_HEX_CHARS,
    NAME_BYTES_MAX,
    brief,
    check_int,
    check_text,
)
from tracker_raft.protocol.namespaces import NamespaceRole, check_namespace, check_user, role_given
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    read,
    write,
)
from tracker_raft.protocol.roles import PUBLISHER, READER

REQUEST_MESSAGE_BYTES_MAX: Final = 256


class RequestState(StrEnum):
    """The state of a request for a role in a namespace.

    Attributes:
        OPEN: Nobody has answered the request yet.
        ACCEPTED: The user has got the role.
        REFUSED: The request was refused.
    """

    OPEN = "open"
    ACCEPTED = "accepted"
    REFUSED = "refused"


def check_namespace_role(value: object) -> str:
    if type(value) is not str or value not in set(NamespaceRole):
        raise BadRequest(f"role is {brief(value)}, expected one of {', '.join(NamespaceRole)}")
    return value


@write("request_role", since=3, role=READER, names=None, phrase=None)
class RequestRole(Operation, frozen=True):
    """Ask the owners of a namespace for a role. Asking again changes the role and the message, but
    not when the request expires.

    Reply: ``{"ttl_ms": int}``, the time in which the request can be accepted. ``conflict`` when the
    caller has that role already, and when the request was refused, unless the namespace is closed
    to the caller.
    """

    namespace: str
    role: str = NamespaceRole.PUBLISHER.value
    message: str = ""
    """The requester's message to the owners of the namespace."""

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        check_namespace_role(self.role)
        check_text("message", self.message, REQUEST_MESSAGE_BYTES_MAX)


@write(
    "answer_request",
    since=3,
    role=PUBLISHER,
    names=None,
    phrase="answered a request for {name}: {detail}",
)
class AnswerRequest(Operation, frozen=True):
    """Accept or refuse the open request of ``user``.

    Reply: ``{"key": str, "name": str, "role": str}``, of that user and what was asked for.
    ``conflict`` when that is more than ``role``.
    """

    namespace: str
    user: str
    role: str = ""
    """The highest role to grant: the request is accepted if it asks for no more. Empty refuses the
    request."""

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        check_user(self.user)
        if self.role != "":
            check_namespace_role(self.role)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.namespace, role_given(ok["role"] if self.role else "refused", ok)


@read("role_requests", role=READER)
class RoleRequests(Operation, frozen=True):
    """The requests of the caller, and the open ones that it may answer, in order.

    Reply: ``{"requests": [{"namespace", "key", "name", "role", "message", "state", "ttl_ms"}...],
    "more": bool}``.
    """

    namespace: str = ""
    """The namespace whose requests are listed. Empty means all namespaces."""
    after: str = ""
    """The request after which the page begins, given as ``NAMESPACE/KEY``."""
    limit: int = 100

    def __post_init__(self) -> None:
        if self.namespace != "":
            check_namespace(self.namespace)
        check_text("after", self.after, NAME_BYTES_MAX + 1 + CONTENT_HEX_CHARS)
        check_int("limit", self.limit, 1, 1_000)

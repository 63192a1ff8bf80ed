"""Namespaces: who may write and see which names."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.decoding import Seconds, read_key, read_reply
from tracker_raft.client.results import NamespaceMember, NamespaceState, RequestedRole
from tracker_raft.client.transport.call import Reply
from tracker_raft.protocol.access import check_key
from tracker_raft.protocol.namespaces import (
    CloseNamespace,
    CreateNamespace,
    DissolveNamespace,
    GiveNamespace,
    Grant,
    LeaveNamespace,
    NamespaceMembers,
    NamespaceRole,
    Namespaces,
)
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.role_requests import AnswerRequest, RequestRole, RoleRequests
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)

PAGE = 500


@checked_methods
class NamespaceCalls(BaseClient):
    """The calls for namespaces. The namespace of a
    name is its first segment.

    A user is given by name, or by 8 or more digits of a key id.
    """

    def create_namespace(
        self, namespace: str, *, owner: str = "", deadline_s: Duration | None = None
    ) -> str:
        """Make ``owner`` the owner of a namespace, by default this client. Others can then write
        its names only with a role. Returns the owner's key id.

        Only operators can name another owner, or create a namespace that has names. Raises
        :class:`Conflict` if it exists.
        """
        operation = CreateNamespace(namespace, owner)
        return _key_of(operation, self.call(operation, deadline_s=deadline_s))

    def grant(
        self,
        namespace: str,
        user: str,
        role: NamespaceRole | str,
        *,
        deadline_s: Duration | None = None,
    ) -> str:
        """Give ``user`` a role in a namespace, in place of an earlier one. Returns the user's key
        id."""
        operation = Grant(namespace, user, str(role))
        return _key_of(operation, self.call(operation, deadline_s=deadline_s))

    def ungrant(self, namespace: str, user: str, *, deadline_s: Duration | None = None) -> str:
        """Take the role of ``user`` away. Raises :class:`Conflict` for the last owner."""
        return self.grant(namespace, user, "", deadline_s=deadline_s)

    def give_namespace(
        self, namespace: str, user: str, *, deadline_s: Duration | None = None
    ) -> str:
        """Make ``user`` an owner in place of this client, which becomes a publisher. Returns the
        user's key id."""
        operation = GiveNamespace(namespace, user)
        return _key_of(operation, self.call(operation, deadline_s=deadline_s))

    def leave_namespace(self, namespace: str, *, deadline_s: Duration | None = None) -> None:
        """End the role of this client. Raises :class:`Conflict` for the last owner, and
        :class:`NotFound` without a role."""
        self.call(LeaveNamespace(namespace), deadline_s=deadline_s)

    def request_role(
        self,
        namespace: str,
        role: NamespaceRole | str = NamespaceRole.PUBLISHER,
        *,
        message: str = "",
        deadline_s: Duration | None = None,
    ) -> float:
        """Ask the owners of a namespace for a role. Returns the seconds that they have to answer.

        It works for any name, so that it does not tell whether a closed namespace exists. Raises
        :class:`Conflict` if this client has the role, or was refused lately, and
        :class:`LimitReached`.
        """
        operation = RequestRole(namespace, str(role), message)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "ttl_ms", Seconds)

    def role_requests(
        self, namespace: str = "", *, deadline_s: Duration | None = None
    ) -> Iterator[RequestedRole]:
        """Iterate over this client's requests for roles with their outcomes, and the open requests
        that it may answer. ``namespace`` limits them to one namespace. ``deadline_s`` applies to
        each page."""
        call = partial(self.call, deadline_s=deadline_s)
        make = partial(RoleRequests, namespace, limit=PAGE)
        for _, page in pages(call, make, "requests", RequestedRole, _place_of):
            yield from page

    def accept_request(
        self,
        namespace: str,
        user: str,
        role: NamespaceRole | str = NamespaceRole.PUBLISHER,
        *,
        deadline_s: Duration | None = None,
    ) -> NamespaceMember:
        """Give ``user`` the role that they asked for. Raises :class:`Conflict` if that is more than
        ``role``, and :class:`NotFound` if they do not ask."""
        operation = AnswerRequest(namespace, user, str(role))
        return read_reply(operation, self.call(operation, deadline_s=deadline_s), NamespaceMember)

    def refuse_request(
        self, namespace: str, user: str, *, deadline_s: Duration | None = None
    ) -> NamespaceMember:
        """Refuse a request. ``user`` cannot repeat it before it ends. Returns who asked, and for
        which role."""
        operation = AnswerRequest(namespace, user)
        return read_reply(operation, self.call(operation, deadline_s=deadline_s), NamespaceMember)

    def close_namespace(self, namespace: str, *, deadline_s: Duration | None = None) -> None:
        """Show the names of a namespace only to those with a role there."""
        self.call(CloseNamespace(namespace), deadline_s=deadline_s)

    def open_namespace(self, namespace: str, *, deadline_s: Duration | None = None) -> None:
        """Show the names of a namespace to all."""
        self.call(CloseNamespace(namespace, False), deadline_s=deadline_s)

    def dissolve_namespace(self, namespace: str, *, deadline_s: Duration | None = None) -> None:
        """End a namespace. Its names stay, and all may see them and publishers write them."""
        self.call(DissolveNamespace(namespace), deadline_s=deadline_s)

    def namespaces(self, *, deadline_s: Duration | None = None) -> Iterator[NamespaceState]:
        """Iterate over the created namespaces that this client may see. ``deadline_s`` applies to
        each page."""
        call = partial(self.call, deadline_s=deadline_s)
        make = partial(Namespaces, limit=PAGE)
        for _, page in pages(call, make, "namespaces", NamespaceState, lambda one: (one.name,)):
            yield from page

    def namespace_members(
        self, namespace: str, *, deadline_s: Duration | None = None
    ) -> tuple[NamespaceMember, ...]:
        """Return the users who have a role in a namespace. Raises :class:`NotFound` if nobody
        created it."""
        operation = NamespaceMembers(namespace)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "members", tuple[NamespaceMember, ...])


def _key_of(operation: Operation, reply: Reply) -> str:
    return read_key(operation, reply, "key", check_key)


def _place_of(request: RequestedRole) -> tuple[str]:
    return (f"{request.namespace}/{request.key}",)
